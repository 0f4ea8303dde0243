//! Defects of the pinned openraft, against which the replica guards: see `UPGRADING.md`.

use openraft::entry::RaftEntry;
use tokio::time::{sleep, timeout};
use transport::env::world::World;
use transport::peer::identity::Identity;

use super::*;
use crate::apply::applier::Applier;
use crate::raft::lease::Lease;
use crate::raft::types::{Entry, SnapshotMeta};

/// Replica 1, which has no peers.
async fn open(log: ReplicaLog) -> Arc<Replica> {
    let (World { net, wall, uptime, offload, .. }, timing) = (World::real(), Timing::default());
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

#[tokio::test(start_paused = true)]
async fn a_leader_whose_successor_never_takes_over_leads_again() {
    let replica = open(ReplicaLog::default()).await;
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
    let replica = open(log.unwrap()).await;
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
    let mut install =
        Box::pin(replica.install(vote, Snapshot { meta, snapshot: SnapshotData::Saved }));
    assert!(timeout(LONG, &mut install).await.is_err(), "acknowledged before the sync");
    tokio::select! {
        answer = install => assert_eq!((answer, replica.log.durable()), (Ok(vote), 1)),
        () = run_disk() => {}
    }
}

const LONG: Duration = Duration::from_secs(10);
