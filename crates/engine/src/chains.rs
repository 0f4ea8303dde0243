//! Keeps a connection's commands from running behind a logged read that was skipped.
//!
//! A logged read and the commands that follow it on its connection form a chain, which may span
//! batches. A skipped read breaks its chain, and the rest of the chain is skipped too. The endpoint
//! can then repeat all of it in order.
//!
//! The endpoint checks that nothing behind the read has run. So a chain that is forgotten too early
//! costs an error reply, and never the order.

use std::collections::{BTreeSet, VecDeque};
use std::num::NonZeroU64;

use crate::codec::{Cursor, Put};
use crate::outcome::mix;

/// A random number that an endpoint draws for each chain.
pub type ChainId = NonZeroU64;

/// The most bytes of items that the unanswered logged reads of one origin may return.
pub const LOGGED_READS_LEN_MAX: usize = 4 << 20;

/// The chains that broke last.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct BrokenChains {
    /// Oldest first.
    order: VecDeque<ChainId>,
    all: BTreeSet<ChainId>,
    /// The wrapping sum of the hashes of `all`.
    sum: u64,
}

impl BrokenChains {
    pub(crate) fn contains(&self, chain: ChainId) -> bool {
        self.all.contains(&chain)
    }

    pub(crate) fn insert(&mut self, chain: ChainId) {
        if !self.all.insert(chain) {
            return;
        }
        self.order.push_back(chain);
        self.sum = self.sum.wrapping_add(mix([chain.get()]));
        if BROKEN_MAX < self.order.len()
            && let Some(oldest) = self.order.pop_front()
        {
            self.all.remove(&oldest);
            self.sum = self.sum.wrapping_sub(mix([oldest.get()]));
        }
    }

    /// `None` while no chain has broken, so that older state versions keep their digests.
    pub(crate) fn digest(&self) -> Option<u64> {
        (!self.order.is_empty()).then_some(self.sum)
    }

    pub(crate) fn encode(&self, output: &mut Vec<u8>) {
        output.put_len(self.order.len());
        self.order.iter().for_each(|chain| output.put_u64(chain.get()));
    }

    pub(crate) fn decode(cursor: &mut Cursor<'_>) -> Option<Self> {
        let listed: Vec<_> = cursor.list(|it| ChainId::new(it.u64()?))?;
        let mut chains = Self::default();
        listed.iter().for_each(|chain| chains.insert(*chain));
        (chains.order.len() == listed.len()).then_some(chains)
    }
}

/// A chain matters for one round trip after it has broken, in which each connection breaks one
/// chain at most.
const BROKEN_MAX: usize = 4096;

#[cfg(test)]
mod tests;
