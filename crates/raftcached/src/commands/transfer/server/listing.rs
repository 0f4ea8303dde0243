//! The listing of a memcached, a node or an agent.
//!
//! Source: `doc/protocol.txt` of memcached, `lru_crawler metadump`, and its release notes.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use protocol::client::{Dialect, number};
use xxhash_rust::xxh3::xxh3_128;

use super::{Server, UNNAMED};
use crate::commands::transfer::listing::{Filter, Gaps, ListedItem};
use crate::commands::transfer::{is_marker, now};

impl Server {
    /// The limits of this server as a source.
    pub(in crate::commands::transfer) fn warnings(&self) -> Vec<&'static str> {
        let all = [(self.dialect == Dialect::Classic, TOUCHES), (self.lists_by_lru(), BY_LRU)];
        all.into_iter().filter_map(|(applies, warning)| applies.then_some(warning)).collect()
    }

    /// Whether the server cannot walk its hash table, in which a use does not move an item.
    fn lists_by_lru(&self) -> bool {
        self.dialect == Dialect::Classic || matches!(self.version[..], [1, 6, ..9])
    }

    /// Passes each item within `filter` to `take`.
    pub(in crate::commands::transfer) fn list(
        &mut self,
        filter: &Filter,
        mut take: impl FnMut(ListedItem) -> anyhow::Result<()>,
    ) -> anyhow::Result<Gaps> {
        if let Some(defect) = defect_of(&self.version) {
            bail!("{} {defect}: {WITHOUT_LIST}", self.name);
        }
        if self.dialect == Dialect::Classic {
            self.ahead_s = now().cast_signed() - self.stats()?.time.cast_signed();
        }
        // A walk of the LRU lists misses the items that clients move meanwhile. Users are switched
        // after the first listing, and a backup has no other, so that one joins several walks.
        let is_first = !std::mem::replace(&mut self.has_listed, true);
        let walk_count = if is_first && self.lists_by_lru() { FIRST_WALKS } else { 1 };
        let (mut gaps, mut seen, dialect) = (Gaps::default(), HashSet::new(), self.dialect);
        for _ in 0..walk_count {
            self.walk(|item| {
                let is_wanted = filter.has_key(&item.key) && !is_marker(&item.key);
                if !is_wanted || walk_count != 1 && !seen.insert(xxh3_128(&item.key)) {
                    return Ok(());
                }
                if dialect.can_name(&item.key) {
                    return take(item);
                }
                gaps.add(UNNAMED, 1);
                Ok(())
            })?;
        }
        Ok(gaps)
    }

    fn walk(
        &mut self,
        mut take: impl FnMut(ListedItem) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let walk = if self.lists_by_lru() { "all" } else { "hash" };
        let list = format!("lru_crawler metadump {walk}\r\n");
        self.send(list.as_bytes())?;
        let began = Instant::now();
        loop {
            let line = self.line()?;
            let (address, shown) = (&self.link.address, line.escape_ascii());
            match line.as_slice() {
                b"OK" => {}
                b"END" => return Ok(()),
                // memcached makes one list at a time, and none while it grows its hash table.
                line if line.starts_with(b"BUSY") || line.starts_with(b"ERROR locked") => {
                    ensure!(began.elapsed() < BUSY_MAX, "{address} is too busy to list: {shown}");
                    std::thread::sleep(BUSY_PAUSE);
                    self.send(list.as_bytes())?;
                }
                line if line.starts_with(b"SERVER_ERROR") => {
                    bail!("{address} has failed to list all items: {shown}")
                }
                line => match listed_from(line) {
                    Some(item) => take(item)?,
                    None => {
                        let remedy = if self.is_raftcached { AS_OPERATOR } else { WITHOUT_LIST };
                        bail!("{address} does not list its items: {shown}; {remedy}")
                    }
                },
            }
        }
    }
}

/// The reason why a version of memcached gives no complete listing.
fn defect_of(version: &[u64]) -> Option<&'static str> {
    match version {
        [1, ..4, _] | [1, 4, ..31] => Some("cannot list its items"),
        // Before 1.4.34, a client that leaves during a listing also crashes the server.
        [1, 4, _] | [1, 5, ..=3] => Some("does not mark the end of a listing"),
        [1, 5, 5 | 6] => Some("leaves some items out of every listing"),
        _ => None,
    }
}

/// `key=<percent-encoded> exp=... la=... cas=N fetch=... cls=N size=N`.
fn listed_from(line: &[u8]) -> Option<ListedItem> {
    let mut words = line.split(|byte| *byte == b' ');
    let key = decoded(words.next()?.strip_prefix(b"key=")?)?;
    let mut listed = ListedItem { key, ..ListedItem::default() };
    for word in words {
        if let Some(cas) = word.strip_prefix(b"cas=") {
            listed.cas = number(cas)?;
        } else if let Some(len) = word.strip_prefix(b"size=") {
            listed.len = usize::try_from(number(len)?).ok()?;
        } else if let Some(class) = word.strip_prefix(b"cls=") {
            listed.class = number(class)?.try_into().ok()?;
        } else if let Some(ends_at) = word.strip_prefix(b"exp=") {
            // -1 is never.
            listed.ends_at = number(ends_at);
        }
    }
    Some(listed)
}

/// Decodes percent encoding.
pub(super) fn decoded(text: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(text.len());
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        out.push(match byte {
            b'%' => {
                let digits = [*bytes.next()?, *bytes.next()?];
                u8::from_str_radix(str::from_utf8(&digits).ok()?, 16).ok()?
            }
            byte => *byte,
        });
    }
    Some(out)
}

const FIRST_WALKS: usize = 3;
const WITHOUT_LIST: &str = "raftcached agent --move-from moves the items without a listing";
const AS_OPERATOR: &str = "run this with sudo on its machine, with --admin in place of its address";
const TOUCHES: &str =
    "the source lacks meta commands (memcached 1.6), so reads change its eviction order";
const BY_LRU: &str = "the source is older than memcached 1.6.9, so a listing can miss items that \
    are in constant use; import --follow finds them in a later round";
/// The time for which a memcached may be busy before it begins a listing.
const BUSY_MAX: Duration = Duration::from_secs(30);
const BUSY_PAUSE: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_a_listing() {
        let line = b"key=a%20b exp=1797851850 la=1797851750 cas=4 fetch=no cls=1 size=69";
        let want = ListedItem {
            key: b"a b".to_vec(),
            len: 69,
            ends_at: Some(1_797_851_850),
            cas: 4,
            class: 1,
            idle_s: None,
        };
        assert_eq!(listed_from(line), Some(want));
        assert_eq!(listed_from(b"ERROR"), None);
        assert_eq!(listed_from(b"key=a%2"), None);
        assert_eq!(listed_from(b"key=a exp=-1").and_then(|item| item.ends_at), None);
    }
}
