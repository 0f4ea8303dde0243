//! The failovers and outages that this node has witnessed, for the status.
//!
//! An interruption lasts from the last proof of a leader to the next one, so its length does not
//! depend on when somebody asks. A node knows of none that began before its start.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The latest interruptions.
#[derive(Debug, Default)]
pub(crate) struct Interruptions(Mutex<State>);

/// A time without a leader that has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Interruption {
    pub(crate) began: Instant,
    pub(crate) ended: Instant,
    /// The name of the leader before.
    pub(crate) before: String,
    /// The name of the leader afterwards.
    pub(crate) leader: String,
}

#[derive(Debug, Default)]
struct State {
    leader: String,
    /// The times of the last two proofs, oldest first.
    proofs: Option<(Instant, Instant)>,
    /// Oldest first.
    ended: VecDeque<Interruption>,
}

impl Interruptions {
    /// Notes a proof that `leader` was followed `at` that time. Under the same leader, only a
    /// silence of `outage_min` is an interruption.
    pub(crate) fn note(&self, leader: &str, at: Instant, outage_min: Duration) {
        let state = &mut *self.0.lock();
        let Some((earlier, last)) = state.proofs else {
            (state.leader, state.proofs) = (leader.to_owned(), Some((at, at)));
            return;
        };
        if at <= last {
            return;
        }
        state.proofs = Some((last, at));
        let is_new = state.leader != leader;
        if !is_new && at - last < outage_min {
            return;
        }
        // The first append of a new leader may arrive before this node knows who has sent it.
        let (began, ended) =
            if is_new && at - last < last - earlier { (earlier, last) } else { (last, at) };
        let before = std::mem::replace(&mut state.leader, leader.to_owned());
        state.ended.retain(|known| known.began != began || known.before != known.leader);
        if KEPT_MAX <= state.ended.len() {
            state.ended.pop_front();
        }
        state.ended.push_back(Interruption { began, ended, before, leader: leader.to_owned() });
    }

    /// The interruptions, oldest first.
    pub(crate) fn list(&self) -> Vec<Interruption> {
        self.0.lock().ended.iter().cloned().collect()
    }
}

const KEPT_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interruption_lasts_from_one_proof_to_the_next() {
        let cases = [
            ("heartbeats", "a0 a20 a20 a900", ""),
            ("the first leader", "a5000 a5020", ""),
            ("a failover", "a0 a20 b102 b122", "a-b 82"),
            ("the new leader is named late", "a0 a20 a102 b122", "a-b 82"),
            ("an old proof under a new name", "a0 a20 b20 b102", "a-b 82"),
            ("an outage", "a0 a89000 a89020", "a-a 89000"),
            ("an outage, and a leader that is named late", "a0 a89000 b89020", "a-b 89000"),
            ("there and back", "a0 b50 b70 a130", "a-b 50, b-a 60"),
        ];
        for (name, proofs, want) in cases {
            let (interruptions, start) = (Interruptions::default(), Instant::now());
            for (leader, ms) in proofs.split(' ').map(|proof| proof.split_at(1)) {
                let at = start + Duration::from_millis(ms.parse().unwrap());
                interruptions.note(leader, at, Duration::from_secs(1));
            }
            let shown = |it: &Interruption| {
                format!("{}-{} {}", it.before, it.leader, (it.ended - it.began).as_millis())
            };
            let have: Vec<_> = interruptions.list().iter().map(shown).collect();
            assert_eq!(have.join(", "), want, "case: {name}");
        }
    }
}
