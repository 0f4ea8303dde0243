//! The machines that processes run on: this one, or several with a network between them.
//!
//! ```text
//!   machine 0 ── cable ──┐
//!   machine 1 ── cable ──┼── wire: passes each frame on after half a round trip
//!   machine 2 ── cable ──┘
//! ```
//!
//! A machine is a network namespace. It has a loopback device of its own, so that clients of its
//! node and its admin port use 127.0.0.1 as on a single machine.

use std::fs::File;
use std::net::Ipv4Addr;
use std::process::{Child, Command};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use nix::sched::{CloneFlags, setns, unshare};

/// The machines on which the processes of a cluster run. Clones share the machines.
#[derive(Debug, Clone)]
pub(crate) enum Hosts {
    /// All processes run on this machine.
    Here,
    /// Each node runs in a network namespace of its own.
    Apart(Arc<Network>),
}

/// Network namespaces and the wire process between them, which is killed on drop.
#[derive(Debug)]
pub(crate) struct Network {
    machines: Vec<File>,
    wire: Child,
}

impl Hosts {
    /// Creates machines with the given round-trip time between them. Needs root.
    ///
    /// # Errors
    ///
    /// If the system refuses a namespace or a network device.
    pub(crate) fn apart(round_trip: Duration) -> anyhow::Result<Self> {
        let machines: Vec<File> = (0..NODE_COUNT).map(|_| machine()).collect::<Result<_, _>>()?;
        let wire = wire(&machines, round_trip / 2)?;
        let network = Network { machines, wire };
        for index in 0..NODE_COUNT {
            network.at(index, || plug_in(index))?;
        }
        Ok(Self::Apart(Arc::new(network)))
    }

    /// Runs `work` on the machine at `index`. Processes and sockets that `work` creates stay there.
    ///
    /// # Errors
    ///
    /// If the namespace cannot be entered, or `work` fails.
    pub(crate) fn at<T: Send>(
        &self,
        index: usize,
        work: impl FnOnce() -> anyhow::Result<T> + Send,
    ) -> anyhow::Result<T> {
        match self {
            Self::Here => work(),
            Self::Apart(network) => network.at(index, work),
        }
    }

    /// The options that nodes and agents need to call each other.
    pub(crate) fn peer_options(&self) -> &'static [&'static str] {
        match self {
            Self::Here => &[],
            // There are no certificates.
            Self::Apart(_) => &["--insecure-peers"],
        }
    }

    /// The address at which other machines reach the machine at `index`.
    pub(crate) fn address(&self, index: usize) -> Ipv4Addr {
        match self {
            Self::Here => Ipv4Addr::LOCALHOST,
            Self::Apart(_) => address(index),
        }
    }
}

impl Network {
    fn at<T: Send>(
        &self,
        index: usize,
        work: impl FnOnce() -> anyhow::Result<T> + Send,
    ) -> anyhow::Result<T> {
        let machine = self.machines.get(index).with_context(|| format!("no machine {index}"))?;
        thread::scope(|scope| {
            let there = scope.spawn(|| {
                setns(machine, CloneFlags::CLONE_NEWNET).context("entering a namespace")?;
                work()
            });
            there.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let _ = self.wire.kill();
        let _ = self.wire.wait();
    }
}

/// A network namespace, which ends with the file and the last process in it.
fn machine() -> anyhow::Result<File> {
    let made = thread::spawn(|| {
        unshare(CloneFlags::CLONE_NEWNET).context("making a network namespace: are you root?")?;
        File::open("/proc/thread-self/ns/net").context("opening a network namespace")
    });
    made.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Starts this program again as the wire, with a TAP device ("cable") as each standard stream.
/// Python creates the devices, because the `ioctl` has no safe wrapper in Rust.
fn wire(machines: &[File], delay: Duration) -> anyhow::Result<Child> {
    use std::os::fd::AsRawFd as _;
    let own = std::process::id();
    let mut command = Command::new("python3");
    command.args(["-c", CABLES]);
    command.args(machines.iter().map(|file| format!("/proc/{own}/fd/{}", file.as_raw_fd())));
    command.arg(std::env::current_exe().context("finding this program")?);
    command.arg(format!("--wire={}", delay.as_micros()));
    command.spawn().context("starting python3")
}

/// The smallest cluster that tolerates a failure.
pub(crate) const NODE_COUNT: usize = 3;

const CABLES: &str = r#"
import ctypes, fcntl, os, struct, sys
NEW_NETWORK, SET_DEVICE, FRAMES = 0x40000000, 0x400454CA, 0x1002
for cable, machine in enumerate(sys.argv[1:4]):
    with open(machine) as namespace:
        assert ctypes.CDLL(None).setns(namespace.fileno(), NEW_NETWORK) == 0
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(device, SET_DEVICE, struct.pack("16sH22x", b"cable", FRAMES))
    os.dup2(device, cable)
# Else it would measure the scheduler.
os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(50))
os.execv(sys.argv[4], sys.argv[4:])
"#;

/// Sets the machine's addresses, and static ARP entries for the other machines, because the wire
/// forwards no broadcasts.
fn plug_in(index: usize) -> anyhow::Result<()> {
    let begun = Instant::now();
    while !ip(&["link", "set", "cable", "address", &hardware_address(index)])? {
        ensure!(begun.elapsed() < CABLE_WITHIN, "the network has no cable after {CABLE_WITHIN:?}");
        thread::sleep(Duration::from_millis(5));
    }
    let own = format!("{}/24", address(index));
    let mut done = ip(&["link", "set", "lo", "up"])? && ip(&["link", "set", "cable", "up"])?;
    done &= ip(&["address", "add", &own, "dev", "cable"])?;
    for other in (0..NODE_COUNT).filter(|other| *other != index) {
        let (to, at) = (address(other).to_string(), hardware_address(other));
        done &= ip(&["neighbor", "add", &to, "lladdr", &at, "dev", "cable"])?;
    }
    if !done {
        bail!("machine {index} has no network");
    }
    Ok(())
}

fn ip(arguments: &[&str]) -> anyhow::Result<bool> {
    let done = Command::new("ip").args(arguments).output().context("starting ip")?;
    Ok(done.status.success())
}

fn address(index: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, u8::try_from(index + 1).unwrap_or(u8::MAX))
}

/// The MAC address of a machine. The wire routes frames by the last byte.
fn hardware_address(index: usize) -> String {
    format!("02:00:00:00:00:{index:02x}")
}

const CABLE_WITHIN: Duration = Duration::from_secs(10);
