//! A simulated network disk with a real file system.
//!
//! ```text
//!   ext4 or XFS ──▶ loop device ──▶ FUSE file ──▶ a thread that delays replies ──▶ image in memory
//! ```
//!
//! Its limits are those of a cloud's default volume: 125 MB/s and 3,000 requests a second.

mod fuse;

use std::collections::VecDeque;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cluster_tests::run_tool;
use nix::errno::Errno;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use tempfile::TempDir;

use self::fuse::{Event, ExportedFile, Transfer};

/// A mounted disk, which is discarded when it is dropped.
pub(crate) struct NetworkDisk {
    directory: TempDir,
    shared: Arc<Shared>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum FileSystem {
    Ext4,
    Xfs,
}

#[derive(Default)]
struct Shared {
    /// Zero turns all limits off.
    latency_us: AtomicU64,
    written: AtomicU64,
}

impl NetworkDisk {
    /// Creates a disk without any delay. Needs root, `/dev/fuse` and loop devices.
    pub(crate) fn create(file_system: FileSystem) -> Result<Self> {
        let (mkfs, force, mount_options) = match file_system {
            FileSystem::Ext4 => ("mkfs.ext4", "-F", "loop,noinit_itable"),
            FileSystem::Xfs => ("mkfs.xfs", "-f", "loop"),
        };
        let directory = tempfile::tempdir_in("/dev/shm").context("a directory in /dev/shm")?;
        let [image, exported, mount] =
            ["image", "exported", "mount"].map(|name| directory.path().join(name));
        let disk = Self { directory, shared: Arc::default() };
        File::create(&image)?.set_len(LEN)?;
        run_tool(Command::new(mkfs).args(["-q", force]).arg(&image))?;
        let file = ExportedFile::mount(&image, &exported)?;
        let shared = Arc::clone(&disk.shared);
        std::thread::Builder::new().name("disk".to_owned()).spawn(move || {
            if let Err(error) = serve(file, &shared) {
                eprintln!("a simulated disk has failed: {error:#}");
            }
        })?;
        fs::create_dir(&mount)?;
        run_tool(Command::new("mount").args(["-o", mount_options]).arg(&exported).arg(&mount))?;
        let device = run_tool(Command::new("findmnt").args(["-n", "-o", "SOURCE"]).arg(&mount))?;
        // Only with direct I/O does a loop device have several requests in flight.
        run_tool(Command::new("losetup").args(["--direct-io=on", device.trim()]))?;
        Ok(disk)
    }

    /// A directory on the disk, which does not exist at first.
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.directory.path().join("mount/data")
    }

    /// Sets the time that a request takes on an idle disk. Zero turns all limits off.
    pub(crate) fn set_latency(&self, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.shared.latency_us.store(micros, Ordering::Relaxed);
    }

    /// The bytes that the device has written, including the file system's journal.
    pub(crate) fn written(&self) -> u64 {
        self.shared.written.load(Ordering::Relaxed)
    }
}

impl Drop for NetworkDisk {
    fn drop(&mut self) {
        self.set_latency(Duration::ZERO);
        for name in ["mount", "exported"] {
            let path = self.directory.path().join(name);
            if let Err(error) = run_tool(Command::new("umount").arg("--lazy").arg(path)) {
                eprintln!("warning: {error:#}");
            }
        }
    }
}

/// Answers requests until the file is unmounted.
fn serve(mut file: ExportedFile, shared: &Shared) -> Result<()> {
    let thread = nix::unistd::gettid().to_string();
    if let Err(error) = run_tool(Command::new("chrt").args(["--fifo", "--pid", "40", &thread])) {
        eprintln!("warning: disk latency includes waits for a core: {error:#}");
    }
    let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
    let timer = TimerFd::new(ClockId::CLOCK_MONOTONIC, TimerFlags::TFD_CLOEXEC)?;
    epoll.add(file.device(), EpollEvent::new(EpollFlags::EPOLLIN, 0))?;
    epoll.add(&timer, EpollEvent::new(EpollFlags::EPOLLIN | EpollFlags::EPOLLET, 0))?;
    let mut quota = Quota { used_until: Instant::now() };
    let mut delayed = VecDeque::<(Instant, Transfer)>::new();
    loop {
        let now = Instant::now();
        while let Some((_, transfer)) = delayed.pop_front_if(|(due, _)| *due <= now) {
            file.complete(&transfer)?;
        }
        match file.next()? {
            Event::Transfer(transfer) => {
                if transfer.is_write {
                    shared.written.fetch_add(transfer.len, Ordering::Relaxed);
                }
                let due = match shared.latency_us.load(Ordering::Relaxed) {
                    0 => now,
                    micros => quota.admit(transfer.len, now) + Duration::from_micros(micros),
                };
                delayed.push_back((due, transfer));
            }
            Event::Answered => {}
            Event::Unmounted => return Ok(()),
            Event::Idle => {
                if let Some((due, _)) = delayed.front() {
                    // Zero would disarm the timer.
                    let wait = (*due - Instant::now()).max(Duration::from_nanos(1));
                    timer.set(Expiration::OneShot(wait.into()), TimerSetTimeFlags::empty())?;
                }
                match epoll.wait(&mut [EpollEvent::empty(); 2], EpollTimeout::NONE) {
                    Ok(_) | Err(Errno::EINTR) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
    }
}

/// A token bucket for bandwidth and requests together.
struct Quota {
    used_until: Instant,
}

impl Quota {
    /// The time at which a request of `len` bytes has passed the limits.
    fn admit(&mut self, len: u64, now: Instant) -> Instant {
        let cost = Duration::from_nanos(len * NANOS_PER_BYTE).max(REQUEST_COST);
        self.used_until = self.used_until.max(now) + cost;
        now + (self.used_until - now).saturating_sub(BURST)
    }
}

const LEN: u64 = 3 << 30;
const NANOS_PER_BYTE: u64 = 8;
const REQUEST_COST: Duration = Duration::from_micros(333);
const BURST: Duration = Duration::from_millis(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_beyond_a_burst_wait_for_bandwidth_or_for_their_turn() {
        for (count, len, millis) in [(30, 4096, 0), (3000, 4096, 989), (1000, 125_000, 990)] {
            let now = Instant::now();
            let mut quota = Quota { used_until: now };
            let last = (0..count).map(|_| quota.admit(len, now)).max().unwrap();
            assert_eq!((last - now).as_millis(), millis, "{count} requests of {len} bytes");
        }
    }
}
