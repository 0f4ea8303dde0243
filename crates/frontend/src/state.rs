//! The state that all I/O threads and acceptors of a server share, and its statistics.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use crossbeam::utils::CachePadded;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, watch};

use crate::audit::Audit;
use crate::budget::{Account, Budget};
use crate::client_state::{ClientState, OpenConnection};
use crate::counters::{AllCounters, Counters, Totals};
use crate::listener::OperatorSocket;
use crate::options::{DRAIN_AT_ONCE, FrontendConfig};
use crate::prefixes::Prefixes;
use crate::refusals::RefusedCommands;
use crate::registry::Registry;
use crate::standstill::Standstills;
use crate::tls::TlsError;
use crate::waits::{RequestKind, Waits};
use crate::watch::Watchers;

/// The numbers of `stats` that are not the backend's, at one moment.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Figures {
    /// The reply to `version`.
    pub version: &'static str,
    /// Seconds since [`crate::Server::new`].
    pub uptime_s: u64,
    /// I/O threads.
    pub threads: usize,
    /// The limit of open connections.
    pub connections_max: usize,
    /// The number of open connections.
    pub connections_open: usize,
    /// Connections accepted and refused.
    pub admissions: Admissions,
    /// Bytes that connections hold in buffers.
    pub buffers_len: usize,
    /// The time of the last `backup_done`, in seconds since 1970; 0 if there was none.
    pub last_backup_s: u64,
    /// Counters of the requests on all connections.
    pub totals: Totals,
    /// How long clients have waited, as in [`RequestKind::ALL`].
    pub waits: [Waits; RequestKind::ALL.len()],
}

/// Counts of connections that were accepted, and of those that were not.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Admissions {
    /// Connections served.
    pub accepted: u64,
    /// Connections refused because there were too many.
    pub rejected: u64,
    /// Connections closed, and datagrams dropped, because the node must not take new clients.
    pub unaccepted: u64,
    /// Times that accepting paused at the connection limit.
    pub listen_disabled: u64,
    /// Microseconds for which accepting paused, counted once for all listeners.
    pub listen_disabled_us: u64,
}

/// The state that all I/O threads and acceptors share.
#[derive(Debug)]
pub(crate) struct ServerState {
    pub(crate) options: FrontendConfig,
    pub(crate) counters: AllCounters,
    pub(crate) prefixes: Prefixes,
    pub(crate) watchers: Watchers,
    /// Connections open, by thread.
    pub(crate) open: Vec<AtomicUsize>,
    pub(crate) admissions: Mutex<Admissions>,
    /// Wakes tasks that wait for room, because a connection has closed.
    pub(crate) room: Notify,
    /// Number of listeners that accept no client because there are too many connections.
    pub(crate) acceptors_waiting: AtomicUsize,
    /// Number of listeners that refuse connections because the node takes no clients.
    pub(crate) suspended_ports: watch::Sender<usize>,
    /// Bytes that connections hold in buffers.
    pub(crate) budget: Arc<Budget>,
    pub(crate) started: Instant,
    pub(crate) registry: Arc<Registry>,
    pub(crate) audit: Audit,
    pub(crate) refused_commands: RefusedCommands,
    pub(crate) standstills: Standstills,
    /// Takes the connections at the drain, if another process goes on with them.
    pub(crate) successor: OnceLock<mpsc::UnboundedSender<OpenConnection>>,
    pub(crate) operator_socket: OnceLock<OperatorSocket>,
    /// See [`Figures::last_backup_s`].
    pub(crate) last_backup_s: AtomicU64,
    drain: Notify,
    draining: OnceLock<Draining>,
}

/// Hands out the moments at which connections close.
#[derive(Debug)]
struct Draining {
    began: Instant,
    /// The interval between the closes of two connections.
    step: Duration,
    turns: AtomicU32,
}

impl ServerState {
    pub(crate) fn new(options: FrontendConfig) -> Self {
        let thread_count = options.threads.max(1);
        Self {
            prefixes: Prefixes::new(options.prefix_delimiter, options.detail_enabled),
            watchers: Watchers::default(),
            budget: Arc::new(Budget::new(options.buffers_len_max, thread_count)),
            standstills: Standstills::new(options.operation_budget, options.pause_tick),
            options,
            counters: AllCounters::new(thread_count),
            open: std::iter::repeat_with(AtomicUsize::default).take(thread_count).collect(),
            admissions: Mutex::default(),
            room: Notify::new(),
            acceptors_waiting: AtomicUsize::new(0),
            suspended_ports: watch::Sender::new(0),
            started: Instant::now(),
            registry: Arc::default(),
            audit: Audit::default(),
            refused_commands: RefusedCommands::default(),
            successor: OnceLock::new(),
            operator_socket: OnceLock::new(),
            last_backup_s: AtomicU64::new(0),
            drain: Notify::new(),
            draining: OnceLock::new(),
        }
    }

    pub(crate) fn figures(&self) -> Figures {
        Figures {
            version: self.options.compat.version(),
            uptime_s: self.started.elapsed().as_secs(),
            threads: self.open.len(),
            connections_max: self.options.connections_max,
            connections_open: self.open_count(),
            admissions: *self.admissions.lock(),
            buffers_len: self.budget.total(),
            last_backup_s: self.last_backup_s.load(Ordering::Relaxed),
            totals: self.counters.totals(),
            waits: self.counters.waits(),
        }
    }

    /// Whether the connection limit is reached.
    pub(crate) fn is_full(&self) -> bool {
        self.options.connections_max <= self.open_count()
    }

    /// Connections open on all threads.
    pub(crate) fn open_count(&self) -> usize {
        self.open.iter().map(|count| count.load(Ordering::Relaxed)).sum()
    }

    /// Reloads the certificates on a blocking thread, and returns whether they have changed;
    /// `Ok(false)` without TLS. The future does not borrow `self`.
    ///
    /// # Errors
    ///
    /// As [`crate::ClientTls::reload`].
    pub(crate) fn refresh_certs(
        &self,
    ) -> impl Future<Output = Result<bool, TlsError>> + Send + use<> {
        let tls = self.options.tls.clone();
        async {
            let Some(tls) = tls else { return Ok(false) };
            // The join fails only after a panic, which is treated like unchanged files.
            tokio::task::spawn_blocking(move || tls.reload()).await.unwrap_or(Ok(false))
        }
    }

    /// Assigns the time at which the calling connection is to finish its requests and close; `None`
    /// before shutdown. A connection must take only one turn, because each call uses one up.
    pub(crate) fn take_turn_to_close(&self) -> Option<Instant> {
        let draining = self.draining.get()?;
        let turn = draining.turns.fetch_add(1, Ordering::Relaxed);
        let wait = draining.step.saturating_mul(turn).min(self.options.drain_time);
        Some(draining.began + wait)
    }

    /// Ready when draining starts. One poll suffices for the future to wake its task.
    pub(crate) fn drain_started(&self) -> tokio::sync::futures::Notified<'_> {
        self.drain.notified()
    }

    pub(crate) fn start_draining(&self) {
        let open = u32::try_from(self.open_count()).unwrap_or(u32::MAX);
        let many = DRAIN_AT_ONCE < self.open_count() && self.successor.get().is_none();
        let step = if many { self.options.drain_time / open } else { Duration::ZERO };
        let draining = Draining { began: Instant::now(), step, turns: AtomicU32::new(0) };
        // Setting fails only if the drain has begun already.
        let _ = self.draining.set(draining);
        self.drain.notify_waiters();
        self.standstills.roused.notify_waiters();
    }
}

/// One I/O thread's view of the server's state.
#[derive(Debug, Clone)]
pub(crate) struct IoThreadState {
    pub(crate) shared: Arc<ServerState>,
    /// The counters that this thread alone may add to.
    pub(crate) counters: Arc<CachePadded<Counters>>,
    pub(crate) thread: usize,
    /// The number of standstills that had ended when the client's socket was last found empty.
    pub(crate) standstills_past: u64,
    /// The state in which the connection begins in this process.
    pub(crate) client: ClientState,
    /// Whether the socket alone is enough for another process to go on with the client.
    pub(crate) is_movable: bool,
    /// Whether the client has come through the [`OperatorSocket`].
    pub(crate) is_operator: bool,
    /// The sender of a datagram, because all of them share one socket.
    pub(crate) udp_client: Option<SocketAddr>,
}

impl IoThreadState {
    pub(crate) fn new(shared: &Arc<ServerState>, thread: usize) -> Self {
        let standstills_past = shared.standstills.count();
        let counters = shared.counters.of(thread);
        let (shared, client, is_movable) = (Arc::clone(shared), ClientState::default(), false);
        Self {
            shared,
            counters,
            thread,
            standstills_past,
            client,
            is_movable,
            is_operator: false,
            udp_client: None,
        }
    }

    /// Opens the budget account of a new connection on this thread.
    pub(crate) fn open_account(&self) -> Account {
        self.shared.budget.open(self.thread)
    }

    /// The number of connections open on this thread.
    pub(crate) fn open(&self) -> Option<&AtomicUsize> {
        self.shared.open.get(self.thread)
    }
}
