//! Joins clients' connections with the replicated cache: `frontend` and `replication` do not know
//! each other.
//!
//! The code of `frontend` for connections is generic over the backend. So it is compiled in this
//! crate, with full optimization. The program around it is not optimized, see the workspace's
//! `Cargo.toml`.

mod backend;
mod connection;
mod moving;
mod old_server;
mod own_copy;
mod redis;

use std::sync::Arc;

use frontend::{Listener, RunError, Server, Serving, SimulatedConnection};
use futures_util::future::BoxFuture;
use replication::{Agent, Client};
use rustls::ClientConfig;

use crate::backend::AgentBackend;
use crate::moving::Migration;

pub use connection::{BlockingConnection, Login, Route};
pub use old_server::OldItem;
pub use own_copy::OwnCopy;
pub use redis::RedisReply;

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
        self.addresses.iter().try_for_each(|address| {
            let (login, tls) = (self.login.clone(), self.tls.clone());
            let route = Route::Client { address: address.clone(), login, tls };
            BlockingConnection::check_movable(&route).map_err(|why| format!("{address}: {why}"))
        })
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
    let moving = old_servers.map(|old| Arc::new(Migration::new(&old)));
    server.open(listeners, AgentBackend::new(agent, moving, None))
}

/// Opens `listeners` for clients of a standby, which reads from `copy` while it has one.
///
/// # Errors
///
/// See [`Server::open`].
pub fn open_standby(
    server: Server,
    listeners: Vec<Listener>,
    agent: Agent,
    copy: OwnCopy,
) -> Result<Serving, RunError> {
    server.open(listeners, AgentBackend::new(agent, None, Some(copy)))
}

/// Returns the task that serves a simulated client of a node.
pub fn serve_node(connection: SimulatedConnection, node: Client) -> BoxFuture<'static, ()> {
    connection.serve(node)
}

/// Returns the task that serves a simulated client of an agent.
pub fn serve_agent(connection: SimulatedConnection, agent: Agent) -> BoxFuture<'static, ()> {
    connection.serve(AgentBackend::new(agent, None, None))
}
