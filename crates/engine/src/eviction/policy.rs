//! The replicated state of eviction, apart from the items, and the choice of the rules by state
//! version.
//!
//! ```text
//! clock u64, reserves (len u32, bytes), evictions u64 for each reserve, then as in `rules`
//! ```
//!
//! `frozen::v7` has the layout of state version 7.

use super::frozen::v7;
use super::rules::Rules;
use super::{Class, ClassView, Evictions, Segment, Shortage};
use crate::codec::{Cursor, Put};
use crate::ids::LogPosition;
use crate::outcome::mix;
use crate::{Reserves, STATE_VERSION_OF_FLOORS, STATE_VERSION_OF_RESERVES, UnixMillis};

/// The clock by which items age, the reserves, and the state of the rules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Policy {
    /// The order of the next item that is placed; 0 before state version 7. The clock counts the
    /// bytes of new items, so that ages depend neither on pauses nor on the size of batches.
    clock: u64,
    reserves: Reserves,
    /// The evicted items of each reserve.
    evictions: Vec<u64>,
    version: Versioned,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Versioned {
    /// Unused while the clock is 0.
    V7(v7::Rules),
    Current(Rules),
}

impl Default for Versioned {
    fn default() -> Self {
        Self::V7(v7::Rules::default())
    }
}

impl Policy {
    /// The order of the next item; `None` before state version 7.
    #[inline]
    pub(crate) fn clock(&self) -> Option<LogPosition> {
        (self.clock != 0).then_some(LogPosition(self.clock))
    }

    /// Whether the rules in force are those of this release, and not frozen ones.
    #[inline]
    pub(crate) fn is_current(&self) -> bool {
        matches!(self.version, Versioned::Current(_))
    }

    /// Switches to the rules of a state version. All items keep their order and their segment.
    /// `position` is above the orders of all items, unless the clock is running already.
    pub(crate) fn adopt(&mut self, version: u8, position: LogPosition, is_empty: bool) {
        if STATE_VERSION_OF_RESERVES <= version && self.clock == 0 {
            self.clock = position.0;
            if is_empty {
                self.clear();
            }
        }
        if STATE_VERSION_OF_FLOORS <= version && !self.is_current() {
            self.version = Versioned::Current(Rules::new(&self.reserves));
        }
    }

    /// Returns the order for a command's item. Odd orders are left to items from other clusters,
    /// and state version 7 gives the order after next to a demoted item.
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
        if let Versioned::V7(rules) = &mut self.version {
            rules.clear();
        }
    }

    /// Notes the cluster time of an entry, before its commands run.
    pub(crate) fn pass_time(&mut self, time: UnixMillis, views: &[ClassView], limit: u64) {
        if let Versioned::Current(rules) = &mut self.version {
            rules.pass_time(time, views, limit);
        }
    }

    /// Notes an item that is new to its class, before it is stored.
    pub(crate) fn admit(&mut self, class: Class, bytes: u64, limit: u64) {
        let Some(LogPosition(before)) = self.clock() else { return };
        self.clock += bytes.next_multiple_of(TICK);
        if let Versioned::V7(rules) = &mut self.version {
            rules.admit(class, bytes, before..self.clock, limit);
        }
    }

    /// Notes the size of a class after an item has been stored in it.
    #[inline]
    pub(crate) fn note_size(&mut self, view: &ClassView, limit: u64) {
        if let Versioned::Current(rules) = &mut self.version {
            rules.claim(view, limit);
        }
    }

    /// Notes that an item is read, touched or overwritten.
    #[inline]
    pub(crate) fn note_use(&mut self, key: &[u8], data_len: u64) {
        if let Versioned::V7(rules) = &mut self.version {
            rules.note_use(Class::of(&self.reserves, key, data_len), self.clock);
        }
    }

    #[inline]
    pub(crate) fn reserves(&self) -> &Reserves {
        &self.reserves
    }

    /// Each reserved prefix, with the number of its evicted items.
    pub(crate) fn evictions(&self) -> impl Iterator<Item = (&[u8], u64)> {
        self.reserves.groups().map(|(prefix, _)| prefix).zip(self.evictions.iter().copied())
    }

    /// The evictions of keys without a reserve, which the frozen rules do not count.
    pub(crate) fn unreserved_evictions(&self) -> Evictions {
        match &self.version {
            Versioned::V7(_) => Evictions::default(),
            Versioned::Current(rules) => rules.unreserved,
        }
    }

    /// Replaces the reserves. `views` are the classes by the new reserves.
    pub(crate) fn set_reserves(&mut self, reserves: Reserves, views: &[ClassView], limit: u64) {
        let before = |prefix| self.evictions().find(|it| it.0 == prefix).map_or(0, |it| it.1);
        self.evictions = reserves.groups().map(|(prefix, _)| before(prefix)).collect();
        match &mut self.version {
            Versioned::V7(rules) => rules.forget_classes(),
            Versioned::Current(rules) => rules.regroup(&reserves, views, limit),
        }
        self.reserves = reserves;
    }

    /// The bytes that an item of this class cannot get, because other reserves use them.
    pub(crate) fn withheld(&self, views: &[ClassView], class: Class, limit: u64) -> u64 {
        let others = ClassView::reserved_groups(views).filter(|group| *group != class.group);
        let used = |group| ClassView::bytes_of_group(views, group);
        others.map(|it| used(it).min(self.reserves.bytes_of(it, limit))).sum()
    }

    /// Chooses an item and accounts for its eviction, which is up to the caller. `oldest` finds the
    /// oldest item of a queue, with its bytes.
    pub(crate) fn evict<Item>(
        &mut self,
        shortage: &Shortage<'_>,
        oldest: impl FnOnce(Class, Segment) -> Option<(Item, u64)>,
    ) -> Option<Item> {
        let (class, item) = match &mut self.version {
            Versioned::V7(rules) => rules.evict(shortage, &self.reserves, self.clock, oldest)?,
            Versioned::Current(rules) => rules.evict(shortage, &self.reserves, oldest)?,
        };
        if let Some(count) = self.evictions.get_mut(usize::from(class.group).wrapping_sub(1)) {
            *count = count.wrapping_add(1);
        }
        Some(item)
    }

    pub(crate) fn digest(&self) -> u64 {
        let with_reserves = |digest| {
            let reserves = self.reserves.groups().zip(&self.evictions);
            reserves.fold(digest, |digest, ((prefix, bytes), evictions)| {
                mix([digest, xxhash_rust::xxh3::xxh3_64(prefix), bytes, *evictions])
            })
        };
        match &self.version {
            Versioned::V7(rules) => rules.digest(self.clock, with_reserves),
            Versioned::Current(rules) => with_reserves(mix([self.clock, rules.digest()])),
        }
    }

    pub(crate) fn encode(&self, output: &mut Vec<u8>) {
        output.put_u64(self.clock);
        if let Versioned::V7(rules) = &self.version {
            rules.encode_pace(output);
        }
        output.put_sized(&self.reserves.encode());
        self.evictions.iter().for_each(|count| output.put_u64(*count));
        match &self.version {
            Versioned::V7(rules) => rules.encode_accounts(output),
            Versioned::Current(rules) => rules.encode(output),
        }
    }

    /// The inverse of [`Policy::encode`], given the result of [`Policy::is_current`].
    pub(crate) fn decode(cursor: &mut Cursor<'_>, is_current: bool) -> Option<Self> {
        let clock = cursor.u64().filter(|it| (1..CLOCK_MAX).contains(it) && it % TICK == 0)?;
        let frozen = if is_current { None } else { Some(v7::Rules::decode_pace(cursor)?) };
        let reserves = Reserves::decode(cursor.sized()?)?;
        let evictions = reserves.groups().map(|_| cursor.u64()).collect::<Option<_>>()?;
        let version = match frozen {
            Some(rules) => Versioned::V7(rules.decode_accounts(cursor, clock)?),
            None => Versioned::Current(Rules::decode(cursor, &reserves)?),
        };
        Some(Self { clock, reserves, evictions, version })
    }
}

const TICK: u64 = 4;
/// Half of this range lasts for two centuries at 1 GB of new items per second.
const CLOCK_MAX: u64 = 3 << 62;
