//! Notices a dead leader by its broken connection, before the election timer would.
//!
//! A killed process resets its connections at once. A follower that loses the leader's stream
//! tries to connect: refused means that no process listens there any more. It then stands for
//! election the moment the lease that it granted has run out; not earlier, for a firewall can
//! refuse connections to a leader that lives and still answers reads.
//!
//! The second follower stands 8 ms after the first.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use consensus::raft::replica::Replica;
use consensus::raft::view::RaftView;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use transport::peer::leader::Leader;
use transport::peer::member::{Peer, ReplicaId};

/// Watches the leader's streams for as long as the node lives.
pub(crate) async fn replace_dead_leader(replica: Arc<Replica>) {
    loop {
        let lost = replica.contact.lost().await;
        let leads = |peer: &Peer| peer.id == lost;
        if let Leader::Peer(peer) = replica.leader.current()
            && leads(&peer)
            && is_refused(&replica, &peer).await
            // A leader that has stopped in order has transferred leadership meanwhile.
            && matches!(replica.leader.current(), Leader::Peer(peer) if leads(&peer))
        {
            tracing::info!(
                leader = peer.member.name,
                "the leader refuses connections: starting an election"
            );
            prepare_election(&replica, &replica.view());
            campaign(&replica, &peer).await;
        }
    }
}

/// Connects to the other voters, so that the handshakes are over when an election begins.
pub(super) fn prepare_election(replica: &Replica, view: &RaftView) {
    let voters = view.voters();
    let is_asked = |id| id != view.id() && Some(id) != view.leader() && voters.contains(&id);
    for (id, member) in view.members().filter(|it| is_asked(it.0) && voters.contains(&view.id())) {
        let (channels, peer) = (Arc::clone(&replica.channels), Peer { id, member: member.clone() });
        tokio::spawn(async move { channels.connect_for_votes(&peer).await });
    }
}

/// Whether nothing listens at the peer's address. A peer that only takes long is not refused.
///
/// Asks a few times, because the listener of a dying process may be closed after its connections.
async fn is_refused(replica: &Replica, peer: &Peer) -> bool {
    for _ in 0..CONNECT_TRIES {
        let connect = replica.channels.net.connect(&peer.member.peer);
        match timeout(CONNECT_TIMEOUT, connect).await {
            Ok(Err(error)) => return error.kind() == ErrorKind::ConnectionRefused,
            Ok(Ok(_)) => sleep(CONNECT_PAUSE).await,
            Err(_) => return false,
        }
    }
    false
}

/// Stands for election until another replica than `dead` leads, or the timers have taken over.
async fn campaign(replica: &Replica, dead: &Peer) {
    let lease = replica.timing.lease;
    let handicap = if replica.vitals.was_slow() { lease / 2 } else { Duration::ZERO };
    let turn = STAGGER * rank(&replica.view(), dead.id) + handicap;
    sleep_until(replica.contact.heard() + lease + MARGIN + turn).await;
    let give_up = Instant::now() + lease * 4;
    while Instant::now() < give_up && !replica.is_retiring() {
        match replica.leader.current() {
            Leader::Me => return,
            Leader::Peer(peer) if peer.id != dead.id => return,
            Leader::Peer(_) | Leader::Nobody => {}
        }
        if replica.campaign().await.is_err() {
            return;
        }
        sleep(STAGGER * 2).await;
    }
}

/// This node's rank among the remaining voters, which staggers their candidacies.
fn rank(view: &RaftView, dead: ReplicaId) -> u32 {
    let voters = view.voters().into_iter();
    let ahead = voters.filter(|id| *id != dead && view.id() < *id);
    u32::try_from(ahead.count()).unwrap_or(u32::MAX)
}

const CONNECT_TIMEOUT: Duration = Duration::from_millis(100);

const CONNECT_TRIES: u32 = 10;
const CONNECT_PAUSE: Duration = Duration::from_millis(3);

/// Other followers may have heard from the leader a little later than this node did.
const MARGIN: Duration = Duration::from_millis(3);

/// A round of votes takes a few milliseconds.
const STAGGER: Duration = Duration::from_millis(8);
