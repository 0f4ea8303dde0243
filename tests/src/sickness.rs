//! Faults that leave a node of a [`Bed`] alive, but slow.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::Result;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::{Bed, CpuQuota, Link};

/// A way to be slow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sickness {
    /// The link loses 5 % of the packets in each direction.
    Loss,
    /// The link takes 15 ms longer in each direction.
    Delay,
    /// The process runs for 5 ms of every 50.
    Pauses,
    /// A cgroup gives the process 10 ms of CPU time in every 100.
    Quota,
    /// Each sync takes 100 ms longer.
    Syncs,
}

/// A node that is sick until this value is dropped.
#[derive(Debug)]
pub struct Sick<'a> {
    bed: &'a Bed,
    node: usize,
    cure: Cure,
}

#[derive(Debug)]
enum Cure {
    Link,
    Pauses(Option<(mpsc::Sender<()>, JoinHandle<()>)>),
    Quota(Option<CpuQuota>),
    Syncs,
}

impl Sickness {
    /// Makes a node sick.
    ///
    /// # Errors
    ///
    /// When the node is down, or the machine or the bed lacks the means.
    pub fn infect(self, bed: &Bed, node: usize) -> Result<Sick<'_>> {
        let (lan, pid) = (Link::LAN, bed.nodes.pid(node)?);
        let link = |link| bed.hosts.set_link(node, link).map(|()| Cure::Link);
        let cure = match self {
            Self::Loss => link(Link { loss: 0.05, ..lan })?,
            Self::Delay => link(Link { delay: lan.delay + Duration::from_millis(15), ..lan })?,
            Self::Pauses => Cure::Pauses(Some(pause_often(Pid::from_raw(pid.cast_signed())))),
            Self::Quota => Cure::Quota(Some(CpuQuota::set(pid, 10)?)),
            Self::Syncs => {
                bed.delay_syncs(node, Duration::from_millis(100)).map(|()| Cure::Syncs)?
            }
        };
        Ok(Sick { bed, node, cure })
    }
}

impl Drop for Sick<'_> {
    fn drop(&mut self) {
        let cured = match &mut self.cure {
            Cure::Link => self.bed.hosts.set_link(self.node, Link::LAN),
            Cure::Pauses(pauses) => {
                if let Some((end, thread)) = pauses.take() {
                    drop(end);
                    drop(thread.join());
                }
                Ok(())
            }
            Cure::Quota(quota) => {
                drop(quota.take());
                Ok(())
            }
            Cure::Syncs => self.bed.delay_syncs(self.node, Duration::ZERO),
        };
        if let Err(error) = cured {
            eprintln!("node {} stays sick: {error:#}", self.node);
        }
    }
}

/// Stops and continues a process until the sender is dropped.
fn pause_often(pid: Pid) -> (mpsc::Sender<()>, JoinHandle<()>) {
    let (end, ended) = mpsc::channel();
    let pauses = move || {
        while ended.recv_timeout(Duration::from_millis(5)) == Err(RecvTimeoutError::Timeout) {
            let _ = kill(pid, Signal::SIGSTOP);
            thread::sleep(Duration::from_millis(45));
            let _ = kill(pid, Signal::SIGCONT);
        }
    };
    (end, thread::spawn(pauses))
}
