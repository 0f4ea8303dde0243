//! Passes connections on to the next process.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use frontend::{OpenConnection, Serving};
use tokio::sync::mpsc;

use super::channel::{Channel, Kind};
use super::parcel;

/// A process, or systemd, that has got the listening sockets and waits for the connections.
pub(crate) struct Successor {
    channel: Channel,
    /// The time within which the connections have to be passed on.
    limit: Duration,
    /// The number of further sockets that the receiver takes.
    room: usize,
    /// The connections that wait to be packed for systemd; `None` if an agent takes each at once.
    held: Option<Vec<OpenConnection>>,
    offered: usize,
    passed: usize,
}

impl Successor {
    pub(super) fn agent(channel: Channel) -> Self {
        Self { channel, limit: Duration::MAX, room: usize::MAX, held: None, offered: 0, passed: 0 }
    }

    /// The store of systemd, which has `stored` sockets already. No process serves during `limit`.
    pub(super) fn store(channel: Channel, limit: Duration, stored: usize) -> Self {
        // systemd names its limit since version 254, and closes further sockets without an error.
        let stored_max = std::env::var("FDSTORE").ok().and_then(|count| count.parse().ok());
        let room = stored_max.unwrap_or(usize::MAX).saturating_sub(stored);
        Self { limit, room, held: Some(Vec::new()), ..Self::agent(channel) }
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
        let held = self.held.take().unwrap_or_default();
        let packed = parcel::pack(held, |parcel, count| self.send(Kind::Listener, parcel, count));
        if let Err(error) = packed {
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
        match &mut self.held {
            Some(held) => held.push(connection),
            // Failures are reported together, by their number.
            None => drop(self.send(Kind::Client(connection.client), &connection.socket, 1)),
        }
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
