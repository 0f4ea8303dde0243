//! Publishes the read lease, and whether a quorum is known.
//!
//! While a leader moves messages of 64 KiB or more, it accepts replies up to 500 ms late as proof
//! of a quorum, and delays writes instead of refusing them.

use std::time::Duration;

use consensus::raft::replica::Replica;
use consensus::raft::view::RaftView;
use tokio::time::Instant;

/// Updates the lease and the quorum from `view`, taken at `now`. Returns the time of the last
/// proof that the leader of `view` is followed.
pub(super) fn renew(replica: &Replica, view: &RaftView, now: Instant) -> Option<Instant> {
    let Replica { leading, patience, contact, timing, .. } = replica;
    match replica.confirmed_at(view, now) {
        Some(confirmed) => {
            replica.clock.settle(confirmed);
            let granted = replica.granted_lease(view, timing.lease);
            leading.lease.renew(confirmed, read_lease(granted));
            let queue = if leading.streams.is_loaded() { timing.proof() } else { Duration::ZERO };
            if now < confirmed + timing.lease + queue + patience.round_trip() {
                contact.confirm_quorum();
            }
            Some(confirmed)
        }
        None => {
            leading.lease.end();
            let is_led = view.leader().is_some_and(|leader| leader != view.id());
            if is_led && contact.heard().elapsed() < timing.leader_gone() {
                contact.confirm_quorum();
            }
            contact.last_append().filter(|_| is_led)
        }
    }
}

/// How long the leader itself trusts a confirmation: shorter than the granted lease, so that clocks
/// may drift apart by two fifths within one lease.
fn read_lease(granted: Duration) -> Duration {
    granted * 3 / 5
}
