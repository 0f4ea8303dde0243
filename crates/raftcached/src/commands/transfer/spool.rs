//! Keeps a listing, in a file if memory must not grow with the cache, and yields each key once.
//!
//! ```text
//! for each item, as u64: len, ends_at (0 is never), class, idle_s, key_len; then the key
//! ```

use std::collections::{BTreeMap, HashSet};
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};

use anyhow::Context as _;
use xxhash_rust::xxh3::xxh3_128;

use super::disk::SYNC_LEN;
use super::listing::ListedItem;

pub(super) trait Storage: Read + Write + Seek {}
impl<T: Read + Write + Seek> Storage for T {}

pub(super) struct Spool {
    storage: BufWriter<Box<dyn Storage>>,
    /// The number of items and their bytes in the server, with repetitions.
    pub(super) count: usize,
    pub(super) len: u64,
    /// The number of items with each idle time, where that is known.
    pub(super) idle_counts: BTreeMap<u64, usize>,
    /// A Bloom filter of all keys, with one byte for each. A key's bits are in one word.
    filter: Vec<u64>,
    /// The hashes of the keys that the filter already had: all repeated keys, and about 1 % more.
    suspects: HashSet<u128>,
}

impl Spool {
    /// `expected` is about the number of items, or 0 if that is unknown.
    pub(super) fn new(storage: impl Storage + 'static, expected: u64) -> Self {
        let words = usize::try_from(expected / 8).unwrap_or(usize::MAX);
        Self {
            storage: BufWriter::with_capacity(SYNC_LEN, Box::new(storage)),
            count: 0,
            len: 0,
            idle_counts: BTreeMap::new(),
            filter: vec![0; words.clamp(FILTER_WORDS_MIN, FILTER_WORDS_MAX)],
            suspects: HashSet::new(),
        }
    }

    pub(super) fn push(&mut self, item: &ListedItem) -> anyhow::Result<()> {
        let hash = xxh3_128(&item.key);
        let bits = 1 << (hash & 63) | 1 << (hash >> 6 & 63) | 1 << (hash >> 12 & 63);
        let index = (hash >> 96) as usize % self.filter.len();
        if let Some(word) = self.filter.get_mut(index)
            && std::mem::replace(word, *word | bits) & bits == bits
        {
            self.suspects.insert(hash);
        }
        self.count += 1;
        self.len = self.len.saturating_add(item.len as u64);
        if let Some(idle_s) = item.idle_s {
            *self.idle_counts.entry(idle_s).or_default() += 1;
        }
        let (ends_at, idle_s) = (item.ends_at.unwrap_or(0), item.idle_s.unwrap_or(u64::MAX));
        let numbers = [item.len as u64, ends_at, item.class.into(), idle_s, item.key.len() as u64];
        self.storage.write_all(numbers.map(u64::to_le_bytes).as_flattened()).context(FAILED)?;
        self.storage.write_all(&item.key).context(FAILED)
    }

    /// Passes the first item of each key to `take`, without its cas unique.
    pub(super) fn for_each(
        &mut self,
        mut take: impl FnMut(ListedItem) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        self.storage.rewind().context(FAILED)?;
        let (mut storage, mut taken) = (BufReader::new(self.storage.get_mut()), HashSet::new());
        for _ in 0..self.count {
            let item = read_item(&mut storage).context(FAILED)?;
            let hash = xxh3_128(&item.key);
            if !self.suspects.contains(&hash) || taken.insert(hash) {
                take(item)?;
            }
        }
        Ok(())
    }
}

fn read_item(storage: &mut impl Read) -> io::Result<ListedItem> {
    let mut numbers = [[0; 8]; 5];
    storage.read_exact(numbers.as_flattened_mut())?;
    let [len, ends_at, class, idle_s, key_len] = numbers.map(u64::from_le_bytes);
    let mut key = vec![0; u16::try_from(key_len).map_err(io::Error::other)?.into()];
    storage.read_exact(&mut key)?;
    Ok(ListedItem {
        key,
        len: len.try_into().unwrap_or(usize::MAX),
        ends_at: (ends_at != 0).then_some(ends_at),
        cas: 0,
        class: class.try_into().unwrap_or(0),
        idle_s: (idle_s != u64::MAX).then_some(idle_s),
    })
}

const FAILED: &str = "cannot keep the list of keys in a temporary file";
const FILTER_WORDS_MIN: usize = 1 << 17;
const FILTER_WORDS_MAX: usize = 1 << 27;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_comes_once_even_from_a_saturated_filter() {
        let item =
            |len: usize| ListedItem { key: len.to_string().into(), len, ..Default::default() };
        for words in [1, FILTER_WORDS_MIN] {
            let mut spool = Spool::new(io::Cursor::new(Vec::new()), 0);
            spool.filter.truncate(words);
            (0..600).chain(300..900).for_each(|number| spool.push(&item(number)).unwrap());
            let mut wanted = (0..900).map(item);
            spool
                .for_each(|it| (wanted.next() == Some(it)).then_some(()).context("other"))
                .unwrap();
            assert_eq!(wanted.next(), None);
        }
    }
}
