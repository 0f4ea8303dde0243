//! Counts requests for each prefix of keys, for `stats detail`.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

/// Counters per prefix, the part of a key before the first delimiter (`-D`).
///
/// Counting is off without `-D` or `stats detail on`. All threads share one lock, because the
/// counters are meant for short inspections. memcached's table grows without bound; this table
/// takes no new prefixes beyond [`PREFIX_COUNT_MAX`].
#[derive(Debug)]
pub(crate) struct Prefixes {
    delimiter: u8,
    on: AtomicBool,
    counts: Mutex<HashMap<Box<[u8]>, Counts>>,
}

#[derive(Debug, Default, Clone, Copy)]
struct Counts {
    gets: u64,
    hits: u64,
    sets: u64,
    deletes: u64,
}

/// The kind of a request for a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PrefixEvent {
    Delete,
    Hit,
    Miss,
    Set,
}

impl Prefixes {
    pub(crate) fn new(delimiter: u8, on: bool) -> Self {
        Self { delimiter, on: AtomicBool::new(on), counts: Mutex::default() }
    }

    pub(crate) fn is_on(&self) -> bool {
        self.on.load(Ordering::Relaxed)
    }

    /// Starts or stops counting; the counts are kept.
    pub(crate) fn turn(&self, on: bool) {
        self.on.store(on, Ordering::Relaxed);
    }

    pub(crate) fn clear(&self) {
        self.counts.lock().clear();
    }

    /// Counts one request, if counting is on and the key has a prefix.
    pub(crate) fn count(&self, key: &[u8], asked: PrefixEvent) {
        if !self.is_on() {
            return;
        }
        let Some(len) = key.iter().position(|byte| *byte == self.delimiter) else { return };
        let prefix = key.get(..len).unwrap_or_default();
        let mut counts = self.counts.lock();
        let is_full = PREFIX_COUNT_MAX <= counts.len();
        let count = match counts.get_mut(prefix) {
            Some(count) => count,
            None if is_full => return,
            None => counts.entry(prefix.into()).or_default(),
        };
        match asked {
            PrefixEvent::Delete => count.deletes += 1,
            PrefixEvent::Hit => (count.gets, count.hits) = (count.gets + 1, count.hits + 1),
            PrefixEvent::Miss => count.gets += 1,
            PrefixEvent::Set => count.sets += 1,
        }
    }

    /// The lines of `stats detail dump`, without `END`.
    ///
    /// Unprintable bytes are sent as `%XX`, because a key from the binary protocol may contain line
    /// ends, with which a client could forge lines.
    pub(crate) fn dump(&self) -> String {
        let mut text = String::new();
        for (prefix, count) in &*self.counts.lock() {
            let Counts { gets, hits, sets, deletes } = count;
            text.push_str("PREFIX ");
            for byte in prefix {
                // Writing to a string does not fail.
                let _ = if byte.is_ascii_graphic() && *byte != b'%' {
                    write!(text, "{}", char::from(*byte))
                } else {
                    write!(text, "%{byte:02X}")
                };
            }
            let _ = write!(text, " get {gets} hit {hits} set {sets} del {deletes}\r\n");
        }
        text
    }
}

/// Limits the table to about half a megabyte.
const PREFIX_COUNT_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_by_prefix_while_it_is_on() {
        let prefixes = Prefixes::new(b':', false);
        prefixes.count(b"foo:1", PrefixEvent::Set);
        assert_eq!(prefixes.dump(), "");
        prefixes.turn(true);
        prefixes.count(b"foo:1", PrefixEvent::Set);
        prefixes.count(b"foo:1", PrefixEvent::Hit);
        prefixes.count(b"foo:2", PrefixEvent::Miss);
        prefixes.count(b"foo:2:3", PrefixEvent::Delete);
        prefixes.count(b"foo", PrefixEvent::Set);
        assert_eq!(prefixes.dump(), "PREFIX foo get 2 hit 1 set 1 del 1\r\n");
        prefixes.turn(false);
        prefixes.count(b"foo:1", PrefixEvent::Set);
        assert_eq!(prefixes.dump(), "PREFIX foo get 2 hit 1 set 1 del 1\r\n");
        prefixes.clear();
        assert_eq!(prefixes.dump(), "");
    }

    #[test]
    fn no_prefix_can_forge_a_line_and_there_are_not_too_many() {
        let prefixes = Prefixes::new(b'|', true);
        prefixes.count(b"a\r\nb %|x", PrefixEvent::Miss);
        assert_eq!(prefixes.dump(), "PREFIX a%0D%0Ab%20%25 get 1 hit 0 set 0 del 0\r\n");
        for number in 0..2 * PREFIX_COUNT_MAX {
            prefixes.count(format!("{number}|").as_bytes(), PrefixEvent::Set);
        }
        assert_eq!(prefixes.dump().lines().count(), PREFIX_COUNT_MAX);
    }
}
