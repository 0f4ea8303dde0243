//! Estimates the work of applying an entry before it is applied.

use crate::accounting::MemoryRules;
use crate::batch::Batch;
use crate::edit::returns_values;
use crate::hash::hash;
use crate::{Arithmetic, Command, LANES, MapCommand, Reader, Settings, StateMachine, Store};

impl Command<'_> {
    /// The key of the item whose whole value the command rewrites, however small the change is.
    pub fn rewrites(&self) -> Option<&[u8]> {
        match self {
            Command::Store(Store { mode, key, .. }) => mode.extends().then_some(key),
            Command::Arithmetic(Arithmetic { key, .. })
            | Command::Edit { key, .. }
            | Command::Rename { key, .. } => Some(key),
            Command::Configure(_)
            | Command::FlushDatabase(_)
            | Command::Delete(_)
            | Command::FlushAll { .. }
            | Command::GetAndTouch { .. }
            | Command::AssignKeys(_)
            | Command::LimitMemory { .. }
            | Command::MetaGet(_)
            | Command::Protect { .. }
            | Command::Reserve { .. }
            | Command::Map(_)
            | Command::Tick
            | Command::Touch { .. } => None,
        }
    }

    /// The key of the item that the outcome returns.
    pub fn returns(&self) -> Option<&[u8]> {
        match self {
            Command::GetAndTouch { key, .. } => Some(key),
            Command::MetaGet(get) => Some(get.key),
            Command::Edit { key, steps } => returns_values(steps).then_some(key),
            Command::Arithmetic(_)
            | Command::FlushDatabase(_)
            | Command::Rename { .. }
            | Command::AssignKeys(_)
            | Command::Configure(_)
            | Command::Delete(_)
            | Command::FlushAll { .. }
            | Command::LimitMemory { .. }
            | Command::Protect { .. }
            | Command::Reserve { .. }
            | Command::Store(_)
            | Command::Map(_)
            | Command::Tick
            | Command::Touch { .. } => None,
        }
    }
}

impl StateMachine {
    /// About how many bytes are copied when this body is applied next.
    ///
    /// An estimate, which decides on which thread the entry is applied, and never its result.
    pub fn cost(&self, body: &[u8]) -> u64 {
        let Some(batch) = Batch::unchecked(body) else { return 0 };
        let cost = |command: Command<'_>| {
            if let Command::Configure(Settings { memory_limit, .. })
            | Command::LimitMemory { memory_limit } = command
            {
                return self.cost_of_limit(memory_limit);
            }
            if let Command::AssignKeys(_) = command {
                // `AssignKeys` reclaims all dead items.
                return self.cost_of_limit(0);
            }
            if let Command::Reserve { .. } | Command::FlushDatabase(_) = command {
                return self.cache.store.totals().items * SCAN;
            }
            if let Command::Map(command) = command {
                return self.cost_of_map(&command);
            }
            let found = command.rewrites().and_then(|key| self.cache.store.find(hash(key), key));
            found.map_or(0, |found| MemoryRules::First.item_bytes(found.data_len))
        };
        body.len() as u64 + batch.commands().map(cost).sum::<u64>()
    }

    /// The work of looking through the lanes from which the command may drop items.
    fn cost_of_map(&self, command: &MapCommand<'_>) -> u64 {
        let lanes = match (command, &self.cache.share) {
            (MapCommand::Copy(_), _) => 0,
            (MapCommand::Resume { .. } | MapCommand::FlushDatabase { .. }, _) | (_, None) => {
                u64::from(LANES)
            }
            (_, Some(share)) => share.lanes().len() as u64,
        };
        self.cache.store.totals().items * lanes / u64::from(LANES) * SCAN
    }

    /// The cost of evicting items down to `memory_limit`, in bytes copied.
    fn cost_of_limit(&self, memory_limit: u64) -> u64 {
        let excess = self.cache.store.bytes().saturating_sub(memory_limit);
        excess.saturating_mul(EVICTION_COST)
    }
}

impl Reader {
    /// About how many bytes the item under `key` takes; 0 if there is none.
    pub fn item_bytes(&self, key: &[u8]) -> u64 {
        let hash = hash(key);
        let stripe = self.shared.stripe(hash).read();
        let slot = stripe.find(hash, |slot| slot.data.key() == key);
        slot.map_or(0, |slot| MemoryRules::First.item_bytes(slot.data.len()))
    }
}

/// Evicting a small item takes as long as copying its bytes this many times.
pub const EVICTION_COST: u64 = 16;
/// Scanning an item and perhaps dropping it takes as long as copying this many bytes.
const SCAN: u64 = 256;
