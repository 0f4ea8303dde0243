//! Wall clocks that are wrong for one process alone, by Debian's package libfaketime.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;

/// The wall clock of the processes that are started with [`Self::words`].
#[derive(Debug)]
pub struct WallClock {
    file: PathBuf,
}

impl WallClock {
    /// A clock whose offset is stored in `file`.
    pub fn new(file: PathBuf) -> Self {
        Self { file }
    }

    /// The path of libfaketime, if it is installed.
    pub fn library() -> Option<PathBuf> {
        let directories = fs::read_dir("/usr/lib").ok()?;
        let mut libraries = directories.flatten().map(|entry| entry.path().join(LIBRARY));
        libraries.find(|library| library.exists())
    }

    /// The command prefix that preloads libfaketime. The monotonic clock stays right, as on a
    /// machine whose clock is set.
    pub fn words(&self) -> String {
        let library = Self::library().unwrap_or_default();
        format!(
            "env LD_PRELOAD={} FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME_NO_CACHE=1 \
             FAKETIME_TIMESTAMP_FILE={}",
            library.display(),
            self.file.display()
        )
    }

    /// Sets the clock ahead of real time by `by`, or behind if `back`, with immediate effect.
    ///
    /// # Errors
    ///
    /// When the file cannot be written.
    pub fn set(&self, by: Duration, back: bool) -> Result<()> {
        let new = self.file.with_extension("new");
        let sign = if back { '-' } else { '+' };
        fs::write(&new, format!("{sign}{}.{:03}\n", by.as_secs(), by.subsec_millis()))?;
        // Replace the file atomically, because half a file would be read as another offset.
        Ok(fs::rename(new, &self.file)?)
    }
}

const LIBRARY: &str = "faketime/libfaketime.so.1";
