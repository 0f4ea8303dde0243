//! Listed items, filters and statistics, in one form for memcached and Redis.

use std::collections::BTreeMap;

use engine::Database;

/// An item as a listing names it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ListedItem {
    pub(super) key: Vec<u8>,
    /// Bytes that the item takes in the server; 0 if the server does not tell.
    pub(super) len: usize,
    /// The deadline in seconds since 1970, by the server's clock, which can be wrong; `None` is
    /// never, and all that a Redis lists.
    pub(super) ends_at: Option<u64>,
    /// The cas unique; 0 if the server has none.
    pub(super) cas: u64,
    /// memcached's slab class.
    pub(super) class: u8,
    /// The time since the last use. It is asked for only where a read would reset it.
    pub(super) idle_s: Option<u64>,
}

/// The keys that are copied. The default admits all.
#[derive(Debug, Clone, Default, clap::Args)]
pub(super) struct Filter {
    /// Copy only this Redis database; may be repeated [default: all]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u8).range(..16))]
    pub(super) database: Vec<u8>,

    /// Copy only keys that begin with this literal text; may be repeated [default: all]
    #[arg(long, value_name = "TEXT")]
    pub(super) prefix: Vec<String>,
}

impl Filter {
    pub(super) fn has_database(&self, number: u64) -> bool {
        self.database.is_empty() || self.database.iter().any(|it| u64::from(*it) == number)
    }

    /// Whether the filter admits a key as the clients of its database know it.
    pub(super) fn has_name(&self, name: &[u8]) -> bool {
        self.prefix.is_empty() || self.prefix.iter().any(|it| name.starts_with(it.as_bytes()))
    }

    pub(super) fn has_key(&self, key: &[u8]) -> bool {
        self.admits_all() || {
            let (database, name) = Database::split(key);
            self.has_database(database.number().into()) && self.has_name(name)
        }
    }

    pub(super) fn admits_all(&self) -> bool {
        self.database.is_empty() && self.prefix.is_empty()
    }
}

/// The items that a source has not given, by cause. Their number is `None` if it is unknown.
#[derive(Debug, Default)]
pub(super) struct Gaps(BTreeMap<&'static str, Option<u64>>);

impl Gaps {
    pub(super) fn add(&mut self, cause: &'static str, count: u64) {
        if count != 0 {
            let sum = self.0.entry(cause).or_insert(Some(0));
            *sum = sum.map(|sum| sum.saturating_add(count));
        }
    }

    pub(super) fn add_unknown(&mut self, cause: &'static str) {
        self.0.insert(cause, None);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// One line for each cause. `done` is a word such as "saved".
    pub(super) fn lines(&self, done: &str) -> Vec<String> {
        let line = |(cause, count): (_, &Option<u64>)| match count {
            Some(count) => format!("{count} items not {done}: {cause}"),
            None => format!("items may be missing: {cause}"),
        };
        self.0.iter().map(line).collect()
    }
}

/// The figures of a server at one moment. Those that it does not tell are `None` or 0.
#[derive(Debug, Clone, Default)]
pub(super) struct Stats {
    /// Seconds since 1970, by the server's clock.
    pub(super) time: u64,
    /// Changes when a restart or a failover may have replaced the items.
    pub(super) instance: Option<String>,
    /// Whether items can be evicted elsewhere: by a replica's primary, or by a node's other shards.
    pub(super) hides_evictions: bool,
    /// Whether the server is a raftcached with several shards.
    pub(super) is_sharded: bool,
    /// The bytes of all requests. The figure falls when the statistics are reset.
    pub(super) traffic: u64,
    pub(super) evictions: Option<u64>,
    /// memcached's evictions in each slab class that has items.
    pub(super) class_evictions: BTreeMap<u8, u64>,
    /// The live items that memcached has dropped to move memory between classes.
    pub(super) displaced: u64,
    /// `None` if a flush can take effect without a change of this figure.
    pub(super) flushes: Option<u64>,
    pub(super) item_count: u64,
    /// The memory in use and its limit, in bytes.
    pub(super) used: u64,
    pub(super) limit: u64,
}

impl Stats {
    pub(super) fn evictions_since(&self, before: &Self) -> u64 {
        self.evictions.zip(before.evictions).map_or(0, |(now, then)| now.saturating_sub(then))
    }

    /// Whether the server evicts, or may soon.
    pub(super) fn is_full(&self) -> bool {
        self.limit != 0 && (self.limit / 10 * 9 < self.used || Some(0) < self.evictions)
    }
}

/// The named values of a reply to `stats` or `INFO`.
#[derive(Debug, Default)]
pub(super) struct Figures(pub(super) BTreeMap<String, String>);

impl Figures {
    /// Adds a line with a name and a value. Control bytes are escaped, because values are printed.
    pub(super) fn add(&mut self, line: &[u8], separator: char) {
        if let Some((name, value)) = line.escape_ascii().to_string().split_once(separator) {
            self.0.insert(name.to_owned(), value.to_owned());
        }
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The value, or the first number of a list such as `keys=3,expires=0`.
    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.text(name)?.split(',').next()?.rsplit('=').next()?.parse().ok()
    }
}
