//! Joins clients' connections with the replicated cache: `frontend` and `replication` do not know
//! each other.
//!
//! The code of `frontend` for connections is generic over the backend. So it is compiled in this
//! crate, with full optimization. The program around it is not optimized, see the workspace's
//! `Cargo.toml`.

mod backend;
mod connection;
mod diagnosis;
#[cfg(fuzzing)]
pub mod fuzzing;
mod moving;
mod old_server;
mod own_copy;
mod proof;
mod redis;
mod standby;
mod stop;

use std::io;
use std::sync::Arc;

use frontend::{Listener, RunError, Server, Serving, SimulatedConnection};
use futures_util::future::{BoxFuture, join_all};
use replication::{Agent, Client};
use rustls::ClientConfig;

use crate::backend::AgentBackend;
use crate::moving::Migration;
use crate::old_server::OldServer;

pub use connection::{BlockingConnection, Login, Route};
pub use old_server::OldItem;
pub use redis::{RedisReply, counts_field_ttls};
pub use standby::{Role, Standby, StandbyProcess, calls_for_new_replica};
pub use stop::stop_node;

/// The memcached or Redis servers that items are moved out of, and how to connect to them.
#[derive(Debug, Clone, Default)]
pub struct OldServers {
    /// The servers as `HOST:PORT`, with IPv6 addresses in brackets.
    pub addresses: Vec<String>,
    /// The login with which each connection begins.
    pub login: Option<Login>,
    /// The TLS configuration, or `None` for plaintext.
    pub tls: Option<Arc<ClientConfig>>,
    /// Longer values are not moved (`-I`).
    pub value_len_max: u64,
}

impl OldServers {
    /// Checks the servers that answer at once; the others may be down for the moment.
    ///
    /// # Errors
    ///
    /// For an operator: why items can never move out of one of them.
    pub fn check(&self) -> Result<(), String> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| error.to_string())?;
        runtime.block_on(self.first_fault(None, |it| it.kind() == io::ErrorKind::Unsupported))
    }

    /// Proves that items can move out of each server now, and that none is the cluster of `agent`.
    ///
    /// # Errors
    ///
    /// For an operator: the first server without that proof, and the cause.
    pub async fn prove(&self, agent: &Agent) -> Result<(), String> {
        self.first_fault(Some(agent), |_| true).await
    }

    async fn first_fault(
        &self,
        agent: Option<&Agent>,
        counts: fn(&io::Error) -> bool,
    ) -> Result<(), String> {
        let proofs = self.each(agent).into_iter().map(async |server| {
            let fault = server.prove().await.err().filter(counts);
            fault.map_or(Ok(()), |why| Err(format!("--move-from {}: {why}", server.address)))
        });
        join_all(proofs).await.into_iter().collect()
    }

    fn each(&self, agent: Option<&Agent>) -> Vec<Arc<OldServer>> {
        let open = |address: &String| OldServer::new(address.clone(), self.clone(), agent.cloned());
        self.addresses.iter().map(open).collect()
    }
}

/// Opens `listeners` for clients of a node.
///
/// # Errors
///
/// See [`Server::open`].
pub fn open_node(
    server: Server,
    listeners: Vec<Listener>,
    node: Client,
) -> Result<Serving, RunError> {
    server.open(listeners, node)
}

/// Opens `listeners` for clients of an agent. Items that the cluster lacks are moved out of
/// `old_servers` on first use.
///
/// # Errors
///
/// See [`Server::open`].
pub fn open_agent(
    server: Server,
    listeners: Vec<Listener>,
    agent: Agent,
    old_servers: Option<OldServers>,
) -> Result<Serving, RunError> {
    let moving = old_servers.map(|old| Arc::new(Migration::new(&old, &agent)));
    server.open(listeners, AgentBackend::new(agent, moving, None))
}

/// Opens `listeners` for clients of a standby.
///
/// # Errors
///
/// See [`Server::open`].
pub fn open_standby(
    server: Server,
    listeners: Vec<Listener>,
    standby: Standby,
) -> Result<Serving, RunError> {
    server.open(listeners, standby.backend())
}

/// Returns the task that serves a simulated client of a node.
pub fn serve_node(connection: SimulatedConnection, node: Client) -> BoxFuture<'static, ()> {
    connection.serve(node)
}

/// Returns the task that serves a simulated client of a standby.
pub fn serve_standby(connection: SimulatedConnection, standby: Standby) -> BoxFuture<'static, ()> {
    connection.serve(standby.backend())
}

/// Returns the task that serves a simulated client of an agent.
pub fn serve_agent(connection: SimulatedConnection, agent: Agent) -> BoxFuture<'static, ()> {
    connection.serve(AgentBackend::new(agent, None, None))
}
