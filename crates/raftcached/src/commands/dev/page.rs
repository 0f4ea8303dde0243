//! The page of `dev --with-page`: a small application whose visitors have a session, which counts
//! their clicks. The session is in the cluster, and the application reaches it through an agent.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use engine::{Arithmetic, Command, Expiry, Initial, Outcome};
use parking_lot::Mutex;
use replication::status::AgentStatus;
use replication::world::World;
use replication::{Agent, AgentConfig, Explanation, Timing};
use serde_json::{Value, json};

use super::NodePlan;
use crate::commands::status;
use crate::config::LOOPBACK;
use crate::config::values::HostPort;
use crate::run::report::{Sample, keep_reporting};

/// The demo application, bound to its port but not serving yet.
pub(super) struct Page(TcpListener);

impl Page {
    /// Binds the port on the loopback address.
    ///
    /// # Errors
    ///
    /// If the port is in use.
    pub(super) fn bind(port: u16) -> anyhow::Result<Self> {
        let listener = TcpListener::bind((LOOPBACK, port));
        let listener = listener.with_context(|| format!("--with-page={port}"))?;
        listener.set_nonblocking(true)?;
        Ok(Self(listener))
    }

    pub(super) fn url(&self) -> anyhow::Result<String> {
        Ok(format!("http://{}", self.0.local_addr()?))
    }

    /// Serves visitors until dropped.
    ///
    /// # Errors
    ///
    /// If the port cannot be used.
    pub(super) async fn serve(self, nodes: &[NodePlan]) -> anyhow::Result<()> {
        let agent = Agent::start(AgentConfig {
            clusters: vec![nodes.iter().map(|node| node.peer.to_string()).collect()],
            tls: None,
            timing: Timing::default(),
            net: World::real().net,
        })?;
        let address = self.0.local_addr()?;
        let site = Arc::new(Site {
            agent,
            admins: nodes.iter().map(|node| node.admin.clone()).collect(),
            cookie: format!("raftcached_demo_{}", address.port()),
            clicks: Mutex::default(),
        });
        let router = Router::new()
            .route("/", get(async || Html(include_str!("page.html"))))
            .route("/click", post(click))
            .route("/cluster", get(cluster))
            .with_state(Arc::clone(&site));
        let client = address.to_string();
        let page = AgentStatus { name: "page".to_owned(), client, ..AgentStatus::default() };
        tokio::select! {
            served = axum::serve(tokio::net::TcpListener::from_std(self.0)?, router) => Ok(served?),
            () = keep_reporting(&site.agent, || page.clone(), || *site.clicks.lock()) => Ok(()),
        }
    }
}

/// The state of the running application.
struct Site {
    agent: Agent,
    /// The admin addresses of the nodes.
    admins: Vec<HostPort>,
    /// The cookie's name has the port, because browsers send a host's cookies to all its ports.
    cookie: String,
    /// The page's requests, which the console shows as those of an agent.
    clicks: Mutex<Sample>,
}

/// The status of the first node that replies, and the address of that node's console.
async fn cluster(State(site): State<Arc<Site>>) -> Json<Value> {
    for admin in &site.admins {
        if let Ok(status) = status::ask_one(admin).await {
            return Json(json!({ "status": status, "console": format!("http://{admin}/") }));
        }
    }
    Json(json!({}))
}

/// Counts a click in the visitor's session. A new visitor gets a session cookie.
async fn click(State(site): State<Arc<Site>>, headers: HeaderMap) -> Response {
    let began = Instant::now();
    let response = count_click(&site, &headers).await;
    let mut clicks = site.clicks.lock();
    clicks.total.others += 1;
    clicks.total.errors += u64::from(!response.status().is_success());
    clicks.waits.note(began.elapsed());
    response
}

async fn count_click(Site { agent, cookie, .. }: &Site, headers: &HeaderMap) -> Response {
    let known = headers.get(header::COOKIE).and_then(|it| session(cookie, it.to_str().ok()?));
    let is_known = known.is_some();
    let session = known.unwrap_or_else(|| format!("{:032x}", rand::random::<u128>()));
    let key = format!("session:{session}");
    let expiry = Expiry::AfterMillis(SESSION_LIFE_MS);
    let count = Command::Arithmetic(Arithmetic {
        key: key.as_bytes(),
        delta: 1,
        initial: Some(Initial { value: 1, expiry }),
        touch: Some(expiry),
        ..Arithmetic::default()
    });
    let Ok(proposal) = agent.propose(&count, Instant::now()) else {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    };
    let Ok(Outcome::Number { value, .. }) = proposal.await else {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    };
    let loss = if is_known && value == 1 {
        Some(loss(&agent.explain(key.as_bytes()).await.unwrap_or_default()))
    } else {
        None
    };
    let cookie = format!("{cookie}={session}; HttpOnly; SameSite=Strict");
    ([(header::SET_COOKIE, cookie)], Json(json!({ "clicks": value, "loss": loss }))).into_response()
}

/// Tells a visitor how the earlier session under the key of `explanation` has ended.
fn loss(explanation: &Explanation) -> &'static str {
    if explanation.earlier_flush.is_some() {
        "Your session was flushed"
    } else if explanation.earlier_eviction.is_some() {
        "Your session was evicted"
    } else {
        "Your session has expired or was deleted, or it belonged to an earlier cluster"
    }
}

/// The session id in the cookie called `name`, if the id is well-formed.
fn session(name: &str, cookies: &str) -> Option<String> {
    let session =
        cookies.split("; ").find_map(|cookie| cookie.strip_prefix(name)?.strip_prefix('='))?;
    let is_ours = session.len() == 32 && session.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_ours.then(|| session.to_owned())
}

const SESSION_LIFE_MS: u64 = 1_800_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forged_session_is_none() {
        let good = "0123456789abcdef0123456789abcdef";
        assert_eq!(session("session", &format!("a=b; session={good}; c=d")), Some(good.to_owned()));
        for cookies in ["", "a=b", "session=", "session=0123", &format!("session={good}0")] {
            assert_eq!(session("session", cookies), None, "case: {cookies}");
        }
    }
}
