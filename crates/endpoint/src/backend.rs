//! The replicated cache, as the clients of an agent see it.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Instant;

use engine::{
    Backend, Command, EngineStats, Full, Listing, Lookup, Scope, Unavailable, UnixMillis, Wanted,
};
use replication::{Agent, Fetched, Prefetched, RoutedProposal};

use crate::moving::{ConnectionMigration, Migration};

/// The backend of an agent. Each connection has its own handle, which holds the items that were
/// fetched for that connection.
pub(crate) struct AgentBackend {
    agent: Agent,
    mover: Option<ConnectionMigration>,
    fetched: Prefetched,
}

impl AgentBackend {
    /// `old` names the servers of `--move-from`, if any.
    pub(crate) fn new(agent: Agent, old: Option<Arc<Migration>>) -> Self {
        Self { agent, mover: old.map(ConnectionMigration::new), fetched: Prefetched::default() }
    }
}

impl Clone for AgentBackend {
    fn clone(&self) -> Self {
        Self::new(self.agent.clone(), self.mover.as_ref().map(ConnectionMigration::servers))
    }
}

impl Backend for AgentBackend {
    const IS_AGENT: bool = true;

    type Proposal = RoutedProposal;

    fn read_now(&self) -> Option<UnixMillis> {
        None
    }

    async fn read_barrier(&self, wanted: Vec<Wanted>) -> Result<UnixMillis, Unavailable> {
        let mut fetched = self.agent.fetch(wanted).await?;
        if let Some(mover) = &self.mover {
            mover.complete(&self.agent, &mut fetched).await;
        }
        let at = fetched.at;
        self.fetched.set(fetched);
        Ok(at)
    }

    fn look(&self, key: &[u8], _at: UnixMillis, _is_use: bool) -> Option<Lookup> {
        self.fetched.take(key)
    }

    fn forget(&self) {
        self.fetched.set(Fetched::default());
        self.mover.iter().for_each(ConnectionMigration::forget);
    }

    fn propose(&self, command: &Command<'_>, since: Instant) -> Result<RoutedProposal, Full> {
        match self.mover.as_ref().map(|mover| mover.is_settled(command)) {
            None | Some(Ok(true)) => self.agent.propose(command, since),
            Some(Ok(false)) => Err(Full),
            Some(Err(error)) => Ok(RoutedProposal::refused(error)),
        }
    }

    async fn ready(&self) -> Result<(), Unavailable> {
        if let Some(mover) = &self.mover {
            mover.settle(&self.agent).await?;
        }
        self.agent.ready().await
    }

    fn outage(&self) -> Option<Unavailable> {
        self.agent.outage()
    }

    fn accepting(&self) -> bool {
        !self.agent.is_isolated()
    }

    async fn refresh_stats(&self) {
        self.agent.refresh_stats().await;
    }

    fn engine_stats(&self) -> EngineStats {
        self.agent.engine_stats()
    }

    fn memory_limit_max(&self) -> u64 {
        self.agent.memory_limit_max()
    }

    fn list(&self, scope: Scope) -> Listing {
        if let (Some(mover), Scope::Items(_)) = (&self.mover, scope) {
            mover.warn_of_unmoved("a listing of keys");
        }
        self.agent.list(scope)
    }

    fn cluster_stats(&self, stat: &mut dyn FnMut(&str, &dyn Display)) {
        self.agent.cluster_stats(stat);
        if let Some(mover) = &self.mover {
            stat("moved_items", &mover.moved());
        }
    }
}
