//! Restarts of an agent that its clients do not notice: the sockets outlive the process.
//!
//! ```text
//!   systemctl restart   old agent ──sockets──▶ systemd's store ──▶ new agent
//!   --take-over         old agent ──sockets──────────────────────▶ new agent
//! ```
//!
//! A node hands nothing over, because it cannot serve until it has caught up again: its clients are
//! better off with another node.

mod channel;
mod inherited;

use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::Context as _;
use frontend::{Address, Listener, OpenConnection, Serving};
use tokio::sync::mpsc;

use channel::{Channel, Kind};
pub(crate) use inherited::Inherited;

/// The listening sockets of an agent, which it keeps for a successor.
pub(crate) struct Handover {
    listeners: Arc<[OwnedFd]>,
    /// The Unix sockets, which are removed unless a successor has them.
    files: Vec<PathBuf>,
    successors: mpsc::Receiver<Channel>,
}

/// A process, or systemd, that has got the listening sockets and waits for the connections.
pub(crate) struct Successor {
    channel: Channel,
    /// The time within which the connections have to be passed on, if no process serves meanwhile.
    limit: Option<Duration>,
}

impl Handover {
    /// Keeps a second handle of each socket. Until [`Handover::offer`], their files are not removed.
    pub(crate) fn share(
        clients: &mut [Listener],
        http: impl IntoIterator<Item = std::io::Result<std::net::TcpListener>>,
    ) -> anyhow::Result<Vec<OwnedFd>> {
        let http = http.into_iter().map(|listener| listener.map(OwnedFd::from));
        let all: Result<_, _> = clients.iter_mut().map(Listener::share).chain(http).collect();
        all.context("cannot keep the sockets for a restart")
    }

    /// Takes the connections of the predecessor, if there is one, and then waits for a successor.
    ///
    /// # Errors
    ///
    /// If no thread can be started.
    pub(crate) fn offer(
        inherited: Inherited,
        listeners: Vec<OwnedFd>,
        addresses: &[Address],
        serving: &mut Serving,
    ) -> anyhow::Result<Self> {
        let (arrived, arrivals) = mpsc::unbounded_channel();
        serving.adopt(arrivals);
        let (door, receive) = inherited.into_arrivals(arrived);
        let listeners = Arc::<[OwnedFd]>::from(listeners);
        // The thread cannot be ended, and must not keep the addresses open during a drain.
        let offered = Arc::downgrade(&listeners);
        let (found, successors) = mpsc::channel(1);
        let wait = move || {
            // A successor must not come while connections are still on their way here.
            receive();
            if let Some(successor) = door.and_then(|door| door.wait_for_successor(&offered)) {
                let _ = found.blocking_send(successor);
            }
        };
        thread::Builder::new()
            .name("handover".into())
            .spawn(wait)
            .context("cannot start a thread")?;
        let files = addresses.iter().filter_map(|address| match address {
            Address::Unix(path) => Some(path.clone()),
            Address::Tcp(_) | Address::Udp(_) => None,
        });
        Ok(Self { listeners, files: files.collect(), successors })
    }

    /// Resolves when another agent has begun to accept clients in the place of this one.
    pub(crate) async fn taken_over(&mut self) -> Successor {
        let Some(channel) = self.successors.recv().await else {
            return std::future::pending().await;
        };
        self.files.clear();
        Successor { channel, limit: None }
    }

    /// Gives the listening sockets to systemd, which keeps them during a restart and closes them
    /// after a stop. Without systemd, closes them.
    pub(crate) fn store(mut self, limit: Duration) -> Option<Successor> {
        let channel = Channel::to_service_manager()?;
        self.listeners.iter().try_for_each(|socket| channel.send(Kind::Listener, socket)).ok()?;
        self.files.clear();
        Some(Successor { channel, limit: Some(limit) })
    }
}

impl Drop for Handover {
    fn drop(&mut self) {
        self.files.iter().for_each(|path| drop(std::fs::remove_file(path)));
    }
}

impl Successor {
    /// Passes each connection on when its requests are answered, and returns when none is left.
    pub(crate) async fn take(self, serving: Serving) {
        let (parted, mut connections) = mpsc::unbounded_channel();
        serving.hand_over_to(parted);
        let mut count = 0;
        let mut pass = |OpenConnection { socket, client }| {
            count += u64::from(self.channel.send(Kind::Client(client), &socket).is_ok());
        };
        let ended =
            tokio::time::timeout(self.limit.unwrap_or(Duration::MAX), serving.end_after(async {}));
        let mut ended = std::pin::pin!(ended);
        loop {
            tokio::select! {
                Some(connection) = connections.recv() => pass(connection),
                _ = &mut ended => break,
            }
        }
        std::iter::from_fn(|| connections.try_recv().ok()).for_each(pass);
        tracing::info!(connections = count, "sockets handed over");
    }
}
