//! The state that all handlers share.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use replication::Node;
use tokio::sync::{mpsc, watch};

use super::History;
use crate::config::Config;
use crate::run::certificates::Certificates;
use crate::run::ending;
use crate::run::metrics::DiskMeter;

/// The state that all handlers share.
#[derive(Clone)]
pub(crate) struct Admin<R = Node> {
    pub(crate) role: R,
    pub(crate) phase: Phase,
    /// The reason why the process is not ready even if the cluster serves it.
    pub(crate) obstacle: watch::Sender<Option<String>>,
    pub(crate) clients: frontend::Server,
    /// The name of this node; empty for an agent.
    pub(crate) name: String,
    /// Host names that browsers may use for this node; `.DOMAIN` matches all names in a domain.
    pub(crate) hosts: Arc<[String]>,
    /// The directory for the recovery file, which is as large as all items.
    pub(crate) scratch: PathBuf,
    pub(crate) disk: DiskMeter,
    pub(crate) history: History,
    pub(crate) requests: mpsc::Sender<ending::Request>,
    pub(crate) certificates: Certificates,
    /// `None` for an endpoint without a copy of the items.
    pub(crate) read_config: Option<ReadConfig>,
}

impl Admin<()> {
    /// The same state, for a process that has `role` now.
    pub(crate) fn with_role<R>(self, role: R) -> Admin<R> {
        Admin {
            role,
            phase: self.phase,
            obstacle: self.obstacle,
            clients: self.clients,
            name: self.name,
            hosts: self.hosts,
            scratch: self.scratch,
            disk: self.disk,
            history: self.history,
            requests: self.requests,
            certificates: self.certificates,
            read_config: self.read_config,
        }
    }
}

/// Reads the options of this node again, with the current content of `--config`. It may block.
pub(crate) type ReadConfig = fn() -> anyhow::Result<Config>;

/// The phase of the node's life cycle.
///
/// ```text
///   JOINING ──address open──▶ OPEN ──told to end──▶ DRAINING
/// ```
#[derive(Debug, Clone, Default)]
pub(crate) struct Phase(Arc<AtomicU8>);

impl Phase {
    /// Clients can connect.
    pub(crate) const OPEN: u8 = 1;
    /// Shutdown has begun: health checks fail before clients are turned away.
    pub(crate) const DRAINING: u8 = 2;

    /// Advances to [`Phase::OPEN`] or [`Phase::DRAINING`]. The phase never goes back.
    pub(crate) fn enter(&self, phase: u8) {
        self.0.fetch_max(phase, Ordering::AcqRel);
    }

    /// The phase of this moment; 0: clients cannot connect yet.
    pub(super) fn now(&self) -> u8 {
        self.0.load(Ordering::Acquire)
    }
}
