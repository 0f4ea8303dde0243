//! Which members hold one of the `--voters` votes, and which votes are free.
//!
//! A dead voter without a data directory has nothing to bring back, and its machine may never
//! return: an autoscaling group starts another one under a new name. Each dead voter that stays
//! makes the quorum larger, until the live voters are no quorum. Its removal is an ordinary
//! membership change, so that a majority agrees and no write is lost. A node that joins takes such
//! a vote much sooner, because the cluster loses nothing by that.
//!
//! A silent learner holds no place after 2 s. It is removed then, or after a minute if it has a
//! disk. A copy that advances is a sign of life, and may stall for 6 s.
//!
//! The leader calls up only as many standbys as votes are free, so that none copies in vain.

use std::collections::BTreeSet;
use std::time::Duration;

use consensus::raft::peers::Records;
use consensus::raft::quorum::majority;
use consensus::raft::view::RaftView;
use futures_util::future::join_all;
use transport::peer::member::ReplicaId;

use crate::members::Members;

/// One member, as the leader judges it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Seat {
    pub(crate) id: ReplicaId,
    pub(crate) votes: bool,
    pub(crate) presence: Presence,
    pub(crate) claim: Claim,
}

/// How firmly a member holds its vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Claim {
    /// Its `--join` names it, or it has a disk, or it has not answered yet.
    Firm,
    /// Its vote keeps no named node from getting one.
    Weak,
    /// As `Weak`, and it returns to being a standby if there are too many voters.
    Yields,
}

/// Whether a member will use its vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    /// The member answers, or is a voter that can come back with its state.
    Here,
    /// The member answers, and waits for a successor.
    Leaving,
    /// The member has just fallen silent, and may only be pausing.
    Silent,
    /// The member is dead, and a node that joins may take its place.
    Gone,
    /// As `Gone`, and the cluster does not wait for such a node.
    GivenUp,
}

/// All members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Seats(pub(crate) Vec<Seat>);

impl Seats {
    /// How many nodes may join if at most `count_max` are to vote.
    pub(crate) fn free(&self, count_max: usize) -> usize {
        let is_taken = |seat: &&Seat| matches!(seat.presence, Presence::Here | Presence::Silent);
        count_max.saturating_sub(self.0.iter().filter(is_taken).count())
    }

    /// As [`Seats::free`], for a node that its `--join` names or not. Agents and new nodes may know
    /// only the named nodes, and such nodes would form a second cluster among themselves.
    pub(crate) fn free_for(&self, is_named: bool, count_max: usize) -> usize {
        let rivals = self.0.iter().filter(|seat| !is_named || seat.claim == Claim::Firm);
        Self(rivals.copied().collect()).free(count_max)
    }

    /// The voter that is to give its vote back, preferably not `leader`.
    pub(crate) fn surplus(&self, count_max: usize, leader: ReplicaId) -> Option<ReplicaId> {
        let here = self.0.iter().filter(|seat| seat.votes && seat.presence == Presence::Here);
        let yielding = here.clone().filter(|seat| seat.claim == Claim::Yields).map(|seat| seat.id);
        yielding.min_by_key(|id| *id == leader).filter(|_| count_max < here.count())
    }

    /// Whether a member may only be pausing, so that a decision about its place has to wait.
    pub(crate) fn are_in_doubt(&self) -> bool {
        self.0.iter().any(|seat| seat.presence == Presence::Silent)
    }

    pub(crate) fn voters(&self) -> Self {
        Self(self.0.iter().copied().filter(|seat| seat.votes).collect())
    }

    pub(crate) fn dead(&self) -> impl Iterator<Item = &Seat> {
        self.0.iter().filter(|seat| matches!(seat.presence, Presence::Gone | Presence::GivenUp))
    }

    /// A learner that is to be removed, because it would block other changes.
    pub(crate) fn given_up_learner(&self) -> Option<ReplicaId> {
        let learner = self.0.iter().find(|it| !it.votes && it.presence == Presence::GivenUp);
        learner.map(|seat| seat.id)
    }

    /// The voters that remain when those that are given up are removed, if the quorum shrinks by
    /// that or there are more than `count_max`.
    pub(crate) fn voters_without_dead(&self, count_max: usize) -> Option<BTreeSet<ReplicaId>> {
        let Self(voters) = self.voters();
        let left = voters.iter().filter(|seat| seat.presence != Presence::GivenUp);
        let left: BTreeSet<_> = left.map(|seat| seat.id).collect();
        let (now, then) = (majority(voters.len()), majority(left.len()));
        let helps = then < now || (left.len() < voters.len() && count_max <= left.len());
        // The remaining voters must be a quorum of the present ones, because a dead voter that
        // comes back at this moment would agree to its own removal.
        (helps && now <= left.len()).then_some(left)
    }
}

/// A silent member is dead after `gone`, and is waited for until `given_up`.
fn presence(
    records: &Records,
    id: ReplicaId,
    votes: bool,
    (gone, given_up): (Duration, Duration),
) -> Presence {
    let Some(record) = records.get(id) else { return Presence::Here };
    let leaves = record.said.as_ref().is_some_and(|said| said.leaves);
    match record.reach.failure() {
        None if leaves => Presence::Leaving,
        None => Presence::Here,
        Some(_) if votes && record.on_disk != Some(false) => Presence::Here,
        // A copy can fill a narrow link, so that calls time out, and it moves in bursts then.
        Some(_) if !leaves && records.has_copied(id, gone) => Presence::Here,
        Some(_) if records.is_silent_for(id, given_up) => Presence::GivenUp,
        Some(_) if !records.is_silent_for(id, gone) => Presence::Silent,
        Some(_) if !leaves && records.has_copied(id, 3 * gone) => Presence::Gone,
        // Nobody expects these back.
        Some(_) if leaves || !votes && record.on_disk != Some(true) => Presence::GivenUp,
        Some(_) => Presence::Gone,
    }
}

impl Members {
    /// The members by their records. Only a leader finds any of them dead.
    pub(crate) fn seats(&self, view: &RaftView) -> Seats {
        self.seats_by(view, &self.replica.peers.of(view))
    }

    /// As [`Members::seats`], for a caller that has the records.
    pub(crate) fn seats_by(&self, view: &RaftView, records: &Records) -> Seats {
        let voters = view.voters();
        let limits = (self.replica.timing.voter_gone(), self.rules.silent_max);
        let seat = |(id, _)| {
            let votes = voters.contains(&id);
            let leaves = id == view.id() && self.leaves();
            let presence =
                if leaves { Presence::Leaving } else { presence(records, id, votes, limits) };
            let claim = match records.get(id).and_then(|record| record.said.as_deref()) {
                Some(said) if said.yields => Claim::Yields,
                Some(said) if said.is_named == Some(false) && !said.on_disk => Claim::Weak,
                Some(_) | None => Claim::Firm,
            };
            Seat { id, votes, presence, claim }
        };
        Seats(view.members().map(seat).collect())
    }

    /// As [`Members::seats`], after a call to each member that could lose its place. A recent
    /// answer is not enough, because a replacement may start within milliseconds.
    pub(crate) async fn probe_seats(&self, view: &RaftView) -> Seats {
        let voters = view.voters();
        let may_go =
            |id| !voters.contains(&id) || self.replica.peers.get(id).on_disk == Some(false);
        let members = view.members().filter(|(id, _)| *id != view.id() && may_go(*id));
        join_all(members.map(|(id, member)| self.reaches(id, member))).await;
        self.seats(&self.replica.view())
    }

    /// As [`Seats::surplus`], on a leader that has no change under way.
    pub(crate) fn surplus(&self, view: &RaftView) -> Option<ReplicaId> {
        let is_calm = view.leads() && !view.is_changing();
        is_calm.then(|| self.seats(view).surplus(self.voters_max(), view.id()))?
    }

    /// The most voters that the cluster may have.
    pub(crate) fn voters_max(&self) -> usize {
        self.rules.count_max
    }
}

#[cfg(test)]
mod tests {
    use consensus::raft::peers::{Event, Peers};
    use consensus::raft::view::testing::{LAST, leading};
    use tokio::time::{Instant, advance};
    use transport::pb;
    use transport::peer::member::Member;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_member_without_a_disk_or_a_vote_can_lose_its_place() {
        use Presence::{GivenUp, Gone, Here, Leaving, Silent};
        // Whether it votes, has a disk, and leaves; and for how many seconds it has been silent.
        let cases = [
            (true, Some(false), false, None, Here),
            (true, Some(false), true, None, Leaving),
            (true, Some(true), false, Some(99), Here),
            (true, None, false, Some(99), Here),
            (true, Some(false), false, Some(1), Silent),
            (true, Some(false), false, Some(2), Gone),
            (true, Some(false), false, Some(60), GivenUp),
            (true, Some(false), true, Some(2), GivenUp),
            (false, None, false, Some(2), GivenUp),
            (false, Some(true), false, Some(2), Gone),
            (false, Some(true), false, Some(60), GivenUp),
        ];
        let view = leading(&[&[1, 2]], &[1, 2].map(|id| (id, Member::default(), LAST)));
        for case @ (votes, on_disk, leaves, silence, want) in cases {
            let (peers, seconds) = (Peers::default(), Duration::from_secs);
            peers.read_logs(&view, seconds(1));
            peers.edit(2, |record| {
                record.said = Some(pb::StatusReply { leaves, ..Default::default() }.into());
                record.on_disk = on_disk;
            });
            let result = silence.map_or(Ok(()), |_| Err(String::new()));
            peers.note(2, Event::Greeted(Instant::now(), result));
            advance(seconds(silence.unwrap_or(0))).await;
            let have = presence(&peers.of(&view), 2, votes, (seconds(2), seconds(60)));
            assert_eq!(have, want, "{case:?}");
        }
    }

    /// A letter for each member, a capital one for a voter: here, leaving, silent, gone, or given
    /// up (x); or here with a weak claim, or yielding.
    fn seats(letters: &str) -> Seats {
        let seat = |(letter, id): (char, _)| {
            let presence = match letter.to_ascii_lowercase() {
                'h' | 'w' | 'y' => Presence::Here,
                'l' => Presence::Leaving,
                's' => Presence::Silent,
                'g' => Presence::Gone,
                _ => Presence::GivenUp,
            };
            let claim = match letter {
                'W' => Claim::Weak,
                'Y' => Claim::Yields,
                _ => Claim::Firm,
            };
            Seat { id, votes: letter.is_ascii_uppercase(), presence, claim }
        };
        Seats(letters.chars().zip(1..).map(seat).collect())
    }

    #[test]
    fn the_dead_and_the_leaving_hold_no_vote() {
        let cases = [
            ("HHH", 0),
            ("HHS", 0),
            ("HHG", 1),
            ("HHGh", 0),
            ("HHGg", 1),
            ("HHL", 1),
            ("LLLh", 2),
            ("HHHH", 0),
        ];
        for (letters, free) in cases {
            assert_eq!(seats(letters).free(3), free, "{letters}");
        }
    }

    #[test]
    fn a_named_node_gets_a_vote_that_a_former_standby_then_gives_back() {
        // The votes for a named node and for another one, and the voter that is one too many.
        let cases = [
            ("HHH", [0, 0], None),
            ("HWY", [2, 0], None),
            ("HHYh", [0, 0], None),
            ("HHYH", [0, 0], Some(3)),
            ("YHYH", [1, 0], Some(3)),
            ("HSYH", [0, 0], None),
            ("HHWH", [0, 0], None),
        ];
        for (letters, free, surplus) in cases {
            let seats = seats(letters);
            let have = [true, false].map(|is_named| seats.free_for(is_named, 3));
            assert_eq!((have, seats.surplus(3, 1)), (free, surplus), "{letters}");
        }
    }

    #[test]
    fn the_dead_go_when_the_quorum_gets_smaller() {
        let cases = [
            ("HHX", None, "two of two are as many as two of three"),
            ("HX", None, "there is no quorum for it"),
            ("HHHX", Some(3), ""),
            ("HHHG", None, "not before the time"),
            ("HHHXX", Some(3), ""),
            ("HHHHX", None, "a node that joins takes the vote"),
            ("HHHHHHX", Some(6), "no node can join"),
            ("HHHHH", None, ""),
        ];
        for (letters, left, why) in cases {
            assert_eq!(
                seats(letters).voters_without_dead(5).map(|it| it.len()),
                left,
                "{letters} {why}"
            );
        }
    }

    #[test]
    fn a_dead_learner_goes_once_it_is_given_up() {
        assert_eq!(seats("HHXg").given_up_learner(), None);
        assert_eq!(seats("HHXx").given_up_learner(), Some(4));
    }
}
