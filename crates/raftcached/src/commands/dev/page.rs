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
use replication::{Agent, AgentConfig, Timing};
use serde_json::json;

use super::NodePlan;
use crate::config::LOOPBACK;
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
        let clicks = Clicks::default();
        let router = Router::new()
            .route("/", get(async || Html(include_str!("page.html"))))
            .route("/click", post(click))
            .with_state((agent.clone(), Arc::clone(&clicks)));
        let client = self.0.local_addr()?.to_string();
        let page = AgentStatus { name: "page".to_owned(), client, ..AgentStatus::default() };
        tokio::select! {
            served = axum::serve(tokio::net::TcpListener::from_std(self.0)?, router) => Ok(served?),
            () = keep_reporting(&agent, || page.clone(), || *clicks.lock()) => Ok(()),
        }
    }
}

/// Counts a click in the visitor's session. A new visitor gets a session cookie.
async fn click(State((agent, clicks)): State<(Agent, Clicks)>, headers: HeaderMap) -> Response {
    let began = Instant::now();
    let response = count_click(&agent, &headers).await;
    let mut clicks = clicks.lock();
    clicks.total.sets += 1;
    clicks.total.errors += u64::from(!response.status().is_success());
    clicks.waits.note(began.elapsed());
    response
}

/// The page's requests, which the console shows as those of an agent.
type Clicks = Arc<Mutex<Sample>>;

async fn count_click(agent: &Agent, headers: &HeaderMap) -> Response {
    let known = headers.get(header::COOKIE).and_then(|cookies| session(cookies.to_str().ok()?));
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
    let mut leader = String::new();
    agent.cluster_stats(&mut |name, value| {
        if name == "leader" {
            leader = value.to_string();
        }
    });
    let cookie = format!("session={session}; HttpOnly; SameSite=Strict");
    (
        [(header::SET_COOKIE, cookie)],
        Json(json!({ "clicks": value, "role": "Leader", "name": leader })),
    )
        .into_response()
}

/// The session id in the cookies of a request, if the id is well-formed.
fn session(cookies: &str) -> Option<String> {
    let session = cookies.split("; ").find_map(|cookie| cookie.strip_prefix("session="))?;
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
        assert_eq!(session(&format!("a=b; session={good}; c=d")), Some(good.to_owned()));
        for cookies in ["", "a=b", "session=", "session=0123", &format!("session={good}0")] {
            assert_eq!(session(cookies), None, "case: {cookies}");
        }
    }
}
