//! Sends a node's read barriers to the leader until each has its proof.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use canary::Canary;
use engine::Unavailable;
use tokio::time::Instant;
use transport::env::flow::DISPATCHES_MAX;
use transport::forward::copy::OwnCopy;
use transport::forward::message::{Proof, Reply, Request};

use super::StreamEvent;
use super::line::Line;
use super::outside::Outside;
use crate::read::barrier::{Barrier, ReadGroup};

pub(super) struct Barriers {
    pub(super) barrier: Arc<Barrier>,
    pub(super) copy: Arc<dyn OwnCopy>,
    line: Line,
    /// Barriers without an answer, oldest in front.
    asked: VecDeque<Asked>,
    number: u64,
    /// When to look for late readers among those that wait for this node's copy.
    expire_at: Option<Instant>,
}

struct Asked {
    number: u64,
    sent_at: Instant,
    readers: ReadGroup,
}

impl Barriers {
    pub(super) fn new(barrier: Arc<Barrier>, copy: Arc<dyn OwnCopy>) -> Self {
        let (line, asked, number, expire_at) = Default::default();
        Self { barrier, copy, line, asked, number, expire_at }
    }

    pub(super) fn handle(&mut self, event: StreamEvent, outside: &mut Outside) {
        match event {
            StreamEvent::Opened(_) => {
                self.line.note_opened();
                for asked in &mut self.asked {
                    asked.sent_at = outside.now;
                    self.line.send(Request::Barrier { number: asked.number }, outside);
                }
            }
            StreamEvent::Reply(Reply::Barrier { number, proof: Some(proof) }) => {
                self.line.served(outside);
                self.admit(number, proof, outside.now);
            }
            StreamEvent::Reply(Reply::Progress | Reply::Clock(_)) => {}
            StreamEvent::Broken => {
                self.line.fail("the connection broke", self.asked.is_empty(), outside)
            }
            StreamEvent::Reply(_) | StreamEvent::Found(_) => {
                self.line.fail("it could not prove that it leads", self.asked.is_empty(), outside);
            }
        }
    }

    /// Lets readers through when this replica has applied the index in the proof.
    fn admit(&mut self, number: u64, proof: Proof, now: Instant) {
        let position = self.asked.iter().position(|asked| asked.number == number);
        let Some(asked) = position.and_then(|position| self.asked.remove(position)) else { return };
        let ReadGroup { cell, born, .. } = asked.readers;
        if Canary::ServeBeforeReplay.is_planted() {
            return cell.complete(Ok(proof.at));
        }
        self.copy.admit_readers(proof, born, cell);
        self.expire_at.get_or_insert(now + EXPIRE_EVERY);
    }

    pub(super) fn advance(&mut self, outside: &mut Outside) {
        self.expire(outside);
        let now = outside.now;
        while self.asked.len() < DISPATCHES_MAX {
            match self.barrier.take(self.asked.iter().map(|it| it.readers.count).sum(), now) {
                Ok(readers) => {
                    self.number += 1;
                    self.asked.push_back(Asked { number: self.number, sent_at: now, readers });
                    self.line.send(Request::Barrier { number: self.number }, outside);
                }
                Err(until) => {
                    until.into_iter().for_each(|until| outside.timers.hold_until(until));
                    break;
                }
            }
        }
        // This does not use up the node's one attempt per pause. Writes come next and need it,
        // because a barrier may fail until a write has succeeded.
        self.line.follow_leader(self.asked.is_empty(), outside);
        let Outside { timers, timing, .. } = outside;
        self.expire_at.into_iter().for_each(|at| timers.wake_at(at));
        if let Some(oldest) = self.asked.front() {
            timers.wake_at(oldest.readers.born + timing.budget);
            if self.line.open().is_some() {
                timers.wake_at(oldest.sent_at + timing.proof());
            }
        }
    }

    /// Fails the reads that have used up their budget. A silent leader gets a new stream.
    fn expire(&mut self, outside: &mut Outside) {
        let Outside { now, timing, .. } = *outside;
        while let Some(late) = self.asked.pop_front_if(|it| it.readers.born + timing.budget <= now)
        {
            late.readers.cell.complete(Err(Unavailable::Timeout));
        }
        let is_silent = |oldest: &Asked| oldest.sent_at + timing.proof() <= now;
        if self.line.open().is_some() && self.asked.front().is_some_and(is_silent) {
            self.line.fail("a read barrier got no reply in time", false, outside);
        }
        if self.expire_at.take_if(|at| *at <= now).is_some() {
            let before = now.checked_sub(timing.budget);
            let remain = before.is_none_or(|before| self.copy.expire_readers(before));
            self.expire_at = remain.then_some(now + EXPIRE_EVERY);
        }
    }
}

const EXPIRE_EVERY: Duration = Duration::from_millis(100);
