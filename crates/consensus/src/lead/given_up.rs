//! Keeps batches out of the log that their sender has given up.
//!
//! An endpoint that has waited for too long tells its clients of an error and goes on under a new
//! epoch. The old batch may still be on its way: a kernel sends it again for minutes, also on a
//! connection that its program has closed. If it was applied after a later one, an old value would
//! take the place of one that was acknowledged.
//!
//! So a leader takes no batch of an epoch if it knows a newer one of the same sender: from the
//! state, which remembers its senders, or because it has handed such a batch to raft itself.
//!
//! Only the leader checks epochs and deadlines, so both hold as soon as it is upgraded.

use std::collections::BTreeMap;
use std::time::Duration;

use engine::Origin;
use parking_lot::Mutex;
use tokio::time::Instant;
use transport::forward::message::Verdict;
use transport::peer::member::ReplicaId;

/// The newest epoch of each sender that this leader has handed to raft.
#[derive(Debug, Default)]
pub(crate) struct GivenUp(Mutex<BTreeMap<ReplicaId, Newest>>);

#[derive(Debug)]
struct Newest {
    epoch: u64,
    /// Batches of that epoch which are about to be handed over.
    entering: usize,
    at: Instant,
}

/// A batch that is being handed to raft, until it is dropped.
pub(crate) struct Entering<'a> {
    given_up: &'a GivenUp,
    sender: ReplicaId,
}

impl GivenUp {
    /// Admits a batch of `origin` to the log. `applied` is the newest epoch of the same sender that
    /// was applied.
    ///
    /// # Errors
    ///
    /// The answer to a batch that must not get into the log, or not yet.
    pub(crate) fn enter(
        &self,
        origin: Origin,
        applied: Option<u64>,
    ) -> Result<Entering<'_>, Verdict> {
        let Origin { node: sender, epoch } = origin;
        let mut senders = self.0.lock();
        if SENDERS_MAX <= senders.len() && !senders.contains_key(&sender) {
            senders.retain(|_, newest| newest.at.elapsed() < REMEMBERED);
        }
        let at = Instant::now();
        let newest = senders.entry(sender).or_insert(Newest { epoch, entering: 0, at });
        if epoch < newest.epoch.max(applied.unwrap_or(0)) {
            return Err(Verdict::Forgotten);
        }
        if newest.epoch < epoch {
            if newest.entering != 0 {
                // Otherwise, the batch of the older epoch could be applied after this one.
                return Err(Verdict::Retry);
            }
            newest.epoch = epoch;
        }
        newest.entering += 1;
        newest.at = at;
        Ok(Entering { given_up: self, sender })
    }
}

impl Drop for Entering<'_> {
    fn drop(&mut self) {
        if let Some(newest) = self.given_up.0.lock().get_mut(&self.sender) {
            newest.entering -= 1;
        }
    }
}

/// From this many senders on, senders that were silent for `REMEMBERED` are forgotten. Their
/// batches were applied long ago, so the state knows their epochs.
const SENDERS_MAX: usize = 1024;
const REMEMBERED: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(epoch: u64) -> Origin {
        Origin { node: 7, epoch }
    }

    #[test]
    fn an_epoch_ends_with_the_next_one() {
        let given_up = GivenUp::default();
        let enter = |epoch, applied| given_up.enter(origin(epoch), applied);
        drop(enter(3, None));
        assert!(enter(3, Some(3)).is_ok(), "there may be many of one epoch");
        assert!(enter(4, Some(3)).is_ok());
        assert!(matches!(enter(3, Some(3)), Err(Verdict::Forgotten)), "handed over here");
        let successor = GivenUp::default();
        assert!(matches!(successor.enter(origin(3), Some(4)), Err(Verdict::Forgotten)), "applied");
        assert!(successor.enter(Origin { node: 8, epoch: 1 }, None).is_ok(), "another sender");
    }

    #[test]
    fn a_new_epoch_waits_for_what_is_being_handed_over() {
        let given_up = GivenUp::default();
        let older = given_up.enter(origin(3), None);
        assert!(matches!(given_up.enter(origin(4), None), Err(Verdict::Retry)));
        drop(older);
        assert!(given_up.enter(origin(4), None).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn senders_that_have_gone_are_forgotten() {
        let given_up = GivenUp::default();
        let enter = |node| drop(given_up.enter(Origin { node, epoch: 1 }, None));
        (0..SENDERS_MAX as u64).for_each(enter);
        tokio::time::advance(REMEMBERED).await;
        enter(u64::MAX);
        assert_eq!(given_up.0.lock().len(), 1);
    }
}
