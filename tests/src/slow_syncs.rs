//! Disks that are slow for one process alone.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

/// The time that syncs take in the processes that are started with [`Self::words`].
#[derive(Debug)]
pub struct SlowSyncs {
    library: PathBuf,
    file: PathBuf,
}

impl SlowSyncs {
    /// Compiles the preload library into `dir`. Processes read their delay from the file `name`
    /// there.
    ///
    /// # Errors
    ///
    /// When the C compiler fails.
    pub fn build(dir: &Path, name: &str) -> Result<Self> {
        let library = dir.join(format!("{name}.so"));
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/slow_syncs.c");
        let mut compiler = Command::new("cc");
        compiler.args(["-std=gnu23", "-shared", "-fPIC", "-O1", "-o"]).arg(&library).arg(source);
        let output = compiler.output().context("cc")?;
        ensure!(output.status.success(), "cc: {}", String::from_utf8_lossy(&output.stderr));
        Ok(Self { library, file: dir.join(name) })
    }

    /// Shares the library with a process that has another delay.
    pub(crate) fn with_own_delay(&self, name: &str) -> Self {
        Self {
            library: self.library.clone(),
            file: self.file.with_file_name(format!("{name}-syncs")),
        }
    }

    /// The command prefix that preloads the library.
    pub fn words(&self) -> String {
        let Self { library, file } = self;
        format!("env LD_PRELOAD={} SYNC_DELAY_FILE={}", library.display(), file.display())
    }

    /// Delays each later sync by `delay`.
    ///
    /// # Errors
    ///
    /// When the file cannot be written.
    pub fn set(&self, delay: Duration) -> Result<()> {
        let new = self.file.with_extension("new");
        fs::write(&new, delay.as_micros().to_string())?;
        // Replace the file atomically, because half a file would be read as a shorter delay.
        Ok(fs::rename(new, &self.file)?)
    }
}
