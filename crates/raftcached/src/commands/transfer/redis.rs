//! A Redis or Valkey as a source of items.
//!
//! Redis has no cas uniques, so a digest of the value takes their place, and a listing reads every
//! item.

use endpoint::{BlockingConnection, OldItem};
use engine::Database;
use protocol::client::number;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::listing::{ListedItem, Stats, UnnamedCount};
use super::{Item, now};

/// Passes each string and each hash of the databases 0 to 15 to `take`, some perhaps twice.
pub(super) fn list(
    connection: &mut BlockingConnection,
    take: &mut dyn FnMut(ListedItem) -> anyhow::Result<()>,
) -> anyhow::Result<UnnamedCount> {
    let mut skipped = in_other_databases(&connection.redis_info("keyspace")?);
    for database in (0..connection.redis_databases().unwrap_or(0)).filter_map(Database::new) {
        let mut cursor = b"0".to_vec();
        loop {
            let (next, keys) = connection.redis_scan(database, &cursor)?;
            let named: Vec<_> = keys.iter().flatten().map(Vec::as_slice).collect();
            skipped += (keys.len() - named.len()) as u64;
            let mut listed = Vec::new();
            connection.redis_read(&named, &mut |key, old| match old.map(|old| item(key, old)) {
                Some(Some(Item { key, ends_at, value, cas, .. })) => {
                    listed.push(ListedItem { key, len: value.len(), ends_at, cas });
                }
                Some(None) => skipped += 1,
                None => {}
            })?;
            listed.into_iter().try_for_each(&mut *take)?;
            cursor = next;
            if cursor == b"0" {
                break;
            }
        }
    }
    Ok(skipped)
}

/// The number of keys in databases above 15, by the lines `dbN:keys=COUNT,...` of `INFO`.
fn in_other_databases(info: &str) -> u64 {
    let count = |line: &str| {
        let (database, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
        let is_ours = database.parse().ok().and_then(Database::new).is_some();
        number(rest.split(',').next()?.as_bytes()).filter(|_| !is_ours)
    };
    info.lines().filter_map(count).sum()
}

/// The items under these keys, as they are now.
pub(super) fn read(
    connection: &mut BlockingConnection,
    keys: &[&[u8]],
) -> std::io::Result<Vec<Option<Item>>> {
    let mut items = Vec::new();
    connection.redis_read(keys, &mut |key, old| items.push(old.and_then(|old| item(key, old))))?;
    Ok(items)
}

pub(super) fn stats(connection: &mut BlockingConnection) -> std::io::Result<Stats> {
    let info = connection.redis_info("stats")? + &connection.redis_info("commandstats")?;
    let sum = |prefixes: &[&str]| {
        let rests = info.lines().flat_map(|line| prefixes.iter().map(|it| line.strip_prefix(it)));
        rests.flatten().filter_map(|rest| number(rest.split(',').next()?.as_bytes())).sum()
    };
    let evictions: u64 = sum(&["evicted_keys:"]);
    let flushes = ["cmdstat_flushall:calls=", "cmdstat_flushdb:calls=", "cmdstat_swapdb:calls="];
    // A flush of Redis has no delay, so it concerns only the round in which it happens.
    Ok(Stats { time: now(), evictions, removals: evictions + sum(&flushes), flushes: 0 })
}

fn item(key: &[u8], old: OldItem) -> Option<Item> {
    // Rounded up, so that no session ends early.
    let ends_at = old.ttl().map(|left| now().saturating_add(left.as_secs() + 1));
    let (flags, value) = (old.flags, old.value?);
    let cas = xxh3_64_with_seed(&value, flags.into()).max(1);
    Some(Item { key: key.to_vec(), flags, ends_at, value, cas })
}

/// Why keys were left out.
pub(super) const SKIPPED: &str = "keys that are too long or in databases above 15, and values that are neither strings nor hashes";
/// Two readings of one deadline differ by up to this many seconds.
pub(super) const JITTER_S: u64 = 1;
