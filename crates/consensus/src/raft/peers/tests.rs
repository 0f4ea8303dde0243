use tokio::time::advance;

use super::*;
use crate::raft::view::testing::{LAST, leading};

const SECOND: Duration = Duration::from_secs(1);

/// The view of replica 1. Each member has an id, and a name that is also its address.
fn members(members: &[(ReplicaId, &str)]) -> RaftView {
    let ids: Vec<_> = members.iter().map(|(id, _)| *id).collect();
    let members: Vec<_> = members.iter().map(|(id, name)| (*id, named(name), LAST)).collect();
    leading(&[&ids], &members)
}

fn named(name: &str) -> Member {
    Member { name: name.to_owned(), peer: name.to_owned(), ..Member::default() }
}

fn fail(peers: &Peers, id: ReplicaId) {
    peers.note(id, Event::Greeted(Instant::now(), Err("refused".to_owned())));
}

#[tokio::test(start_paused = true)]
async fn silence_counts_from_the_first_failure_under_this_leader() {
    let (view, peers) = (members(&[(1, "a"), (2, "b")]), Peers::default());
    let is_silent = || peers.of(&view).is_silent_for(2, SECOND);
    fail(&peers, 2);
    advance(9 * SECOND).await;
    assert!(!is_silent(), "the records are those of a follower");
    peers.read_logs(&view, SECOND);
    assert!(!is_silent(), "this node has only begun to lead");
    advance(SECOND).await;
    fail(&peers, 2);
    assert!(is_silent());
    peers.note(2, Event::Accepted);
    assert!(!is_silent(), "it answers appends");
    advance(SECOND).await;
    peers.note(2, Event::Greeted(Instant::now(), Ok(())));
    fail(&peers, 2);
    assert!(!is_silent());
}

#[tokio::test(start_paused = true)]
async fn a_quorum_is_regained_for_a_while_by_the_voter_that_completes_it() {
    let view = members(&[(1, "a"), (2, "b"), (3, "c"), (4, "d"), (5, "e")]);
    let peers = Peers::default();
    // Each second: the replicas that answer a call, and the result.
    let steps: [(&[ReplicaId], bool); 9] = [
        (&[2, 3, 4, 5], false),
        (&[], false),
        (&[2], false),
        (&[2, 3], true),
        (&[2, 3], true),
        (&[2, 3], false),
        (&[2, 3, 4], false),
        (&[2], false),
        (&[2, 5], true),
    ];
    for (step, (answering, want)) in steps.into_iter().enumerate() {
        (2..=5).for_each(|id| peers.note(id, Event::CalledBack(answering.contains(&id))));
        assert_eq!(peers.of(&view).has_regained_quorum(&view, 2 * SECOND), want, "step {step}");
        advance(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_lags_while_it_lacks_what_was_committed_a_period_ago() {
    let peers = Peers::default();
    // Each second: the commit index, what replica 2 has, and its lag with the entries per second.
    let steps = [
        (100, 50, None),
        (200, 150, None),
        (300, 160, Some((140, 0))),
        (400, 200, Some((200, 40))),
        (500, 399, Some((101, 119))),
        (600, 500, None),
    ];
    for (committed, stored, want) in steps {
        let view = leading(&[&[1, 2]], &[(1, named("a"), LAST), (2, named("b"), stored)]);
        let view = view.committed(Some(committed));
        peers.read_logs(&view, SECOND);
        let lag = peers.of(&view).links(1)[0].lag;
        assert_eq!(lag.map(|lag| (lag.entries, lag.per_second)), want, "at {committed}");
        advance(SECOND).await;
    }
}

#[test]
fn a_new_node_learns_the_storage_of_a_dead_one_from_the_others() {
    let (old, new) = (Peers::default(), Peers::default());
    old.edit(2, |record| record.on_disk = Some(false));
    fail(&new, 2);
    new.learn_storage(&old.of(&members(&[(1, "a"), (2, "b")])).links(1));
    assert_eq!(new.get(2).on_disk, Some(false));
}

#[test]
fn who_comes_back_with_less_is_noticed() {
    let mut record = Record::default();
    assert!(!record.had_more(&pb::Past::default()), "nothing is known");
    record.note_stored(5, 100);
    record.note_stored(5, 90);
    let had_more = |voted, last_index| record.had_more(&pb::Past { voted, last_index });
    assert!(!had_more(5, 100));
    assert!(had_more(5, 99), "an entry is missing");
    assert!(had_more(4, 100), "a vote is missing");
    assert!(!had_more(6, 99), "the leader of term 6 has taken it away");
}

#[test]
fn the_log_has_the_last_word_on_addresses() {
    let peers = Peers::default();
    let found = || peers.find(2).map(|member| member.peer);
    peers.read_members(&members(&[(1, "a"), (2, "b")]));
    peers.note_move(2, named("c"));
    peers.read_members(&members(&[(1, "a"), (2, "b")]));
    assert_eq!(found().as_deref(), Some("c"), "the log has not changed");
    peers.read_members(&members(&[(1, "a"), (2, "d")]));
    assert_eq!(found().as_deref(), Some("d"));
    peers.read_members(&members(&[(1, "a")]));
    assert_eq!(found(), None);
}

#[test]
fn a_member_is_missed_from_its_leaving_until_its_name_is_back() {
    let peers = Peers::default();
    let steps: [(&[_], &[_]); 5] = [
        (&[(2, "b"), (3, "c"), (4, "d"), (9, "before this replica")], &[]),
        (&[(1, "a"), (2, "b"), (3, "c"), (4, "d")], &[]),
        (&[(1, "a"), (2, "b"), (3, "c")], &[4]),
        (&[(1, "a"), (3, "c")], &[2, 4]),
        (&[(1, "a"), (3, "c"), (5, "d")], &[2]),
    ];
    for (now, want) in steps {
        peers.read_members(&members(now));
        let missed: Vec<_> = peers.missed().into_iter().map(|(id, _)| id).collect();
        assert_eq!(missed, want, "{now:?}");
    }
}

#[test]
fn a_replica_knows_of_others_before_and_after_they_leave() {
    let peers = Peers::default();
    let steps: [(&[_], _); 3] =
        [(&[(1, "a")], false), (&[(1, "a"), (2, "b")], true), (&[(1, "a")], true)];
    fail(&peers, 9);
    for (now, want) in steps {
        peers.read_members(&members(now));
        assert_eq!(peers.has_others(1), want, "{now:?}");
    }
}

#[test]
fn the_last_reason_of_a_removal_reaches_the_others() {
    let (leader, follower) = (Peers::default(), Peers::default());
    leader.note_removal([1, 2], Removal::Silent);
    leader.note_removal([2], Removal::Wanted);
    follower.learn_removals(leader.removals());
    let reasons = [1, 2, 3].map(|id| follower.get(id).removal);
    assert_eq!(reasons, [Some(Removal::Silent), Some(Removal::Wanted), None]);
}

#[test]
fn the_oldest_former_members_are_forgotten_but_no_member() {
    let peers = Peers::default();
    peers.read_members(&members(&[(1, "a")]));
    peers.note_removal(10..=10 + FORMER_MAX as u64, Removal::Wanted);
    assert_eq!((peers.get(10).removal, peers.removals().len()), (None, FORMER_MAX));
    assert!(peers.find(1).is_some());
}
