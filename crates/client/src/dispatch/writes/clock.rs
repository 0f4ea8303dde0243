//! The leader's cluster time, in which a batch states its deadline.

use engine::UnixMillis;
use tokio::time::{Duration, Instant};

/// The last two times that the leader has said, each with the local moment at which it came.
///
/// The leader says one every five seconds, and cluster time slews by a millisecond a second. So the
/// estimate is ahead by 10 ms at most, plus the drift of the two clocks in that time.
#[derive(Debug, Default)]
pub(super) struct LeaderClock([Option<(UnixMillis, Instant)>; 2]);

impl LeaderClock {
    pub(super) fn hear(&mut self, said: UnixMillis, now: Instant) {
        let [newest, _] = self.0;
        self.0 = [Some((said, now)), newest];
    }

    /// Cluster time at `moment`, by the message that was delayed less.
    pub(super) fn at(&self, moment: Instant) -> Option<UnixMillis> {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let carried = |(said, heard_at): (UnixMillis, Instant)| {
            said.0.saturating_add(ms(moment - heard_at)).saturating_sub(ms(heard_at - moment))
        };
        self.0.into_iter().flatten().map(carried).max().map(UnixMillis)
    }
}
