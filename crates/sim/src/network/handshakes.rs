//! The CPU time that a node spends on the TLS handshakes of agents.
//!
//! As in the program, they have one thread, which takes callers in order and skips those that have
//! left. A caller that leaves during its handshake has wasted it.

use std::collections::VecDeque;
use std::task::Waker;

use canary::Canary;

use super::{EndId, HostId, Network, State};

/// The handshakes of one host.
#[derive(Default)]
pub(super) struct Handshakes {
    waiting: VecDeque<EndId>,
    /// The one that has the CPU, and until when.
    running: Option<(EndId, u64)>,
}

impl Network {
    /// Makes each further connection of an agent cost its node `us` microseconds.
    pub fn charge_handshakes(&self, us: u64) {
        self.state.lock().handshake_us = us;
    }
}

impl State {
    /// Holds back the bytes for the accepting end `id`, if its caller's machine runs no node.
    pub(super) fn queue_handshake(&mut self, id: EndId) {
        let [caller, host] = [id.other(), id].map(|end| self.end(end).map_or(0, |end| end.host));
        if self.handshake_us != 0 && self.host(caller).backlog.is_none() {
            self.end(id).into_iter().for_each(|end| end.awaits_handshake = true);
            self.host(host).handshakes.waiting.push_back(id);
        }
    }

    pub(super) fn advance_handshakes(&mut self, host: HostId, wakers: &mut Vec<Waker>) {
        let (now_us, cost_us) = (self.now_us, self.handshake_us);
        let wastes = Canary::HandshakesWasted.is_planted();
        loop {
            let Handshakes { waiting, running } = &mut self.host(host).handshakes;
            if let Some((id, _)) = running.take_if(|(_, until_us)| *until_us <= now_us) {
                if let Some(end) = self.end(id) {
                    end.awaits_handshake = false;
                    wakers.extend(end.reader.take());
                }
                continue;
            }
            let Some(id) = waiting.pop_front_if(|_| running.is_none()) else { return };
            let signs = self.end(id).is_some_and(|end| {
                let has_left = end.finished || end.reset;
                if has_left {
                    // Without a handshake, the caller could not have sent a request.
                    end.received.clear();
                }
                end.held && (!has_left || wastes)
            });
            self.host(host).handshakes.running = Some((id, now_us + u64::from(signs) * cost_us));
        }
    }
}
