//! The events that end a node: signals, admin requests, and a client's `shutdown`.

use std::path::PathBuf;

use anyhow::Context as _;
use frontend::Shutdown;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

/// An operator's request by HTTP.
#[derive(Debug)]
pub(crate) enum Request {
    /// Drain and stop, as on SIGTERM.
    Drain,
    /// Become a new replica that begins with the state in this file.
    BeginFrom(PathBuf),
}

/// Why the node is to end.
#[derive(Debug)]
pub(crate) enum Ending {
    Signal(SignalKind),
    Request(Request),
    /// A client's `shutdown` (`-A`).
    Client(Shutdown),
}

/// The sources of all events that end the node from outside.
#[derive(Debug)]
pub(crate) struct Endings {
    interrupt: Signal,
    terminate: Signal,
    /// SIGUSR1, memcached's signal for a graceful shutdown.
    user1: Signal,
    requests: mpsc::Receiver<Request>,
    clients: mpsc::UnboundedReceiver<Shutdown>,
    /// Keeps the channel open even if clients may not use `shutdown`.
    from_clients: mpsc::UnboundedSender<Shutdown>,
}

impl Endings {
    /// Installs handlers for SIGINT, SIGTERM and SIGUSR1. Also returns the sender for admin
    /// requests: only the first request counts, and is answered before the node ends.
    ///
    /// # Errors
    ///
    /// If a signal handler cannot be installed.
    pub(crate) fn new() -> anyhow::Result<(Self, mpsc::Sender<Request>)> {
        let (sender, requests) = mpsc::channel(1);
        let interrupt = signal(SignalKind::interrupt()).context("SIGINT")?;
        let terminate = signal(SignalKind::terminate()).context("SIGTERM")?;
        let user1 = signal(SignalKind::user_defined1()).context("SIGUSR1")?;
        // The first `shutdown` ends the node. The channel is unbounded, so later ones never block.
        let (from_clients, clients) = mpsc::unbounded_channel();
        let endings = Self { interrupt, terminate, user1, requests, clients, from_clients };
        Ok((endings, sender))
    }

    /// The sender for the `shutdown` commands of clients.
    pub(crate) fn for_clients(&self) -> mpsc::UnboundedSender<Shutdown> {
        self.from_clients.clone()
    }

    /// The next reason to end.
    pub(crate) async fn next(&mut self) -> Ending {
        tokio::select! {
            _ = self.interrupt.recv() => Ending::Signal(SignalKind::interrupt()),
            _ = self.terminate.recv() => Ending::Signal(SignalKind::terminate()),
            _ = self.user1.recv() => Ending::Signal(SignalKind::user_defined1()),
            Some(shutdown) = self.clients.recv() => Ending::Client(shutdown),
            Some(request) = self.requests.recv() => Ending::Request(request),
        }
    }

    /// The next signal. A second one asks the process to end at once.
    pub(crate) async fn signal(&mut self) -> SignalKind {
        tokio::select! {
            _ = self.interrupt.recv() => SignalKind::interrupt(),
            _ = self.terminate.recv() => SignalKind::terminate(),
            _ = self.user1.recv() => SignalKind::user_defined1(),
        }
    }
}
