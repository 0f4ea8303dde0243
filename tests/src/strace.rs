//! Faults in system calls, made by `strace`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::{Process, wait_for};

/// A tracer attached to a node. It ends with the node.
#[derive(Debug)]
pub struct Strace {
    // Dropping this process detaches the tracer.
    _tracer: Process,
    log: PathBuf,
}

impl Strace {
    /// Makes every later `fsync` and `fdatasync` of process `pid` fail with EIO. Returns once the
    /// tracer has attached. The tracer's files go to `dir`.
    ///
    /// # Errors
    ///
    /// When strace is not installed, or may not attach.
    pub fn fail_syncs(pid: u32, dir: &Path) -> Result<Self> {
        Self::attach(pid, dir, "error=EIO")
    }

    /// Delays every `fsync` and `fdatasync` of process `pid` by `delay`, until the tracer is
    /// dropped. Returns once the tracer has attached. The tracer's files go to `dir`.
    ///
    /// # Errors
    ///
    /// When strace is not installed, or may not attach.
    pub fn delay_syncs(pid: u32, delay: Duration, dir: &Path) -> Result<Self> {
        Self::attach(pid, dir, &format!("delay_enter={}", delay.as_micros()))
    }

    fn attach(pid: u32, dir: &Path, injected: &str) -> Result<Self> {
        let log = dir.join(format!("strace-{pid}"));
        let syncs = "fsync,fdatasync";
        let command = format!(
            "strace -f -ttt -e trace={syncs} -e inject={syncs}:{injected} -p {pid} -o {}",
            log.display()
        );
        let tracer = Process::start(&command, &dir.join(format!("strace-{pid}.said")))?;
        wait_for("strace to attach", ATTACHED_WITHIN, || {
            let said = tracer.output()?;
            ensure!(said.contains("attached"), "{said}");
            Ok(())
        })?;
        Ok(Self { _tracer: tracer, log })
    }

    /// The syncs that have begun since the tracer attached.
    ///
    /// # Errors
    ///
    /// When the tracer's log cannot be read.
    pub fn sync_count(&self) -> Result<usize> {
        Ok(std::fs::read_to_string(&self.log)?.matches("sync(").count())
    }

    /// When the first call failed, as time since 1970.
    ///
    /// # Errors
    ///
    /// When no call has failed.
    pub fn first_failure(&self) -> Result<Duration> {
        let log = std::fs::read_to_string(&self.log)?;
        let line = log.lines().find(|line| line.contains("(INJECTED)"));
        let stamp = line.context("no call has failed")?.split_whitespace().nth(1);
        Ok(Duration::from_secs_f64(stamp.context("a line without a time")?.parse()?))
    }

    /// A command prefix that delays each sync of a program by `delay`. No other system call is
    /// intercepted, and the started process is the program itself, not the tracer.
    pub fn slow_syncs(delay: Duration) -> String {
        let (syncs, delay) = ("fsync,fdatasync", delay.as_micros());
        let inject = format!("inject={syncs}:delay_enter={delay}");
        format!("strace -D -f --seccomp-bpf -o /dev/null -e trace={syncs} -e {inject}")
    }
}

const ATTACHED_WITHIN: Duration = Duration::from_secs(10);
