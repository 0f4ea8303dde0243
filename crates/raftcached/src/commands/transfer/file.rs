//! The file of `raftcached backup`.
//!
//! # Format, version 1
//!
//! Numbers are little-endian.
//!
//! ```text
//! "raftcached items" and the version, u8
//! for each item: 1 u8, flags u32, ends_at u64 (seconds since 1970, 0 is never), key_len u8,
//!                value_len u32, key, value
//! 0 u8, how many items u64, xxh3 of all before this number u64
//! ```

use std::fs::File;
use std::io::{BufReader, BufWriter, Read, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use tempfile::NamedTempFile;
use xxhash_rust::xxh3::Xxh3Default;

use super::Item;

/// Writes a file that has its name only when it is complete.
pub(super) struct Writer {
    file: BufWriter<NamedTempFile>,
    path: PathBuf,
    replaces: bool,
    hash: Xxh3Default,
    count: u64,
}

impl Writer {
    /// Creates a file with access for its owner alone. With `replaces`, an existing file stays
    /// until the new one is complete.
    pub(super) fn create(path: &Path, replaces: bool) -> anyhow::Result<Self> {
        ensure!(
            replaces || !path.exists(),
            "{} exists already: to replace it, add --replace",
            path.display()
        );
        let file = tempfile::Builder::new()
            .prefix(PARTIAL_PREFIX)
            .tempfile_in(directory_of(path))
            .with_context(|| format!("cannot create {}", path.display()))?;
        // The lock tells `remove_abandoned` that the file is in use. Where a file system has no
        // locks, that function removes nothing.
        let _ = file.as_file().try_lock();
        let (file, path) = (BufWriter::with_capacity(BUFFER_LEN, file), path.to_owned());
        let mut writer = Self { file, path, replaces, hash: Xxh3Default::new(), count: 0 };
        writer.write(MAGIC)?;
        writer.write(&[VERSION])?;
        Ok(writer)
    }

    pub(super) fn push(&mut self, item: &Item) -> anyhow::Result<()> {
        let Item { key, flags, ends_at, value, .. } = item;
        let key_len = u8::try_from(key.len()).context("a key of more than 250 bytes")?;
        let value_len = u32::try_from(value.len()).context("a value of more than 4 GiB")?;
        self.write(&[ITEM])?;
        self.write(&flags.to_le_bytes())?;
        self.write(&ends_at.unwrap_or_default().to_le_bytes())?;
        self.write(&[key_len])?;
        self.write(&value_len.to_le_bytes())?;
        self.write(key)?;
        self.write(value)?;
        self.count += 1;
        Ok(())
    }

    /// The number of items so far.
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Ends the file, and returns how many items it has.
    pub(super) fn finish(mut self) -> anyhow::Result<u64> {
        self.write(&[END])?;
        self.write(&self.count.to_le_bytes())?;
        self.write(&self.hash.digest().to_le_bytes())?;
        let unsaved = || format!("cannot write {}", self.path.display());
        let file = self.file.into_inner().map_err(|error| error.into_error());
        let file = file.with_context(unsaved)?;
        file.as_file().sync_all().with_context(unsaved)?;
        if self.replaces {
            file.persist(&self.path).with_context(unsaved)?;
        } else {
            file.persist_noclobber(&self.path).with_context(unsaved)?;
        }
        replication::sync_parent(&self.path).with_context(unsaved)?;
        Ok(self.count)
    }

    fn write(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        self.hash.update(bytes);
        let written = self.file.write_all(bytes);
        written.with_context(|| format!("cannot write {}", self.path.display()))
    }
}

/// The directory that holds `path`.
pub(super) fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Removes the partial files of backups that were killed, so that they cannot fill the disk.
pub(super) fn remove_abandoned(directory: &Path) {
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(PARTIAL_PREFIX)
            && File::options().write(true).open(entry.path()).is_ok_and(|it| it.try_lock().is_ok())
        {
            // The next backup tries again.
            let _ = std::fs::remove_file(entry.path());
        }
    }
}

/// The numbers of items in a file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Contents {
    pub(super) count: usize,
    /// The items that have not expired, and that a restore would store.
    pub(super) live: u64,
}

/// Reads a whole file, and changes nothing.
///
/// # Errors
///
/// If the file is damaged, truncated, or not a backup.
pub(super) fn check(path: &Path) -> anyhow::Result<Contents> {
    let (mut reader, mut contents, now) = (Reader::open(path)?, Contents::default(), super::now());
    while let Some(item) = reader.next()? {
        contents.count += 1;
        contents.live += u64::from(item.ends_at.is_none_or(|at| now < at));
    }
    Ok(contents)
}

/// Reads the items of a file one after the other.
pub(super) struct Reader {
    file: BufReader<File>,
    path: PathBuf,
    hash: Xxh3Default,
    count: u64,
}

impl Reader {
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        ensure!(!path.is_dir(), "{} is a directory: name one of its files", path.display());
        let file = File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
        let (file, path) = (BufReader::with_capacity(BUFFER_LEN, file), path.to_owned());
        let mut reader = Self { file, path, hash: Xxh3Default::new(), count: 0 };
        let magic = reader.read::<{ MAGIC.len() }>();
        ensure!(
            magic.is_ok_and(|magic| magic == *MAGIC),
            "{} was not created by raftcached backup",
            reader.path.display()
        );
        let [version] = reader.read()?;
        ensure!(
            version == VERSION,
            "{} has format {version}, and this program reads format {VERSION}",
            reader.path.display()
        );
        Ok(reader)
    }

    /// The next item; `None` after the last one, if the checksum is right.
    pub(super) fn next(&mut self) -> anyhow::Result<Option<Item>> {
        match self.read()? {
            [ITEM] => self.item().map(Some),
            [END] => self.end().map(|()| None),
            [_] => bail!("{} is damaged", self.path.display()),
        }
    }

    fn item(&mut self) -> anyhow::Result<Item> {
        let flags = u32::from_le_bytes(self.read()?);
        let ends_at = u64::from_le_bytes(self.read()?);
        let [key_len] = self.read()?;
        let value_len = u32::from_le_bytes(self.read()?);
        let (key, value) = (self.bytes(key_len.into())?, self.bytes(value_len)?);
        self.count += 1;
        let ends_at = (ends_at != 0).then_some(ends_at);
        Ok(Item { key, flags, ends_at, value, cas: 0 })
    }

    fn end(&mut self) -> anyhow::Result<()> {
        let count = u64::from_le_bytes(self.read()?);
        let hash = self.hash.digest();
        let is_whole = count == self.count && hash == u64::from_le_bytes(self.read()?);
        ensure!(is_whole, "{} is damaged", self.path.display());
        // Other bytes after the end, such as the padding of a tape, hold no items.
        let has_more = self.read::<{ MAGIC.len() }>().is_ok_and(|next| next == *MAGIC);
        ensure!(!has_more, "{} holds several backups: restore each by itself", self.path.display());
        Ok(())
    }

    fn read<const N: usize>(&mut self) -> anyhow::Result<[u8; N]> {
        let mut bytes = [0; N];
        let read = self.file.read_exact(&mut bytes);
        read.with_context(|| format!("{} is cut short", self.path.display()))?;
        self.hash.update(&bytes);
        Ok(bytes)
    }

    /// Reads `len` bytes. Allocates only for bytes that exist, because `len` may be damaged.
    fn bytes(&mut self, len: u32) -> anyhow::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let read = (&mut self.file).take(len.into()).read_to_end(&mut bytes);
        read.with_context(|| format!("cannot read {}", self.path.display()))?;
        ensure!(bytes.len() == len as usize, "{} is cut short", self.path.display());
        self.hash.update(&bytes);
        Ok(bytes)
    }
}

const MAGIC: &[u8; 16] = b"raftcached items";
const PARTIAL_PREFIX: &str = ".raftcached-partial-";
const VERSION: u8 = 1;
const END: u8 = 0;
const ITEM: u8 = 1;
const BUFFER_LEN: usize = 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    fn items() -> Vec<Item> {
        let item = |key: &[u8], flags, ends_at, value: &[u8]| Item {
            key: key.to_vec(),
            flags,
            ends_at,
            value: value.to_vec(),
            cas: 0,
        };
        vec![
            item(b"session:1", 7, Some(1_800_000_000), b"cart=3"),
            item(&[0, b' ', 255], u32::MAX, None, b""),
        ]
    }

    fn read(path: &Path) -> anyhow::Result<Vec<Item>> {
        let mut reader = Reader::open(path)?;
        std::iter::from_fn(|| reader.next().transpose()).collect()
    }

    /// The bytes of version 1, written down once: a later version must read them, too.
    #[test]
    fn version_1_is_what_the_fixture_says() {
        let fixture = include_bytes!("file/version-1.items");
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("items");
        let mut writer = Writer::create(&path, false).unwrap();
        items().iter().for_each(|item| writer.push(item).unwrap());
        assert_eq!(writer.finish().unwrap(), 2);
        assert_eq!(std::fs::read(&path).unwrap(), fixture);
        assert_eq!(read(&path).unwrap(), items());
        let refused = Writer::create(&path, false).err().unwrap().to_string();
        assert!(refused.ends_with("exists already: to replace it, add --replace"), "{refused}");
        assert_eq!(Writer::create(&path, true).unwrap().finish().unwrap(), 0);
        assert_eq!(read(&path).unwrap(), []);
    }

    #[test]
    fn only_partial_files_without_a_writer_are_removed() {
        let directory = tempfile::tempdir().unwrap();
        let abandoned = directory.path().join(format!("{PARTIAL_PREFIX}killed"));
        std::fs::write(&abandoned, MAGIC).unwrap();
        let writer = Writer::create(&directory.path().join("items"), false).unwrap();
        remove_abandoned(directory.path());
        assert!(!abandoned.exists());
        writer.finish().unwrap();
    }

    #[test]
    fn a_second_backup_in_a_file_is_not_ignored() {
        let fixture = &include_bytes!("file/version-1.items")[..];
        let file = NamedTempFile::new().unwrap();
        for (rest, is_accepted) in [(fixture, false), (&[0; 512], true)] {
            std::fs::write(&file, [fixture, rest].concat()).unwrap();
            assert_eq!(check(file.path()).is_ok(), is_accepted);
        }
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_seen() {
        let fixture = include_bytes!("file/version-1.items");
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("items");
        for bit in 0..fixture.len() * 8 {
            let mut bytes = fixture.to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            std::fs::write(&path, bytes).unwrap();
            assert!(check(&path).is_err(), "bit {bit}");
        }
        for len in 0..fixture.len() {
            std::fs::write(&path, &fixture[..len]).unwrap();
            assert!(check(&path).is_err(), "{len} bytes");
        }
    }
}
