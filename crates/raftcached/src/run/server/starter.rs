//! Starts the replica of a node.

use std::cell::RefCell;
use std::net::TcpListener;
use std::sync::Arc;

use anyhow::Context as _;
use replication::tls::PeerTls;
use replication::world::{Listener, World};
use replication::{Addresses, Loading, Node, NodeConfig, RecoveryImage};

use crate::config::Config;
use crate::run::addresses::Advertised;
use crate::run::life::duplicate;
use crate::run::process::BEGIN_FROM;

/// The process's replica. Only a standby ever has another one.
pub(super) struct Current(pub(super) RefCell<Node>);

impl Current {
    pub(super) fn get(&self) -> Node {
        self.0.borrow().clone()
    }
}

/// All that a replica starts with. It keeps the peer address open between two replicas.
pub(super) struct Starter<'a> {
    pub(super) config: &'a Config,
    pub(super) advertised: &'a Advertised,
    pub(super) peer_listeners: Vec<TcpListener>,
    pub(super) peer_tls: Option<Arc<PeerTls>>,
}

impl Starter<'_> {
    /// `standby_of` is as in [`NodeConfig`].
    pub(super) fn start(&self, loading: Loading, standby_of: Vec<String>) -> anyhow::Result<Node> {
        let Self { config, advertised, .. } = *self;
        let begin_from = config.begin_from.as_deref().map(|path| {
            RecoveryImage::read(path).with_context(|| format!("{BEGIN_FROM} {}", path.display()))
        });
        let node = replication::start(NodeConfig {
            name: config.name.clone(),
            peer_listener: Listener::Tcp(duplicate(&self.peer_listeners)?),
            peer_tls: self.peer_tls.clone(),
            advertise: Addresses {
                client: advertised.client.clone(),
                peer: advertised.peer.to_string(),
                admin: advertised.admin.to_string(),
            },
            join: config.join.iter().map(ToString::to_string).collect(),
            // With a peer address of its operator's choice, a lone node may have had peers.
            bootstrap_expect: config.bootstrap_expect.or_else(|| {
                (config.join.is_empty() && !config.listen.peer.or_any_port).then_some(1)
            }),
            standby_of,
            voters_max: config.voters_max,
            silent_max: config.silent_max,
            timing: config.timing,
            quorum_reads: config.quorum_reads,
            detects_slow_nodes: config.detects_slow_nodes,
            leader_priority: config.leader_priority,
            loading,
            reserves: config.reserves.clone(),
            settings: engine::Settings {
                memory_limit: config.memory_limit,
                evict: config.evict,
                item_len_max: config.item_len_max,
            },
            unset: config.unset,
            allows_flush: config.allows_flush,
            waits_for_map: config.waits_for_map,
            client_options: config.clients.visible_options(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            data_dir: config.data_dir.clone(),
            begin_from: begin_from.transpose()?,
            log_limits: config.log_limits,
            world: World::real(),
        });
        node.context("cannot start replication")
    }
}
