//! raftcached and Redis with Sentinel, as a client of the Redis protocol uses them.

use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{RespClient, RespValue};
use nix::sys::signal::{Signal, kill};

use crate::cluster::loopback;
use crate::pages::page::{Page, Protocol};
use crate::pages::rivals::Rival;
use crate::pages::stores::{Deployment, PORT, Way};

pub(super) enum System {
    Ours(Box<Deployment>),
    Redis(Rival),
}

impl System {
    pub(super) fn way(&self) -> &Way {
        match self {
            Self::Ours(ours) => &ours.way,
            Self::Redis(redis) => &redis.way,
        }
    }

    /// The host of the leader, as `host` sees it.
    pub(super) fn leader(&self, host: usize) -> Result<usize> {
        match self {
            Self::Ours(ours) => ours.bed.nodes.leader(host),
            Self::Redis(redis) => redis.primary(host),
        }
    }

    pub(super) fn kill(&self, host: usize) -> Result<()> {
        match self {
            Self::Ours(ours) => ours.bed.nodes.kill(host),
            Self::Redis(redis) => {
                Ok(kill(*redis.way.pids.get(host).context("no such host")?, Signal::SIGKILL)?)
            }
        }
    }

    /// Connects a client on `host` to its local endpoint, or to the primary that the Sentinel on
    /// the host `guide` names.
    pub(super) fn connect(&self, host: usize, guide: usize) -> Result<RespClient> {
        let hosts = &self.way().hosts;
        let (address, timeout) = match self {
            Self::Ours(_) => (loopback(PORT), AGENT_TIMEOUT),
            Self::Redis(_) => ((hosts.address(self.leader(guide)?), PORT).into(), REDIS_TIMEOUT),
        };
        let socket = hosts.at(host, || Ok(TcpStream::connect_timeout(&address, timeout)?))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(timeout))?;
        Ok(socket.into())
    }

    /// The argument of the `WAIT` that follows each write, or 0.
    pub(super) fn replicas_awaited(&self) -> usize {
        let protocol = self.way().ports_for(Page::EXPRESS).next().map(|port| port.protocol);
        if let Some(Protocol::Wait(count)) = protocol { count } else { 0 }
    }

    /// Succeeds if the write is acknowledged.
    pub(super) fn set(&self, client: &mut RespClient, key: &str) -> Result<()> {
        client.ask(&format!("SET {key} {:0700}", 0))?;
        let count = i64::try_from(self.replicas_awaited())?;
        if count != 0 {
            let reply = client.ask(&format!("WAIT {count} 0"))?;
            ensure!(matches!(reply, RespValue::Integer(have) if count <= have), "WAIT: {reply:?}");
        }
        Ok(())
    }
}

/// An agent fails over by itself, and answers within 2 s.
const AGENT_TIMEOUT: Duration = Duration::from_secs(3);
/// Only a timeout makes the client of a silent primary ask Sentinel again.
const REDIS_TIMEOUT: Duration = Duration::from_millis(250);
