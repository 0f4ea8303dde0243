//! The cluster that `import` and `delete` write to, through its restarts and failovers.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};

use crate::commands::transfer::Item;
use crate::commands::transfer::access::Access;
use crate::commands::transfer::batch::Room;
use crate::commands::transfer::server::{Condition, Server, Stored};

pub(super) struct Cluster {
    pub(super) server: Server,
    access: Access,
}

/// Marks an error that a new connection to the source would not mend.
#[derive(Debug, thiserror::Error)]
#[error("cannot write to the cluster")]
pub(super) struct ClusterFailure;

impl Cluster {
    pub(super) fn open(access: Access) -> anyhow::Result<Self> {
        Ok(Self { server: Server::open_target(&access)?, access })
    }

    /// The deadline and the cas unique under each of any number of keys.
    pub(super) fn look(&mut self, keys: &[&[u8]]) -> anyhow::Result<Vec<Option<Item>>> {
        let mut found = Vec::new();
        for keys in Room::BATCH.split(keys, |key| key) {
            found.extend(self.retry(|server| server.look(keys))?);
        }
        Ok(found)
    }

    /// Repeats each write until its outcome is known.
    pub(super) fn write(&mut self, writes: &[(&Item, Condition)]) -> anyhow::Result<Vec<Stored>> {
        let mut outcomes = vec![Stored::Failed(String::new()); writes.len()];
        let is_open = |outcome: &Stored| matches!(outcome, Stored::Failed(_));
        self.retry(|server| {
            let open = writes.iter().copied().zip(&mut outcomes).filter(|(_, it)| is_open(it));
            let (writes, slots): (Vec<_>, Vec<_>) = open.unzip();
            slots.into_iter().zip(server.write(&writes)?).for_each(|(slot, it)| *slot = it);
            match outcomes.iter().find(|it| is_open(it)) {
                Some(Stored::Failed(why)) => bail!("{} replies: {why}", server.name),
                _ => Ok(()),
            }
        })?;
        Ok(outcomes)
    }

    /// Runs `work`, and reconnects and retries for up to [`AWAY_MAX`]. An import repeats no write,
    /// because its writes are conditional.
    pub(super) fn retry<T>(
        &mut self,
        mut work: impl FnMut(&mut Server) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let (began, mut outcome) = (Instant::now(), work(&mut self.server));
        while outcome.is_err() && began.elapsed() < AWAY_MAX {
            std::thread::sleep(RETRY_EVERY);
            // The old connection is never used again, because it may have unread replies.
            outcome = Server::open_target(&self.access).and_then(|mut server| {
                server.shortened = self.server.shortened;
                self.server = server;
                work(&mut self.server)
            });
        }
        outcome.context(ClusterFailure)
    }
}

const RETRY_EVERY: Duration = Duration::from_millis(100);
const AWAY_MAX: Duration = Duration::from_secs(60);
