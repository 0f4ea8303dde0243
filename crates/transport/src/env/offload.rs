//! Long work, which must not delay heartbeats: on other threads, or in simulated time.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;

use crate::env::low_priority::{self, BEHIND_CLIENTS, BESIDE_CLIENTS, Worker};

/// Decides where long work is done: applying a large entry, writing a snapshot, reading the log
/// from the disk.
#[derive(Debug, Clone)]
pub enum Offload {
    /// Threads beside the raft thread.
    Threads,
    /// The raft thread itself. For simulations: there is one thread for everything, and the time
    /// that work takes is made up.
    Inline(Effort),
}

/// Counts the work on a simulated raft thread, so that the simulation lets time pass for it.
#[derive(Debug, Clone)]
pub struct Effort {
    nanos_per_byte: u64,
    /// Nanoseconds of work since the last [`Effort::take`].
    nanos: Arc<AtomicU64>,
    cpu_percent: Arc<AtomicU32>,
}

impl Effort {
    /// Models a machine that takes `nanos_per_byte` to store a byte. A real machine takes about a
    /// nanosecond.
    pub fn new(nanos_per_byte: u64) -> Self {
        Self { nanos_per_byte, nanos: Arc::default(), cpu_percent: Arc::new(100.into()) }
    }

    /// The share of one CPU that the process gets.
    pub fn cpu_percent(&self) -> u32 {
        self.cpu_percent.load(Ordering::Relaxed)
    }

    /// Sets [`Effort::cpu_percent`]. The simulation must pause the process for the rest of the time.
    pub fn set_cpu_percent(&self, percent: u32) {
        self.cpu_percent.store(percent, Ordering::Relaxed);
    }

    /// Returns how long the raft thread has worked since the last call.
    pub fn take(&self) -> Duration {
        Duration::from_nanos(self.nanos.swap(0, Ordering::Relaxed))
    }
}

impl Offload {
    /// Does `work` on another thread, at a low priority.
    ///
    /// # Errors
    ///
    /// If no thread can be started, or `work` panicked.
    pub async fn run<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        match self {
            Self::Threads => low_priority::run(name, BEHIND_CLIENTS, work).await,
            Self::Inline(_) => Ok(work()),
        }
    }

    /// As [`Offload::run`], for work that also waits for messages.
    ///
    /// # Errors
    ///
    /// If no thread can be started, or `work` panicked.
    pub async fn run_async<T: Send + 'static>(
        &self,
        name: &str,
        work: impl Future<Output = T> + Send + 'static,
    ) -> io::Result<T> {
        let runtime = Handle::current();
        match self {
            Self::Threads => self.run(name, move || runtime.block_on(work)).await,
            Self::Inline(_) => Ok(work.await),
        }
    }

    /// Does `work` that clients wait for, and that copies about `bytes`.
    ///
    /// Heartbeats and votes share the raft thread, so it does nothing itself that takes longer than
    /// a millisecond.
    ///
    /// # Errors
    ///
    /// If no thread can be started, or `work` panicked.
    pub async fn run_for_clients<T: Send + 'static>(
        &self,
        bytes: u64,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let nanos_per_byte = match self {
            Self::Threads => 1,
            Self::Inline(effort) => effort.nanos_per_byte,
        };
        let nanos = bytes.saturating_mul(nanos_per_byte);
        let is_long = LONG_NANOS <= nanos;
        match self {
            Self::Threads if is_long => low_priority::run("apply", BESIDE_CLIENTS, work).await,
            Self::Threads => Ok(work()),
            Self::Inline(_) if is_long => {
                tokio::time::sleep(Duration::from_nanos(nanos)).await;
                Ok(work())
            }
            Self::Inline(effort) => {
                effort.nanos.fetch_add(nanos, Ordering::Relaxed);
                Ok(work())
            }
        }
    }

    /// Does `work` that is short but may wait for a disk.
    ///
    /// # Errors
    ///
    /// If `work` panicked.
    pub async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        match self {
            Self::Threads => tokio::task::spawn_blocking(work).await.map_err(io::Error::other),
            Self::Inline(_) => Ok(work()),
        }
    }

    /// Starts a thread for many small tasks; `None` in a simulation.
    ///
    /// # Errors
    ///
    /// If no thread can be started.
    pub fn worker(&self, name: &str) -> io::Result<Option<Worker>> {
        match self {
            Self::Threads => Worker::start(name, BESIDE_CLIENTS).map(Some),
            Self::Inline(_) => Ok(None),
        }
    }
}

/// Work that takes this long leaves the raft thread, because it would delay heartbeats.
const LONG_NANOS: u64 = 1_000_000;
