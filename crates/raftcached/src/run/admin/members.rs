//! `POST /v1/members/...`: an operator's changes of the members, as JSON.
//!
//! ```text
//! add      {"name", "peer"}          200 {"steps": [...]}   begun, or with dry_run possible
//! remove   {"name"}                  400 {"error"}          not such a request
//! replace  {"old", "new", "peer"}    404, 409 {"error"}     nothing was done
//!          each with "dry_run"       503, 504 {"error"}     no leader; perhaps done
//! recover  {"from", "lose_writes", "discard": [...]}
//!                                    200 {"survivor", "begun"}
//! open                               200 {"steps": [...]}   see `opening`
//! finish-upgrade                     200 {"steps": [...]}   see `Node::finish_upgrade`
//! ```
//!
//! `POST /v1/grow` and `/v1/shrink` take `{"clusters": [[peer, ...], ...], "rate_mib",
//! "allow_eviction", "dry_run"}`, and reply `{"steps", "bytes", "seconds"}`. So do `/v1/shards/`
//! `rebalance`, `cancel`, `locate`, `forget` and `write-off`, which also needs `"lose_items": true`.

#[cfg(fuzzing)]
pub(crate) mod fuzzing;

use std::num::NonZeroU16;
use std::path::PathBuf;

use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use engine::MoveLimits;
use replication::{MemberChange, MemberError, Resize, ResizeAction};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::{Admin, failed, opening};
use crate::config::is_node_name;
use crate::config::values::HostPort;
use crate::run::ending::Request;

/// The routes of this module.
pub(super) fn routes() -> Router<Admin> {
    use axum::routing::post;
    let resizing = RESIZE_ROUTES.into_iter().fold(Router::new(), |routes, (path, action)| {
        routes.route(path, post(move |admin, body| resize(admin, body, action)))
    });
    resizing
        .route("/v1/members/add", post(add))
        .route("/v1/members/remove", post(remove))
        .route("/v1/members/replace", post(replace))
        .route("/v1/members/recover", post(recover))
        .route("/v1/members/open", post(open))
        .route("/v1/members/finish-upgrade", post(finish_upgrade))
}

pub(super) const RESIZE_ROUTES: [(&str, ResizeAction); 7] = [
    ("/v1/grow", ResizeAction::Grow),
    ("/v1/shrink", ResizeAction::Shrink),
    ("/v1/shards/rebalance", ResizeAction::Rebalance),
    ("/v1/shards/cancel", ResizeAction::Cancel),
    ("/v1/shards/write-off", ResizeAction::WriteOff),
    ("/v1/shards/locate", ResizeAction::Locate),
    ("/v1/shards/forget", ResizeAction::Forget),
];

/// Whether a request to `path` may name nodes to which items are sent.
pub(super) fn names_peers(path: &str) -> bool {
    ["/v1/members/add", "/v1/members/replace"].contains(&path)
        || RESIZE_ROUTES.iter().any(|route| route.0 == path)
}

/// The path at which `action` is requested.
pub(crate) fn route_of(action: ResizeAction) -> &'static str {
    RESIZE_ROUTES.iter().find(|route| route.1 == action).map_or("", |route| route.0)
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Add {
    /// The name of the new node.
    name: String,
    /// The peer address of the new node.
    peer: HostPort,
    /// Only reports the steps, and changes nothing.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Remove {
    /// The name of the node to remove.
    name: String,
    /// Only reports the steps, and changes nothing.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Replace {
    /// The name of the node to remove.
    old: String,
    /// The name of the new node.
    new: String,
    /// The peer address of the new node.
    peer: HostPort,
    /// Only reports the steps, and changes nothing.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Recover {
    /// The name of the surviving node. Any other node replies with status 421.
    from: String,
    /// Confirms that writes may be lost. If false, the node only reports its state.
    #[serde(default)]
    lose_writes: bool,
    /// Living nodes of the old cluster whose items are given up.
    #[serde(default)]
    discard: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct MoveKeys {
    /// The peer addresses of each cluster; see [`ResizeAction`].
    #[serde(default)]
    clusters: Vec<Vec<HostPort>>,
    /// The rate limit of the move, in MiB per second.
    rate_mib: Option<NonZeroU16>,
    /// Confirms a write-off.
    #[serde(default)]
    lose_items: bool,
    /// Lets a full target evict items to make room.
    #[serde(default)]
    allow_eviction: bool,
    /// Only reports the steps, and changes nothing.
    #[serde(default)]
    dry_run: bool,
}

/// The default rate of a move, in MiB per second.
pub(crate) const RATE_MIB: u16 = 40;
/// The end of the name of a file that `recover` saves.
pub(crate) const RECOVERY_SUFFIX: &str = ".recovery.tmp";

/// Why a request is not granted.
pub(super) struct Refusal(pub(super) StatusCode, pub(super) String);

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        failed(self.0, &self.1)
    }
}

pub(super) type Body = Result<Bytes, BytesRejection>;

async fn add(State(admin): State<Admin>, body: Body) -> Result<Response, Refusal> {
    let Add { name, peer, dry_run } = parse(body)?;
    let change = MemberChange::Add { name: checked(name)?, peer: reachable(&peer)? };
    Ok(change_members(&admin, change, dry_run).await)
}

async fn remove(State(admin): State<Admin>, body: Body) -> Result<Response, Refusal> {
    let Remove { name, dry_run } = parse(body)?;
    let change = MemberChange::Remove { name: checked(name)? };
    Ok(change_members(&admin, change, dry_run).await)
}

async fn replace(State(admin): State<Admin>, body: Body) -> Result<Response, Refusal> {
    let Replace { old, new, peer, dry_run } = parse(body)?;
    let (old, new) = (checked(old)?, checked(new)?);
    let change = MemberChange::Replace { old, new, peer: reachable(&peer)? };
    Ok(change_members(&admin, change, dry_run).await)
}

async fn change_members(admin: &Admin, change: MemberChange, dry_run: bool) -> Response {
    match admin.role.change_members(change, dry_run).await {
        Ok(steps) => Json(json!({ "steps": steps })).into_response(),
        Err(error) => refusal(&error).into_response(),
    }
}

async fn resize(
    State(admin): State<Admin>,
    body: Body,
    action: ResizeAction,
) -> Result<Response, Refusal> {
    let MoveKeys { clusters, rate_mib, lose_items, allow_eviction: may_evict, dry_run } =
        parse(body)?;
    let clusters = clusters.iter().map(|peers| peers.iter().map(reachable).collect());
    let clusters: Vec<Vec<_>> = clusters.collect::<Result<_, _>>()?;
    let is_for_all = matches!(action, ResizeAction::Rebalance | ResizeAction::Cancel);
    if clusters.iter().any(Vec::is_empty) || clusters.is_empty() != is_for_all {
        let expected = if is_for_all { "none" } else { "a peer address" };
        return Err(Refusal(StatusCode::BAD_REQUEST, format!("clusters: expected {expected}")));
    }
    if action == ResizeAction::WriteOff && !lose_items && !dry_run {
        return Err(Refusal(StatusCode::CONFLICT, "a write-off needs lose_items".to_owned()));
    }
    let rate_mib = rate_mib.map_or(RATE_MIB, NonZeroU16::get);
    let limits = MoveLimits { bytes_per_second: u64::from(rate_mib) << 20, may_evict };
    let plan = admin.role.resize(Resize { action, clusters, limits, dry_run }).await;
    Ok(Json(plan.map_err(|error| refusal(&error))?).into_response())
}

async fn recover(State(admin): State<Admin>, body: Body) -> Result<Response, Refusal> {
    let Recover { from, lose_writes, discard } = parse(body)?;
    if from != admin.name {
        let why = format!("this node is {}, not {from}", admin.name);
        return Err(Refusal(StatusCode::MISDIRECTED_REQUEST, why));
    }
    let survivor = admin.role.survivor().await.map_err(|error| refusal(&error))?;
    if lose_writes {
        let path = save(&admin, discard).await?;
        let _ = admin.requests.try_send(Request::BeginFrom(path));
    }
    Ok(Json(json!({ "survivor": survivor, "begun": lose_writes })).into_response())
}

async fn open(State(admin): State<Admin>) -> Response {
    match opening::open(admin.clone()).await {
        Ok(steps) => Json(json!({ "steps": steps })).into_response(),
        Err(error) => match error.downcast_ref() {
            Some(error) => refusal(error).into_response(),
            None => failed(StatusCode::CONFLICT, &format!("{error:#}")),
        },
    }
}

async fn finish_upgrade(State(admin): State<Admin>) -> Result<Response, Refusal> {
    admin.role.finish_upgrade().await.map_err(|error| refusal(&error))?;
    let done = "the upgrade is finished: all commands of the new version are allowed";
    tracing::info!("{done}");
    Ok(Json(json!({ "steps": [done] })).into_response())
}

/// Saves the state to a file that only this user can read. The restarted node deletes the file once
/// it serves clients.
async fn save(admin: &Admin, discard: Vec<String>) -> Result<PathBuf, Refusal> {
    let unsaved = |error: &dyn std::fmt::Display| {
        let why = format!("cannot save the state in {}: {error}", admin.scratch.display());
        Refusal(StatusCode::CONFLICT, why)
    };
    let prefix = format!("raftcached-{}-", admin.name);
    let file = tempfile::Builder::new()
        .prefix(&prefix)
        .suffix(RECOVERY_SUFFIX)
        .tempfile_in(&admin.scratch);
    let file = file.map_err(|error| unsaved(&error))?;
    let handle = file.reopen().map_err(|error| unsaved(&error))?;
    admin.role.save_survivor(handle, discard).await.map_err(|error| refusal(&error))?;
    replication::sync_parent(file.path()).map_err(|error| unsaved(&error))?;
    let (_, path) = file.keep().map_err(|error| unsaved(&error))?;
    Ok(path)
}

fn refusal(error: &MemberError) -> Refusal {
    let status = match error {
        MemberError::Unknown(_) => StatusCode::NOT_FOUND,
        MemberError::Refused(_) => StatusCode::CONFLICT,
        MemberError::NoLeader => StatusCode::SERVICE_UNAVAILABLE,
        MemberError::Undecided(_) => StatusCode::GATEWAY_TIMEOUT,
    };
    Refusal(status, error.to_string())
}

pub(super) fn parse<T: DeserializeOwned>(body: Body) -> Result<T, Refusal> {
    let body = body.map_err(|error| Refusal(error.status(), error.body_text()))?;
    serde_json::from_slice(&body)
        .map_err(|error| Refusal(StatusCode::BAD_REQUEST, format!("invalid request body: {error}")))
}

fn checked(name: String) -> Result<String, Refusal> {
    if is_node_name(&name) {
        return Ok(name);
    }
    Err(Refusal(
        StatusCode::BAD_REQUEST,
        "a node name must be 1 to 64 letters, digits or .-_".to_owned(),
    ))
}

fn reachable(peer: &HostPort) -> Result<String, Refusal> {
    if peer.port == 0 {
        return Err(Refusal(StatusCode::BAD_REQUEST, "peer: the port must not be 0".to_owned()));
    }
    Ok(peer.to_string())
}
