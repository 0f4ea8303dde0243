//! Eviction in state version 7.
//!
//! A class has three queues. An item moves from `Probation` to `Used` with its first use, and to
//! `Protected` with its second, which may demote another item. A class normally evicts its own
//! items; [`Rules::donor`] lists the exceptions.
//!
//! ```text
//! clock, second, busy_seconds, allowance u64, reserves (len u32, bytes), evictions u64 for each
//! reserve, count u32, then for each class: group u8, size u8, quota u64, inflow u64,
//! stored_at u64, used_at u64, has_overflowed u8
//! ```

use std::collections::BTreeMap;
use std::ops::Range;

use smallvec::SmallVec;

use crate::codec::{Cursor, Put};
use crate::eviction::{Class, ClassView, QueueView, Segment, Shortage, fresh_from};
use crate::ids::LogPosition;
use crate::outcome::mix;
use crate::{Reserves, UnixMillis};

/// What the rules remember.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Rules {
    /// The second of cluster time of the last eviction.
    second: u64,
    /// The number of seconds with an eviction since the last calm period.
    busy_seconds: u64,
    /// The bytes that may still move to younger classes in this second.
    allowance: u64,
    accounts: BTreeMap<Class, Account>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Account {
    /// The bytes that the class owns. Other classes borrow the part that it does not use.
    quota: u64,
    /// The bytes of its recent new items; decays as any class gets new items.
    inflow: u64,
    /// The clock at its last new item, and at the last use of one of its items.
    stored_at: u64,
    used_at: u64,
    /// Whether the class has evicted an item of its own.
    has_overflowed: bool,
}

impl Account {
    /// Whether the class's items are still used although it gets no new ones, as sessions are
    /// after other items of their size have stopped coming.
    fn is_lived_in(&self, now: u64, limit: u64) -> bool {
        self.stored_at.saturating_add(limit / 16) < self.used_at
            && now.saturating_sub(self.used_at) < limit / 2
    }

    fn words(&self) -> [u64; 4] {
        [self.quota, self.inflow, self.stored_at, self.used_at]
    }
}

/// A class that can lose an item.
#[derive(Debug, Clone, Copy)]
struct Candidate {
    class: Class,
    account: Account,
    bytes: u64,
    unused_bytes: u64,
    /// The segment and the age of the item.
    segment: Segment,
    age: u64,
}

impl Rules {
    /// Notes that no live item is left.
    pub(crate) fn clear(&mut self) {
        self.accounts.clear();
        self.busy_seconds = 0;
    }

    pub(crate) fn forget_classes(&mut self) {
        self.accounts.clear();
    }

    /// Notes an item that is new to its class, and for which the clock has advanced by `clock`.
    pub(crate) fn admit(&mut self, class: Class, bytes: u64, clock: Range<u64>, limit: u64) {
        let period = (limit / 32).max(1);
        if clock.start / period != clock.end / period {
            self.accounts.values_mut().for_each(|it| it.inflow -= it.inflow.div_ceil(4));
        }
        let account = self.accounts.entry(class).or_default();
        (account.inflow, account.stored_at) = (account.inflow + bytes, clock.end);
    }

    /// Notes that an item of this class is read, touched or overwritten.
    pub(crate) fn note_use(&mut self, class: Class, clock: u64) {
        if let Some(account) = self.accounts.get_mut(&class) {
            account.used_at = clock;
        }
    }

    /// See `Policy::evict`.
    pub(crate) fn evict<Item>(
        &mut self,
        shortage: &Shortage<'_>,
        reserves: &Reserves,
        clock: u64,
        oldest: impl FnOnce(Class, Segment) -> Option<(Item, u64)>,
    ) -> Option<(Class, Item)> {
        let views = shortage.views.iter().filter(|view| view.bytes() != 0);
        let views: SmallVec<ClassView, 8> = views.copied().collect();
        let (class, segment) = self.choose(&views, shortage, reserves, clock)?;
        let (item, bytes) = oldest(class, segment)?;
        let from = views.iter().find(|view| view.class == class)?;
        self.evicted(from, bytes, shortage.writer.map(|writer| writer.class));
        Some((class, item))
    }

    /// Chooses the queue whose oldest item is evicted. `views` are the classes that have items.
    fn choose(
        &mut self,
        views: &[ClassView],
        &Shortage { writer, now, time, limit, .. }: &Shortage<'_>,
        reserves: &Reserves,
        clock: u64,
    ) -> Option<(Class, Segment)> {
        let writer = writer.map(|writer| (writer.class, writer.growth));
        self.pass_time(views, time);
        let owned = self.accounts.values().fold(0_u64, |sum, it| sum.saturating_add(it.quota));
        let mut unowned = limit.checked_sub(owned).unwrap_or_else(|| {
            self.accounts.values_mut().for_each(|account| account.quota = 0);
            limit
        });
        let mut candidates = SmallVec::<Candidate, 16>::new();
        for group in views.chunk_by(|one, other| one.class.group == other.class.group) {
            let number = group.first()?.class.group;
            let growth = writer.filter(|it| it.0.group == number).map_or(0, |it| it.1);
            let used: u64 = group.iter().map(ClassView::bytes).sum();
            let exceeds = reserves.bytes_of(number, limit) < used + growth;
            for view in group {
                let (class, bytes) = (view.class, view.bytes());
                let account = self.accounts.entry(class).or_default();
                let claimed = bytes.saturating_sub(account.quota).min(unowned);
                (account.quota, unowned) = (account.quota + claimed, unowned - claimed);
                let is_writer = writer.is_some_and(|it| it.0 == class);
                if exceeds && let Some((segment, age)) = view.victim(now, is_writer) {
                    let (account, unused_bytes) = (*account, view.queues[0].bytes);
                    candidates.push(Candidate {
                        class,
                        account,
                        bytes,
                        unused_bytes,
                        segment,
                        age,
                    });
                }
            }
        }
        let donor = match writer {
            Some((class, growth)) => self.donor(&candidates, (class, growth), clock, limit),
            None => candidates.iter().max_by_key(|it| it.dispensable(0)),
        };
        donor.map(|donor| (donor.class, donor.segment))
    }

    /// Notes that an item of `bytes` is about to be evicted for `writer`.
    fn evicted(&mut self, from: &ClassView, bytes: u64, writer: Option<Class>) {
        let Some(writer) = writer else { return };
        let donor = self.accounts.entry(from.class).or_default();
        if writer == from.class {
            donor.has_overflowed = true;
            return;
        }
        // Borrowed bytes return without a change of owner.
        let moved = donor.quota.saturating_sub(from.bytes() - bytes).min(bytes);
        donor.quota -= moved;
        self.accounts.entry(writer).or_default().quota += moved;
        self.allowance = self.allowance.saturating_sub(moved);
    }

    /// The class that gives room to `writer`.
    fn donor<'c>(
        &self,
        candidates: &'c [Candidate],
        (writer, growth): (Class, u64),
        clock: u64,
        limit: u64,
    ) -> Option<&'c Candidate> {
        let others = || candidates.iter().filter(|it| it.class != writer);
        let own = candidates.iter().find(|it| it.class == writer);
        let account = self.accounts.get(&writer).copied().unwrap_or_default();
        let wanted = own.map_or(0, |own| own.bytes) + growth;

        // A class takes back the room that it has lent.
        let borrowed = |it: &&Candidate| it.bytes.saturating_sub(it.account.quota.max(SMALL_CLASS));
        if wanted <= account.quota
            && let Some(borrower) = others().max_by_key(borrowed).filter(|it| borrowed(it) != 0)
        {
            return Some(borrower);
        }

        // New items are entitled to a part of the memory, which classes share by their inflow. Only
        // a small class counts the memory of classes that are lived in, and takes from them.
        let is_open = |it: &&Candidate| {
            own.is_none() || wanted <= SMALL_CLASS || !it.account.is_lived_in(clock, limit)
        };
        let closed: u64 = others().filter(|it| !is_open(it)).map(|it| it.bytes).sum();
        let for_new = limit.saturating_sub(closed) / 100 * NEW_PERCENT;
        let inflow = self.accounts.values().fold(1_u64, |sum, it| sum.saturating_add(it.inflow));
        let entitled = |of: Account| (for_new >> 10).saturating_mul((of.inflow << 10) / inflow);
        let Some(own) = own.filter(|_| entitled(account) < wanted) else {
            // Classes that are being written settle this among themselves if they have enough.
            let is_busy = |it: &&Candidate| it.bytes / 4 < entitled(it.account);
            let suffices = for_new < candidates.iter().filter(is_busy).map(|it| it.bytes).sum();
            let donors = candidates.iter().filter(|it| is_open(it) && (!suffices || is_busy(it)));
            let donor = donors.max_by_key(|it| (it.dispensable(entitled(it.account)), it.bytes));
            return donor.or(own);
        };

        // A class may take from one that is written faster, but never from a slower one.
        let faster = others().filter(|it| {
            account.inflow < it.account.inflow && wanted.max(entitled(it.account)) < it.bytes
        });
        if let Some(faster) = faster.max_by_key(|it| it.weighted_age())
            && (wanted < SMALL_CLASS || own.weighted_age() < faster.weighted_age())
        {
            return Some(faster);
        }

        // Under lasting pressure, memory moves slowly from the oldest class to younger ones.
        let older = others().filter(|it| {
            self.allowance != 0
                && SMALL_CLASS < it.bytes
                && own.age < it.age / 5 * 4
                && own.weighted_age() < it.weighted_age()
        });
        older.max_by_key(|it| it.weighted_age()).or(Some(own))
    }

    /// Once a second, renews the allowance and releases a part of the quotas that are not used.
    fn pass_time(&mut self, views: &[ClassView], time: UnixMillis) {
        let passed = (time.0 / 1000).saturating_sub(self.second);
        if passed == 0 {
            return;
        }
        self.second += passed;
        self.busy_seconds = if CALM_S < passed { 0 } else { self.busy_seconds.min(BURST_S) + 1 };
        self.allowance = if BURST_S < self.busy_seconds { MOVED_PER_SECOND } else { 0 };
        for (class, account) in &mut self.accounts {
            let bytes = views.iter().find(|it| it.class == *class).map_or(0, ClassView::bytes);
            account.quota -= account.quota.saturating_sub(bytes).min(self.allowance);
        }
    }

    pub(crate) fn digest(&self, clock: u64, with_reserves: impl FnOnce(u64) -> u64) -> u64 {
        let digest = with_reserves(mix([clock, self.second, self.busy_seconds, self.allowance]));
        self.accounts.iter().fold(digest, |digest, (class, account)| {
            let class = u16::from_le_bytes([class.group, class.size]);
            mix([digest, class.into(), mix(account.words()), account.has_overflowed.into()])
        })
    }

    pub(crate) fn encode_pace(&self, output: &mut Vec<u8>) {
        let scalars = [self.second, self.busy_seconds, self.allowance];
        scalars.into_iter().for_each(|word| output.put_u64(word));
    }

    pub(crate) fn encode_accounts(&self, output: &mut Vec<u8>) {
        output.put_len(self.accounts.len());
        for (class, account) in &self.accounts {
            output.extend_from_slice(&[class.group, class.size]);
            account.words().into_iter().for_each(|word| output.put_u64(word));
            output.push(account.has_overflowed.into());
        }
    }

    pub(crate) fn decode_pace(cursor: &mut Cursor<'_>) -> Option<Self> {
        let (second, busy_seconds, allowance) = (cursor.u64()?, cursor.u64()?, cursor.u64()?);
        Some(Self { second, busy_seconds, allowance, accounts: BTreeMap::new() })
    }

    pub(crate) fn decode_accounts(self, cursor: &mut Cursor<'_>, clock: u64) -> Option<Self> {
        let accounts = cursor.list(|cursor| {
            let class = Class { group: cursor.u8()?, size: cursor.u8()? };
            let (quota, inflow) = (cursor.u64()?, cursor.u64()?);
            let (stored_at, used_at, has_overflowed) =
                (cursor.u64()?, cursor.u64()?, cursor.bool()?);
            let account = Account { quota, inflow, stored_at, used_at, has_overflowed };
            (inflow < clock).then_some((class, account))
        })?;
        Some(Self { accounts, ..self })
    }
}

impl Candidate {
    /// The bytes above `kept`, of which those of used items count a quarter. A class that has
    /// never had to evict counts much less, because its users may rely on that. One that
    /// evicts and is not read counts much more.
    fn dispensable(&self, kept: u64) -> u64 {
        let surplus = self.bytes.saturating_sub(kept);
        let is_read = self.bytes / 256 < self.bytes - self.unused_bytes;
        let weight = match (self.account.has_overflowed, is_read) {
            (false, _) => 1,
            (true, true) => 16,
            (true, false) => 256,
        };
        (surplus + 3 * surplus.min(self.unused_bytes)) * weight
    }

    /// The victim's age, which counts less in a small class, and more in a class whose items are
    /// hardly ever used.
    fn weighted_age(&self) -> u64 {
        let is_unused = self.bytes - self.unused_bytes < self.bytes / 16;
        (self.age / 64 * (64 * self.bytes / (self.bytes + SMALL_CLASS)))
            .saturating_mul(if is_unused { 4 } else { 1 })
    }
}

impl ClassView {
    /// The segment and the age of the class's next victim. An item placed at `now` is spared.
    /// `is_writer` tells whether the room is for an item of this class.
    fn victim(&self, now: LogPosition, is_writer: bool) -> Option<(Segment, u64)> {
        let [probation, protected, used, ..] = self.queues;
        let is_within = |queue: QueueView, percent| queue.bytes * 100 <= self.bytes() * percent;
        let is_few = |queue| is_within(queue, FEW_PERCENT);
        let is_flooded = protected.bytes + used.bytes < probation.bytes;
        let for_probation = if is_few(probation) { PATIENCE_WITH_FEW } else { PATIENCE };
        let for_used = if is_flooded && is_few(used) {
            PATIENCE_WITH_FEW
        } else if is_few(protected) && !is_within(used, OVERFLOW_PERCENT) {
            PATIENCE_WITH_READ_ONCE
        } else {
            PATIENCE
        };
        let for_protected = if is_few(protected) {
            PATIENCE_WITH_FEW
        } else if is_within(used, UNREAD_PERCENT) && is_within(protected, FLOODED_PERCENT) {
            PATIENCE_IN_FLOOD
        } else if !is_writer || is_within(protected, OVERFLOW_PERCENT) {
            PATIENCE_WITH_PROTECTED
        } else {
            PATIENCE
        };
        let queues = [
            (Segment::Protected, protected, for_protected),
            (Segment::Used, used, for_used),
            (Segment::Probation, probation, for_probation),
        ];
        let ages = queues.into_iter().filter_map(|(segment, queue, patience)| {
            let oldest = queue.oldest.filter(|oldest| *oldest != now)?;
            Some((segment, now.0.saturating_sub(oldest.0).saturating_mul(PATIENCE) / patience))
        });
        ages.max_by_key(|(_, age)| *age)
    }

    /// Whether the oldest protected item loses its protection for one that has just gained it.
    /// `free` is the unused memory, into which the class may still grow.
    pub(crate) fn must_demote(&self, now: LogPosition, free: u64, limit: u64) -> bool {
        let [_, protected, ..] = self.queues;
        self.bytes().saturating_add(free) / 100 * PROTECTED_PERCENT < protected.bytes
            && protected.oldest.is_some_and(|oldest| oldest < fresh_from(now, limit))
    }
}

// Percentages are of a class.

/// Above this part, each promotion demotes another item.
const PROTECTED_PERCENT: u64 = 28;
/// Above this part, used and protected items give way to the new items of their class.
const OVERFLOW_PERCENT: u64 = 33;
/// A queue of up to this part costs new items little, and so is kept much longer.
const FEW_PERCENT: u64 = 12;
/// With no more used items than this, the new items of a class are a flood that is not read.
const UNREAD_PERCENT: u64 = 3;
/// Up to this part, protected items outlast such a flood longer.
const FLOODED_PERCENT: u64 = 36;
/// How long the items of a queue stay, relative to those of other queues.
const PATIENCE: u64 = 100;
/// Where second reads are rare, an item that has been read is worth less than one that has not.
const PATIENCE_WITH_READ_ONCE: u64 = 85;
const PATIENCE_WITH_PROTECTED: u64 = 250;
const PATIENCE_IN_FLOOD: u64 = 600;
const PATIENCE_WITH_FEW: u64 = 3200;
/// The part of the memory that new items get at once, whichever classes hold it.
const NEW_PERCENT: u64 = 45;
/// A class of up to this many bytes grows whatever its age, as memcached never takes the last two
/// pages of a slab class.
const SMALL_CLASS: u64 = 2 << 20;
/// Evictions during up to this many seconds are a burst, which moves no memory by age.
const BURST_S: u64 = 30;
/// After this many seconds without an eviction, the next one starts a new burst.
const CALM_S: u64 = 600;
/// The rate of memcached's slab rebalancer.
const MOVED_PER_SECOND: u64 = 1 << 20;
