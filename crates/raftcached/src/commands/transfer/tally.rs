//! The result of `restore` and `import`.

use std::time::Duration;

use super::server::Stored;

/// Counts of items, by what became of them.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) stored: u64,
    /// The cluster had another item under the key.
    pub(super) kept: u64,
    pub(super) expired: u64,
    pub(super) refused: u64,
    /// The cluster did not answer in time, or had no majority.
    pub(super) failed: u64,
    /// The key and the error of the first refused or failed item.
    pub(super) example: Option<String>,
    /// Items that the cluster evicted during the transfer.
    pub(super) evicted: u64,
    /// See [`super::server::Server::shortened`].
    pub(super) shortened: u64,
}

impl Tally {
    pub(super) fn count(&mut self, key: &[u8], stored: &Stored) {
        match stored {
            Stored::Done(_) => self.stored += 1,
            Stored::Kept => self.kept += 1,
            Stored::Refused(why) => {
                self.refused += 1;
                self.explain(key, why);
            }
            Stored::Failed(why) => {
                self.failed += 1;
                self.explain(key, why);
            }
        }
    }

    fn explain(&mut self, key: &[u8], why: &str) {
        self.example.get_or_insert_with(|| format!("{}: {why}", key.escape_ascii()));
    }

    /// The exit status: 1 if an item is missing.
    pub(super) fn status(&self) -> u8 {
        u8::from(0 < self.refused + self.failed + self.evicted)
    }

    pub(super) fn text(&self, done: &str, took: Duration) -> String {
        let Self { stored, kept, expired, refused, failed, evicted, shortened, .. } = self;
        let mut lines = vec![format!("{stored} items {done} in {:.1} s", took.as_secs_f64())];
        if 0 < *kept {
            lines.push(format!(
                "{kept} items left alone: the cluster already has items under their keys"
            ));
        }
        if 0 < *expired {
            lines.push(format!("{expired} items had expired"));
        }
        if 0 < *shortened {
            lines.push(format!(
                "{shortened} items will expire early, in January 2038: the server accepts no later date"
            ))
        }
        if let Some(example) = &self.example {
            let missing = refused + failed;
            lines.push(format!("{missing} items not stored, such as {example}"));
        }
        if 0 < *evicted {
            lines.push(format!(
                "{evicted} items evicted meanwhile: the memory of the nodes is too small (-m)"
            ));
        }
        lines.join("\n")
    }
}
