//! The wire between machines: passes every frame on after a delay.
//!
//! The three standard streams of the process are the TAP devices of three machines; see `hosts`.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{ErrorKind, Read as _, Write as _, stderr, stdin, stdout};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use anyhow::Context;
use nix::errno::Errno;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};

struct Frame {
    due: Instant,
    to: usize,
    bytes: Vec<u8>,
}

/// Forwards frames until the process is killed.
///
/// # Errors
///
/// If a standard stream cannot be polled or read.
pub(crate) fn run(delay: Duration) -> anyhow::Result<()> {
    let cables = [cable(stdin())?, cable(stdout())?, cable(stderr())?];
    let epoll = Epoll::new(EpollCreateFlags::empty())?;
    let timer = TimerFd::new(ClockId::CLOCK_MONOTONIC, TimerFlags::TFD_NONBLOCK)?;
    for watched in cables.iter().map(AsFd::as_fd).chain([timer.as_fd()]) {
        epoll.add(watched, EpollEvent::new(EpollFlags::EPOLLIN, 0))?;
    }
    let (mut frames, mut buffer) = (VecDeque::new(), vec![0; FRAME_LEN_MAX]);
    loop {
        while let Some(Frame { due, to, bytes }) = frames.pop_front() {
            let wait = due.saturating_duration_since(Instant::now());
            if !wait.is_zero() {
                frames.push_front(Frame { due, to, bytes });
                let wait = Expiration::OneShot(TimeSpec::from_duration(wait));
                timer.set(wait, TimerSetTimeFlags::empty())?;
                break;
            }
            // A machine that is not ready loses the frame, as on any network.
            if let Some(mut cable) = cables.get(to) {
                let _ = cable.write(&bytes);
            }
        }
        match epoll.wait(&mut [EpollEvent::empty(); 4], EpollTimeout::NONE) {
            Err(Errno::EINTR) => {}
            ready => drop(ready?),
        }
        let _ = timer.wait();
        for mut cable in &cables {
            loop {
                let len = match cable.read(&mut buffer) {
                    Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                    read => read.context("reading a cable")?,
                };
                let bytes = buffer.get(..len).unwrap_or_default().to_vec();
                // The last byte of the destination MAC address is the index of the machine.
                let to = bytes.get(5).copied().unwrap_or_default().into();
                frames.push_back(Frame { due: Instant::now() + delay, to, bytes });
            }
        }
    }
}

fn cable(stream: impl AsFd) -> anyhow::Result<File> {
    Ok(File::from(stream.as_fd().try_clone_to_owned()?))
}

const FRAME_LEN_MAX: usize = 64 * 1024;
