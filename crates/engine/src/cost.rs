//! Estimates the work and the memory of a command, before it is admitted or applied.
//!
//! The unit is one byte copied, which takes about a nanosecond. No match here has a wildcard, so a
//! new command or step does not compile without a cost.

use smallvec::SmallVec;

use crate::accounting::MemoryRules;
use crate::batch::Batch;
use crate::edit::steps_of;
use crate::hash::hash;
use crate::{Command, LANES, MapCommand, Reader, Settings, StateMachine, Step};

/// The cost of a command beyond its own bytes, which flow control counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Cost {
    /// The work that does not depend on the item.
    fixed: u64,
    /// Whether the command reads and rewrites the item's whole value, however small the change is.
    pub rewrites: bool,
    /// How many times the outcome may contain the item.
    pub return_count: u64,
    /// Whether a client's command goes through all keys.
    pub scans: bool,
}

impl Cost {
    /// Whether the size of the item under the command's key matters.
    #[inline]
    pub fn depends_on_item(self) -> bool {
        self.rewrites || self.return_count != 0
    }

    /// The cost for an item of this size, without that of a scan.
    #[inline]
    pub fn for_item(self, item_bytes: u64) -> u64 {
        let passes = self.return_count.max(self.rewrites.into());
        item_bytes.saturating_mul(passes).saturating_add(self.fixed)
    }

    fn of_edit(steps: &[u8]) -> Self {
        let mut cost = REWRITE;
        let mut stored_len = 0;
        for step in steps_of(steps) {
            cost.fixed += if step.field().is_some() { FIELD_STEP } else { STEP };
            match step {
                Step::Get | Step::GetField(_) | Step::Fields { .. } => {
                    cost.return_count += 1;
                    // The answer may also have all that earlier steps have stored.
                    cost.fixed += stored_len as u64;
                }
                Step::Set { value, .. } => stored_len += value.len(),
                Step::SetField { field, value, .. } => stored_len += field.len() + value.len(),
                Step::CountField { field, .. } => stored_len += field.len(),
                Step::End
                | Step::Require { .. }
                | Step::Type
                | Step::Exists
                | Step::Ttl
                | Step::Delete
                | Step::Expire { .. }
                | Step::Count(_)
                | Step::HasField(_)
                | Step::DeleteField(_)
                | Step::FieldCount => {}
            }
        }
        cost
    }
}

impl Command<'_> {
    /// The cost that an endpoint charges when it admits the command.
    #[inline]
    pub fn cost(&self) -> Cost {
        match self {
            Self::Store(store) if store.mode.extends() => REWRITE,
            Self::Arithmetic(_) | Self::Rename { .. } => REWRITE,
            Self::Edit { steps, .. } => Cost::of_edit(steps),
            Self::GetAndTouch { .. } | Self::MetaGet(_) => Cost { return_count: 1, ..FREE },
            Self::FlushDatabase(_) | Self::Map(MapCommand::FlushDatabase { .. }) => {
                Cost { scans: true, ..FREE }
            }
            // It names its own limit, and has a room of its own: `LOGGED_READS_LEN_MAX`.
            Self::Read { .. } => FREE,
            // The work of these is their own length.
            Self::Store(_)
            | Self::Chain(_)
            | Self::Delete(_)
            | Self::FlushAll { .. }
            | Self::Protect { .. }
            | Self::Tick
            | Self::Touch { .. } => FREE,
            // The senders of these pace themselves, and lower a memory limit in steps.
            Self::AssignKeys(_)
            | Self::Configure(_)
            | Self::LimitMemory { .. }
            | Self::Map(_)
            | Self::Reserve { .. } => FREE,
        }
    }

    /// The bytes of a client's data in the command, beside its key.
    #[inline]
    pub fn data_len(&self) -> usize {
        match self {
            Self::Store(store) => store.value.len(),
            Self::Edit { steps: bytes, .. } | Self::Rename { to: bytes, .. } => bytes.len(),
            Self::Arithmetic(_)
            | Self::AssignKeys(_)
            | Self::Chain(_)
            | Self::Configure(_)
            | Self::Delete(_)
            | Self::FlushAll { .. }
            | Self::FlushDatabase(_)
            | Self::GetAndTouch { .. }
            | Self::LimitMemory { .. }
            | Self::Map(_)
            | Self::MetaGet(_)
            | Self::Protect { .. }
            | Self::Read { .. }
            | Self::Reserve { .. }
            | Self::Tick
            | Self::Touch { .. } => 0,
        }
    }
}

impl StateMachine {
    /// About how many bytes are copied when this body is applied next.
    ///
    /// An estimate, which decides on which thread the entry is applied, and never its result.
    pub fn cost(&self, body: &[u8]) -> u64 {
        let Some(batch) = Batch::unchecked(body) else { return 0 };
        // The bytes by which earlier commands of the batch may have grown an item.
        let mut growth = SmallVec::<(&[u8], u64), 8>::new();
        let mut total = body.len() as u64;
        for command in batch.commands() {
            let cost = command.cost();
            let key = command.key();
            // An item that is only returned is not copied.
            if cost.rewrites {
                let found = self.cache.store.find(hash(key), key);
                let stored = found.map_or(0, |it| MemoryRules::First.item_bytes(it.data_len));
                let grown = growth.iter().filter(|(of, _)| *of == key).map(|(_, len)| *len);
                let item_bytes = grown.fold(stored, u64::saturating_add);
                total = total.saturating_add(cost.for_item(item_bytes));
                if let Command::Rename { to, .. } = command {
                    growth.push((to, item_bytes));
                }
            } else if key.is_empty() {
                total = total.saturating_add(self.cost_of_all_keys(&command));
            }
            if GROWTH_MIN <= command.data_len() {
                growth.push((key, command.data_len() as u64));
            }
        }
        total
    }

    /// The work of a command without a key.
    fn cost_of_all_keys(&self, command: &Command<'_>) -> u64 {
        match command {
            Command::Configure(Settings { memory_limit, .. })
            | Command::LimitMemory { memory_limit } => self.cost_of_limit(*memory_limit),
            // `AssignKeys` reclaims all dead items.
            Command::AssignKeys(_) => self.cost_of_limit(0),
            Command::Reserve { .. } | Command::FlushDatabase(_) => {
                self.cache.store.totals().items * SCAN
            }
            Command::Map(command) => self.cost_of_map(command),
            Command::Arithmetic(_)
            | Command::Chain(_)
            | Command::Delete(_)
            | Command::Edit { .. }
            | Command::FlushAll { .. }
            | Command::GetAndTouch { .. }
            | Command::MetaGet(_)
            | Command::Protect { .. }
            | Command::Read { .. }
            | Command::Rename { .. }
            | Command::Store(_)
            | Command::Tick
            | Command::Touch { .. } => 0,
        }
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
/// The work of one step of an edit, and of one that finds its field in an index.
const STEP: u64 = 16;
const FIELD_STEP: u64 = 256;
/// A batch of smaller commands cannot grow an item by enough to take more than a few milliseconds.
const GROWTH_MIN: usize = 256;

const FREE: Cost = Cost { fixed: 0, rewrites: false, return_count: 0, scans: false };
const REWRITE: Cost = Cost { fixed: STEP, rewrites: true, ..FREE };

#[cfg(test)]
mod tests;
