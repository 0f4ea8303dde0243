//! The giver's leader moves one slice after the other.
//!
//! A slice that is not copied within 40 % of the operation budget is reopened, and the next one is
//! smaller. Cas uniques move with their items; the receiver offsets its log positions, so that no
//! key gets the same number twice.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use canary::Canary;
use client::route::target::Target;
use engine::{
    CasUnique, ClosedSlice, Command, LANES, MapCommand, MapVersion, MoveLimits, Outcome,
    STATE_VERSION_BASE, Share, Slice,
};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::keeper::MapKeeper;
use crate::facts::shards::RECEIVER_IS_FULL;

/// The size and the pace of slices. Nothing here has to survive a change of the leader.
pub(super) struct Mover {
    /// The width of the next slice.
    lanes: u32,
    /// How often in a row even a single lane took too long.
    slow_count: u32,
    /// The map that the receiver has just confirmed.
    confirmed: Option<MapVersion>,
    /// When the rate allows the next slice.
    due: Instant,
    /// The receiver's count of evictions when it was last found full.
    evictions: Option<u64>,
}

/// The reason why a slice has not moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    /// A flush or another change came between.
    Interrupted,
    Silent,
    Old,
    Slow,
    Full,
}

/// The delays on the link to the receiver, as measured with the last slice.
#[derive(Debug, Clone, Copy)]
struct Delays {
    /// How long the copies took after the last pause between them.
    backlog: Duration,
    /// The time of a small command. Distance, load and slow disks delay a slice of any size, so
    /// they must not make it smaller.
    round_trip: Duration,
}

impl Delays {
    /// The widest slice that causes no long queue, if these delays are those of `width` lanes.
    /// One unlucky slice makes the next at most four times smaller.
    fn widest(self, width: u64) -> u64 {
        let allowed = QUEUE_TIME + BACKLOG_ROUND_TRIPS * self.round_trip;
        let lanes = u128::from(width) * allowed.as_micros() / self.backlog.as_micros().max(1);
        u64::try_from(lanes).unwrap_or(u64::MAX).max(width / 4)
    }
}

impl Mover {
    pub(super) fn new() -> Self {
        Self {
            lanes: LANES_FIRST,
            slow_count: 0,
            confirmed: None,
            due: Instant::now(),
            evictions: None,
        }
    }

    /// Moves the next slice, and waits until another one is due. A slice that fails is opened
    /// again.
    pub(super) async fn step(
        &mut self,
        keeper: &MapKeeper,
        share: &Share,
        receiver: &Arc<dyn Target>,
    ) {
        let moved = match share.slice {
            Some(_) => Err(Obstacle::Interrupted),
            None => self.move_slice(keeper, share, receiver).await,
        };
        if let Some(Slice { attempt, .. }) = keeper.home.share().and_then(|share| share.slice) {
            keeper.home.confirms(MapCommand::Open { attempt }).await;
        }
        let is_lifted =
            moved == Err(Obstacle::Full) && self.allow_eviction(keeper, share, receiver).await;
        let obstacle = moved.err().and_then(|obstacle| match obstacle {
            Obstacle::Interrupted => None,
            Obstacle::Silent => Some("the receiving shard does not respond"),
            Obstacle::Old => Some("the giving or the receiving shard has an unfinished upgrade"),
            Obstacle::Slow => Some("the receiving shard is slow: trying a smaller slice"),
            Obstacle::Full if is_lifted => None,
            Obstacle::Full => Some(RECEIVER_IS_FULL),
        });
        keeper.facts.set_move_obstacle(obstacle);
        match moved {
            Ok(()) => sleep_until(self.due).await,
            Err(Obstacle::Full) if !is_lifted => sleep(FULL_PAUSE).await,
            Err(_) => sleep(FAILURE_PAUSE).await,
        }
    }

    /// Lets copies evict items if the receiver's clients do so anyway, because it then never has
    /// room. The items of a cluster that leaves are safer where they are. True if that was done.
    async fn allow_eviction(
        &mut self,
        keeper: &MapKeeper,
        share: &Share,
        receiver: &Arc<dyn Target>,
    ) -> bool {
        let (now, limits) = (receiver.evictions(), share.map.limits);
        let evicts = self.evictions.replace(now).is_some_and(|before| before < now);
        let stays = share.map.holder(share.id).is_some_and(|own| !own.leaves);
        let limit = MapCommand::Limit(MoveLimits { may_evict: true, ..limits });
        let is_done = evicts && stays && !limits.may_evict && keeper.home.confirms(limit).await;
        if is_done {
            tracing::info!(
                "the receiving shard evicts items for its clients, and now for the move too"
            );
        }
        is_done
    }

    async fn move_slice(
        &mut self,
        keeper: &MapKeeper,
        share: &Share,
        receiver: &Arc<dyn Target>,
    ) -> Result<(), Obstacle> {
        let (map, version, begun) = (&share.map, share.map.version, Instant::now());
        // No slice is closed for a receiver that is away.
        if self.confirmed.take() != Some(version)
            && !receiver.confirms(MapCommand::Adopt { map: &map.encode() }).await
        {
            return Err(Obstacle::Silent);
        }
        if keeper.home.state_version().min(receiver.state_version()) < STATE_VERSION_BASE {
            receiver.refresh();
            return Err(Obstacle::Old);
        }
        let end = map.end_of_slice(self.lanes);
        let closed = keeper.home.execute(MapCommand::Close { version, end }).await;
        let Ok(Outcome::Stored(CasUnique(attempt))) = closed else {
            return Err(Obstacle::Interrupted);
        };
        let items = keeper.replica().reader.closed_slice(attempt);
        let items = items.ok_or(Obstacle::Interrupted)?;
        let expect = MapCommand::Expect { version, slice: Slice { attempt, end } };
        // Requests that wait for the slice have time left when it is opened again, even if their
        // client waits for only half the budget.
        let patience = keeper.replica().timing.budget * 2 / 5 * (1 + self.slow_count);
        let takes = time_at_rate(&items, map.limits.bytes_per_second);
        // The rest of the slice's time is for `Give` and `Adopt`. A move that is late does not
        // pause.
        let period = self.due..self.due + (takes * 3 / 4).min(SPREAD_MAX).min(patience / 4);
        let backlog = match timeout(patience, copy(receiver, expect, &items, period)).await {
            _ if Canary::GivenBeforeCopied.is_planted() => Duration::ZERO,
            Ok(copied) => copied?,
            Err(_) => {
                self.slow_count += u32::from(self.lanes == 1);
                self.lanes = self.lanes.div_ceil(4);
                return Err(Obstacle::Slow);
            }
        };
        if !keeper.home.confirms(MapCommand::Give { attempt }).await {
            return Err(Obstacle::Interrupted);
        }
        let given = keeper.home.share().ok_or(Obstacle::Interrupted)?;
        let asked = Instant::now();
        let is_adopted = receiver.confirms(MapCommand::Adopt { map: &given.map.encode() }).await;
        let delays = Delays { backlog, round_trip: asked.elapsed() };
        self.pace(&items, map.limits.bytes_per_second, begun, delays);
        if end % LANES == 0 {
            // The next transfer may have another receiver, and more items in a lane.
            self.lanes = LANES_FIRST;
            tracing::info!(to = receiver.peers().join(","), "a range of keys has moved");
        } else if is_adopted {
            self.confirmed = Some(given.map.version);
        }
        Ok(())
    }

    /// Chooses the width and the time of the next slice by the one that has moved.
    fn pace(&mut self, items: &ClosedSlice, bytes_per_second: u64, begun: Instant, delays: Delays) {
        let (lanes, bytes) = (u64::from(self.lanes), items.bytes());
        let takes = time_at_rate(items, bytes_per_second);
        // A slice that was a little late shortens the next pause, and a long stop causes no burst.
        self.due = (self.due + takes).max(begun);
        // Larger slices need fewer round trips and syncs.
        let wanted = if self.due == begun { 2 * SLICE_BYTES } else { SLICE_BYTES };
        let by_bytes = lanes * wanted.min(bytes_per_second / SLICES_PER_SECOND_MIN) / bytes.max(1);
        let by_scan = lanes * SCANNED_MAX / items.scanned.max(1);
        let next = by_bytes.min(by_scan).min(delays.widest(lanes)).min(2 * lanes);
        let next = u32::try_from(next).unwrap_or(LANES_MAX);
        (self.lanes, self.slow_count) = (next.clamp(1, LANES_MAX), 0);
    }
}

fn time_at_rate(items: &ClosedSlice, bytes_per_second: u64) -> Duration {
    Duration::from_micros(items.bytes() * 1_000_000 / bytes_per_second.max(1))
}

/// Sends the items evenly over `period`, so that the receiver's clients never wait behind a whole
/// slice. Returns when the receiver's log has all items, with the time since the last pause.
async fn copy(
    receiver: &Arc<dyn Target>,
    expect: MapCommand<'_>,
    items: &ClosedSlice,
    period: Range<Instant>,
) -> Result<Duration, Obstacle> {
    let mut resumed = Instant::now();
    let mut sent = vec![receiver.enqueue(&Command::Map(expect), None).await];
    let mut copies = items.copies();
    let bursts = u32::try_from(items.bytes().div_ceil(BURST_BYTES)).unwrap_or(1).max(1);
    let burst_len = copies.len().div_ceil(bursts as usize);
    for burst in 0..bursts {
        let due = period.start + (period.end - period.start) * burst / bursts;
        if Instant::now() < due {
            sleep_until(due).await;
            resumed = Instant::now();
        }
        for copy in copies.by_ref().take(burst_len) {
            sent.push(receiver.enqueue(&Command::Map(copy), None).await);
        }
    }
    for proposal in sent {
        match proposal.await {
            Ok(Outcome::Done) => {}
            Ok(Outcome::OutOfMemory) => return Err(Obstacle::Full),
            Ok(_) => return Err(Obstacle::Interrupted),
            Err(_) => return Err(Obstacle::Silent),
        }
    }
    Ok(resumed.elapsed())
}

/// The accounted bytes of a slice while the move keeps its rate.
const SLICE_BYTES: u64 = 1024 * 1024;
/// Items of this many accounted bytes are sent at once, and about fill a batch.
const BURST_BYTES: u64 = 300 * 1024;
/// The longest time for which pauses between bursts keep a slice closed.
const SPREAD_MAX: Duration = Duration::from_millis(40);
/// The queue that a slice may cause on a link. A longer one overflows the buffer of a router, and
/// each packet that is lost there can stop a connection with clients' requests for 200 ms.
const QUEUE_TIME: Duration = Duration::from_millis(10);
/// As many as `Close`, `Give` and `Adopt` take, so that small slices at most halve the speed.
const BACKLOG_ROUND_TRIPS: u32 = 3;
/// A low rate makes slices smaller, because it may be all that the network has to spare.
const SLICES_PER_SECOND_MIN: u64 = 10;
/// A replica looks through this many items in a few milliseconds, while other entries wait.
const SCANNED_MAX: u64 = 30_000;
const LANES_FIRST: u32 = 16;
/// Even a small cluster closes no more than a sixteenth of a range at a time.
const LANES_MAX: u32 = LANES / 16;
/// The requests that have waited for a slice are served before it is closed again.
const FAILURE_PAUSE: Duration = Duration::from_millis(200);
const FULL_PAUSE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_narrow_link_makes_slices_smaller_and_a_long_round_trip_does_not() {
        // The backlog and the round trip in milliseconds, and the width after 1,000 lanes.
        let cases = [
            ("a fast link", 10, 1, 1000..u64::MAX),
            ("a narrow link", 50, 5, 400..600),
            ("a distant shard", 300, 120, 1000..u64::MAX),
            ("slow disks", 700, 300, 1000..u64::MAX),
            ("a lost packet", 600, 1, 250..251),
        ];
        for (case, backlog_ms, round_trip_ms, want) in cases {
            let [backlog, round_trip] = [backlog_ms, round_trip_ms].map(Duration::from_millis);
            let width = Delays { backlog, round_trip }.widest(1000);
            assert!(want.contains(&width), "{case}: {width}");
        }
    }
}
