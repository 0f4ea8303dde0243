//! The leader's side of a read barrier: a proof that it still leads, and the index that a reader
//! must wait for.
//!
//! A read must see all acknowledged writes, and also every write that an earlier read has seen. A
//! follower may apply a committed entry sooner than the leader, before it is acknowledged.

use canary::Canary;
use engine::UnixMillis;
use tokio::time::{Instant, sleep};
use transport::forward::message::Proof;

use crate::lead::Lead;

impl Lead {
    /// The time at which expiry is judged, if this node's copy may answer reads at once.
    #[inline]
    pub fn read_now(&self) -> Option<UnixMillis> {
        self.replica.leading.quiet.end();
        let at = self.stamps.read_time()?;
        let is_current = self.announced() <= self.replica.applied.index();
        (is_current && self.replica.leading.lease.allows_reads()).then_some(at)
    }

    /// The last entry that a reader on any replica may have seen.
    fn read_index(&self) -> u64 {
        self.announced().max(self.replica.applied.visible())
    }

    #[inline]
    fn announced(&self) -> u64 {
        if Canary::FollowerAheadIgnored.is_planted() { 0 } else { self.replica.leading.announced() }
    }

    /// Returns a proof without waiting if the lease is valid, which is the usual case.
    pub(crate) fn prove_by_lease(&self) -> Option<Proof> {
        // The order matters. Batches stamped before `at` are applied or have failed. The read
        // index covers all writes acknowledged here. A valid lease then shows that no other leader
        // has acknowledged a write since.
        let at = self.stamps.read_time()?;
        let proof = Proof { index: self.read_index(), at };
        self.replica.leading.lease.allows_reads().then_some(proof)
    }

    /// The proof, or `None` if this node cannot give it now.
    pub(crate) async fn prove(&self) -> Option<Proof> {
        if let Some(proof) = self.prove_by_lease() {
            return Some(proof);
        }
        tokio::select! {
            proof = self.prove_by_quorum() => proof,
            () = self.deposed() => None,
            () = sleep(self.replica.timing.proof()) => None,
        }
    }

    /// Resolves when this node does not lead: no follower confirms it any more, and readers ask the
    /// next leader.
    async fn deposed(&self) {
        let mut changes = self.replica.watch();
        while self.replica.view().leads() {
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Asks the followers whether this node still leads.
    async fn prove_by_quorum(&self) -> Option<Proof> {
        let at = self.stamps.settled_time().await;
        // Checks that an entry of this term is applied, and so all writes that earlier leaders have
        // acknowledged.
        self.replica.confirmed_at(&self.replica.view(), Instant::now())?;
        let (index, asked_at) = (self.read_index(), Instant::now());
        self.replica.send_heartbeat().await.ok()?;
        loop {
            let changed = self.replica.leading.confirmations.changed();
            tokio::pin!(changed);
            changed.as_mut().enable();
            let confirmed = self.replica.confirmed_at(&self.replica.view(), Instant::now())?;
            // A voter that is alone confirms itself at once.
            if asked_at <= confirmed {
                // The replies may have shown that the clock had jumped ahead.
                return Some(Proof { index, at: at.min(self.replica.clock.now()) });
            }
            changed.await;
        }
    }
}
