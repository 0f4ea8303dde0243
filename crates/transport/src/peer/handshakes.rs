//! A bounded set of connections that are not admitted yet, and the order of their TLS handshakes.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::task::{AbortHandle, JoinSet, yield_now};

use crate::env::low_priority::{BESIDE_CLIENTS, Worker};
use crate::peer::refusals::{RefusalKind, Refusals};

/// The tasks of one kind of handshake. When there are too many, the oldest is given up: peers need
/// milliseconds, and a client that holds connections without speaking must not keep them out.
pub(super) struct Handshakes<T> {
    tasks: JoinSet<T>,
    /// Oldest in front.
    in_progress: VecDeque<AbortHandle>,
    count_max: usize,
    worker: Option<Worker>,
    pub(super) turns: Turns,
}

/// Lets TLS handshakes begin one after the other, so that overload wastes none of them.
///
/// Without turns, the second half of each handshake would wait behind the first halves of all
/// others, until its caller has given up. Unlike at the clients' port, the oldest goes first: an
/// agent whose handshake times out opens further connections, to other nodes too.
#[derive(Clone, Default)]
pub(super) struct Turns(Arc<Mutex<()>>);

impl Turns {
    /// Waits until the node should sign for `caller`, which must be readable. No caller can hold
    /// up the next one.
    ///
    /// # Errors
    ///
    /// If the caller has left meanwhile.
    pub(super) async fn wait(&self, caller: &TcpStream) -> io::Result<()> {
        let _turn = self.0.lock().await;
        // Handshakes that have begun go first.
        yield_now().await;
        if caller.ready(Interest::READABLE).await?.is_read_closed() {
            return Err(io::ErrorKind::NotConnected.into());
        }
        Ok(())
    }
}

impl<T: Send + 'static> Handshakes<T> {
    pub(super) fn new(count_max: usize) -> Self {
        let (tasks, in_progress, turns) = Default::default();
        Self { tasks, in_progress, count_max, worker: None, turns }
    }

    /// Runs later handshakes on a thread of their own, so that thousands of TLS handshakes delay
    /// neither heartbeats nor the handshakes of another set.
    pub(super) fn use_thread(&mut self) -> io::Result<()> {
        if self.worker.is_none() {
            self.worker = Some(Worker::start("handshakes", BESIDE_CLIENTS)?);
        }
        Ok(())
    }

    pub(super) fn begin(&mut self, handshake: BoxFuture<'static, T>, refusals: &Refusals) {
        let count_max = self.count_max;
        if count_max <= self.in_progress.len() {
            self.in_progress.retain(|task| !task.is_finished());
        }
        if count_max <= self.in_progress.len()
            && let Some(oldest) = self.in_progress.pop_front()
        {
            oldest.abort();
            let why = format_args!("{count_max} handshakes in progress: oldest one aborted");
            refusals.log(RefusalKind::Crowd, why);
        }
        while self.in_progress.pop_front_if(|task| task.is_finished()).is_some() {}
        self.in_progress.push_back(match &self.worker {
            Some(worker) => self.tasks.spawn_on(handshake, worker.handle()),
            None => self.tasks.spawn(handshake),
        });
    }

    /// The result of the next handshake that ends by itself; `None` if there is none. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<T> {
        loop {
            if let Ok(result) = self.tasks.join_next().await? {
                return Some(result);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_caller_that_has_left_gets_no_turn() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for stays in [true, false] {
            let mut caller = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            caller.write_all(b"hello").await.unwrap();
            let _caller = stays.then_some(caller);
            let (accepted, _) = listener.accept().await.unwrap();
            assert_eq!(Turns::default().wait(&accepted).await.is_ok(), stays);
        }
    }
}
