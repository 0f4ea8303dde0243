//! The program that the services start, which cannot be in a home directory.

use std::path::Path;

use anyhow::{Context as _, ensure};

use super::plan::read_if_present;

/// The installed program.
pub(super) struct Program {
    pub(super) path: &'static str,
    /// The bytes of this program, if it is not installed yet.
    pub(super) missing: Option<Vec<u8>>,
}

impl Program {
    /// Fails if another build is installed, because replacing that is an upgrade.
    pub(super) fn find() -> anyhow::Result<Self> {
        let own = std::fs::read("/proc/self/exe").context("cannot read this program")?;
        for path in [PACKAGED, LOCAL] {
            if let Some(installed) = read_if_present(Path::new(path))? {
                ensure!(
                    installed == own,
                    "{path} is another build of raftcached, which the services start: run that \
                     one, or upgrade it first"
                );
                return Ok(Self { path, missing: None });
            }
        }
        Ok(Self { path: LOCAL, missing: Some(own) })
    }

    /// The program in a `sudo` command, on a machine that has been installed like this one. `sudo`
    /// searches neither Cargo's directory nor, on RHEL, /usr/local/bin.
    pub(super) fn typed(&self) -> &'static str {
        if self.path == PACKAGED { "raftcached" } else { TYPED }
    }
}

pub(super) const PACKAGED: &str = "/usr/bin/raftcached";
pub(super) const LOCAL: &str = "/usr/local/bin/raftcached";
const TYPED: &str = "\"$(command -v raftcached)\"";
