//! The three rules of eviction, from state version 8 on. `docs/design/state.md` gives the reasons.
//!
//! 1. *Order.* A class has four queues. A fresh key is *unread*; its first read makes it *read*,
//!    and keeps its age. An overwrite makes an item *rewritten*, and a touch or any other read
//!    *protected*; both reset its age, and from state version 11 on a touch counts as an overwrite.
//!    Among the oldest items of its queues, the class's [`Victim`] has the greatest age × weight.
//!    The weight is 1 for unread and read items, the protected
//!    fraction of the class's bytes for protected ones, and the rewritten or protected fraction for
//!    rewritten ones.
//! 2. *Floor.* A class claims unowned memory, up to its size, as its *share*. It loses an eighth of
//!    the unused share each second, and the share of items that are evicted for another class. Its
//!    floor is its share, but at least 1 MiB. A writer that is empty, within its floor or within
//!    its reserve takes the victim of the class furthest above its floor; failing that, of the
//!    class above 1 MiB with the most unread bytes, or of the largest. A lowered limit evicts in
//!    the same order.
//! 3. *Moves.* Any other writer evicts its own victim, with two exceptions:
//!    - *At once.* If that victim is rewritten or protected, the writer takes an unread item from a
//!      class that has been evicting its own unread items, exceeds 1 MiB, and has more unread bytes
//!      than the writer has bytes.
//!    - *Slowly.* After 8 seconds with evictions, up to 1 MiB per second comes from the class above
//!      2 MiB with the oldest victim, if that is older than the writer's. Rewritten and protected
//!      victims count half. A pause of over 8 s restarts the count.
//!
//! The rules keep two promises, which `tests/promises.rs` checks:
//!
//! 1. Items that were read or rewritten give way to other classes at no more than 1 MiB per second,
//!    and not in the first 8 seconds of evictions, except to give a class its floor or its reserve.
//! 2. Rewritten or protected items that fill 1/n of their class stay n times as long as its unread
//!    items.
//!
//! No policy wins on every trace. A trace that these rules lose is no reason for another rule.
//!
//! ```text
//! second, busy_seconds, busy_at, moved, evictions (in_use, unused, last_in_use_at) u64, then for
//! each class that the reserves allow, by number: share u64, credit u64
//! ```

use std::cmp::Reverse;

use super::{Class, ClassView, Evictions, Segment, Shortage};
use crate::codec::{Cursor, Put};
use crate::ids::LogPosition;
use crate::outcome::mix;
use crate::{Reserves, UnixMillis};

/// What the rules remember.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Rules {
    /// The second of cluster time of the last entry.
    second: u64,
    /// The number of seconds with evictions since the last pause, and when the last one began.
    busy_seconds: u64,
    busy_at: UnixMillis,
    /// The bytes that have moved slowly, less [`PAGE`] for each second since.
    moved: u64,
    pub(super) unreserved: Evictions,
    /// By [`Class::number`].
    accounts: Vec<Account>,
    /// The sum of all shares.
    owned: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Account {
    /// The bytes that the class owns. Other classes borrow the part that it does not use.
    share: u64,
    /// The bytes of unread items that the class has evicted for itself, less those that other
    /// classes have taken on the strength of it.
    credit: u64,
}

/// The oldest item of one queue.
#[derive(Debug, Clone, Copy)]
struct Victim<'v> {
    view: &'v ClassView,
    segment: Segment,
    /// The item's age, times the weight of its queue.
    age: u64,
}

/// Why an item is evicted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reason {
    Floor,
    AtOnce,
    Slowly,
    Own,
}

impl<'v> Victim<'v> {
    /// Rule 1. An item placed at `now` is spared.
    fn of(view: &'v ClassView, now: LogPosition) -> Option<Self> {
        let (whole, protected) = (view.bytes(), view.queue(Segment::Protected).bytes);
        let parts = [
            (Segment::Probation, whole),
            (Segment::Used, whole),
            (Segment::Protected, protected),
            (Segment::Rewritten, protected + view.queue(Segment::Rewritten).bytes),
        ];
        let mut victim: Option<Self> = None;
        for (segment, part) in parts {
            let Some(age) = view.queue(segment).age(now) else { continue };
            let age = if part == whole { age } else { scaled(age, part, whole) };
            if victim.is_none_or(|victim| victim.age < age) {
                victim = Some(Self { view, segment, age });
            }
        }
        victim
    }

    fn is_active(&self) -> bool {
        matches!(self.segment, Segment::Protected | Segment::Rewritten)
    }

    /// The age by which victims of different classes are compared.
    fn age_among_classes(&self) -> u64 {
        if self.is_active() { self.age / FAVOUR } else { self.age }
    }
}

impl Rules {
    pub(super) fn new(reserves: &Reserves) -> Self {
        Self { accounts: vec![Account::default(); Class::count(reserves)], ..Self::default() }
    }

    /// Divides the memory anew, because items may have changed their class.
    pub(super) fn regroup(&mut self, reserves: &Reserves, views: &[ClassView], limit: u64) {
        (self.accounts, self.owned) = (Self::new(reserves).accounts, 0);
        views.iter().for_each(|view| self.claim(view, limit));
    }

    /// For each second that has passed, renews the allowance and frees a part of unused shares.
    pub(super) fn pass_time(&mut self, time: UnixMillis, views: &[ClassView], limit: u64) {
        let passed = (time.0 / 1000).saturating_sub(self.second);
        if passed == 0 {
            return;
        }
        self.second += passed;
        self.moved = self.moved.saturating_sub(passed.saturating_mul(PAGE));
        let mut used = views.iter().peekable();
        for (number, account) in self.accounts.iter_mut().enumerate() {
            let view = used.next_if(|view| view.class.number() == number);
            let before = account.share.saturating_sub(view.map_or(0, ClassView::bytes));
            // Any share is gone after 333 steps.
            let steps = std::iter::successors(Some(before), |it| {
                (*it != 0).then(|| it - it.div_ceil(WAIT))
            });
            let unused = steps.zip(0..=passed).last().map_or(0, |(unused, _)| unused);
            account.share -= before - unused;
            self.owned -= before - unused;
        }
        views.iter().for_each(|view| self.claim(view, limit));
    }

    /// Gives a class unowned memory, up to its size.
    #[inline]
    pub(super) fn claim(&mut self, view: &ClassView, limit: u64) {
        let Some(account) = self.accounts.get_mut(view.class.number()) else { return };
        let unowned = limit.saturating_sub(self.owned);
        let claimed = view.bytes().saturating_sub(account.share).min(unowned);
        account.share += claimed;
        self.owned += claimed;
    }

    /// See `Policy::evict`.
    pub(super) fn evict<Item>(
        &mut self,
        shortage: &Shortage<'_>,
        reserves: &Reserves,
        oldest: impl FnOnce(Class, Segment) -> Option<(Item, u64)>,
    ) -> Option<(Class, Item)> {
        let since = shortage.time.0.saturating_sub(self.busy_at.0);
        if 1000 <= since {
            let before = if WAIT * 1000 < since { 0 } else { self.busy_seconds.min(WAIT) };
            (self.busy_seconds, self.busy_at) = (before + 1, shortage.time);
        }
        let (Victim { view, segment, .. }, reason) = self.choose(shortage, reserves)?;
        let (item, bytes) = oldest(view.class, segment)?;

        let (account, left) = (self.accounts.get_mut(view.class.number())?, view.bytes() - bytes);
        match reason {
            Reason::Own if segment == Segment::Probation => {
                account.credit = account.credit.saturating_add(bytes).min(left);
            }
            Reason::AtOnce => account.credit = account.credit.saturating_sub(bytes),
            Reason::Slowly => self.moved += bytes,
            Reason::Own | Reason::Floor => {}
        }
        if reason != Reason::Own {
            // Borrowed bytes return without a change of owner.
            let freed = account.share.saturating_sub(left).min(bytes);
            account.share -= freed;
            self.owned -= freed;
        }
        if view.class.group == 0 {
            self.unreserved.count(segment, shortage.time);
        }
        Some((view.class, item))
    }

    /// Rules 2 and 3.
    fn choose<'v>(
        &self,
        shortage: &Shortage<'v>,
        reserves: &Reserves,
    ) -> Option<(Victim<'v>, Reason)> {
        let Shortage { views, writer, now, .. } = *shortage;
        let kept = shortage.groups_within(reserves);
        let is_open = |view: &&ClassView| kept >> view.class.group & 1 == 0;
        let is_writer = |view: &&ClassView| writer.is_some_and(|it| it.class == view.class);
        let others = || views.iter().filter(|it| !is_writer(it)).filter(is_open);
        let victim = |view| Victim::of(view, now);
        let floor = |view: &ClassView| self.account(view.class).share.max(PAGE);
        let unread = |view: &ClassView| view.queue(Segment::Probation).bytes;

        // A writer that is empty, or within its reserve, has no victim of its own.
        let own = views.iter().find(is_writer).filter(is_open).and_then(victim);
        let wanted = own.zip(writer).map_or(0, |(own, it)| own.view.bytes() + it.class_growth);
        if own.is_none_or(|own| wanted <= floor(own.view)) {
            let donors = || others().filter(|it| it.has_victim(now));
            let borrowers = donors().filter(|it| floor(it) < it.bytes());
            let donor = most(borrowers, |it| it.bytes() - floor(it))
                .or_else(|| {
                    most(donors().filter(|it| PAGE < it.bytes()), |it| (unread(it), it.bytes()))
                })
                .or_else(|| most(donors().filter(|_| own.is_none()), |it| it.bytes()));
            if let Some(donor) = donor {
                return Some((victim(donor)?, Reason::Floor));
            }
        }

        let own = own?;
        if own.is_active() {
            let floods = others().filter(|it| {
                wanted < unread(it) && PAGE < it.bytes() && self.account(it.class).credit != 0
            });
            if let Some(view) = most(floods, |it| unread(it))
                && let Some(age) = view.queue(Segment::Probation).age(now)
            {
                return Some((Victim { view, segment: Segment::Probation, age }, Reason::AtOnce));
            }
        }
        if WAIT < self.busy_seconds && self.moved < PAGE {
            let victims = others().filter(|it| KEEP < it.bytes()).filter_map(victim);
            let older = victims.filter(|it| own.age_among_classes() < it.age_among_classes());
            if let Some(oldest) = most(older, Victim::age_among_classes) {
                return Some((oldest, Reason::Slowly));
            }
        }
        Some((own, Reason::Own))
    }

    fn account(&self, class: Class) -> Account {
        self.accounts.get(class.number()).copied().unwrap_or_default()
    }

    fn words(&self) -> [u64; 7] {
        let Evictions { in_use, unused, last_in_use_at: UnixMillis(at) } = self.unreserved;
        [self.second, self.busy_seconds, self.busy_at.0, self.moved, in_use, unused, at]
    }

    pub(super) fn digest(&self) -> u64 {
        let accounts = (0..).zip(&self.accounts).filter(|(_, it)| **it != Account::default());
        accounts.fold(mix(self.words()), |digest, (number, account)| {
            mix([digest, number, account.share, account.credit])
        })
    }

    pub(super) fn encode(&self, output: &mut Vec<u8>) {
        let accounts = self.accounts.iter().flat_map(|account| [account.share, account.credit]);
        self.words().into_iter().chain(accounts).for_each(|word| output.put_u64(word));
    }

    pub(super) fn decode(cursor: &mut Cursor<'_>, reserves: &Reserves) -> Option<Self> {
        let (second, busy_seconds) = (cursor.u64()?, cursor.u64()?);
        let (busy_at, moved) = (UnixMillis(cursor.u64()?), cursor.u64()?);
        let (in_use, unused) = (cursor.u64()?, cursor.u64()?);
        let unreserved = Evictions { in_use, unused, last_in_use_at: UnixMillis(cursor.u64()?) };
        let account = |_| Some(Account { share: cursor.u64()?, credit: cursor.u64()? });
        let accounts: Vec<_> = (0..Class::count(reserves)).map(account).collect::<Option<_>>()?;
        let owned = accounts.iter().try_fold(0_u64, |sum, it| sum.checked_add(it.share))?;
        Some(Self { second, busy_seconds, busy_at, moved, unreserved, accounts, owned })
    }
}

/// The first of the candidates with the greatest key.
fn most<T, Key: Ord>(candidates: impl Iterator<Item = T>, key: impl Fn(&T) -> Key) -> Option<T> {
    candidates.min_by_key(|candidate| Reverse(key(candidate)))
}

/// `age` times a fraction of at most 1.
fn scaled(age: u64, part: u64, whole: u64) -> u64 {
    u64::try_from(u128::from(age) * u128::from(part) / u128::from(whole)).unwrap_or(age)
}

// These constants are part of state version 8. Nearby values change the results little.

/// The least floor of a class, and the bytes that move slowly in a second.
const PAGE: u64 = 1 << 20;
/// A class of up to this many bytes loses nothing to slow moves.
const KEEP: u64 = 2 << 20;
/// The seconds of evictions before slow moves begin, and the pause that restarts the count. Each
/// second frees one part in this many of an unused share.
const WAIT: u64 = 8;
/// Among classes, a rewritten or protected victim counts as this many times younger.
const FAVOUR: u64 = 2;
