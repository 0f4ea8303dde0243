//! The configuration of a node.

use std::sync::Arc;
use std::time::Duration;

use consensus::raft::storage::data_dir::DataDir;
use engine::Settings;
use transport::env::loading::Loading;
use transport::env::world::{Listener, World};
use transport::peer::member::Member;
use transport::peer::tls::PeerTls;
use transport::timing::Timing;

use crate::facts::{Options, Unset};
use crate::members::VoterRules;
use crate::recover::image::RecoveryImage;

/// How others reach this node, each as `host:port`.
#[derive(Debug, Clone)]
pub struct Addresses {
    /// The address for memcached clients.
    pub client: String,
    /// The address for peers.
    pub peer: String,
    /// The address of the admin HTTP server.
    pub admin: String,
}

/// The configuration of a node.
#[derive(Debug)]
pub struct NodeConfig {
    /// The node's name, which is unique in the cluster and stays across restarts.
    pub name: String,
    /// The listener for connections of peers.
    pub peer_listener: Listener,
    /// This node's certificate and the CA of its peers; `None`: peers are not authenticated.
    pub peer_tls: Option<Arc<PeerTls>>,
    /// The addresses that this node advertises.
    pub advertise: Addresses,
    /// Peer addresses of the cluster's first nodes, this one's own perhaps among them. Empty: this
    /// node forms a cluster of its own.
    pub join: Vec<String>,
    /// How many blank nodes form a new cluster; 0: this node only joins an existing cluster;
    /// `None`: all nodes in `join`.
    pub bootstrap_expect: Option<usize>,
    /// Peer addresses of members, if this node begins as their standby. It then forms no cluster, and
    /// joins this one even if `join` names none of its members.
    pub standby_of: Vec<String>,
    /// While this node leads, a node that joins beyond that many members gets no copy.
    pub voters_max: usize,
    /// While this node leads, a voter without a data directory that is silent for this long is
    /// removed.
    pub silent_max: Duration,
    /// How long nodes wait for each other.
    pub timing: Timing,
    /// Whether a leader asks the others before it answers reads. Otherwise it trusts its monotonic
    /// clock, which stands still while some hypervisors suspend a machine.
    pub quorum_reads: bool,
    /// Whether this node, while it leads, looks for slow voters, and steps down if it is one.
    pub detects_slow_nodes: bool,
    /// Leadership returns to the fit voter for which this is highest.
    pub leader_priority: u32,
    /// Shows the progress of the start to the caller.
    pub loading: Loading,
    /// This node's limits. The cluster uses the largest limits of all voters, and evicts only if
    /// all voters allow eviction.
    pub settings: Settings,
    /// This node's reserves. The cluster uses each reserve of any voter, with its largest size.
    pub reserves: engine::Reserves,
    /// The parts of `settings` and `reserves` that are only defaults.
    pub unset: Unset,
    /// Whether this node, while it leads, admits a flush that logs many users out.
    pub allows_flush: bool,
    /// Whether this node serves no client while its cluster has neither items nor a map of the keys.
    pub waits_for_map: bool,
    /// The options that change what clients see, in words, on which the clusters of a map must agree.
    /// Each node has the same options in the same order.
    pub client_options: Vec<String>,
    /// The program's version, for `status`.
    pub version: String,
    /// Where log and snapshots are kept; none: in memory, and every start is a new replica.
    pub data_dir: Option<DataDir>,
    /// The state with which this node begins a cluster of its own, under a new cluster id.
    pub begin_from: Option<RecoveryImage>,
    /// How long logs may grow.
    pub log_limits: LogLimits,
    /// Network, clock, files and threads.
    pub world: World,
}

/// When the log is purged. Sizes are in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogLimits {
    /// The limit of the log in memory. While a member lags, the log may grow to a tenth of the
    /// memory limit for items, if that is more.
    pub memory_len_max: usize,
    /// The log on disk grows by this much between two snapshots, or by half of the last snapshot if
    /// that is more: each snapshot writes all items, and each restart applies the log after it.
    pub snapshot_every: u64,
    /// The period at which the log on disk is replaced by a snapshot, however little it has grown.
    pub erase_every: Duration,
}

impl Default for LogLimits {
    fn default() -> Self {
        // A log as long as a segment can span three, and the spare one would then fill a small disk.
        let snapshot_every = wal::SEGMENT_LEN_DEFAULT / 2;
        // A deleted item leaves the disk within a day, even if two attempts miss it.
        let erase_every = Duration::from_secs(8 * 3600);
        Self { memory_len_max: 9 * 1024 * 1024, snapshot_every, erase_every }
    }
}

impl LogLimits {
    /// How long the log in memory may be, on a node whose items may have this much memory.
    pub(super) fn memory_bytes_max(&self, settings: &Settings) -> usize {
        let share = usize::try_from(settings.memory_limit / LOG_SHARE).unwrap_or(usize::MAX);
        self.memory_len_max.max(share)
    }
}

/// The log may take one byte for this many bytes of items.
const LOG_SHARE: u64 = 10;

impl NodeConfig {
    pub(super) fn options(&self) -> Options {
        Options {
            settings: self.settings,
            reserves: self.reserves.clone(),
            unset: self.unset,
            allows_flush: self.allows_flush,
            named: self.join.len(),
            founders: self.bootstrap_expect.unwrap_or_default(),
            waits_for_map: self.waits_for_map,
            of_clients: self.client_options.clone(),
        }
    }

    pub(super) fn voter_rules(&self) -> VoterRules {
        VoterRules { count_max: self.voters_max, silent_max: self.silent_max }
    }

    /// This node, in no cluster yet.
    pub(super) fn member(&self) -> Member {
        let Addresses { client, peer, admin } = self.advertise.clone();
        Member { name: self.name.clone(), client, peer, admin, ..Member::default() }
    }
}

#[cfg(test)]
impl NodeConfig {
    /// A single node without a disk or TLS.
    pub(crate) fn for_tests(name: &str, peer_listener: std::net::TcpListener) -> Self {
        let address = peer_listener.local_addr().unwrap();
        Self {
            name: name.to_owned(),
            peer_listener: Listener::Tcp(vec![peer_listener]),
            peer_tls: None,
            advertise: Addresses {
                client: "127.0.0.1:1".to_owned(),
                peer: address.to_string(),
                admin: "127.0.0.1:2".to_owned(),
            },
            join: Vec::new(),
            bootstrap_expect: None,
            standby_of: Vec::new(),
            voters_max: 5,
            silent_max: Duration::from_secs(60),
            timing: Timing::default(),
            quorum_reads: false,
            detects_slow_nodes: true,
            leader_priority: 0,
            loading: Loading::default(),
            settings: Settings::default(),
            reserves: engine::Reserves::default(),
            unset: Unset::default(),
            allows_flush: false,
            waits_for_map: false,
            client_options: Vec::new(),
            version: "test".to_owned(),
            begin_from: None,
            data_dir: None,
            log_limits: LogLimits::default(),
            world: World::real(),
        }
    }
}
