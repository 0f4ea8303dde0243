//! One question to nodes that may have no cluster yet, for `raftcached setup`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use tonic::Status;
use transport::env::world::World;
use transport::pb;
use transport::peer::dial::tls_cause;
use transport::peer::probe::NO_REPORT;
use transport::peer::tls::PeerTls;
use transport::peer::trouble::{is_refused, why};
use transport::timing::Timing;

use crate::link::Dialer;

/// The reply of a node.
#[derive(Debug, Clone, Default)]
pub struct Visited {
    /// The name of the node.
    pub name: String,
    /// Whether the node belongs to a cluster.
    pub has_cluster: bool,
    /// The node's `-m` in bytes, or its cluster's limit if that is higher.
    pub memory_limit: u64,
    /// What a node without a cluster waits for, in words that follow "waiting"; otherwise empty.
    pub waiting: String,
    /// How far the node has come with a snapshot, in words that follow "is"; otherwise empty.
    pub loading: String,
    /// The log index that the node has applied.
    pub applied: u64,
    /// The JSON of `/v1/status` on that node.
    pub status: String,
}

/// The reason why a node has not replied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unvisited {
    /// The machine reports that nothing listens at the address.
    NoNode,
    /// Something listens at the address, and the TLS handshake with it fails for this reason.
    Stranger(String),
    /// Any other cause.
    Unreachable(String),
}

/// Asks each of the peer `addresses` with an agent's certificate. No node lists the caller.
pub fn visit(
    addresses: Vec<String>,
    tls: Arc<PeerTls>,
) -> BoxFuture<'static, Vec<Result<Visited, Unvisited>>> {
    async move {
        let mut channels = Dialer::new(Some(tls), Timing::default(), World::real().net).channels();
        channels.patience = CONNECT_WITHIN;
        let channels = &channels;
        let calls = addresses.iter().map(|address| async move {
            let agent = NO_REPORT.to_owned();
            let request = pb::StatusRequest { wants_cluster: true, agent, ..Default::default() };
            let reply = channels.status_at(address, None, request, LIMIT).await;
            reply.map(visited).map_err(|status| unvisited(&status))
        });
        join_all(calls).await
    }
    .boxed()
}

fn visited(reply: pb::StatusReply) -> Visited {
    let pb::Member { name, cluster, .. } = reply.member.unwrap_or_default();
    let of_cluster = if cluster == 0 { 0 } else { reply.memory_limit };
    Visited {
        name,
        has_cluster: cluster != 0,
        memory_limit: reply.started_with.unwrap_or_default().memory_limit.max(of_cluster),
        waiting: reply.waiting,
        loading: reply.loading,
        applied: reply.applied,
        status: reply.cluster,
    }
}

fn unvisited(status: &Status) -> Unvisited {
    if is_refused(status) {
        Unvisited::NoNode
    } else if tls_cause(status).is_some() {
        Unvisited::Stranger(why(status))
    } else {
        Unvisited::Unreachable(why(status))
    }
}

/// Enough for a slow name server, or for TCP to repeat a lost first packet.
const CONNECT_WITHIN: Duration = Duration::from_secs(3);
/// A node asks the other members before it replies.
const LIMIT: Duration = Duration::from_secs(5);
