//! Restores a state from the bytes of a snapshot.

use std::mem::replace;
use std::sync::Arc;

use canary::Canary;

use super::chunk::Chunk;
use super::record::Record;
use crate::eviction::Segment;
use crate::hash::hash;
use crate::ids::LogPosition;
use crate::item::{Data, Deadline};
use crate::origins::OriginState;
use crate::shared::stripe_of;
use crate::store::{Items, Unsorted, Version};
use crate::{
    BATCH_COMMANDS_MAX, Item, LogIndex, Origin, Outcome, Outcomes, Reader, StateMachine, UnixMillis,
};

/// Rebuilds the state from the chunks of a snapshot.
///
/// ```text
///   new ── State ──▶ items ── Origin ──▶ origins ── End ──▶ finish
///                    ↺ Item              ↺ Origin, Batch, Outcome
/// ```
///
/// The restorer holds the state built so far, and keeps no chunk.
#[derive(Debug)]
pub struct Restorer {
    state: StateMachine,
    /// The state that the new one will replace.
    present: Option<Reader>,
    stage: Stage,
    /// The items, until the last of them has come.
    items: Unsorted,
    /// The order and the stripe of the last item.
    last: (LogPosition, usize),
    chunk: u32,
    failed: bool,
}

#[derive(Debug)]
enum Stage {
    Start,
    Items,
    Origins(OpenOrigin),
    End { digest: u64 },
}

/// An origin that is not complete yet.
#[derive(Debug)]
struct OpenOrigin {
    origin: Origin,
    state: OriginState,
    batches_missing: u32,
    batch: Option<OpenBatch>,
}

#[derive(Debug)]
struct OpenBatch {
    seq: u64,
    outcomes_missing: u32,
    outcomes: Vec<Outcome>,
}

impl Restorer {
    /// Creates a restorer that expects the first chunk.
    pub fn new() -> Self {
        let (state, stage) = (StateMachine::empty(), Stage::Start);
        Self {
            state,
            present: None,
            stage,
            items: Unsorted::default(),
            last: (LogPosition(0), usize::MAX),
            chunk: 0,
            failed: false,
        }
    }

    /// Like [`Restorer::new`], but the new state shares equal values with the `present` state, so
    /// that both states together take little more memory than one.
    pub fn beside(present: Reader) -> Self {
        Self { present: (present.stats().items != 0).then_some(present), ..Self::new() }
    }

    /// Takes the next chunk, whole and in order.
    ///
    /// # Errors
    ///
    /// If the chunk is corrupt or out of order. The restorer then refuses all further chunks.
    pub fn push(&mut self, chunk: &[u8]) -> Result<(), CorruptSnapshot> {
        self.push_decoded(Chunk::decode(chunk, self.chunk))
    }

    /// As [`Restorer::push`], for a chunk that has been decoded, perhaps on another thread.
    ///
    /// # Errors
    ///
    /// As [`Restorer::push`].
    pub fn push_decoded(&mut self, chunk: Chunk) -> Result<(), CorruptSnapshot> {
        let result = self.push_records(chunk).map_err(|reason| self.corrupt(reason));
        self.failed |= result.is_err();
        self.chunk = self.chunk.saturating_add(1);
        result
    }

    /// The number of items so far.
    pub fn items(&self) -> u64 {
        self.items.count() + self.state.cache.store.totals().items
    }

    /// Ends the snapshot: recomputes the digest and compares it with the one in the last chunk.
    ///
    /// # Errors
    ///
    /// If the last chunk has not been seen, or the state is not the one that was frozen.
    pub fn finish(self) -> Result<Restored, CorruptSnapshot> {
        match self.stage {
            _ if self.failed => Err(self.corrupt("an earlier chunk was refused")),
            Stage::End { digest } if digest == self.state.digest() => {
                Ok(Restored { state: self.state })
            }
            Stage::End { .. } => Err(self.corrupt("the digest differs")),
            Stage::Start | Stage::Items | Stage::Origins(_) => {
                Err(self.corrupt("the last chunk is missing"))
            }
        }
    }

    fn corrupt(&self, reason: &'static str) -> CorruptSnapshot {
        CorruptSnapshot { chunk: self.chunk, reason }
    }

    fn push_records(&mut self, Chunk { number, contents }: Chunk) -> Result<(), &'static str> {
        if self.failed {
            return Err("an earlier chunk was refused");
        }
        if number != self.chunk {
            return Err("chunks out of order");
        }
        let (version, records) = contents?;
        self.state.raise_version(version);
        records.into_iter().try_for_each(|record| self.push_record(record))
    }

    fn push_record(&mut self, record: Record) -> Result<(), &'static str> {
        if let (Stage::Items, Record::Origin { .. } | Record::End { .. }) = (&self.stage, &record) {
            self.state.cache.store.fill(std::mem::take(&mut self.items)).ok_or("a key twice")?;
        }
        match (&mut self.stage, record) {
            (Stage::Start, Record::State(scalars)) => {
                let cache = &mut self.state.cache;
                (cache.times, cache.settings) = (scalars.times, scalars.settings);
                (cache.counters, self.state.applied) = (scalars.counters, scalars.applied);
                self.stage = Stage::Items;
                Ok(())
            }
            (Stage::Items, Record::Limit { memory_limit })
                if self.state.cache.limit.is_none() && self.items.count() == 0 =>
            {
                self.state.cache.limit = Some(memory_limit);
                Ok(())
            }
            (Stage::Items, Record::Part(part))
                if self.state.cache.part.is_none() && self.items.count() == 0 =>
            {
                self.state.cache.part = Some(part);
                Ok(())
            }
            (Stage::Items, Record::Share(share)) if self.state.cache.share.is_none() => {
                self.state.cache.set_share(share);
                Ok(())
            }
            (Stage::Items, Record::Policy(policy)) if self.items.count() == 0 => {
                self.state.cache.store.policy = policy;
                Ok(())
            }
            (Stage::Items, Record::Returns(returns)) => {
                self.state.cache.store.returns = Some(returns);
                Ok(())
            }
            (Stage::Items, Record::Chains(chains)) => {
                self.state.cache.broken = chains;
                Ok(())
            }
            (Stage::Items, Record::Item { order, segment, item }) => {
                self.push_item(order, segment, item)
            }
            (Stage::Items, Record::Origin { origin, last_seq, last_active, batches }) => {
                let open = OpenOrigin::new(origin, last_seq, last_active, batches);
                self.stage = Stage::Origins(open);
                Ok(())
            }
            (Stage::Origins(open), Record::Origin { origin, last_seq, last_active, batches }) => {
                if origin <= open.origin {
                    return Err("origins out of order");
                }
                let next = OpenOrigin::new(origin, last_seq, last_active, batches);
                let done = replace(open, next);
                self.close(done)
            }
            (Stage::Origins(open), Record::Batch { seq, outcomes }) => {
                open.push_batch(seq, outcomes)
            }
            (Stage::Origins(open), Record::Outcome(outcome)) => {
                open.push_outcome(outcome, &self.state.cache.store)
            }
            (Stage::Items | Stage::Origins(_), Record::End { items, digest }) => {
                if let Stage::Origins(open) = replace(&mut self.stage, Stage::End { digest }) {
                    self.close(open)?;
                }
                let held = self.state.cache.store.totals().items;
                if held == items { Ok(()) } else { Err("the number of items differs") }
            }
            _ => Err("record out of place"),
        }
    }

    fn push_item(
        &mut self,
        order: LogPosition,
        segment: Segment,
        item: Item,
    ) -> Result<(), &'static str> {
        let store = &self.state.cache.store;
        let hash = hash(item.key());
        if (order, stripe_of(hash)) <= self.last
            || store.policy.clock().is_some_and(|now| now <= order)
        {
            return Err("items out of order");
        }
        self.last = (order, stripe_of(hash));
        let Item { mut data, flags, mut deadline, cas, marks } = item;
        if let Some(same) =
            self.present.as_ref().and_then(|present| present.shared.find_equal(hash, &data))
        {
            data = same;
        }
        let written_at = self.state.cache.times.now;
        if Canary::SnapshotWithoutDeadlines.is_planted() {
            deadline = Deadline::NEVER;
        }
        let version = Version { data, flags, deadline, cas, marks, order, segment, written_at };
        self.items.push(hash, version);
        Ok(())
    }

    fn close(&mut self, open: OpenOrigin) -> Result<(), &'static str> {
        let OpenOrigin { origin, state, batches_missing, batch } = open;
        let last = state.kept.back().map_or(state.last_seq, |outcomes| outcomes.seq());
        if batches_missing != 0 || batch.is_some() || last != state.last_seq {
            return Err("an origin is incomplete");
        }
        if self.state.origins.restore(origin, state) { Ok(()) } else { Err("an origin twice") }
    }
}

#[cfg(fuzzing)]
impl Restorer {
    /// Accepts any digest, so that fuzzing reaches the code after the digest check.
    pub(crate) fn skip_digest_check(&mut self) {
        let state = self.state.digest();
        if let Stage::End { digest } = &mut self.stage {
            *digest = state;
        }
    }
}

impl Default for Restorer {
    fn default() -> Self {
        Self::new()
    }
}

impl OpenOrigin {
    fn new(origin: Origin, last_seq: u64, last_active: UnixMillis, batches_missing: u32) -> Self {
        let state = OriginState::restored(last_seq, last_active);
        Self { origin, state, batches_missing, batch: None }
    }

    fn push_batch(&mut self, seq: u64, outcomes: u32) -> Result<(), &'static str> {
        if self.batch.is_some() {
            return Err("a batch is incomplete");
        }
        if BATCH_COMMANDS_MAX < outcomes as usize {
            return Err("a batch is too long");
        }
        self.batches_missing =
            self.batches_missing.checked_sub(1).ok_or("more batches than announced")?;
        self.batch = Some(OpenBatch { seq, outcomes_missing: outcomes, outcomes: Vec::new() });
        self.close_batch()
    }

    fn push_outcome(&mut self, mut outcome: Outcome, store: &Items) -> Result<(), &'static str> {
        let batch = self.batch.as_mut().ok_or("more outcomes than announced")?;
        if let Some(data) = outcome.data_mut() {
            share(data, &batch.outcomes, store);
        }
        batch.outcomes.push(outcome);
        batch.outcomes_missing -= 1;
        self.close_batch()
    }

    /// Adds the open batch to its origin once all outcomes have arrived.
    fn close_batch(&mut self) -> Result<(), &'static str> {
        let Some(batch) = self.batch.take_if(|batch| batch.outcomes_missing == 0) else {
            return Ok(());
        };
        let outcomes = Arc::new(Outcomes::new(batch.seq, batch.outcomes));
        if self.state.restore(outcomes) { Ok(()) } else { Err("batches out of order") }
    }
}

/// Deduplicates `data` against earlier outcomes and the store, because hundreds of outcomes may
/// return the same value.
fn share(data: &mut Data, told: &[Outcome], store: &Items) {
    let is_same = |other: &Data| other == data;
    let mut told = told.iter().rev().filter_map(Outcome::data);
    let last = told.find(|told| told.key() == data.key()).filter(|last| is_same(last));
    let stored = || {
        let found = store.find(hash(data.key()), data.key())?;
        store.slot(&found).map(|slot| slot.data).filter(is_same)
    };
    if let Some(same) = last.cloned().or_else(stored) {
        *data = same;
    }
}

/// A verified state, ready to be installed.
#[derive(Debug)]
pub struct Restored {
    pub(crate) state: StateMachine,
}

impl Restored {
    /// The last entry the state contains.
    pub fn applied(&self) -> LogIndex {
        self.state.applied
    }

    /// Digest of the state, as [`StateMachine::digest`] at that entry.
    pub fn digest(&self) -> u64 {
        self.state.digest()
    }
}

/// The error for chunks that are corrupt, missing or out of order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("corrupt snapshot: chunk {chunk}: {reason}")]
pub struct CorruptSnapshot {
    chunk: u32,
    reason: &'static str,
}

#[cfg(test)]
impl CorruptSnapshot {
    pub(super) fn reason(self) -> &'static str {
        self.reason
    }
}
