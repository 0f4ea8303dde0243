//! A file system on an image file for one node, to simulate power loss and a full disk.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::wait_for;

/// A mounted image. Dropping it unmounts it; the image stays where it is.
///
/// Needs root, loop devices, and the file system's `mkfs`.
#[derive(Debug)]
pub struct LoopDisk {
    image: PathBuf,
    mount: PathBuf,
}

/// The file system of an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileSystem {
    /// ext4, in its default mode (`data=ordered`).
    Ext4,
    /// XFS.
    Xfs,
}

impl LoopDisk {
    /// Makes `dir/name.img` of `len` bytes (sparse) and mounts it at `dir/name`.
    ///
    /// # Errors
    ///
    /// When this machine lacks the privileges, loop devices or tools.
    pub fn create(dir: &Path, name: &str, file_system: FileSystem, len: u64) -> Result<Self> {
        let image = dir.join(format!("{name}.img"));
        let mount = dir.join(name);
        File::create(&image)?.set_len(len)?;
        fs::create_dir_all(&mount)?;
        match file_system {
            FileSystem::Ext4 => run("mkfs.ext4", &[&"-q", &"-F", &"-m", &"0", &image])?,
            FileSystem::Xfs => run("mkfs.xfs", &[&"-q", &"-f", &image])?,
        }
        let disk = Self { image, mount };
        disk.mount()?;
        Ok(disk)
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        &self.mount
    }

    /// Simulates a power loss: discards all data that was not synced, and mounts the image again.
    /// No running process may have a file open on the disk.
    ///
    /// # Errors
    ///
    /// When `xfs_io`, `umount` or `mount` fails.
    pub fn lose_power(&self) -> Result<()> {
        self.cut()?;
        self.power_up()
    }

    /// Shuts the file system down, so that no write reaches the image, not even from its journal.
    ///
    /// # Errors
    ///
    /// When `xfs_io` (package xfsprogs, works on ext4 as well) fails.
    pub fn cut(&self) -> Result<()> {
        run("xfs_io", &[&"-x", &"-c", &"shutdown", &self.mount])
    }

    /// Mounts the image again after [`Self::cut`].
    ///
    /// # Errors
    ///
    /// When `umount` or `mount` fails, or the loop device is not released.
    pub fn power_up(&self) -> Result<()> {
        run("umount", &[&self.mount])?;
        // Another mount namespace may keep the old mount alive a little longer.
        wait_for("the loop device to go", RELEASED_WITHIN, || {
            let devices = output("losetup", &[&"-n", &"-O", &"NAME", &"-j", &self.image])?;
            ensure!(devices.trim().is_empty(), "{} is still there", devices.trim());
            Ok(())
        })?;
        self.mount()
    }

    /// Allocates all free space but `left` bytes, or releases the space if `left` is `None`.
    ///
    /// # Errors
    ///
    /// When `df` or `fallocate` fails.
    pub fn fill(&self, left: Option<u64>) -> Result<()> {
        let ballast = self.mount.join("ballast");
        let Some(left) = left else { return Ok(fs::remove_file(ballast)?) };
        // Retry, because a node's write between `df` and `fallocate` can make the allocation fail.
        wait_for("the space to be taken", FILLED_WITHIN, || {
            let free = output("df", &[&"--output=avail", &"-B1", &self.mount])?;
            let free: u64 = free.lines().last().context("df says nothing")?.trim().parse()?;
            let taken = ballast.metadata().map_or(0, |ballast| ballast.len());
            let len = (taken + free).checked_sub(left).context("less space than wanted")?;
            run("fallocate", &[&"-l", &len.to_string(), &ballast])
        })
    }

    fn mount(&self) -> Result<()> {
        run("mount", &[&"-o", &"loop", &self.image, &self.mount])
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        // Unmount lazily, so that a process that is still exiting does not leave the mount behind.
        if let Err(error) = run("umount", &[&"-l", &self.mount]) {
            println!("{}: {error:#}", self.mount.display());
        }
    }
}

/// Runs a tool of the system to its end.
fn run(program: &str, args: &[&dyn AsRef<std::ffi::OsStr>]) -> Result<()> {
    output(program, args).map(drop)
}

fn output(program: &str, args: &[&dyn AsRef<std::ffi::OsStr>]) -> Result<String> {
    crate::run_tool(Command::new(program).args(args.iter().map(AsRef::as_ref)))
}

const RELEASED_WITHIN: Duration = Duration::from_secs(10);
const FILLED_WITHIN: Duration = Duration::from_secs(10);
