//! Proposes the commands of this node and of its clients.

use std::sync::Arc;

use engine::{Command, Full, Settings};
use transport::peer::contact::LeaderContact;
use transport::timing::Timing;

use crate::write::batcher::Batcher;
use crate::write::proposal::Proposal;
use crate::write::queue::{Source, charge};

/// Takes commands of clients and of the node itself; for any thread.
pub struct Writer {
    /// Gathers the commands into batches.
    pub batcher: Arc<Batcher>,
    /// Tells whether a leader and a quorum are heard.
    pub contact: Arc<LeaderContact>,
    /// This node's copy of the items, from which the cost of a command is estimated.
    pub reader: engine::Reader,
    /// The budget of a request, and the other timeouts.
    pub timing: Timing,
}

impl Writer {
    /// Hands a command to the log; calls of one task are applied in their order.
    ///
    /// # Errors
    ///
    /// [`Full`]: wait for the batcher, then try again.
    #[inline]
    pub fn propose(&self, command: &Command<'_>, source: Source) -> Result<Proposal, Full> {
        if let Command::Configure(Settings { memory_limit, .. })
        | Command::LimitMemory { memory_limit } = *command
        {
            self.approach_limit(memory_limit)?;
        }
        // The cluster keeps the outcomes of all batches under way, but only some megabytes of items
        // in them.
        let cost = command.cost();
        let item_bytes =
            if cost.depends_on_item() { self.reader.item_bytes(command.key()) } else { 0 };
        self.batcher.propose_from(command, charge(cost, item_bytes), source)
    }

    /// Proposes a command, waits for it, and ignores the result. The caller checks the state
    /// instead.
    pub async fn settle(&self, command: &Command<'_>) {
        loop {
            match self.propose(command, Source::default()) {
                Ok(proposal) => return drop(proposal.await),
                Err(Full) => drop(self.batcher.ready(None).await),
            }
        }
    }

    /// Lowers the memory limit by one step, if `target` is further away than that: other writers
    /// wait for the items of one step to be evicted, and not for all of them.
    fn approach_limit(&self, target: u64) -> Result<(), Full> {
        let bytes = self.reader.stats().bytes;
        // Without a quorum no step is ever made, and the caller must get an error.
        let may_step =
            self.reader.settings().evict && self.contact.without_quorum() < self.timing.budget;
        if !may_step || bytes.saturating_sub(target) <= LIMIT_STEP {
            return Ok(());
        }
        let command = Command::LimitMemory { memory_limit: bytes - LIMIT_STEP };
        self.batcher.propose(&command, u64::MAX)?;
        // The caller tries again, which makes the next step.
        Err(Full)
    }
}

/// One step evicts tens of thousands of small items at most. Other writes wait for one step.
pub(crate) const LIMIT_STEP: u64 = 4 * 1024 * 1024;
