//! Nodes in one process, for races that need control over a task.

use std::future::poll_fn;
use std::net::TcpListener;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use consensus::raft::membership::Change;
use consensus::raft::replica::Replica;
use consensus::raft::view::RaftView;
use futures_util::FutureExt;
use tokio::time::{Instant, timeout};
use transport::timing::Timing;

use super::{Node, NodeConfig, start};
use crate::members::plan::MemberChange;

#[tokio::test]
async fn a_removal_succeeds_if_the_leader_completes_it_first() {
    // On a busy machine the default lease may lapse, and raft would refuse the joint step.
    let (election_timeout_min, lease) = (Duration::from_millis(800), Duration::from_secs(1));
    let timing = Timing { election_timeout_min, lease, ..Timing::default() };
    let (leader, _second) = start_two(timing).await;
    let members = Arc::clone(&leader.members);
    // On its own thread, raft cannot advance during a poll of the request.
    let removed = leader.on_raft_thread(async move {
        wait_for_voters(&members.replica, 2).await;
        let before = members.replica.view();
        let mut removal = Box::pin(members.commit(&before, Change::Voters([before.id()].into())));
        // The request makes the joint step, and then falls behind the leader's duties.
        assert!((&mut removal).now_or_never().is_none());
        wait_for_voters(&members.replica, 1).await;
        removal.await
    });
    removed.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_removal_outlasts_a_lapse_of_the_lease() {
    let (leader, second) = start_two(Timing::default()).await;
    let (members, id) = (Arc::clone(&leader.members), second.members.identity().id);
    let removed = leader.on_raft_thread(async move {
        let (replica, change) = (&members.replica, MemberChange::Leave { id });
        wait_for_voters(replica, 2).await;
        let mut removal = Box::pin(members.change(&change, false));
        // The poll that notes the reason also hands the change to raft.
        poll_fn(|context| {
            assert_eq!(removal.poll_unpin(context), Poll::Pending);
            replica.peers.get(id).removal.map_or(Poll::Pending, Poll::Ready)
        })
        .await;
        // The fault: raft's thread stalls.
        std::thread::sleep(replica.timing.lease);
        removal.await.map(|_| replica.view().voters().len())
    });
    assert_eq!(removed.await.unwrap(), Ok(1));
}

/// A successor with a slow disk needs longer than an election timeout.
#[tokio::test]
async fn a_leader_waits_for_its_successor_until_the_transfer_times_out() {
    let leader = start_one(Timing::default()).await;
    let replica = Arc::clone(&leader.members.replica);
    let waited = leader.on_raft_thread(async move {
        let (term, begun) = (replica.view().term(), Instant::now());
        replica.transfer_to(NO_REPLICA).await.unwrap();
        let elected = replica.wait_until(|view| view.is_elected() && term < view.term());
        assert_eq!(timeout(LONG, elected).await, Ok(true));
        begun.elapsed()
    });
    let waited = waited.await.unwrap();
    assert!(Timing::default().transfer() <= waited, "given up after {waited:?}");
}

#[tokio::test]
async fn a_waiting_standby_stands_for_no_election() {
    let (node, silent) = (start_one(Timing::default()).await, listener());
    let members = Arc::clone(&node.members);
    let is_elected = node.on_raft_thread(async move {
        let (replica, term) = (&members.replica, members.replica.view().term());
        members.standby.begin([silent.local_addr().unwrap().to_string()]);
        replica.transfer_to(NO_REPLICA).await.unwrap();
        let ended = replica.wait_until(|view| !view.leads() || term < view.term());
        assert_eq!(timeout(LONG, ended).await, Ok(true));
        timeout(replica.timing.lease * 10, replica.wait_until(RaftView::is_elected)).await.is_ok()
    });
    assert!(!is_elected.await.unwrap());
}

fn listener() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").unwrap()
}

/// Starts a cluster of one node.
async fn start_one(timing: Timing) -> Node {
    let node = start(NodeConfig { timing, ..NodeConfig::for_tests("n1", listener()) }).unwrap();
    node.serving().await.unwrap();
    node
}

/// Starts a leader and a node that joins it.
async fn start_two(timing: Timing) -> (Node, Node) {
    let leader = start_one(timing).await;
    let (join, config) =
        (vec![leader.members.identity().me().peer], NodeConfig::for_tests("n2", listener()));
    let second = start(NodeConfig { timing, join, bootstrap_expect: Some(0), ..config }).unwrap();
    second.serving().await.unwrap();
    (leader, second)
}

async fn wait_for_voters(replica: &Replica, count: usize) {
    let settled = replica.wait_until(|view| !view.is_changing() && view.voters().len() == count);
    assert_eq!(timeout(LONG, settled).await, Ok(true), "{count} voters");
}

const LONG: Duration = Duration::from_secs(30);
const NO_REPLICA: u64 = 2;
