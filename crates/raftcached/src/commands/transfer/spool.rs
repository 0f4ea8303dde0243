//! Keeps a listing in a file without a name, so that a backup's memory does not grow with the cache.
//!
//! ```text
//! for each item: len u64, ends_at u64 (0 is never), key_len u64, key
//! ```

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek as _, Write as _};
use std::path::Path;

use anyhow::Context as _;

use super::file::directory_of;
use super::listing::ListedItem;

pub(super) struct Spool {
    file: BufWriter<File>,
    count: usize,
}

impl Spool {
    /// Uses the directory of `backup`, because the one for temporary files may be in memory.
    pub(super) fn beside(backup: &Path) -> anyhow::Result<Self> {
        let file = tempfile::tempfile_in(directory_of(backup)).context(FAILED)?;
        Ok(Self { file: BufWriter::new(file), count: 0 })
    }

    pub(super) fn push(&mut self, item: &ListedItem) -> anyhow::Result<()> {
        let numbers = [item.len as u64, item.ends_at.unwrap_or(0), item.key.len() as u64];
        self.count += 1;
        let numbers = numbers.map(u64::to_le_bytes);
        self.file.write_all(&[numbers.as_flattened(), &item.key].concat()).context(FAILED)
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    /// Passes all items to `take`, `count` at a time, without their cas uniques.
    pub(super) fn for_each_chunk(
        self,
        count: usize,
        mut take: impl FnMut(&[ListedItem]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut file = self.file.into_inner().context(FAILED)?;
        file.rewind().context(FAILED)?;
        let mut file = BufReader::new(file);
        for first in (0..self.count).step_by(count) {
            let items = (first..self.count.min(first + count)).map(|_| read_item(&mut file));
            take(&items.collect::<io::Result<Vec<_>>>().context(FAILED)?)?;
        }
        Ok(())
    }
}

fn read_item(file: &mut impl Read) -> io::Result<ListedItem> {
    let mut numbers = [[0; 8]; 3];
    file.read_exact(numbers.as_flattened_mut())?;
    let [len, ends_at, key_len] = numbers.map(u64::from_le_bytes);
    let mut key = Vec::new();
    file.take(key_len).read_to_end(&mut key)?;
    let (len, ends_at) =
        (len.try_into().unwrap_or(usize::MAX), Some(ends_at).filter(|at| *at != 0));
    Ok(ListedItem { key, len, ends_at, cas: 0 })
}

const FAILED: &str = "cannot keep the list of keys in a temporary file beside the backup";
