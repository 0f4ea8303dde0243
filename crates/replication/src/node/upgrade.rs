//! Finishes an upgrade by raising the state version.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::members::error::MemberError;
use crate::node::Node;
use crate::status::upgrade::UpgradeStep;

impl Node {
    /// Enables the features of the new version of the program. Works on any node. No member can go
    /// back to the old version afterwards, because the log then has an entry that only the new one
    /// can read.
    ///
    /// # Errors
    ///
    /// [`MemberError::Refused`] unless all members respond and have the new version.
    pub async fn finish_upgrade(&self) -> Result<(), MemberError> {
        let node = self.clone();
        let finished = self.on_raft_thread(async move {
            node.reporter().ask_members().await;
            match node.reporter().upgrade_step() {
                Some(UpgradeStep::Finish(version)) => node.raise_state_version(version).await,
                Some(step) => Err(MemberError::Refused(format!(
                    "the upgrade cannot be finished: first {step}"
                ))),
                None => Err(MemberError::Refused("there is no upgrade to finish".to_owned())),
            }
        });
        finished.await.unwrap_or(Err(MemberError::NoLeader))
    }

    /// Writes empty batches of `version` until this node has applied one.
    async fn raise_state_version(&self, version: u8) -> Result<(), MemberError> {
        let writer = &self.client.parts.writer;
        let raised = timeout(RAISE_TIMEOUT, async {
            while writer.reader.state_version() < version {
                let _ = writer.batcher.raise_version(version).wait().await;
                sleep(LOOK_AGAIN).await;
            }
        });
        raised.await.map_err(|_| {
            let why = "the end of the upgrade was not confirmed in time: see raftcached status";
            MemberError::Undecided(why.to_owned())
        })?;
        tracing::info!(target: "details", state_version = version, "the state version is raised");
        Ok(())
    }
}

const RAISE_TIMEOUT: Duration = Duration::from_millis(5000);
const LOOK_AGAIN: Duration = Duration::from_millis(20);
