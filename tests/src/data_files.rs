//! Finds the files in a node's data directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

/// The replica's directory; a node has one.
///
/// # Errors
///
/// When there is not exactly one replica directory.
pub fn replica(data_dir: &Path) -> Result<PathBuf> {
    let mut found = files(data_dir, "replica-")?;
    ensure!(found.len() == 1, "{found:?}");
    found.pop().context("no replica")
}

/// The segments of the replica's log, oldest first.
///
/// # Errors
///
/// See [`replica`].
pub fn segments(data_dir: &Path) -> Result<Vec<PathBuf>> {
    files(&replica(data_dir)?, "wal-")
}

/// The replica's newest snapshot.
///
/// # Errors
///
/// When there is no snapshot, or [`replica`] fails.
pub fn snapshot(data_dir: &Path) -> Result<PathBuf> {
    files(&replica(data_dir)?, "snapshot-")?.pop().context("no snapshot")
}

/// Stops the child process `pid` by SIGSTOP, and copies its directory. A running node renames and
/// deletes files between their listing and their copy.
///
/// # Errors
///
/// When the process has ended, or `cp` fails.
pub fn copy_frozen(pid: u32, from: &Path, to: &Path) -> Result<()> {
    let pid = Pid::from_raw(i32::try_from(pid)?);
    kill(pid, Signal::SIGSTOP)?;
    // The parent is told when the last thread has left its system call.
    let status = waitpid(pid, Some(WaitPidFlag::WUNTRACED))?;
    ensure!(matches!(status, WaitStatus::Stopped(..)), "{status:?}");
    copy(from, to)
}

/// Copies a directory that no process changes.
///
/// # Errors
///
/// When `cp` fails.
pub fn copy(from: &Path, to: &Path) -> Result<()> {
    let copied = Command::new("cp").arg("-a").args([from, to]).status()?;
    ensure!(copied.success(), "cp: {copied}");
    Ok(())
}

/// The files of `dir` whose names begin with `prefix`, sorted by name.
fn files(dir: &Path, prefix: &str) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(prefix) {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}
