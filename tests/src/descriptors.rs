//! The file descriptors of a running process, and their limit.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Counts the open file descriptors of a process.
///
/// # Errors
///
/// If the process has exited.
pub fn open_descriptors(pid: u32) -> Result<u64> {
    Ok(fs::read_dir(format!("/proc/{pid}/fd"))?.count().try_into()?)
}

/// Sets the soft limit on file descriptors of a process, and returns the previous one.
///
/// # Errors
///
/// If the process has exited, or `prlimit` fails.
pub fn limit_descriptors(pid: u32, limit: u64) -> Result<u64> {
    let limits = fs::read_to_string(format!("/proc/{pid}/limits"))?;
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"));
    let previous = line.and_then(|line| line.split_whitespace().next()).context("no limit")?;
    let output = Command::new("prlimit")
        .args([format!("--pid={pid}"), format!("--nofile={limit}:")])
        // Changing a limit from another group needs a capability.
        .gid(fs::metadata(format!("/proc/{pid}"))?.gid())
        .output()
        .context("prlimit")?;
    ensure!(output.status.success(), "prlimit: {}", String::from_utf8_lossy(&output.stderr));
    Ok(previous.parse()?)
}
