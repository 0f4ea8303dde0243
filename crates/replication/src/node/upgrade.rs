//! Finishes an upgrade by raising the state version.

use std::time::Duration;

use futures_util::future::BoxFuture;

use crate::duties::raise::raise;
use crate::facts::upgrade::UpgradeStep;
use crate::members::error::MemberError::{self, Refused, Undecided};
use crate::node::Node;

impl Node {
    /// Enables the features of the new version of the program. Works on any node. No member can go
    /// back to the old version afterwards, because the log then has an entry that only the new one
    /// can read.
    ///
    /// # Errors
    ///
    /// [`MemberError::Refused`] unless all members respond and have the new version.
    pub fn finish_upgrade(&self) -> BoxFuture<'_, Result<(), MemberError>> {
        Box::pin(async move {
            let node = self.clone();
            let finished = self.on_raft_thread(async move {
                node.facts().ask_members().await;
                let version = match node.facts().upgrade_step() {
                    Some(UpgradeStep::Finish(version)) => version,
                    Some(step) => {
                        return Err(Refused(format!(
                            "the upgrade cannot be finished: first {step}"
                        )));
                    }
                    None => return Err(Refused("there is no upgrade to finish".to_owned())),
                };
                let why = "the end of the upgrade was not confirmed in time: see raftcached status";
                let is_raised = raise(&node.client.parts.writer, version, RAISE_TIMEOUT).await;
                is_raised.then_some(()).ok_or_else(|| Undecided(why.to_owned()))
            });
            finished.await.unwrap_or(Err(MemberError::NoLeader))
        })
    }
}

const RAISE_TIMEOUT: Duration = Duration::from_millis(5000);
