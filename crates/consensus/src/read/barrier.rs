//! Linearizable reads of nodes without a lease: one barrier for all reads that wait at a moment.
//!
//! ```text
//!  readers ──join──▶ open cell ──▶ BarrierKeeper ──▶ leader: index, time
//!     ▲                                                  │
//!     └── cell completes when this replica has applied the index (module `applied`)
//! ```
//!
//! A reader joins the cell that has not been sent yet, so its barrier starts after the read did
//! (Raft dissertation 6.4).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use canary::Canary;
use engine::{Unavailable, UnixMillis};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};
use transport::env::alarm::ring;
use transport::env::pace::Pace;
use transport::env::rounds::ThreadCells;
use transport::env::shared_result::Cell;
use transport::forward::message::{Proof, Reply, Request};
use transport::forward::stream::{Forward, Stream};
use transport::peer::leader::Leader;

use crate::apply::applied::{AppliedIndex, ReadCell, Waiter};

/// Gathers concurrent readers behind one barrier.
#[derive(Debug, Default)]
pub struct Barrier {
    readers: Mutex<Readers>,
    wanted: Notify,
}

#[derive(Debug, Default)]
struct Readers {
    open: Option<ReadGroup>,
    pace: Pace<Result<UnixMillis, Unavailable>>,
}

#[derive(Debug)]
struct ReadGroup {
    cell: Arc<ReadCell>,
    born: Instant,
    count: usize,
    threads: ThreadCells<Result<UnixMillis, Unavailable>>,
}

impl Barrier {
    /// Waits until this replica may answer a read that starts now. Returns the time at which expiry
    /// is judged.
    pub async fn pass(self: &Arc<Self>) -> Result<UnixMillis, Unavailable> {
        self.join().wait().await
    }

    /// Adds a reader to the barrier that has not been sent yet.
    fn join(self: &Arc<Self>) -> Arc<ReadCell> {
        let mut readers = self.readers.lock();
        let (cell, is_first) = match &mut readers.open {
            Some(gathering) => {
                let barrier = Arc::clone(self);
                gathering.count += 1;
                let ended = move || barrier.end_round();
                (gathering.threads.join(&gathering.cell, ended), false)
            }
            // A reader that is alone needs neither a task nor a round.
            None => {
                let (cell, born) = (Cell::new(), Instant::now());
                let all = Arc::clone(&cell);
                readers.open =
                    Some(ReadGroup { cell, born, count: 1, threads: ThreadCells::default() });
                (all, true)
            }
        };
        drop(readers);
        if is_first {
            self.wanted.notify_one();
        }
        cell
    }

    fn end_round(&self) {
        if self.readers.lock().pace.ends_round() {
            self.wanted.notify_one();
        }
    }

    /// The readers that wait, if their barrier may leave while `unanswered` reads are in flight.
    ///
    /// # Errors
    ///
    /// The time until which the barrier is held; `None` if no reader waits.
    fn take(&self, unanswered: usize) -> Result<ReadGroup, Option<Instant>> {
        let mut readers = self.readers.lock();
        if readers.open.is_some() {
            readers.pace.check(unanswered).map_err(Some)?;
        }
        let mut gathering = readers.open.take().ok_or(None)?;
        readers.pace.leave(std::mem::take(&mut gathering.threads));
        Ok(gathering)
    }
}

/// The task that sends barriers.
pub struct BarrierKeeper {
    barrier: Arc<Barrier>,
    applied: Arc<AppliedIndex>,
    forward: Forward,
    /// The stream, and the leader at its other end.
    stream: Option<(Leader, Stream)>,
    /// Barriers without an answer, oldest in front.
    asked: VecDeque<SentBarrier>,
    number: u64,
}

struct SentBarrier {
    number: u64,
    sent_at: Instant,
    gathering: ReadGroup,
}

impl BarrierKeeper {
    /// A keeper that asks the leader through `forward`, and waits for `applied`.
    pub fn new(barrier: Arc<Barrier>, applied: Arc<AppliedIndex>, forward: Forward) -> Self {
        Self { barrier, applied, forward, stream: None, asked: VecDeque::new(), number: 0 }
    }

    /// Runs until the task is dropped.
    pub async fn run(mut self) {
        let mut alarm = self.forward.channels.alarm();
        let mut expires_at = None;
        loop {
            let held_until = self.ask();
            if !self.asked.is_empty() && !self.follow_leader().await {
                self.pause().await;
                continue;
            }
            if self.wait(ring(&mut alarm, held_until), expires_at).await {
                self.give_up_late();
                let before = Instant::now().checked_sub(self.forward.channels.timing.budget);
                let has_waiters = before.is_some_and(|before| self.applied.expire(before));
                let is_idle = self.asked.is_empty() && !has_waiters;
                expires_at = (!is_idle).then(|| Instant::now() + EXPIRE_EVERY);
            } else {
                expires_at.get_or_insert_with(|| Instant::now() + EXPIRE_EVERY);
            }
        }
    }

    /// Sends new barriers. Returns the time until which the next barrier is held, if it is.
    fn ask(&mut self) -> Option<Instant> {
        while self.asked.len() < UNDER_WAY_MAX {
            let gathering =
                match self.barrier.take(self.asked.iter().map(|it| it.gathering.count).sum()) {
                    Ok(gathering) => gathering,
                    Err(until) => return until,
                };
            self.number += 1;
            let asked = SentBarrier { number: self.number, sent_at: Instant::now(), gathering };
            self.asked.push_back(asked);
            self.send_from(self.asked.len() - 1);
        }
        None
    }

    /// Waits for an answer, for readers, or for another leader. `true` if `until` was reached.
    async fn wait(&mut self, held: impl Future<Output = ()>, until: Option<Instant>) -> bool {
        let (stream, is_asked) = (&mut self.stream, !self.asked.is_empty());
        let reply = async {
            match stream {
                Some((_, stream)) if is_asked => stream.next().await,
                Some(_) | None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            reply = reply => {
                let answered = match reply {
                    Some(Reply::Barrier { number, proof }) => self.answer(number, proof),
                    Some(_) | None => false,
                };
                if !answered {
                    self.pause().await;
                }
            }
            () = self.forward.leader.changed(), if is_asked => {}
            () = self.barrier.wanted.notified() => {}
            () = held => {}
            () = sleep_until(until.unwrap_or_else(Instant::now)), if until.is_some() => return true,
        }
        false
    }

    /// Drops the stream, and waits briefly for a new leader before the retry.
    async fn pause(&mut self) {
        self.stream = None;
        let _ = timeout(RETRY_AFTER, self.forward.leader.changed()).await;
        self.give_up_late();
    }

    /// Sends the barriers from `position` on; `false`: the stream is broken.
    fn send_from(&self, position: usize) -> bool {
        let Some((_, stream)) = &self.stream else { return false };
        let mut barriers = self.asked.range(position..);
        barriers.all(|asked| stream.send(Request::Barrier { number: asked.number }))
    }

    /// Opens a stream to the current leader, unless there is one; `false`: the leader cannot be
    /// reached.
    async fn follow_leader(&mut self) -> bool {
        let leader = self.forward.leader.current();
        if self.stream.as_ref().is_some_and(|(to, _)| *to == leader) {
            return true;
        }
        let opened = timeout(
            self.forward.channels.timing.proof(),
            self.forward.open(&leader, &Arc::default()),
        )
        .await;
        self.stream = opened.ok().flatten().map(|stream| (leader, stream));
        self.send_from(0)
    }

    /// Lets readers through when this replica has applied the index in the proof; `false`: there is
    /// no proof.
    fn answer(&mut self, number: u64, proof: Option<Proof>) -> bool {
        let Some(proof) = proof else { return false };
        let position = self.asked.iter().position(|asked| asked.number == number);
        let Some(asked) = position.and_then(|position| self.asked.remove(position)) else {
            return true;
        };
        let ReadGroup { cell, born, .. } = asked.gathering;
        if Canary::ServeBeforeReplay.is_planted() {
            cell.complete(Ok(proof.at));
        } else {
            self.applied.wait(Waiter { index: proof.index, at: proof.at, born, cell });
        }
        true
    }

    /// Fails the reads that have waited longer than the budget. A silent leader is asked again.
    fn give_up_late(&mut self) {
        let timing = self.forward.channels.timing;
        while let Some(late) =
            self.asked.pop_front_if(|asked| timing.budget <= asked.gathering.born.elapsed())
        {
            late.gathering.cell.complete(Err(Unavailable::Timeout));
        }
        if self.asked.front().is_some_and(|asked| timing.proof() <= asked.sent_at.elapsed()) {
            self.stream = None;
            self.asked.iter_mut().for_each(|asked| asked.sent_at = Instant::now());
        }
    }
}

/// The limit for unanswered barriers.
const UNDER_WAY_MAX: usize = 16;
const RETRY_AFTER: Duration = Duration::from_millis(2);
const EXPIRE_EVERY: Duration = Duration::from_millis(100);
