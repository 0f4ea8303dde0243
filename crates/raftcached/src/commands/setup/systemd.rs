//! The service manager of this machine.

use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail, ensure};

/// Checks for systemd and root, and keeps a second `setup` out until the file is closed.
pub(super) fn lock() -> anyhow::Result<File> {
    let Ok(dir) = File::open("/run/systemd/system") else {
        bail!(
            "this machine does not run systemd: create the secrets with `raftcached secret`, and \
             let your service manager run `raftcached server` and `raftcached agent`, as \
             docs/reference/manual-setup.md describes"
        );
    };
    if !nix::unistd::geteuid().is_root() {
        let program = std::env::current_exe().context("cannot find this program")?;
        let words = [program.into_os_string()].into_iter().chain(std::env::args_os().skip(1));
        let words: Vec<_> = words.map(|word| word.to_string_lossy().into_owned()).collect();
        bail!(
            "setup needs root; to run a node without it, see docs/reference/manual-setup.md. \
             Otherwise, run:\n  sudo {}",
            shlex::try_join(words.iter().map(String::as_str))?
        );
    }
    ensure!(dir.try_lock().is_ok(), "another setup is running on this machine: wait for its end");
    Ok(dir)
}

/// The state of a service.
#[derive(Debug)]
pub(super) struct Service {
    /// Whether it has a process.
    pub(super) runs: bool,
    /// Whether that process has reported that it serves.
    pub(super) is_active: bool,
    /// Whether its last process has ended, and no start is queued.
    pub(super) has_ended: bool,
    /// The last words of the process to systemd.
    pub(super) text: String,
}

impl Service {
    pub(super) fn ask(unit: &str) -> anyhow::Result<Self> {
        let properties = "--property=MainPID,ActiveState,SubState,Job,StatusText";
        let shown = run("systemctl", &["show", properties, unit])?;
        let value = |name: &str| {
            let value = shown.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
            value.unwrap_or_default()
        };
        let is_idle = matches!(value("SubState"), "dead" | "failed") && value("Job").is_empty();
        Ok(Self {
            runs: !matches!(value("MainPID"), "" | "0"),
            is_active: value("ActiveState") == "active",
            has_ended: is_idle || value("SubState") == "auto-restart",
            text: value("StatusText").to_owned(),
        })
    }
}

/// Whether a package or the operator has installed the unit with this file name.
pub(super) fn has_unit(name: &str) -> bool {
    let dirs = ["/etc/systemd/system", UNIT_DIR, "/usr/lib/systemd/system", "/lib/systemd/system"];
    dirs.into_iter().any(|dir| Path::new(dir).join(name).exists())
}

/// Runs a command that must succeed, and returns its output.
pub(super) fn run(program: &str, arguments: &[&str]) -> anyhow::Result<String> {
    let mut command = Command::new(program);
    // `su` keeps the user's PATH, which lacks useradd.
    command.args(arguments).env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin").stdin(Stdio::null());
    let output = command.output().with_context(|| format!("cannot run {program}"))?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} has failed: {}", error.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The archive has its units here too, so that an upgrade with it replaces them.
pub(super) const UNIT_DIR: &str = "/usr/local/lib/systemd/system";
