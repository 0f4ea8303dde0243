//! Restarts of an agent that its clients do not notice: the sockets outlive the process.
//!
//! ```text
//!   systemctl restart   old agent ──sockets──▶ systemd's store ──▶ new agent
//!   --take-over         old agent ──sockets──────────────────────▶ new agent
//! ```
//!
//! A node hands nothing over, because it cannot serve until it has caught up again: its clients are
//! better off with another node.
//!
//! A socket changes hands between two requests. TLS state cannot be passed.

mod channel;
mod inherited;
mod next_program;
mod parcel;
mod socket_mode;
mod successor;

use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::Context as _;
use frontend::{Address, Listener, Serving};
use socket2::SockRef;
use tokio::sync::mpsc;

use channel::{Channel, Kind};
pub(crate) use inherited::{Inherited, release_stored};
use socket_mode::Narrowed;
pub(crate) use successor::Successor;

/// The listening sockets of an agent, which it keeps for a successor.
pub(crate) struct Handover {
    listeners: Arc<[OwnedFd]>,
    /// The Unix sockets, which are removed unless a successor has them.
    files: Vec<PathBuf>,
    successors: mpsc::Receiver<Channel>,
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
    /// This must be the last step of the start that can fail, because the predecessor stops.
    ///
    /// # Errors
    ///
    /// If a Unix socket cannot get `unix_mode`, or no thread can be started.
    pub(crate) fn offer(
        inherited: Inherited,
        listeners: Vec<OwnedFd>,
        (addresses, unix_mode): (&[Address], u32),
        serving: &mut Serving,
    ) -> anyhow::Result<Self> {
        let files = addresses.iter().filter_map(|address| match address {
            Address::Unix(path) => Some(path.clone()),
            Address::Tcp(_) | Address::Udp(_) => None,
        });
        let (files, mut narrowed, mut waiting) = (files.collect::<Vec<_>>(), vec![], vec![]);
        for path in &files {
            let what = || format!("-a (--unix-mask): cannot set the mode of {}", path.display());
            if let Some(file) = Narrowed::by_setting(path, unix_mode).with_context(what)? {
                waiting.extend(listeners.iter().flat_map(|it| file.waiting(&SockRef::from(it))));
                narrowed.push(file);
            }
        }
        let (arrived, arrivals) = mpsc::unbounded_channel();
        serving.adopt(arrivals);
        let (door, connections) = inherited.into_arrivals();
        let listeners = Arc::<[OwnedFd]>::from(listeners);
        // The thread cannot be ended, and must not keep the addresses open during a drain.
        let offered = Arc::downgrade(&listeners);
        let (found, successors) = mpsc::channel(1);
        let wait = move || {
            // A successor must not come while connections are still on their way here.
            (waiting.into_iter().chain(connections))
                .filter(|connection| !narrowed.iter().any(|file| file.excludes(connection)))
                .for_each(|connection| drop(arrived.send(connection)));
            drop(arrived);
            if let Some(successor) = door.and_then(|door| door.wait_for_successor(&offered)) {
                let _ = found.blocking_send(successor);
            }
        };
        thread::Builder::new()
            .name("handover".into())
            .spawn(wait)
            .context("cannot start a thread")?;
        Ok(Self { listeners, files, successors })
    }

    /// Resolves when another agent has begun to accept clients in the place of this one.
    pub(crate) async fn taken_over(&mut self) -> Successor {
        let Some(channel) = self.successors.recv().await else {
            return std::future::pending().await;
        };
        self.files.clear();
        Successor::agent(channel)
    }

    /// Gives the listening sockets to systemd, which keeps them during a restart and closes them
    /// after a stop. Without systemd, or if the next program does not run, closes them.
    pub(crate) async fn store(mut self, limit: Duration) -> Option<Successor> {
        std::env::var_os("NOTIFY_SOCKET")?;
        next_program::runs().await.then_some(())?;
        let channel = Channel::to_service_manager()?;
        self.listeners.iter().try_for_each(|socket| channel.send(Kind::Listener, socket)).ok()?;
        self.files.clear();
        Some(Successor::store(channel, limit, self.listeners.len()))
    }
}

impl Drop for Handover {
    fn drop(&mut self) {
        self.files.iter().for_each(|path| drop(std::fs::remove_file(path)));
    }
}
