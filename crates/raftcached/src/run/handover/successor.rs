//! Passes connections on, in the form that the next process can read.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use frontend::{LoginId, OpenConnection, Serving};
use tokio::sync::mpsc;

use super::channel::{Channel, Kind};
use super::next_program::Takes;
use super::parcel;

/// A process, or systemd, that has got the listening sockets and waits for the connections.
pub(crate) struct Successor {
    channel: Channel,
    receiver: Receiver,
    /// The time within which the connections have to be passed on.
    limit: Duration,
    /// The number of further sockets that the receiver takes.
    room: usize,
    /// The connections that are sent after all others.
    held: Vec<OpenConnection>,
    offered: usize,
    passed: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Receiver {
    Agent,
    /// An agent of version 0.2 or 0.3, which stops receiving at the first name that it cannot read.
    OlderAgent,
    Store(Takes),
}

impl Successor {
    pub(super) fn agent(channel: Channel, skips_unknown: bool) -> Self {
        let receiver = if skips_unknown { Receiver::Agent } else { Receiver::OlderAgent };
        Self::new(channel, receiver, Duration::MAX, usize::MAX)
    }

    /// The store of systemd, which has `stored` sockets already. No process serves during `limit`.
    pub(super) fn store(channel: Channel, takes: Takes, limit: Duration, stored: usize) -> Self {
        // systemd names its limit since version 254, and closes further sockets without an error.
        let stored_max = std::env::var("FDSTORE").ok().and_then(|count| count.parse().ok());
        let room = stored_max.unwrap_or(usize::MAX).saturating_sub(stored);
        Self::new(channel, Receiver::Store(takes), limit, room.min(STORED_SOCKETS_MAX))
    }

    fn new(channel: Channel, receiver: Receiver, limit: Duration, room: usize) -> Self {
        Self { channel, receiver, limit, room, held: Vec::new(), offered: 0, passed: 0 }
    }

    /// Passes each connection on when its requests are answered, and returns when none is left.
    pub(crate) async fn take(mut self, serving: Serving) {
        let (parted, mut connections) = mpsc::unbounded_channel();
        serving.hand_over_to(parted);
        let ending = tokio::time::timeout(self.limit, serving.end_after(async {}));
        let mut ending = std::pin::pin!(ending);
        let ended = loop {
            tokio::select! {
                Some(connection) = connections.recv() => self.pass(connection),
                ended = &mut ending => break ended,
            }
        };
        while let Ok(connection) = connections.try_recv() {
            self.pass(connection);
        }
        if let Err(error) = self.pass_held() {
            tracing::warn!(%error, "cannot hand over the remaining connections");
        }
        if ended.is_err() {
            tracing::warn!("connections that are still busy are closed: clients must reconnect");
        }
        if self.passed < self.offered {
            tracing::warn!(
                connections = self.offered - self.passed,
                "connections closed, because the next agent cannot take them: clients must reconnect"
            );
        }
        tracing::info!(connections = self.passed, "sockets handed over");
    }

    fn pass(&mut self, connection: OpenConnection) {
        self.offered += 1;
        let mut client = connection.client;
        let is_known_to_all = Kind::is_known_to_all(client);
        match self.receiver {
            Receiver::Store(Takes::Parcels) => return self.held.push(connection),
            Receiver::OlderAgent if !is_known_to_all => return self.held.push(connection),
            // The socket would stay in the store, and its client would wait for ever.
            Receiver::Store(_) if !is_known_to_all => return,
            // systemd has no use for the digest of a password.
            Receiver::Store(_) => client.login = client.login.and(Some(LoginId::UNKNOWN)),
            Receiver::Agent | Receiver::OlderAgent => {}
        }
        // Failures are reported together, by their number.
        let _ = self.send(Kind::Client(client), &connection.socket, 1);
    }

    fn pass_held(&mut self) -> io::Result<()> {
        let held = std::mem::take(&mut self.held);
        if self.receiver == Receiver::Store(Takes::Parcels) {
            return parcel::pack(held, |parcel, count| self.send(Kind::Listener, parcel, count));
        }
        if !held.is_empty() {
            tracing::warn!(
                connections = held.len(),
                "if the next agent has version 0.2, it closes connections outside Redis database 0"
            );
        }
        held.iter().try_for_each(|it| self.send(Kind::Client(it.client), &it.socket, 1))
    }

    /// Sends a socket that stands for `count` connections.
    fn send(&mut self, kind: Kind, socket: &impl AsFd, count: usize) -> io::Result<()> {
        if self.room == 0 {
            return Err(io::Error::other("the store is full: raise FileDescriptorStoreMax"));
        }
        self.channel.send(kind, socket)?;
        self.room -= 1;
        self.passed += count;
        Ok(())
    }
}

/// systemd needs about two seconds to store this many, and the time grows with the square.
const STORED_SOCKETS_MAX: usize = 1000;
