//! Divides the memory among the classes, from state version 7 on.
//!
//! A class normally evicts its own items, so that a flood of new keys costs other classes nothing.
//! [`Policy::donor`] lists the exceptions.
//!
//! ```text
//! clock, second, busy_seconds, allowance u64, reserves (len u32, bytes), evictions u64 for each
//! reserve, count u32, then for each class: group u8, size u8, quota u64, inflow u64,
//! stored_at u64, used_at u64, has_overflowed u8
//! ```

use std::collections::BTreeMap;

use smallvec::SmallVec;

use super::{Class, ClassView, Segment};
use crate::codec::{Cursor, Put};
use crate::ids::LogPosition;
use crate::outcome::mix;
use crate::{Reserves, UnixMillis};

/// The replicated state of eviction, apart from the items.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Policy {
    /// The order of the next item that is placed; 0 before state version 7. The clock counts the
    /// bytes of new items, so that ages depend neither on pauses nor on the size of batches.
    clock: u64,
    /// The second of cluster time of the last eviction.
    second: u64,
    /// The number of seconds with an eviction since the last calm period.
    busy_seconds: u64,
    /// The bytes that may still move to younger classes in this second.
    allowance: u64,
    reserves: Reserves,
    /// The evicted items of each reserve.
    evictions: Vec<u64>,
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

impl Policy {
    /// The order of the next item; `None` before state version 7.
    #[inline]
    pub(crate) fn clock(&self) -> Option<LogPosition> {
        (self.clock != 0).then_some(LogPosition(self.clock))
    }

    /// Starts the clock above the orders of all items.
    pub(crate) fn start(&mut self, position: LogPosition) {
        self.clock = position.0;
    }

    /// Returns the order for a command's item, and keeps the order after next for a demoted item.
    /// Odd orders are left to items from other clusters.
    #[inline]
    pub(crate) fn tick(&mut self) -> Option<LogPosition> {
        let now = self.clock()?;
        self.clock += TICK;
        Some(now)
    }

    /// Notes that no live item is left. The clock jumps, so that there are unused orders in the
    /// past for items that arrive from other clusters with their ages.
    pub(crate) fn clear(&mut self) {
        if (1..CLOCK_MAX / 2).contains(&self.clock) {
            self.clock += 1 << 40;
        }
        self.accounts.clear();
        self.busy_seconds = 0;
    }

    /// Notes an item that is new to its class.
    pub(crate) fn admit(&mut self, class: Class, bytes: u64, limit: u64) {
        let Some(LogPosition(before)) = self.clock() else { return };
        self.clock += bytes.next_multiple_of(TICK);
        let period = (limit / 32).max(1);
        if before / period != self.clock / period {
            self.accounts.values_mut().for_each(|it| it.inflow -= it.inflow.div_ceil(4));
        }
        let account = self.accounts.entry(class).or_default();
        (account.inflow, account.stored_at) = (account.inflow + bytes, self.clock);
    }

    /// Notes that an item of this class is read, touched or overwritten.
    pub(crate) fn note_use(&mut self, class: Class) {
        if let Some(account) = self.accounts.get_mut(&class) {
            account.used_at = self.clock;
        }
    }

    #[inline]
    pub(crate) fn reserves(&self) -> &Reserves {
        &self.reserves
    }

    /// Each reserved prefix, with the number of its evicted items.
    pub(crate) fn evictions(&self) -> impl Iterator<Item = (&[u8], u64)> {
        self.reserves.iter().map(|(prefix, _)| prefix).zip(self.evictions.iter().copied())
    }

    pub(crate) fn set_reserves(&mut self, reserves: Reserves) {
        let before = |prefix| self.evictions().find(|it| it.0 == prefix).map_or(0, |it| it.1);
        self.evictions = reserves.iter().map(|(prefix, _)| before(prefix)).collect();
        self.reserves = reserves;
        self.accounts.clear();
    }

    /// The bytes that an item of this class cannot get, because other reserves use them.
    pub(crate) fn withheld<Views: Iterator<Item = ClassView>>(
        &self,
        views: impl Fn() -> Views,
        class: Class,
        limit: u64,
    ) -> u64 {
        let others = (1..).take(self.evictions.len()).filter(|group| *group != class.group);
        let used = |group| -> u64 {
            views().filter(|it| it.class.group == group).map(|it| it.bytes()).sum()
        };
        others.map(|it| used(it).min(self.reserves.bytes_of(it, limit))).sum()
    }

    /// Chooses the queue whose oldest item is evicted. `writer` is the class that needs room, with
    /// the bytes by which the write grows the cache; `None` if the limit was lowered.
    pub(crate) fn choose(
        &mut self,
        views: &[ClassView],
        writer: Option<(Class, u64)>,
        (now, time): (LogPosition, UnixMillis),
        limit: u64,
    ) -> Option<(Class, Segment)> {
        self.pass_time(views, time);
        let owned = self.accounts.values().fold(0_u64, |sum, it| sum.saturating_add(it.quota));
        let mut unowned = limit.checked_sub(owned).unwrap_or_else(|| {
            self.accounts.values_mut().for_each(|account| account.quota = 0);
            limit
        });
        let mut candidates = SmallVec::<[Candidate; 16]>::new();
        for group in views.chunk_by(|one, other| one.class.group == other.class.group) {
            let number = group.first()?.class.group;
            let growth = writer.filter(|it| it.0.group == number).map_or(0, |it| it.1);
            let used: u64 = group.iter().map(ClassView::bytes).sum();
            let exceeds = self.reserves.bytes_of(number, limit) < used + growth;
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
            Some((class, growth)) => self.donor(&candidates, class, growth, limit),
            None => candidates.iter().max_by_key(|it| it.dispensable(0)),
        };
        donor.map(|donor| (donor.class, donor.segment))
    }

    /// Notes that an item of `bytes` is about to be evicted for `writer`.
    pub(crate) fn evicted(&mut self, from: &ClassView, bytes: u64, writer: Option<Class>) {
        if let Some(count) = self.evictions.get_mut(usize::from(from.class.group).wrapping_sub(1)) {
            *count = count.wrapping_add(1);
        }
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
        writer: Class,
        growth: u64,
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
            own.is_none() || wanted <= SMALL_CLASS || !it.account.is_lived_in(self.clock, limit)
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

    pub(crate) fn digest(&self) -> u64 {
        let scalars = mix([self.clock, self.second, self.busy_seconds, self.allowance]);
        let reserves = self.reserves.iter().zip(&self.evictions);
        let digest = reserves.fold(scalars, |digest, ((prefix, bytes), evictions)| {
            mix([digest, xxhash_rust::xxh3::xxh3_64(prefix), bytes, *evictions])
        });
        self.accounts.iter().fold(digest, |digest, (class, account)| {
            let class = u16::from_le_bytes([class.group, class.size]);
            mix([digest, class.into(), mix(account.words()), account.has_overflowed.into()])
        })
    }

    pub(crate) fn encode(&self, output: &mut Vec<u8>) {
        let scalars = [self.clock, self.second, self.busy_seconds, self.allowance];
        scalars.into_iter().for_each(|word| output.put_u64(word));
        output.put_sized(&self.reserves.encode());
        self.evictions.iter().for_each(|count| output.put_u64(*count));
        output.put_len(self.accounts.len());
        for (class, account) in &self.accounts {
            output.extend_from_slice(&[class.group, class.size]);
            account.words().into_iter().for_each(|word| output.put_u64(word));
            output.push(account.has_overflowed.into());
        }
    }

    pub(crate) fn decode(cursor: &mut Cursor<'_>) -> Option<Self> {
        let clock = cursor.u64().filter(|it| (1..CLOCK_MAX).contains(it) && it % TICK == 0)?;
        let (second, busy_seconds, allowance) = (cursor.u64()?, cursor.u64()?, cursor.u64()?);
        let reserves = Reserves::decode(cursor.sized()?)?;
        let evictions = reserves.iter().map(|_| cursor.u64()).collect::<Option<_>>()?;
        let accounts = cursor.list(|cursor| {
            let class = Class { group: cursor.u8()?, size: cursor.u8()? };
            let (quota, inflow) = (cursor.u64()?, cursor.u64()?);
            let (stored_at, used_at, has_overflowed) =
                (cursor.u64()?, cursor.u64()?, cursor.bool()?);
            let account = Account { quota, inflow, stored_at, used_at, has_overflowed };
            (inflow < clock).then_some((class, account))
        })?;
        Some(Self { clock, second, busy_seconds, allowance, reserves, evictions, accounts })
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

/// The part of the memory that new items get at once, whichever classes hold it.
const NEW_PERCENT: u64 = 45;
/// A class of up to this many bytes grows whatever its age, as memcached never takes the last two
/// pages of a slab class.
const SMALL_CLASS: u64 = 2 << 20;
const TICK: u64 = 4;
/// Half of this range lasts for two centuries at 1 GB of new items per second.
const CLOCK_MAX: u64 = 3 << 62;
/// Evictions during up to this many seconds are a burst, which moves no memory by age.
const BURST_S: u64 = 30;
/// After this many seconds without an eviction, the next one starts a new burst.
const CALM_S: u64 = 600;
/// The rate of memcached's slab rebalancer.
const MOVED_PER_SECOND: u64 = 1 << 20;
