//! The admin HTTP of a node or an agent that holds no copy of the items: the paths of a node, as
//! far as they are about clients. The status comes from the nodes.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use replication::{Agent, NoStatus};
use serde_json::json;
use tokio::sync::mpsc;

use super::{console, failed, guarded, hosts, reply};
use crate::certificates::Certificates;
use crate::ending;
use crate::metrics::Metrics;

/// The state that all handlers share.
#[derive(Clone)]
pub(crate) struct WithoutCopy {
    pub(crate) agent: Agent,
    pub(crate) clients: frontend::Server,
    pub(crate) name: String,
    /// Host names that browsers may use for this endpoint.
    pub(crate) hosts: Arc<[String]>,
    pub(crate) requests: mpsc::Sender<ending::Request>,
    pub(crate) certificates: Certificates,
}

impl WithoutCopy {
    /// The paths of `--metrics-listen`.
    pub(crate) fn monitoring(self) -> Router {
        guarded(monitoring().with_state(self))
    }

    /// The paths of the admin port.
    pub(crate) fn router(self) -> Router {
        let hosts = Arc::clone(&self.hosts);
        let router = Router::new()
            .route("/", get(console))
            .route("/v1/status", get(status))
            .route("/v1/drain", post(drain))
            .route("/v1/certs/reload", post(reload_certificates))
            .layer(axum::middleware::from_fn_with_state(hosts, hosts::refuse_others))
            .merge(monitoring());
        guarded(router.with_state(self))
    }

    async fn reaches_cluster(&self) -> bool {
        tokio::time::timeout(READY_WITHIN, self.agent.reaches_cluster()).await == Ok(true)
    }
}

fn monitoring() -> Router<WithoutCopy> {
    Router::new().route("/readyz", get(readyz)).route("/metrics", get(metrics))
}

async fn readyz(State(admin): State<WithoutCopy>) -> Response {
    if admin.reaches_cluster().await {
        "ready\n".into_response()
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "the cluster does not answer\n").into_response()
    }
}

async fn status(State(admin): State<WithoutCopy>) -> Response {
    match admin.agent.status().await {
        Ok(status) => ([(header::CONTENT_TYPE, "application/json")], status).into_response(),
        Err(why @ NoStatus::Several) => failed(StatusCode::NOT_FOUND, &why.to_string()),
        Err(why) => failed(StatusCode::SERVICE_UNAVAILABLE, &why.to_string()),
    }
}

async fn metrics(State(admin): State<WithoutCopy>) -> Response {
    let serving = admin.reaches_cluster().await;
    let WithoutCopy { name, agent, clients, .. } = admin;
    reply(&Metrics::gather_without_copy(name, serving, &agent, &clients).await)
}

/// Drains without a quorum check, because this endpoint is not a voter.
async fn drain(State(admin): State<WithoutCopy>) -> Response {
    // If the channel is full, an earlier request is already ending the process.
    let _ = admin.requests.try_send(ending::Request::Drain);
    Json(json!({ "draining": true })).into_response()
}

async fn reload_certificates(State(admin): State<WithoutCopy>) -> Response {
    super::reload(&admin.certificates).await
}

/// The timeout for reaching the cluster, shorter than the timeout of a health check.
const READY_WITHIN: Duration = Duration::from_secs(1);
