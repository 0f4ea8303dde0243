//! Long work on a thread of its own.
//!
//! Threads inherit the priority of the one that starts them, and the raft thread's is above that of
//! the threads that serve clients: on a runtime's pool, long work would come before both.

use std::io;

use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Runs `work` on a new thread with the niceness `nice`. Values that `work` drops are freed on that
/// thread.
///
/// # Errors
///
/// If no thread can be started, or `work` panicked.
pub(crate) async fn run<T: Send + 'static>(
    name: &str,
    nice: i32,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let (sender, done) = oneshot::channel();
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(move || {
        lower_priority(nice);
        // The caller may have gone.
        let _ = sender.send(work());
    })?;
    done.await.map_err(io::Error::other)
}

/// A dedicated thread for many small tasks, which ends when the worker is dropped.
#[derive(Debug)]
pub struct Worker {
    handle: Handle,
    _alive: oneshot::Sender<()>,
}

impl Worker {
    /// # Errors
    ///
    /// If no thread can be started.
    pub fn start(name: &str, nice: i32) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (alive, ended) = oneshot::channel::<()>();
        std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            lower_priority(nice);
            // The worker drops its sender to end this thread; it never sends anything.
            let _ = runtime.block_on(ended);
        })?;
        Ok(Self { handle, _alive: alive })
    }

    /// The runtime of the worker's thread.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }
}

/// Lowers the calling thread's priority to `nice`. Never raises it, so no privilege is needed.
fn lower_priority(nice: i32) {
    let me = Some(rustix::thread::gettid());
    if rustix::process::getpriority_process(me).is_ok_and(|own| own < nice) {
        let _ = rustix::process::setpriority_process(me, nice);
    }
}

/// The niceness of threads that serve clients.
pub const BESIDE_CLIENTS: i32 = 0;
/// Under contention, this niceness gets about a third of the processor time of a client thread.
pub(crate) const BEHIND_CLIENTS: i32 = 5;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_stands_back() {
        let nice = || rustix::process::getpriority_process(Some(rustix::thread::gettid())).unwrap();
        let own = nice();
        assert_eq!(run("test", BEHIND_CLIENTS, nice).await.unwrap(), BEHIND_CLIENTS.max(own));
        assert_eq!(nice(), own);
    }
}
