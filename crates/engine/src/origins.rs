//! The table for exactly-once execution: the last batch and the kept outcomes of each origin.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use canary::Canary;

use crate::batch::BatchHeader;
use crate::outcome::mix;
use crate::{LOGGED_READS_LEN_MAX, Origin, Outcomes, STATE_VERSION_OF_READS, UnixMillis};

/// The origins that were recently active.
#[derive(Debug, Default)]
pub(crate) struct Origins {
    table: BTreeMap<Origin, OriginState>,
    /// Wrapping sum of the origins' digests.
    digest: u64,
    /// Whether an origin was added or removed since [`Origins::take_newest`].
    changed: bool,
}

/// One origin's batches.
///
/// ```text
///   applied and acknowledged | applied, outcomes kept | never seen
///   1 .............. (front) | ............. last_seq | next .....
/// ```
#[derive(Debug, Default)]
pub(crate) struct OriginState {
    pub(crate) last_seq: u64,
    /// Cluster time of the origin's last entry.
    pub(crate) last_active: UnixMillis,
    pub(crate) kept: VecDeque<Arc<Outcomes>>,
    /// Hashes of the kept outcomes, in the same order, so that each value is hashed once.
    digests: VecDeque<u64>,
    /// The wrapping sum of `digests`.
    kept_digest: u64,
    /// Bytes of the items in the kept outcomes.
    kept_bytes: u64,
}

/// Tells whether a batch is new, known or forgotten.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The batch is the next one: execute it, then call [`Origins::record`].
    Fresh,
    /// The batch has been applied, with these outcomes.
    Known(Arc<Outcomes>),
    /// The batch has been applied, and its outcomes are no longer known.
    Forgotten,
    /// An earlier batch of the origin is missing.
    Gap { next_seq: u64 },
}

impl Origins {
    /// Marks the batch's origin as active, drops acknowledged outcomes and idle origins, and
    /// classifies the batch.
    pub(crate) fn admit(
        &mut self,
        header: &BatchHeader,
        before: UnixMillis,
        now: UnixMillis,
    ) -> Admission {
        self.change(header.origin, |state| {
            state.last_active = now;
            state.acknowledge(header.acked);
        });
        // Sweep once per minute of cluster time, because a scan of all origins costs too much for
        // every entry.
        if before.0 / SWEEP_MS != now.0 / SWEEP_MS {
            self.sweep(now);
        }
        let state = self.table.get(&header.origin);
        let last_seq = state.map_or(0, |state| state.last_seq);
        if header.seq - 1 == last_seq {
            return Admission::Fresh;
        }
        if last_seq < header.seq {
            return Admission::Gap { next_seq: last_seq + 1 };
        }
        if Canary::BlindRetry.is_planted() {
            return Admission::Fresh;
        }
        let known = state.and_then(|state| state.find(header.seq));
        known.map_or(Admission::Forgotten, |outcomes| Admission::Known(Arc::clone(outcomes)))
    }

    /// Keeps the outcomes of a batch that [`Origins::admit`] called fresh, in a state of `version`.
    pub(crate) fn record(
        &mut self,
        origin: Origin,
        outcomes: Arc<Outcomes>,
        now: UnixMillis,
        version: u8,
    ) {
        self.table.entry(origin).or_insert_with(|| {
            let fresh = OriginState { last_active: now, ..OriginState::default() };
            self.changed = true;
            self.digest = self.digest.wrapping_add(fresh.digest(origin));
            fresh
        });
        let of_reads = if version < STATE_VERSION_OF_READS { 0 } else { LOGGED_READS_LEN_MAX };
        self.change(origin, |state| state.push(outcomes, KEPT_BYTES_MAX + of_reads as u64));
    }

    /// Inserts a restored origin. Returns false if the origin exists already.
    pub(crate) fn restore(&mut self, origin: Origin, state: OriginState) -> bool {
        self.digest = self.digest.wrapping_add(state.digest(origin));
        self.changed = true;
        self.table.insert(origin, state).is_none()
    }

    /// The newest epoch of each node, if that may have changed since the last call.
    pub(crate) fn take_newest(&mut self) -> Option<BTreeMap<u64, u64>> {
        // The keys are sorted, so a node's newest epoch overwrites its older epochs.
        let newest = || self.table.keys().map(|origin| (origin.node, origin.epoch)).collect();
        std::mem::take(&mut self.changed).then(newest)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Origin, &OriginState)> {
        self.table.iter()
    }

    pub(crate) fn count(&self) -> u64 {
        self.table.len() as u64
    }

    pub(crate) fn digest(&self) -> u64 {
        mix([self.digest, self.count()])
    }

    fn change(&mut self, origin: Origin, change: impl FnOnce(&mut OriginState)) {
        if let Some(state) = self.table.get_mut(&origin) {
            let old = state.digest(origin);
            change(state);
            self.digest = self.digest.wrapping_sub(old).wrapping_add(state.digest(origin));
        }
    }

    fn sweep(&mut self, now: UnixMillis) {
        let (digest, changed) = (&mut self.digest, &mut self.changed);
        self.table.retain(|origin, state| {
            let stays = now.0.saturating_sub(state.last_active.0) < ORIGIN_UNSEEN_MS;
            if !stays {
                *changed = true;
                *digest = digest.wrapping_sub(state.digest(*origin));
            }
            stays
        });
    }
}

impl OriginState {
    /// An origin without its outcomes, which [`OriginState::restore`] adds.
    pub(crate) fn restored(last_seq: u64, last_active: UnixMillis) -> Self {
        Self { last_seq, last_active, ..Self::default() }
    }

    /// Keeps outcomes already counted in `last_seq`; false if they are not the next ones.
    pub(crate) fn restore(&mut self, outcomes: Arc<Outcomes>) -> bool {
        let next_seq = |last: &Arc<Outcomes>| last.seq().checked_add(1);
        let follows = self.kept.back().is_none_or(|last| next_seq(last) == Some(outcomes.seq()));
        if !follows || self.last_seq < outcomes.seq() || ORIGIN_WINDOW_MAX <= self.kept.len() {
            return false;
        }
        self.keep(outcomes);
        true
    }

    fn push(&mut self, outcomes: Arc<Outcomes>, bytes_max: u64) {
        self.last_seq = outcomes.seq();
        self.keep(outcomes);
        while ORIGIN_WINDOW_MAX < self.kept.len()
            || (1 < self.kept.len() && bytes_max < self.kept_bytes)
        {
            self.pop();
        }
    }

    fn keep(&mut self, outcomes: Arc<Outcomes>) {
        let digest = outcomes.digest();
        self.digests.push_back(digest);
        self.kept_digest = self.kept_digest.wrapping_add(digest);
        self.kept_bytes += outcomes.item_bytes();
        self.kept.push_back(outcomes);
    }

    fn pop(&mut self) {
        if let (Some(outcomes), Some(digest)) = (self.kept.pop_front(), self.digests.pop_front()) {
            self.kept_digest = self.kept_digest.wrapping_sub(digest);
            self.kept_bytes -= outcomes.item_bytes();
        }
    }

    fn acknowledge(&mut self, acked: u64) {
        while self.kept.front().is_some_and(|outcomes| outcomes.seq() <= acked) {
            self.pop();
        }
    }

    fn find(&self, seq: u64) -> Option<&Arc<Outcomes>> {
        let first = self.kept.front()?.seq();
        self.kept.get(usize::try_from(seq.checked_sub(first)?).ok()?)
    }

    fn digest(&self, origin: Origin) -> u64 {
        let kept_count = self.kept.len() as u64;
        let Origin { node, epoch } = origin;
        mix([node, epoch, self.last_seq, self.last_active.0, self.kept_digest, kept_count])
    }
}

/// The maximum number of batches whose outcomes are kept per origin. An origin that runs further
/// ahead of its acknowledgements loses the oldest outcomes, and a retry of that batch is
/// `Forgotten`. Refusing new batches instead would block the origin for ever.
const ORIGIN_WINDOW_MAX: usize = 256;

/// The limit on item bytes in the kept outcomes of one origin, beside those of logged reads. The
/// newest batch is always kept.
const KEPT_BYTES_MAX: u64 = 16 << 20;

/// An origin that is idle for this long is forgotten.
const ORIGIN_UNSEEN_MS: u64 = 10 * 60 * 1000;
const SWEEP_MS: u64 = 60 * 1000;
