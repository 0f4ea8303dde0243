//! The admin HTTP of a node or an agent: health, status, metrics, drain, certificates, and on a node
//! also leadership transfer and members.
//!
//! Every program that reaches the port may read; `operator.rs` decides which callers may make
//! changes. The metrics are defined in `metrics.rs`.

pub(crate) mod explain;
mod history;
mod hosts;
pub(crate) mod members;
mod opening;
mod operator;
mod referral;
mod role;
mod starting;
mod state;

pub(crate) use history::History;
pub(crate) use starting::while_loading;
pub(crate) use state::{Admin, Phase, ReadConfig};

#[cfg(fuzzing)]
pub(crate) use members::fuzzing;
pub(crate) use role::Role;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::Context as _;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::middleware::Next;
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use replication::MemberError;
use serde_json::json;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Sleep, timeout};

use crate::run::ending;
use crate::run::metrics::{self, Metrics};

/// Serves the admin port, and the port of `--metrics-listen`, if any, where nothing can be changed.
/// After `end`, the admin port only finishes the requests in progress.
pub(crate) fn serve<R: Role>(
    (admin, metrics): (Vec<std::net::TcpListener>, Vec<std::net::TcpListener>),
    state: Admin<R>,
    end: impl Future<Output = ()> + Send + 'static,
) -> JoinSet<anyhow::Result<()>> {
    let mut tasks = JoinSet::new();
    let recording = R::record_history(state.clone());
    tasks.spawn(async { match recording.await {} });
    let (of_monitoring, router) = (guarded(monitoring().with_state(state.clone())), all(state));
    for socket in metrics {
        let serving = serve_one(socket, of_monitoring.clone(), std::future::pending());
        tasks.spawn(async { serving.await.context("metrics HTTP") });
    }
    let end = futures_util::FutureExt::shared(end);
    for socket in admin {
        let serving = serve_one(socket, router.clone(), end.clone());
        tasks.spawn(async { serving.await.context("admin HTTP") });
    }
    tasks
}

async fn serve_one(
    listener: std::net::TcpListener,
    router: Router,
    end: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<()> {
    let listener =
        BoundedListener { listener: TcpListener::from_std(listener)?, open: VecDeque::new() };
    let router = router.into_make_service_with_connect_info::<operator::SocketAddresses>();
    axum::serve(listener, router).with_graceful_shutdown(end).await
}

fn monitoring<R: Role>() -> Router<Admin<R>> {
    Router::new().route("/readyz", get(readyz)).route("/metrics", get(metrics))
}

fn all<R: Role>(admin: Admin<R>) -> Router {
    let hosts = Arc::clone(&admin.hosts);
    let certificates = admin.certificates.clone();
    let router = Router::new()
        .route("/", get(console))
        .route("/v1/status", get(status))
        .route("/v1/drain", post(drain_node))
        .route("/v1/certs/reload", post(reload_certificates))
        .route("/v1/operator-socket", post(operator_socket))
        .route("/v1/explain", post(explain::explain))
        .merge(R::routes())
        .layer(axum::middleware::from_fn_with_state(certificates, operator::check_new_peers))
        .layer(axum::middleware::from_fn_with_state(hosts, hosts::refuse_others))
        .merge(monitoring());
    guarded(router.with_state(admin))
}

/// Adds the liveness check, the access checks and the body size limit, which all routers share.
fn guarded(router: Router) -> Router {
    router
        .route("/livez", get(async || "ok\n"))
        .method_not_allowed_fallback(async || {
            failed(StatusCode::METHOD_NOT_ALLOWED, "method not allowed for this path")
        })
        .fallback(async || failed(StatusCode::NOT_FOUND, "unknown path"))
        .layer(axum::middleware::from_fn(operator::check))
        .layer(axum::middleware::from_fn(refuse_web_pages))
        .layer(DefaultBodyLimit::max(BODY_LEN_MAX))
}

/// Refuses requests with an `Origin` header, against cross-site request forgery. Every browser
/// sends that header with a POST, and the console changes nothing.
async fn refuse_web_pages(request: Request, next: Next) -> Response {
    if request.headers().contains_key(header::ORIGIN) {
        return failed(StatusCode::FORBIDDEN, "requests from web pages are refused");
    }
    next.run(request).await
}

async fn console() -> Response {
    let headers =
        [(header::CONTENT_SECURITY_POLICY, CONSOLE_POLICY), (header::CACHE_CONTROL, "no-cache")];
    (headers, Html(include_str!("admin/console.html"))).into_response()
}

async fn readyz<R: Role>(State(admin): State<Admin<R>>, uri: Uri) -> Response {
    let writes = !uri.query().is_some_and(|query| query.split('&').any(|it| it == EXCLUDE_WRITE));
    let why_not = match admin.phase.now() {
        Phase::OPEN => match outage(&admin, writes).await {
            None => match admin.obstacle.borrow().clone() {
                None => return "ready\n".into_response(),
                Some(why) => why,
            },
            Some(why) => why.to_owned(),
        },
        Phase::DRAINING => "shutting down".to_owned(),
        _ => match admin.role.waits() {
            reason if reason.is_empty() => "joining the cluster".to_owned(),
            reason => format!("joining the cluster: waiting {reason}"),
        },
    };
    (StatusCode::SERVICE_UNAVAILABLE, format!("{why_not}\n")).into_response()
}

/// As [`Role::outage`], and also covers the moment after an outage in which the port is still closed.
async fn outage<R: Role>(admin: &Admin<R>, writes: bool) -> Option<&'static str> {
    if let Some(why) = admin.role.outage(writes).await {
        return Some(why);
    }
    let reopened = timeout(READY_WITHIN, admin.clients.ports_reopened()).await;
    reopened.err().map(|_| "the client port is closed")
}

async fn status<R: Role>(State(admin): State<Admin<R>>) -> Response {
    match admin.role.status().await {
        Ok(status) => ([(header::CONTENT_TYPE, "application/json")], status).into_response(),
        Err((status, why)) => failed(status, &why),
    }
}

async fn metrics<R: Role>(State(admin): State<Admin<R>>) -> Response {
    let mut cache = admin.role.figures(&admin.name).await;
    cache.accepting &= admin.phase.now() == Phase::OPEN;
    let machine = metrics::Machine::gather(&admin.disk, &admin.certificates).await;
    match Metrics::gather(admin.name, cache, machine, &admin.clients).text() {
        Ok(text) => ([(header::CONTENT_TYPE, metrics::CONTENT_TYPE)], text).into_response(),
        Err(error) => failed(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
    }
}

async fn move_leader(State(admin): State<Admin>, uri: Uri) -> Response {
    let to = match target(uri.query()) {
        Ok(to) => to,
        Err(why) => return failed(StatusCode::BAD_REQUEST, why),
    };
    match admin.role.move_leader(to).await {
        Ok(leader) => format!("{leader} leads\n").into_response(),
        Err(error) => {
            let status = match error {
                MemberError::Refused(_) => StatusCode::CONFLICT,
                // There is no leader, or the transfer timed out: the caller may retry.
                MemberError::NoLeader | MemberError::Undecided(_) | MemberError::Unknown(_) => {
                    StatusCode::SERVICE_UNAVAILABLE
                }
            };
            failed(status, &error.to_string())
        }
    }
}

async fn drain_node<R: Role>(State(admin): State<Admin<R>>, uri: Uri) -> Response {
    if let Err(error) = admin.role.check_drain(uri.query()).await {
        return failed(StatusCode::CONFLICT, &error.to_string());
    }
    // Change the phase before replying, so that the caller never finds the node ready afterwards.
    admin.phase.enter(Phase::DRAINING);
    // If the channel is full, an earlier request is already ending the node.
    let _ = admin.requests.try_send(ending::Request::Drain);
    Json(json!({ "draining": true })).into_response()
}

async fn reload_certificates<R: Role>(State(admin): State<Admin<R>>) -> Response {
    match admin.certificates.reload().await {
        Ok(loaded) => Json(loaded).into_response(),
        Err(error) => failed(StatusCode::CONFLICT, &format!("{error:#}")),
    }
}

/// Names the socket for `backup`, `restore` and `import`. A POST, so that only operators get a reply.
async fn operator_socket<R: Role>(State(admin): State<Admin<R>>) -> Response {
    match admin.clients.operator_socket() {
        Some(it) => Json(json!({ "name": it.name, "clients": it.clients })).into_response(),
        None => failed(StatusCode::SERVICE_UNAVAILABLE, "this process does not serve clients yet"),
    }
}

/// The node named by the query `to=NAME`; names never need percent encoding.
fn target(query: Option<&str>) -> Result<Option<String>, &'static str> {
    let Some(query) = query.filter(|query| !query.is_empty()) else { return Ok(None) };
    match query.split_once('=') {
        Some(("to", name)) if !name.is_empty() && !name.contains(['&', '=', '%', '+']) => {
            Ok(Some(name.to_owned()))
        }
        _ => Err("expected the query ?to=NAME, or no query"),
    }
}

fn failed(status: StatusCode, why: &str) -> Response {
    (status, Json(json!({ "error": why }))).into_response()
}

/// Limits the number of open connections and their lifetime: a client that sends a header byte by
/// byte, or never reads, is cut off. At the limit the oldest connection is closed, so that idle
/// connections cannot lock out a health check.
struct BoundedListener {
    listener: TcpListener,
    /// One sender for each connection, oldest first. Dropping a sender closes its connection.
    open: VecDeque<oneshot::Sender<Infallible>>,
}

impl axum::serve::Listener for BoundedListener {
    type Io = BoundedStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (BoundedStream, Self::Addr) {
        let (stream, address) = axum::serve::Listener::accept(&mut self.listener).await;
        self.open.retain(|open| !open.is_closed());
        if CONNECTIONS_MAX <= self.open.len() {
            self.open.pop_front();
        }
        let (open, outlived) = oneshot::channel();
        self.open.push_back(open);
        let end = Box::pin(tokio::time::sleep(CONNECTION_LIFE));
        (BoundedStream { stream, end, outlived }, address)
    }

    fn local_addr(&self) -> std::io::Result<Self::Addr> {
        self.listener.local_addr()
    }
}

struct BoundedStream {
    stream: TcpStream,
    end: Pin<Box<Sleep>>,
    /// Resolves when the listener drops this connection to make room for a new one.
    outlived: oneshot::Receiver<Infallible>,
}

impl BoundedStream {
    fn local_addr(&self) -> Option<SocketAddr> {
        self.stream.local_addr().ok()
    }

    fn poll_end(&mut self, context: &mut Context<'_>) -> std::io::Result<()> {
        let is_over = self.end.as_mut().poll(context).is_ready()
            || Pin::new(&mut self.outlived).poll(context).is_ready();
        if is_over { Err(std::io::ErrorKind::TimedOut.into()) } else { Ok(()) }
    }
}

impl AsyncRead for BoundedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        self.poll_end(context)?;
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for BoundedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        self.poll_end(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// The console may use inline styles and scripts, and send requests to this node only.
const CONSOLE_POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; \
    script-src 'unsafe-inline'; connect-src 'self'; img-src data:; frame-ancestors 'none'";
/// The query of `/readyz` with which reads are enough.
pub(crate) const EXCLUDE_WRITE: &str = "exclude=write";
/// The query of `/v1/drain` that skips the quorum check.
pub(crate) const FORCE: &str = "force=true";
/// The limit of a request body in bytes, far above any valid request.
const BODY_LEN_MAX: usize = 16 * 1024;
/// The timeout for reaching the cluster, shorter than the timeout of a health check.
const READY_WITHIN: Duration = Duration::from_secs(1);
const CONNECTIONS_MAX: usize = 256;
/// The longest request saves a few GiB to a slow disk.
const CONNECTION_LIFE: Duration = Duration::from_secs(120);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_target_of_a_move() {
        let good = [(None, None), (Some(""), None), (Some("to=n2"), Some("n2"))];
        for (query, want) in good {
            assert_eq!(target(query), Ok(want.map(str::to_owned)), "case: {query:?}");
        }
        for query in ["to=", "to", "from=n2", "to=n2&to=n3", "to=%6e2"] {
            assert!(target(Some(query)).is_err(), "case: {query}");
        }
    }
}
