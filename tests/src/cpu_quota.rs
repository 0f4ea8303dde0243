//! A limit on the CPU time of a process, as a container has it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// A cgroup of version 1 or 2, which is removed when this value is dropped.
#[derive(Debug)]
pub struct CpuQuota(PathBuf);

impl CpuQuota {
    /// Gives a process `percent` ms of CPU time in every 100.
    ///
    /// # Errors
    ///
    /// When this user cannot create a cgroup.
    pub fn set(pid: u32, percent: u32) -> Result<Self> {
        let us = percent * 1000;
        let (root, file, quota) = match Path::new("/sys/fs/cgroup/cpu/cpu.cfs_quota_us").exists() {
            true => ("/sys/fs/cgroup/cpu", "cpu.cfs_quota_us", us.to_string()),
            false => ("/sys/fs/cgroup", "cpu.max", format!("{us} 100000")),
        };
        let group = Path::new(root).join(format!("raftcached-test-{pid}"));
        fs::create_dir(&group).context("setting a CPU quota")?;
        let limited = Self(group);
        fs::write(limited.0.join(file), quota)?;
        fs::write(limited.0.join("cgroup.procs"), pid.to_string())?;
        Ok(limited)
    }

    fn remove(&self) -> Result<()> {
        for pid in fs::read_to_string(self.0.join("cgroup.procs"))?.lines() {
            fs::write(self.0.with_file_name("cgroup.procs"), pid)?;
        }
        Ok(fs::remove_dir(&self.0)?)
    }
}

impl Drop for CpuQuota {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            eprintln!("{} stays: {error:#}", self.0.display());
        }
    }
}
