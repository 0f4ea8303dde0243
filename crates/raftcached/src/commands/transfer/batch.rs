//! Bounds the requests that are sent before their replies are read.

/// The keys that a batch may still take.
#[derive(Debug, Clone, Copy)]
pub(super) struct Room {
    count: usize,
    /// The bytes of all keys together.
    keys_len: usize,
}

impl Room {
    /// Each batch waits for several round trips, so batches are large. Their requests must fit into
    /// the buffers of a socket, because a server stops reading while its replies are not read.
    pub(super) const BATCH: Self = Self { count: 2000, keys_len: 100_000 };
    /// The keys of one `ended`.
    pub(super) const ENDED: Self =
        Self { count: protocol::ENDED_KEYS_MAX, keys_len: protocol::ENDED_KEYS_LEN_MAX };

    pub(super) fn fits(self, key: &[u8]) -> bool {
        self.count != 0 && key.len() <= self.keys_len
    }

    pub(super) fn without(self, key: &[u8]) -> Self {
        Self {
            count: self.count.saturating_sub(1),
            keys_len: self.keys_len.saturating_sub(key.len()),
        }
    }

    /// Splits `all` into the longest parts whose keys fit.
    pub(super) fn split<T>(
        self,
        mut all: &[T],
        key: impl Fn(&T) -> &[u8],
    ) -> impl Iterator<Item = &[T]> {
        std::iter::from_fn(move || {
            let mut room = self;
            let fits = |key: &&[u8]| {
                let next = room.without(key);
                std::mem::replace(&mut room, next).fits(key)
            };
            all.split_off(..all.iter().map(&key).take_while(fits).count().max(1))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_bounded_and_complete() {
        let parts = |keys: &[&str]| {
            let parts = Room { count: 3, keys_len: 4 }.split(keys, |key| key.as_bytes());
            Vec::from_iter(parts.map(|part| part.join(" ")))
        };
        assert_eq!(parts(&["a", "b", "c", "d", "eee", "f"]), ["a b c", "d eee", "f"]);
        assert_eq!(parts(&["a", "too long", "b"]), ["a", "too long", "b"]);
        assert!(parts(&[]).is_empty());
    }
}
