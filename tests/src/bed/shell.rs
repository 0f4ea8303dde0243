//! A root shell on one host, which has its own name, resolver, disk and `raftcached`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};

use crate::{Hosts, Process, Said};

/// Runs command lines on a host. The working directory is the host's disk, a tmpfs of fixed size.
#[derive(Debug)]
pub struct Shell {
    hosts: Hosts,
    host: usize,
    dir: PathBuf,
    /// The process that holds the mount namespace, so that no mount outlives the test.
    holder: Process,
    command_count: AtomicUsize,
}

impl Shell {
    /// Sets a host up in `dir`, whose last component becomes the host name.
    pub(super) fn open(
        hosts: &Hosts,
        host: usize,
        dir: PathBuf,
        resolv_conf: &str,
        disk_mib: usize,
    ) -> Result<Self> {
        ["bin", "disk"].iter().try_for_each(|name| fs::create_dir_all(dir.join(name)))?;
        fs::write(dir.join("resolv.conf"), resolv_conf)?;
        fs::write(dir.join("nsswitch.conf"), "passwd: files\ngroup: files\nhosts: files dns\n")?;
        let script = format!(
            "mount --bind resolv.conf /etc/resolv.conf
             mount --bind nsswitch.conf /etc/nsswitch.conf
             mount -t tmpfs -o size={disk_mib}m,mode=700 disk disk
             hostname \"${{PWD##*/}}\"
             cd disk
             touch ../booted
             exec sleep infinity"
        );
        let mut unshare = Command::new("unshare");
        unshare.args(["--mount", "--uts", "sh", "-ec", &script]).current_dir(&dir);
        let mut holder = hosts.at(host, || Process::launch(&unshare, &dir.join("boot.log")))?;
        holder.wait_until("booted", |_| dir.join("booted").exists())?;
        Ok(Self { hosts: hosts.clone(), host, dir, holder, command_count: AtomicUsize::new(0) })
    }

    /// Makes `binary` the `raftcached` of later commands.
    ///
    /// # Errors
    ///
    /// When the link to the binary cannot be created.
    pub fn install(&self, binary: &Path) -> Result<()> {
        let new = self.dir.join("bin/new");
        symlink(binary, &new)?;
        Ok(fs::rename(new, self.dir.join("bin/raftcached"))?)
    }

    /// Copies a file with its mode to the same place on another host.
    ///
    /// # Errors
    ///
    /// When the file is missing, or does not fit.
    pub fn copy_to(&self, other: &Self, file: &str) -> Result<()> {
        let path = |shell: &Self| PathBuf::from(format!("/proc/{}/cwd/{file}", shell.holder.id()));
        fs::create_dir_all(path(other).parent().context("no directory")?)?;
        fs::copy(path(self), path(other)).map(drop).with_context(|| format!("copying {file}"))
    }

    /// Runs a command line to its end.
    ///
    /// # Errors
    ///
    /// When the command still runs after two minutes.
    pub fn run(&self, line: &str) -> Result<Said> {
        let mut process = self.start(line)?;
        let ended = process.wait(ENDS_WITHIN);
        let text = process.output()?;
        Ok(Said { code: ended.with_context(|| format!("{line}: {text}"))?.code(), text })
    }

    /// Starts a command line. A single command replaces the shell, and so receives its signals.
    ///
    /// # Errors
    ///
    /// When the shell cannot be started.
    pub fn start(&self, line: &str) -> Result<Process> {
        let number = self.command_count.fetch_add(1, Ordering::Relaxed);
        self.start_logged(line, &self.dir.join(format!("{number}.log")))
    }

    pub(super) fn start_logged(&self, line: &str, log: &Path) -> Result<Process> {
        let path = format!("PATH={}/bin:{}", self.dir.display(), std::env::var("PATH")?);
        let mut nsenter = Command::new("nsenter");
        nsenter.args(["--mount", "--uts", "--wd", "--target", &self.holder.id().to_string()]);
        nsenter.args(["env", "-i", &path, "bash", "-c", line.trim_start_matches("sudo ")]);
        self.hosts.at(self.host, || Process::launch(&nsenter, log))
    }
}

const ENDS_WITHIN: Duration = Duration::from_secs(120);
