//! The order of TLS handshakes, at the ports for clients and for peers.
//!
//! The reply to a caller's hello costs a signature, which takes as long as hundreds of requests. If
//! more callers connect than a thread can sign for before they give up, signing in order of arrival
//! serves none of them, and their retries keep it so. A thread therefore skips callers that have
//! left, begins with the newest hello, and serves its other connections between signatures.
//!
//! At worst, the oldest callers time out while the thread is fully used by newer ones.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite, Interest};
use tokio::net::TcpStream;
use tokio::sync::{Notify, Semaphore};
use tokio_rustls::{Accept, StartHandshake};

/// Limits the signatures that one thread makes between two polls of its sockets.
#[derive(Debug)]
pub struct SigningTurns {
    free: Semaphore,
    /// Holds the waiting handshakes, because a semaphore would wake the oldest first.
    freed: Notify,
    /// The time that all signatures so far have taken.
    spent: Mutex<Duration>,
}

impl Default for SigningTurns {
    fn default() -> Self {
        Self {
            free: Semaphore::new(SIGNATURES_IN_A_ROW_MAX),
            freed: Notify::new(),
            spent: Mutex::default(),
        }
    }
}

impl SigningTurns {
    /// Waits for a turn, and replies to `hello`. Returns the rest of the handshake, or `None` if the
    /// caller has closed its `socket` meanwhile.
    pub async fn sign<T: AsyncRead + AsyncWrite + Unpin>(
        &self,
        hello: StartHandshake<T>,
        socket: fn(&T) -> Option<&TcpStream>,
        config: Arc<ServerConfig>,
    ) -> Option<Accept<T>> {
        // Only the end of the input meets this interest, even behind an unread alert.
        let left = socket(&hello.io).map(|socket| socket.ready(Interest::PRIORITY));
        tokio::select! {
            biased;
            Some(_) = async { Some(left?.await) } => return None,
            () = self.wait() => {}
        }
        let began = Instant::now();
        let signed = hello.into_stream(config);
        *self.spent.lock() += began.elapsed();
        Some(signed)
    }

    /// Returns when the caller may sign, which it must do before it awaits anything else.
    async fn wait(&self) {
        let _turn = loop {
            match self.free.try_acquire() {
                Ok(permit) => break (permit, WakeNewest(&self.freed)),
                Err(_) => self.freed.notified().await,
            }
        };
        loop {
            let before = *self.spent.lock();
            // The runtime polls the sockets before it resumes a task that has yielded.
            tokio::task::yield_now().await;
            if *self.spent.lock() < before + SIGNING_SLICE {
                return;
            }
        }
    }
}

/// Wakes the newest waiter when dropped, so that a cancelled handshake also passes its turn on.
struct WakeNewest<'a>(&'a Notify);

impl Drop for WakeNewest<'_> {
    fn drop(&mut self) {
        self.0.notify_last();
    }
}

/// More than one, so that a thread that is busy with requests still admits clients quickly.
const SIGNATURES_IN_A_ROW_MAX: usize = 8;
/// No further signature begins after this time, because each step of a request waits for the row. A
/// signature takes about 0.1 ms with ECDSA, and 1 to 10 ms with RSA.
const SIGNING_SLICE: Duration = Duration::from_millis(2);
