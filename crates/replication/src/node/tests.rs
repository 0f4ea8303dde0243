//! Nodes in one process, for races that need control over a task.

use std::net::TcpListener;
use std::time::Duration;

use consensus::raft::membership::Change;
use futures_util::FutureExt;
use tokio::time::timeout;

use super::{NodeConfig, start};

#[tokio::test]
async fn a_removal_succeeds_if_the_leader_completes_it_first() {
    let config = |name| NodeConfig::for_tests(name, TcpListener::bind("127.0.0.1:0").unwrap());
    let first = config("n1");
    let join = vec![first.advertise.peer.clone()];
    let leader = start(first).unwrap();
    leader.serving().await.unwrap();
    let second = start(NodeConfig { join, bootstrap_expect: Some(0), ..config("n2") }).unwrap();
    second.serving().await.unwrap();
    let replica = &leader.members.replica;
    let wait_for_voters = async |count| {
        let mut changes = replica.watch();
        let settled = async {
            while replica.view().is_changing() || replica.view().voters().len() != count {
                changes.changed().await.unwrap();
            }
        };
        assert!(timeout(Duration::from_secs(30), settled).await.is_ok(), "{count} voters");
    };
    wait_for_voters(2).await;

    let before = replica.view();
    let mut removal =
        Box::pin(leader.members.commit(&before, Change::Voters([before.id()].into())));
    // The request makes the joint step, and then falls behind the leader's duties.
    assert!((&mut removal).now_or_never().is_none());
    wait_for_voters(1).await;
    removal.await.unwrap();
}
