//! The databases of the Redis port, which are prefixes of keys.

use crate::KEY_LEN_MAX;

/// One of 16 keyspaces. Database 0 has no prefix: it has every key that no other database has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Database(u8);

impl Database {
    /// The keyspace of memcached clients, in which each connection begins.
    pub const FIRST: Self = Self(0);

    /// The number of databases.
    pub const COUNT: usize = PREFIXES.len();

    /// A key that the Redis port refuses to write.
    pub const ABSENT_KEY: &'static [u8] = b"\0absent\0";

    /// `None` unless `number` is 0 to 15.
    pub fn new(number: u8) -> Option<Self> {
        (usize::from(number) < PREFIXES.len()).then_some(Self(number))
    }

    /// The number that `SELECT` takes.
    pub fn number(self) -> u8 {
        self.0
    }

    /// The database of an item's key, and the key as that database's clients know it.
    #[inline]
    pub fn split(stored: &[u8]) -> (Self, &[u8]) {
        if stored.starts_with(b"~db") {
            Self::split_prefixed(stored)
        } else {
            (Self::FIRST, stored)
        }
    }

    fn split_prefixed(stored: &[u8]) -> (Self, &[u8]) {
        let others = (0..).zip(PREFIXES).skip(1);
        let mut rests = others.filter_map(|(number, prefix)| {
            Some((Self(number), stored.strip_prefix(prefix.as_bytes())?))
        });
        rests.find(|(_, key)| !key.is_empty()).unwrap_or((Self::FIRST, stored))
    }

    /// The key of the item that clients of this database know as `key`.
    pub fn join(self, key: &[u8]) -> Vec<u8> {
        [self.prefix(), key].concat()
    }

    /// The longest key of this database's clients, in bytes.
    #[inline]
    pub fn key_len_max(self) -> usize {
        if self == Self::FIRST { KEY_LEN_MAX } else { KEY_LEN_MAX - self.prefix().len() }
    }

    /// Whether an item of this database can have `key`.
    #[inline]
    pub fn admits(self, key: &[u8]) -> bool {
        (1..=self.key_len_max()).contains(&key.len()) && key != Self::ABSENT_KEY
    }

    /// The key under which to look for `key`. One that no item can have gives an ordinary miss, as in
    /// Redis, because session stores make keys of whatever cookie arrives.
    #[inline]
    pub fn sought(self, key: &[u8]) -> &[u8] {
        if self.admits(key) { key } else { Self::ABSENT_KEY }
    }

    fn prefix(self) -> &'static [u8] {
        PREFIXES.get(usize::from(self.0)).map_or(&[], |prefix| prefix.as_bytes())
    }
}

/// Printable, so that `--reserve` can name them. They are part of the replicated state's meaning.
const PREFIXES: [&str; 16] = [
    "", "~db1~", "~db2~", "~db3~", "~db4~", "~db5~", "~db6~", "~db7~", "~db8~", "~db9~", "~db10~",
    "~db11~", "~db12~", "~db13~", "~db14~", "~db15~",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_is_in_one_database() {
        for database in (0..=u8::MAX).filter_map(Database::new) {
            let key = vec![b'k'; database.key_len_max()];
            assert_eq!(database.join(&key).len(), KEY_LEN_MAX);
            assert_eq!(Database::split(&database.join(&key)), (database, &key[..]));
        }
        for key in ["~db0~k", "~db16~k", "~db1~", "~db01~k", "db1~k"].map(str::as_bytes) {
            assert_eq!(Database::split(key), (Database::FIRST, key));
        }
    }
}
