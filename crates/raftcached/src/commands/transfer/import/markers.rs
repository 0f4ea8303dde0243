//! Notices that the target has lost the copies, by an item of the import's own in each database.
//!
//! The copies themselves prove nothing, because users delete and recreate them. Nor do the figures
//! of an endpoint, which counts only the flushes of its own clients.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};

use engine::Database;

use crate::commands::transfer::cluster::Cluster;
use crate::commands::transfer::reader::Batch;
use crate::commands::transfer::server::{Condition, Server, Stored};
use crate::commands::transfer::{Item, MARKER_PREFIX, now};
use crate::streams::print_error;

#[derive(Default)]
pub(super) struct Markers {
    placed: BTreeMap<Database, Marker>,
    /// A line of the report for each database that has lost its marker.
    pub(super) losses: BTreeMap<Database, String>,
    checked_at: u64,
}

struct Marker {
    key: Vec<u8>,
    /// The cluster's evictions when the marker was placed.
    evictions: Option<u64>,
}

impl Markers {
    /// Marks the databases of a batch before it is stored, and checks the markers every second.
    pub(super) fn cover(&mut self, batch: &Batch, cluster: &mut Cluster) -> anyhow::Result<()> {
        let databases = batch.iter().map(|(_, item)| Database::split(&item.key).0);
        let is_new = |it: &Database| !self.placed.contains_key(it) && !self.losses.contains_key(it);
        for database in databases.filter(is_new).collect::<BTreeSet<_>>() {
            let name = format!("{MARKER_PREFIX}{:016x}", RandomState::new().hash_one(()));
            let (key, ends_at) = (database.join(name.as_bytes()), Some(now() + TTL_S));
            let item = Item { key, flags: 0, ends_at, value: Vec::new(), cas: 0 };
            let evictions = cluster.retry(Server::stats)?.evictions;
            // A cluster that refuses the marker is full, and refuses the copies too.
            let stored = cluster.write(&[(&item, Condition::Absent)])?;
            if matches!(stored.first(), Some(Stored::Done(_) | Stored::Kept)) {
                self.placed.insert(database, Marker { key: item.key, evictions });
            }
        }
        if self.checked_at == now() { Ok(()) } else { self.check(cluster) }
    }

    /// Renews the markers, and warns of each one that is gone.
    pub(super) fn check(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        for (database, Marker { key, evictions }) in &self.placed {
            if cluster.retry(|server| server.touch(key, TTL_S))? {
                continue;
            }
            let has_evicted = *evictions < cluster.retry(Server::stats)?.evictions;
            let other = if has_evicted { "evicts items" } else { "has formed anew" };
            let loss = format!(
                "copies are missing: database {} was flushed, or the cluster {other}; to copy \
                 them, run the import again",
                database.number()
            );
            print_error(format_args!("warning: {loss}"));
            self.losses.insert(*database, loss);
        }
        self.placed.retain(|database, _| !self.losses.contains_key(database));
        self.checked_at = now();
        Ok(())
    }

    /// Tries once to delete the markers, which otherwise expire.
    pub(super) fn remove(&self, server: &mut Server) {
        let keys: Vec<_> = self.placed.values().map(|it| (&it.key[..], None)).collect();
        let _ = server.delete(&keys);
    }
}

const TTL_S: u64 = 24 * 3600;
