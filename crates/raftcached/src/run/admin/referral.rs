//! The reply of an agent or a standby to a change that only a voter can make. An agent does not
//! pass the change on, because its secret gives no right to change the cluster.

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::any;
use replication::Agent;
use replication::status::{ClusterStatus, NodeStatus};
use serde_json::Value;

use super::{Admin, failed, members};

pub(super) fn routes() -> Router<Admin<Agent>> {
    let paths = members::RESIZE_ROUTES.map(|(path, _)| path).into_iter();
    let paths = paths.chain(["/v1/leader", "/v1/members/{change}"]);
    paths.fold(Router::new(), |routes, path| routes.route(path, any(refer)))
}

async fn refer(State(admin): State<Admin<Agent>>, body: Bytes) -> Response {
    let status = admin.role.status(true).await.ok();
    let status: ClusterStatus =
        status.and_then(|it| serde_json::from_str(&it).ok()).unwrap_or_default();
    // Only the survivor itself can recover a cluster.
    let request: Value = serde_json::from_slice(&body).unwrap_or_default();
    let survivor = request.get("from").and_then(Value::as_str);
    let is_fit = |node: &&NodeStatus| {
        survivor.map_or(node.voter && node.state != "down", |name| node.name == name)
    };
    let shards = [&status].into_iter().chain(status.others().map(|(_, other)| other));
    let shards = shards.map(|it| it.nodes.iter().filter(is_fit).map(machine).collect::<Vec<_>>());
    let shards: Vec<_> = shards.filter(|it| !it.is_empty()).map(|it| it.join(", ")).collect();
    let machines = if shards.is_empty() {
        ", which raftcached status lists".to_owned()
    } else {
        format!(": {}", shards.join("; for another shard: "))
    };
    let why =
        format!("this is an agent or a standby: run the command on a voter's machine{machines}");
    failed(StatusCode::NOT_FOUND, &why)
}

fn machine(NodeStatus { name, peer, .. }: &NodeStatus) -> String {
    format!("{name} ({})", peer.rsplit_once(':').map_or(peer.as_str(), |(host, _)| host))
}
