//! The disk behind a log: plain files in one directory.

mod directory;
mod os;
mod sync_times;

use std::io;

pub use directory::{create_dir, sync_parent};
pub use os::OsDisk;
pub use sync_times::SyncTimes;

/// One directory. Names are plain file names; all calls block, and fail with the error of the
/// operating system.
///
/// Changes of names are durable only after [`Disk::sync_dir`], changes of contents only after
/// [`File::sync_data`]; until then a power loss may undo any subset of them.
pub trait Disk: Send + Sync + 'static {
    /// The names of all files.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Creates a file of `len` zeros (bytes) whose space is reserved; `len` 0 reserves nothing.
    ///
    /// # Errors
    ///
    /// `AlreadyExists`; `StorageFull`, in which case there is no file.
    fn create(&self, name: &str, len: u64) -> io::Result<Box<dyn File>>;

    /// Opens a file for reading and writing.
    fn open(&self, name: &str) -> io::Result<Box<dyn File>>;

    /// Renames a file, and replaces any file named `to`.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file. Open handles can still read it.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes the names durable.
    fn sync_dir(&self) -> io::Result<()>;
}

/// An open file.
#[expect(clippy::len_without_is_empty, reason = "no caller tests a file for emptiness")]
pub trait File: Send + Sync {
    /// The length of the file in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Reads at offset `at`; returns how many bytes, 0 only at the end or for an empty `buf`.
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize>;

    /// Reads all of `buf` at offset `at`, or fails with `UnexpectedEof`.
    fn read_exact_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        let mut filled = 0;
        while let Some(rest) = buf.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match self.read_at(rest, at + filled as u64)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => filled += count,
            }
        }
        Ok(())
    }

    /// Writes all of `buf` at offset `at`, extending the file where needed. After an error it is
    /// not known how much was written.
    fn write_all_at(&self, buf: &[u8], at: u64) -> io::Result<()>;

    /// Makes the contents durable.
    ///
    /// # Errors
    ///
    /// Everything written since the last success is then in doubt for good: a second call may
    /// succeed without having written it.
    fn sync_data(&self) -> io::Result<()>;
}
