//! The binary under test, and the lock that runs one test at a time.

use std::env;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result};

/// The binary under test: `RAFTCACHED_BIN`, else the release build in the target directory.
///
/// # Errors
///
/// When the binary does not exist.
pub fn binary() -> Result<PathBuf> {
    let path = match env::var_os("RAFTCACHED_BIN") {
        Some(told) => PathBuf::from(told),
        None => target_dir().join("release").join("raftcached"),
    };
    let absent = || format!("no binary at {path:?}: build --release, or set RAFTCACHED_BIN");
    path.canonicalize().with_context(absent)
}

/// Keeps the other tests of this process waiting while the guard lives, because two clusters on the
/// same cores would disturb each other's measurements.
pub fn alone() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    // The panic of one test must not fail the others.
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether `program` is not installed. Says so in a line that `tests/run` looks for, so that the
/// caller can return.
pub fn lacks(program: &str) -> bool {
    let is_missing = Command::new(program).arg("-V").output().is_err();
    if is_missing {
        // Unlike `eprintln!`, a direct write bypasses the output capture of `cargo test`.
        let why = format_args!("{program} is not installed");
        let _ = writeln!(std::io::stderr(), "\nSKIPPED, NOTHING WAS PROVED: {why}");
    }
    is_missing
}

/// The directory of this workspace.
pub(crate) fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Where cargo puts what it builds for this workspace.
pub fn target_dir() -> PathBuf {
    let workspace = workspace();
    // A relative path starts where cargo was called, which is assumed to be the workspace.
    env::var_os("CARGO_TARGET_DIR")
        .map_or_else(|| workspace.join("target"), |told| workspace.join(told))
}
