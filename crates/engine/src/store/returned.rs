//! Keeps the [returned items](crate::eviction::returns) within their bounds.

use super::{ItemHead, Items};
use crate::eviction::{Segment, returns};
use crate::hash::hash;
use crate::{ReturnedStats, UnixMillis};

impl Items {
    /// The memory that the classes divide among themselves.
    #[inline]
    pub(crate) fn limit_of_classes(&self, limit: u64) -> u64 {
        limit.saturating_sub(self.queues.returned.1)
    }

    /// Lets up to `count` items lapse, and goes on with an upgrade. Returns whether work is left.
    #[inline]
    pub(crate) fn settle_returned(&mut self, time: UnixMillis, limit: u64, count: u32) -> bool {
        let Some((returns, clock)) = self.returns.as_mut().zip(self.policy.clock()) else {
            return false;
        };
        returns.pass_time(time, clock);
        let is_sweeping = returns.unswept != 0 && self.sweep();
        (0..count).all(|_| self.lapse_oldest(limit).is_some()) || is_sweeping
    }

    #[inline]
    fn lapse_oldest(&mut self, limit: u64) -> Option<()> {
        let (items, bytes) = self.queues.returned;
        (items != 0).then_some(())?;
        let place = self.queues.oldest(Segment::Returned)?;
        let is_idle = self.returns.as_ref()?.is_idle(place.0);
        (is_idle || returns::bytes_max(limit) < bytes).then_some(())?;
        let oldest = self.at(place)?;
        let segment = if is_idle {
            Segment::of_idle(self.slot(&oldest)?.data.key())
        } else {
            Segment::Lapsed
        };
        self.place(&oldest, oldest.deadline, segment, oldest.order);
        Some(())
    }

    /// Finds the returned items among those of an earlier state version, a few stripes at a time,
    /// because one scan of a large cache would hold writes up. Returns whether stripes are left.
    #[cold]
    fn sweep(&mut self) -> bool {
        let (mut visited, mut found) = (0, Vec::new());
        let Some(returns) = &mut self.returns else { return false };
        while returns.unswept != 0 && visited < SWEPT_MAX {
            returns.unswept -= 1;
            let Some(stripe) = self.shared.stripe_at(returns.unswept) else { continue };
            stripe.read().scan(|slot| {
                let (key, value) = (slot.data.key(), slot.data.value());
                visited += 1;
                if slot.bits.segment().may_have_returned(key, value.len()) {
                    found.push(ItemHead::new(hash(key), slot));
                }
            });
        }
        let is_sweeping = returns.unswept != 0;
        found.iter().for_each(|it| self.place(it, it.deadline, Segment::Returned, it.order));
        is_sweeping
    }

    /// `None` before state version 11.
    pub(crate) fn returned_stats(&self) -> Option<ReturnedStats> {
        let (items, bytes) = self.queues.returned;
        let (evictions, last_eviction) =
            self.returns.as_ref().map(|it| (it.evictions, it.last_eviction))?;
        Some(ReturnedStats { items, bytes, evictions, last_eviction })
    }
}

/// One entry visits about this many items, which takes a millisecond or two. Part of state
/// version 11.
const SWEPT_MAX: usize = 4096;
