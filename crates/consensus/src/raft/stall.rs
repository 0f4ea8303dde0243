//! Ends an append stream that makes no progress, so that openraft opens another one.
//!
//! openraft leaves this to the transport, and suggests `soft_ttl`. That is less than one heartbeat
//! interval, in which a slow link or disk could never finish a large append. So the limit grows
//! with the unanswered bytes, and starts anew with each reply. The connection's keep-alives notice a
//! dead peer much sooner, but not a connection that is stuck in one direction.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::stream::{BoxStream, poll_fn};
use futures_util::{Stream, StreamExt};
use parking_lot::Mutex;
use tokio::time::{MissedTickBehavior, interval};

use crate::raft::network::{AppendResult, unreachable};
use crate::raft::types::{AppendRequest, LogId, entry_len};

/// The unanswered requests of one stream.
#[derive(Clone, Default)]
pub(super) struct Unanswered(Arc<Mutex<VecDeque<Request>>>);

/// The entry at which a request ends, and its bytes.
type Request = (Option<LogId>, usize);

impl Unanswered {
    pub(super) fn note(&self, request: &AppendRequest) {
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        self.0.lock().push_back((last, request.entries.iter().map(entry_len).sum()));
    }

    /// Passes `replies` on, and fails when none has come for `limit` plus the time that the
    /// unanswered bytes may need.
    pub(super) fn watch(
        self,
        mut replies: BoxStream<'static, AppendResult>,
        limit: Duration,
    ) -> impl Stream<Item = AppendResult> {
        // Ticks are counted, so that a pause of this process is not held against the follower.
        let (mut ticks, mut waited) = (interval(TICK), Duration::ZERO);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        poll_fn(move |context| {
            if let Poll::Ready(reply) = replies.poll_next_unpin(context) {
                if let Some(Ok(Ok(matched))) = &reply {
                    self.0.lock().retain(|(last, _)| matched < last);
                }
                waited = Duration::ZERO;
                return Poll::Ready(reply);
            }
            while ticks.poll_tick(context).is_ready() {
                let requests = self.0.lock();
                waited = if requests.is_empty() { Duration::ZERO } else { waited + TICK };
                let bytes: u64 = requests.iter().map(|(_, bytes)| *bytes as u64).sum();
                if limit + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN) < waited {
                    return Poll::Ready(Some(Err(unreachable(Stalled).into())));
                }
            }
            Poll::Pending
        })
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the follower does not answer appends")]
struct Stalled;

const TICK: Duration = Duration::from_secs(1);
/// The slowest link on which an append is never given up: 256 kbit/s.
const BYTES_PER_SECOND_MIN: u64 = 32_000;

#[cfg(test)]
mod tests {
    use futures_util::stream::pending;
    use tokio::time::{Instant, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_large_append_gets_more_time_and_an_idle_stream_stays() {
        for (bytes, want) in [(None, 3600), (Some(100), 5), (Some(3_200_000), 105)] {
            let unanswered = Unanswered::default();
            unanswered.0.lock().extend(bytes.map(|bytes| (None, bytes)));
            let mut replies = unanswered.watch(pending().boxed(), Duration::from_secs(5));
            let begun = Instant::now();
            let _ = timeout(Duration::from_secs(3600), replies.next()).await;
            assert_eq!(begun.elapsed().as_secs(), want, "{bytes:?} bytes");
        }
    }
}
