//! Reads of an agent: the keys of all clients that wait at a moment go to one replica together.

use std::collections::VecDeque;

use engine::{Lookup, Unavailable, UnixMillis, Wanted};
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;
use transport::env::pace::Pace;
use transport::env::rounds::ThreadCells;

/// Replies for some keys, from one cluster or several.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fetched {
    /// Expiry was judged at this time.
    pub at: UnixMillis,
    /// The keys with their results, in the order of the request.
    pub known: VecDeque<(Box<[u8]>, Lookup)>,
}

impl Fetched {
    /// Takes the first reply, with its deadline as seen from `at`, which may be another cluster's
    /// time.
    pub(crate) fn pop(&mut self, at: UnixMillis) -> Option<(Box<[u8]>, Lookup)> {
        let mut first = self.known.pop_front()?;
        match &mut first.1 {
            Lookup::Hit(item, _) => item.shift_deadline(self.at, at),
            Lookup::Head(head) => head.item.shift_deadline(self.at, at),
            Lookup::Inspected(_) | Lookup::Miss(_) | Lookup::Unknown(_) => {}
        }
        Some(first)
    }
}

/// The queue of reads that wait to be sent.
#[derive(Debug, Default)]
pub(crate) struct Fetcher {
    queue: Mutex<Queue>,
    pub(crate) wanted: AtomicWaker,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<PendingRead>,
    pace: Pace<()>,
}

#[derive(Debug)]
pub(super) struct PendingRead {
    pub(super) wanted: Vec<Wanted>,
    pub(super) born: Instant,
    pub(super) answer: oneshot::Sender<Result<Fetched, Unavailable>>,
}

impl Fetcher {
    /// Fetches the first of `wanted`, and as many others as a request and its reply have room for.
    pub(crate) async fn fetch(&self, mut wanted: Vec<Wanted>) -> Result<Fetched, Unavailable> {
        let mut len = 0;
        wanted.retain(|wanted| {
            len += wire_len(wanted);
            len <= REQUEST_LEN_MAX
        });
        let (answer, answered) = oneshot::channel();
        self.add(PendingRead { wanted, born: Instant::now(), answer });
        // The dispatcher is gone only when the process ends.
        answered.await.unwrap_or(Err(Unavailable::Draining))
    }

    fn add(&self, waiting: PendingRead) {
        let mut queue = self.queue.lock();
        let is_first = queue.waiting.is_empty();
        queue.waiting.push_back(waiting);
        drop(queue);
        if is_first {
            self.wanted.wake();
        }
    }

    /// Takes the oldest waiting reads, as many as one request has room for, if the request may
    /// leave while `unanswered` reads are in flight.
    ///
    /// # Errors
    ///
    /// When the request leaves at the latest; `None` if no read waits.
    pub(super) fn take(
        &self,
        unanswered: usize,
        now: Instant,
    ) -> Result<VecDeque<PendingRead>, Option<Instant>> {
        let mut queue = self.queue.lock();
        if queue.waiting.is_empty() {
            return Err(None);
        }
        queue.pace.check(unanswered, now).map_err(Some)?;
        let mut len = 0;
        let fits = queue.waiting.iter().take_while(|waiting| {
            let is_first = len == 0;
            len += waiting.wanted.iter().map(wire_len).sum::<usize>();
            is_first || len <= REQUEST_LEN_MAX
        });
        let count = fits.count();
        queue.pace.leave(count, ThreadCells::default(), now);
        Ok(queue.waiting.drain(..count).collect())
    }

    pub(super) fn put_back(&self, rest: VecDeque<PendingRead>) {
        let mut queue = self.queue.lock();
        rest.into_iter().rev().for_each(|one| queue.waiting.push_front(one));
    }
}

fn wire_len(wanted: &Wanted) -> usize {
    KEY_OVERHEAD + wanted.key.len() + wanted.steps.as_ref().map_or(0, |steps| steps.len())
}

/// Limit for the keys of one request, in bytes. A node accepts twice as much.
const REQUEST_LEN_MAX: usize = 32 * 1024;
/// Tag and length of a key on the wire, its position in `looks`, and its number in `omits`.
const KEY_OVERHEAD: usize = 18;
