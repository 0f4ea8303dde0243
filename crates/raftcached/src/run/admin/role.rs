//! The few answers in which a node and an agent differ.

use std::convert::Infallible;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::{get, post};
use engine::{Backend as _, Unavailable};
use replication::{Agent, Explanation, MemberError, NoStatus, Node, NotReady};
use tokio::time::{sleep, timeout};

use super::{Admin, FORCE, READY_WITHIN, history, members, move_leader, referral};
use crate::run::metrics::Cache;

/// A node, or an endpoint without a copy of the items.
pub(crate) trait Role: Clone + Send + Sync + 'static {
    /// The paths that only this role has.
    fn routes() -> Router<Admin<Self>>;

    /// Records the history for the console. Agents have none, because hundreds would poll the nodes.
    fn record_history(_admin: Admin<Self>) -> impl Future<Output = Infallible> + Send + 'static {
        std::future::pending()
    }

    /// What the process waits for before it serves, in words that follow "waiting"; or nothing.
    fn waits(&self) -> String {
        String::new()
    }

    /// The body of `/v1/explain`.
    fn explain(
        &self,
        key: Vec<u8>,
    ) -> impl Future<Output = Result<Explanation, Unavailable>> + Send;

    /// Resolves once the thread that speaks to the cluster has run a task.
    fn pulse(&self) -> impl Future<Output = ()>;

    /// The reason why clients would get errors, if there is one. Without `writes`, only reads count.
    fn outage(&self, writes: bool) -> impl Future<Output = Option<&'static str>> + Send;

    /// The body of `/v1/status`.
    fn status(&self) -> impl Future<Output = Result<String, (StatusCode, String)>> + Send;

    /// The figures of the cluster for `/metrics`. `name` is that of [`Admin::name`].
    fn figures(&self, name: &str) -> impl Future<Output = Cache> + Send;

    /// Refuses a drain that would cost the cluster its quorum.
    fn check_drain(
        &self,
        _query: Option<&str>,
    ) -> impl Future<Output = Result<(), MemberError>> + Send {
        async { Ok(()) }
    }
}

impl Role for Node {
    fn routes() -> Router<Admin> {
        let routes = members::routes().route("/v1/leader", post(move_leader));
        routes.route("/v1/history", get(history::show))
    }

    fn record_history(admin: Admin) -> impl Future<Output = Infallible> + Send + 'static {
        history::record(admin)
    }

    fn waits(&self) -> String {
        self.waits()
    }

    async fn explain(&self, key: Vec<u8>) -> Result<Explanation, Unavailable> {
        self.explain(key).await
    }

    async fn pulse(&self) {
        self.pulse().await;
    }

    async fn outage(&self, writes: bool) -> Option<&'static str> {
        self.readiness(writes, sleep(READY_WITHIN)).await.err().map(NotReady::text)
    }

    async fn status(&self) -> Result<String, (StatusCode, String)> {
        let status = serde_json::to_string(&self.status_of_all().await);
        status.map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
    }

    /// Only the leader of the first cluster lists the agents, so that a sum over all nodes counts each once.
    async fn figures(&self, name: &str) -> Cache {
        let (mut cluster, client) = (self.status().await, self.client());
        let first = cluster.keys.as_ref().and_then(|keys| keys.clusters.first());
        if first.is_none_or(|first| first.is_own)
            && cluster.shards.iter().any(|shard| shard.leader.as_deref() == Some(name))
        {
            cluster = self.status_of_all().await;
        }
        Cache {
            serving: cluster.nodes.iter().any(|node| node.name == name && node.serving),
            accepting: client.accepting(),
            lease_valid: client.read_now().is_some(),
            engine: client.engine_stats(),
            cluster,
        }
    }

    async fn check_drain(&self, query: Option<&str>) -> Result<(), MemberError> {
        if query == Some(FORCE) {
            self.announce_stop();
            return Ok(());
        }
        self.ask_to_stop().await
    }
}

impl Role for Agent {
    fn routes() -> Router<Admin<Self>> {
        referral::routes()
    }

    async fn explain(&self, key: Vec<u8>) -> Result<Explanation, Unavailable> {
        self.explain(&key).await
    }

    async fn pulse(&self) {
        if let Some(runtime) = self.runtime() {
            let _ = runtime.spawn(async {}).await;
        }
    }

    async fn outage(&self, writes: bool) -> Option<&'static str> {
        let ready = timeout(READY_WITHIN, self.readiness(writes)).await.ok();
        let why = match ready {
            Some(Ok(())) => return None,
            Some(Err(why)) => Some(why),
            None => None,
        };
        Some(self.outage().or(why).map_or("the cluster does not answer", |it| it.text()))
    }

    async fn status(&self) -> Result<String, (StatusCode, String)> {
        self.status(true).await.map_err(|why| match why {
            NoStatus::Several => (StatusCode::NOT_FOUND, why.to_string()),
            NoStatus::Silent => (StatusCode::SERVICE_UNAVAILABLE, why.to_string()),
        })
    }

    async fn figures(&self, _name: &str) -> Cache {
        let (outage, status, ()) =
            tokio::join!(Role::outage(self, true), self.status(false), self.refresh_stats());
        Cache {
            serving: outage.is_none(),
            accepting: !self.is_isolated(),
            lease_valid: false,
            engine: self.engine_stats(),
            cluster: status.ok().and_then(|it| serde_json::from_str(&it).ok()).unwrap_or_default(),
        }
    }
}
