//! `--check`: whether the options, and the files that they name, can be used. Nothing is started.

use std::path::Path;

use anyhow::Context as _;

use crate::config::Config;
use crate::failure::Failure;
use crate::run::addresses::{resolve, warn_of_unreachable};
use crate::run::clients;
use crate::run::setup::{begin_log, load_peer_tls, peer_addresses};
use crate::streams::{self, print_error, print_line};

/// Reads every file that a node or an agent with these options would read; `name` is that of a
/// node.
///
/// # Errors
///
/// If a file cannot be used; the error names the file.
pub(crate) fn files(config: &Config, name: Option<&str>) -> Result<u8, Failure> {
    begin_log(config, name);
    clients::load(config)?;
    load_peer_tls(config, name).map_err(Failure::bad_option)?;
    let peer = resolve(&config.listen.peer.address).unwrap_or_default();
    let peer = peer_addresses(config, peer).map_err(Failure::bad_option)?;
    peer.first().into_iter().for_each(|listening| warn_of_unreachable(config, *listening));
    if let Some(data) = &config.data_dir {
        directory(&data.path).context("--data-dir")?;
    }
    // A name that does not resolve is only a warning, because DNS may not be ready yet.
    for address in &config.join {
        if let Err(error) = resolve(address) {
            print_error(format_args!("warning: --join {address}: {error}"));
        }
    }
    // Warnings come before the verdict.
    streams::flush();
    print_line(format_args!("the options and their files can be used"));
    Ok(0)
}

/// Checks that `path`, or else its nearest existing ancestor, is a writable directory. A node
/// creates a missing directory at its start.
fn directory(path: &Path) -> anyhow::Result<()> {
    let there = path.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
    anyhow::ensure!(there.is_dir(), "{} is not a directory", there.display());
    nix::unistd::access(there, nix::unistd::AccessFlags::W_OK)
        .with_context(|| format!("cannot write to {}", there.display()))
}
