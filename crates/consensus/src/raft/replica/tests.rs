//! Behaviour that rests on details of openraft: see `UPGRADING.md`.

use futures_util::FutureExt;
use openraft::entry::RaftEntry;
use tokio::time::{sleep, timeout};
use transport::env::world::World;
use transport::pb;
use transport::peer::channels::CalledBy;
use transport::peer::identity::Identity;

use super::*;
use crate::apply::applier::Applier;
use crate::raft::convert;
use crate::raft::lease::Lease;
use crate::raft::membership::{Change, NotChanged};
use crate::raft::serve::RaftService;
use crate::raft::types::{AppendRequest, Entry, Membership, Snapshot, SnapshotMeta};

mod peer;

use peer::{FakePeer, narrow_appends};

/// Replica 1, whose peers are all `peer`.
async fn open(log: ReplicaLog, peer: &FakePeer) -> Arc<Replica> {
    let (World { wall, uptime, offload, .. }, timing) = (World::real(), Timing::default());
    let net = Arc::new(peer.clone());
    let identity = Arc::new(Identity::new(1, Member::default(), String::new()));
    let channels = Arc::new(Channels::new(identity, timing, net, None, Arc::default()));
    let (clock, engine) = (Arc::new(ClusterClock::new(wall)), engine::StateMachine::new());
    let applier = Applier::new(engine, Arc::default(), Arc::clone(&clock), offload.clone());
    let state = StateMachine::new(applier, None, offload.clone());
    let network = Network::new(channels, clock, offload, log.clone(), Lease::new(true, uptime));
    Arc::new(
        Replica::open(&Storage { log, disk: None }, network, state, Loading::default())
            .await
            .unwrap()
            .0,
    )
}

fn members(ids: &[ReplicaId]) -> BTreeMap<ReplicaId, Member> {
    let member = |id| Member { peer: format!("n{id}:1"), ..Member::default() };
    ids.iter().map(|id| (*id, member(id))).collect()
}

/// Replica 1 as the only voter, with the learner 2.
async fn lead_learner(peer: &FakePeer) -> Arc<Replica> {
    let replica = open(ReplicaLog::default(), peer).await;
    replica.initialize(members(&[1])).await.unwrap();
    replica.wait_until(|view| view.is_elected() && view.is_settled()).await;
    let member = members(&[2]).remove(&2).unwrap();
    let admit = Change::Admit { id: 2, member, stale: [].into() };
    replica.change_members(replica.view().membership_id(), admit).await.unwrap();
    replica.wait_until(|view| view.member(2).is_some() && view.is_settled()).await;
    replica
}

/// Begins to give the learner of [`lead_learner`] a vote, which cannot be committed.
async fn promote(replica: &Replica) {
    let change = Change::Voters([1, 2].into());
    let change = replica.change_members(replica.view().membership_id(), change);
    assert!(timeout(LONG, change).await.is_err(), "committed without the new voter");
}

/// Makes replica 1 a follower of `leader`, with the voters 1 to 3.
async fn follow(replica: &Replica, leader: Vote) {
    let voters = Membership::new(vec![[1, 2, 3].into()], members(&[1, 2, 3])).unwrap();
    let log_id = LogId::new(Vote::new(0, 1).leader_id, 0);
    let entries = vec![Entry { log_id, payload: openraft::EntryPayload::Membership(voters) }];
    let append = AppendRequest { vote: leader, prev_log_id: None, entries, leader_commit: None };
    drop(replica.raft.append_entries(append).await.unwrap());
    replica.wait_until(|view| view.voters().len() == 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_replies_late_gets_every_heartbeat() {
    let peer = FakePeer::default();
    let replica = lead_learner(&peer).await;
    for _ in 0..20 {
        replica.send_heartbeat().await.unwrap();
        sleep(replica.timing.heartbeat * 11 / 10).await;
    }
    let heartbeats = *peer.heartbeats.lock();
    assert!(20 <= heartbeats, "{heartbeats} of 20 heartbeats");
}

#[tokio::test(start_paused = true)]
async fn votes_and_transfers_are_given_up_at_their_own_deadlines() {
    let (peer, timing) = (FakePeer::default(), Timing::default());
    let candidate = open(ReplicaLog::default(), &peer).await;
    candidate.initialize(members(&[1, 2])).await.unwrap();
    sleep(LONG).await;
    candidate.campaign().await.unwrap();
    let leader = lead_learner(&peer).await;
    promote(&leader).await;
    leader.transfer_to(2).await.unwrap();
    sleep(LONG).await;
    let want = [
        (pb::VOTE.path, timing.vote()),
        (pb::PRE_VOTE.path, timing.late()),
        (pb::TRANSFER_LEADER.path, timing.late()),
    ];
    assert_eq!(*peer.abandoned.lock(), want);
}

#[tokio::test(start_paused = true)]
async fn a_leader_does_not_remove_itself() {
    let replica = lead_learner(&FakePeer::default()).await;
    let change = replica.change_members(replica.view().membership_id(), Change::Voters([2].into()));
    assert_eq!(timeout(LONG, change).await, Ok(Err(NotChanged::Later)));
}

/// A stopping voter of any release recognizes its successor by the joint phase.
#[tokio::test(start_paused = true)]
async fn a_single_new_voter_passes_through_the_joint_phase() {
    let replica = lead_learner(&FakePeer::default()).await;
    promote(&replica).await;
    assert_eq!(replica.view().voter_sets(), [[1].into(), [1, 2].into()]);
}

#[tokio::test(start_paused = true)]
async fn a_change_before_the_leaders_first_commit_may_be_repeated() {
    let replica =
        open(ReplicaLog::default(), &FakePeer { follows: true, ..FakePeer::default() }).await;
    replica.initialize(members(&[1, 2])).await.unwrap();
    replica.wait_until(RaftView::is_elected).await;
    replica.send_heartbeat().await.unwrap();
    let mut reports = replica.watch();
    while !replica.view().has_quorum_within(replica.timing.lease) {
        timeout(LONG, reports.changed()).await.unwrap().unwrap();
    }
    for change in [Change::Voters([1].into()), Change::Move(members(&[2]))] {
        let changed = replica.change_members(replica.view().membership_id(), change).await;
        assert_eq!(changed, Err(NotChanged::Later));
    }
}

#[tokio::test(start_paused = true)]
async fn appends_wake_no_task_that_watches_the_members() {
    let replica = open(ReplicaLog::default(), &FakePeer::default()).await;
    follow(&replica, Vote::new_committed(1, 2)).await;
    let mut changes = replica.watch_members();
    while timeout(LONG, changes.changed()).await.is_ok() {}
    follow(&replica, Vote::new_committed(1, 2)).await;
    assert!(timeout(LONG, changes.changed()).await.is_err(), "woken by an append");
    follow(&replica, Vote::new_committed(2, 3)).await;
    assert_eq!(timeout(LONG, changes.changed()).await, Ok(Ok(())));
}

#[tokio::test(start_paused = true)]
async fn the_parts_of_a_long_append_are_signs_of_life_of_the_leader() {
    for (from, is_leader) in [(2, true), (3, false)] {
        let replica = open(ReplicaLog::default(), &FakePeer::default()).await;
        follow(&replica, Vote::new_committed(1, 2)).await;
        let mut appends = narrow_appends(Arc::clone(&replica), from).await;
        let batch = pb::Batch { stamped_at: 0, body: vec![0; 100_000].into() };
        let entry = pb::Entry { log_id: None, payload: Some(pb::entry::Payload::Batch(batch)) };
        appends.send(pb::AppendRequest { entries: vec![entry], ..Default::default() });
        for _ in 0..3 {
            let pause = replica.timing.lease;
            sleep(pause).await;
            let sent = std::future::poll_fn(|context| appends.poll_send(context)).now_or_never();
            assert!(sent.is_none(), "the link has taken the whole append");
            sleep(pause / 2).await;
            assert_eq!(replica.contact.heard().elapsed() < pause, is_leader, "from {from}");
        }
    }
}

/// Whether a follower of replica 2 in term 5 grants `request` of replica 3 during the lease.
async fn grants_during_lease(request: pb::VoteRequest) -> bool {
    let (replica, leader) =
        (open(ReplicaLog::default(), &FakePeer::default()).await, Vote::new_committed(5, 2));
    follow(&replica, leader).await;
    replica.clock.follow(engine::UnixMillis(1_000_000));
    let mut request = tonic::Request::new(pb::VoteRequest {
        vote: Some(convert::vote_to(&Vote::new(6, 3))),
        last_log_id: Some(convert::log_id_to(&LogId::new(leader.leader_id, 9))),
        ..request
    });
    request.extensions_mut().insert(CalledBy(3));
    RaftService { replica }.vote(request).await.unwrap().granted
}

#[tokio::test(start_paused = true)]
async fn only_the_followed_leader_can_waive_its_lease() {
    let asked_by = |leader| {
        let leadership_transfer_from = Some(Vote::new_committed(5, leader));
        let request =
            VoteRequest { leadership_transfer_from, ..VoteRequest::new(Vote::new(6, 3), None) };
        convert::vote_request_to(&request, engine::UnixMillis(0))
    };
    assert!(!grants_during_lease(pb::VoteRequest::default()).await, "no transfer");
    assert!(grants_during_lease(asked_by(2)).await);
    assert!(!grants_during_lease(asked_by(1)).await, "asked by another leader");
    assert!(!grants_during_lease(pb::VoteRequest { clock: 1, ..asked_by(2) }).await, "late");
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_successor_never_takes_over_leads_again() {
    let replica = open(ReplicaLog::default(), &FakePeer::default()).await;
    replica.allow_elections(true);
    replica.initialize([(1, Member::default())].into()).await.unwrap();
    replica.wait_until(RaftView::is_elected).await;
    let term = replica.view().term();
    replica.transfer_to(2).await.unwrap();
    let elected = replica.wait_until(|view| view.is_elected() && term < view.term());
    assert_eq!(timeout(LONG, elected).await, Ok(true));
}

#[tokio::test(start_paused = true)]
async fn a_redundant_snapshot_is_acknowledged_only_when_the_log_is_durable() {
    let steps = wal::Steps::default();
    let (durability, work) = (wal::Durability::Fsync, wal::Work::Steps(steps.clone()));
    let config = wal::Config { owner: 1, segment_len: wal::SEGMENT_LEN_MIN, durability, work };
    let wal = wal::Wal::create(Arc::new(wal::testing::SimDisk::new(1)), config).unwrap();
    let log = ReplicaLog::on_disk(wal, wal::Recovered::default(), World::real().offload);
    let replica = open(log.unwrap(), &FakePeer::default()).await;
    let run_disk = async || loop {
        steps.write();
        steps.sync();
        sleep(Duration::from_millis(1)).await;
    };
    let vote = Vote::new_committed(1, 2);
    let append = |last: Option<LogId>| {
        let entries = last.map(Entry::new_blank).into_iter().collect();
        replica.raft.append_entries(AppendRequest {
            vote,
            prev_log_id: None,
            entries,
            leader_commit: last,
        })
    };
    tokio::select! {
        answer = append(None) => drop(answer.unwrap()),
        () = run_disk() => {}
    }
    let last_log_id = Some(LogId::new(vote.leader_id, 0));
    assert!(timeout(LONG, append(last_log_id)).await.is_err(), "the disk stands still");
    let meta = SnapshotMeta { last_log_id, ..SnapshotMeta::default() };
    let snapshot = Snapshot { meta, snapshot: SnapshotData::Saved };
    let mut install = Box::pin(replica.raft.install_full_snapshot(vote, snapshot));
    assert!(timeout(LONG, &mut install).await.is_err(), "acknowledged before the sync");
    tokio::select! {
        answer = install => assert_eq!((answer.unwrap().vote, replica.log.durable()), (vote, 1)),
        () = run_disk() => {}
    }
}

const LONG: Duration = Duration::from_secs(10);
