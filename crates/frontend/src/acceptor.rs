//! Accepts clients and spreads them over the I/O threads.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use engine::Backend;
use protocol::RespVersion;
use tokio::sync::mpsc;

use crate::client_state::ClientState;
use crate::io_thread::Job;
use crate::listener::{Accepted, Listener};
use crate::registry::{Registered, SocketRecord};
use crate::slot::ConnectionPermit;
use crate::state::{IoThreadState, ServerState};

/// Accepts clients on one address.
pub(crate) struct ClientAcceptor<B> {
    /// The listener, which is open already.
    pub(crate) listener: Listener,
    pub(crate) registered: Registered,
    pub(crate) backend: B,
    pub(crate) shared: Arc<ServerState>,
    pub(crate) placer: Placer,
}

/// Gives each connection to the thread with the fewest. The threads end when all clones are gone.
#[derive(Debug, Clone)]
pub(crate) struct Placer {
    pub(crate) shared: Arc<ServerState>,
    /// `-c` bounds them. An acceptor that waited for room would drop its connection in a handover.
    pub(crate) inboxes: Vec<mpsc::UnboundedSender<Job>>,
}

impl Placer {
    /// `standstills_past` and `client` are as in [`IoThreadState`].
    pub(crate) fn place(
        &self,
        stream: Accepted,
        listener: &Arc<SocketRecord>,
        (standstills_past, client): (u64, ClientState),
        is_tls: bool,
    ) {
        let fewest = (0..self.inboxes.len()).min_by_key(|thread| {
            self.shared.open.get(*thread).map(|open| open.load(Ordering::Relaxed))
        });
        let Some(thread) = fewest else { return };
        // Not on the listener, because a connection may come from another process.
        stream.keep_alive();
        let (fd, address) = stream.endpoint();
        let registered = self.shared.registry.add(fd, address, Some(Arc::clone(listener)));
        let context = IoThreadState {
            standstills_past,
            client,
            is_movable: !is_tls,
            ..IoThreadState::new(&self.shared, thread)
        };
        let slot = ConnectionPermit::take(context, registered, is_tls);
        if let Some(inbox) = self.inboxes.get(thread) {
            // Fails only if the thread has ended, at shutdown; the connection is closed then.
            let _ = inbox.send(Job::Connection(stream, slot));
        }
    }
}

impl<B: Backend> ClientAcceptor<B> {
    /// Accepts clients until the future is dropped.
    pub(crate) async fn run(self) {
        loop {
            if let Err(error) = self.accept_until_suspended().await {
                let address = self.listener.address();
                tracing::error!(%address, %error, "cannot accept clients; retrying");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
            // If the address cannot be suspended, connections are accepted and closed.
            if !self.takes_clients() && self.listener.suspend() {
                self.shared.suspended_ports.send_modify(|count| *count += 1);
                self.reopen().await;
                self.shared.suspended_ports.send_modify(|count| *count -= 1);
            }
        }
    }

    /// Opens the suspended address as soon as the node takes clients again.
    async fn reopen(&self) {
        loop {
            while !self.takes_clients() {
                tokio::time::sleep(SUSPENDED_POLL).await;
            }
            let Err(error) = self.listener.listen(self.shared.options.backlog) else { return };
            tracing::error!(%error, "cannot listen for clients again; retrying");
            tokio::time::sleep(ACCEPT_PAUSE).await;
        }
    }

    /// Accepts clients. Returns when the node stops taking clients, if the listener can be
    /// suspended.
    async fn accept_until_suspended(&self) -> io::Result<()> {
        let incoming = self.listener.incoming()?;
        let mut poll = tokio::time::interval(ACCEPTING_POLL);
        poll.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let standstills = &self.shared.standstills;
        let mut past = standstills.count();
        loop {
            if !self.shared.options.maxconns_fast && self.shared.is_full() {
                self.wait_for_room().await;
            }
            let roused = standstills.roused.notified();
            let count = standstills.count();
            // Waiting clients may have come before the standstill ended. All later ones are new.
            if past != count && !self.listener.has_waiting_client() {
                past = count;
            }
            tokio::select! {
                biased;
                accepted = incoming.accept() => match accepted {
                    Ok(stream) => self.place(stream, past),
                    Err(error) => pause_after(&error).await,
                },
                () = roused => {}
                _ = poll.tick(), if !self.backend.is_agent() => {}
            }
            if !self.takes_clients() && self.listener.can_suspend() {
                return Ok(());
            }
        }
    }

    /// An agent takes clients during an outage, too: they have no other endpoint to turn to, and
    /// get the reason as an error.
    fn takes_clients(&self) -> bool {
        self.backend.is_agent() || self.backend.accepting()
    }

    /// Accepts nothing while there are too many connections, as long as the node may take clients.
    async fn wait_for_room(&self) {
        let began = Instant::now();
        // All listeners wait together, and the statistics count the wait once.
        let is_first = self.shared.acceptors_waiting.fetch_add(1, Ordering::Relaxed) == 0;
        if is_first {
            self.shared.admissions.lock().listen_disabled += 1;
        }
        while self.takes_clients() {
            let room = self.shared.room.notified();
            if !self.shared.is_full() {
                break;
            }
            // The caller checks again, whether this timed out or not.
            let _ = tokio::time::timeout(ACCEPTING_POLL, room).await;
        }
        self.shared.acceptors_waiting.fetch_sub(1, Ordering::Relaxed);
        if is_first {
            let us = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
            self.shared.admissions.lock().listen_disabled_us += us;
        }
    }

    /// Gives a connection to a thread. The first `past` standstills ended before the connection was
    /// opened.
    fn place(&self, stream: Accepted, past: u64) {
        if !self.takes_clients() {
            self.shared.admissions.lock().unaccepted += 1;
            return;
        }
        if self.shared.options.maxconns_fast && self.shared.is_full() {
            self.shared.admissions.lock().rejected += 1;
            self.shared.audit.refused(&stream.endpoint().1, "too many open connections: raise -c");
            refuse(stream, if self.listener.is_redis() { TOO_MANY_RESP } else { TOO_MANY });
            return;
        }
        let (listener, is_tls) = (self.registered.entry(), self.listener.is_tls());
        let resp = self.listener.is_redis().then_some(RespVersion::Two);
        let client = ClientState { resp, ..ClientState::default() };
        self.placer.place(stream, listener, (past, client), is_tls);
    }
}

/// Tells a client that there are too many connections, as far as its socket takes the bytes at
/// once.
fn refuse(stream: Accepted, error: &[u8]) {
    use std::io::Write;
    let _ = match stream {
        Accepted::Tcp(mut stream, _) => stream.write(error),
        Accepted::Unix(mut stream) => stream.write(error),
    };
}

/// Waits after an error that would only come again, such as a lack of descriptors or memory. After
/// a connection that was reset before it was accepted, there is no reason to wait.
async fn pause_after(error: &io::Error) {
    if !matches!(error.kind(), io::ErrorKind::ConnectionAborted | io::ErrorKind::Interrupted) {
        tracing::warn!(%error, "cannot accept a client");
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }
}

const TOO_MANY: &[u8] = b"ERROR Too many open connections\r\n";
const TOO_MANY_RESP: &[u8] = b"-CLUSTERDOWN too many open connections\r\n";
/// The pause between a failure to accept and the next attempt.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How often the backend is asked whether it takes clients while no client connects.
const ACCEPTING_POLL: Duration = Duration::from_millis(500);
/// The same while the port is closed. It is short, because the node could already serve.
const SUSPENDED_POLL: Duration = Duration::from_millis(10);
