//! `--check`: whether the options, and the files that they name, can be used. Nothing is started.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Context as _;

use crate::config::values::HostPort;
use crate::config::{ClientAddress, Config, HostAddress, Listen};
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
/// If a file or an address cannot be used; the error names it.
pub(crate) fn files(config: &Config, name: Option<&str>) -> Result<u8, Failure> {
    begin_log(config, name);
    clients::load(config)?;
    load_peer_tls(config, name).map_err(Failure::bad_option)?;
    let peer = resolve(&config.listen.peer.address).unwrap_or_default();
    let peer = peer_addresses(config, peer).map_err(Failure::bad_option)?;
    peer.first().into_iter().for_each(|listening| warn_of_unreachable(config, *listening));
    metrics_address(&config.listen, name.is_some()).map_err(Failure::bad_option)?;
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

/// Checks that no other listener of the process would hold the metrics address. Unlike the others,
/// that address may have the port of another listener on a different host address.
fn metrics_address(listen: &Listen, is_node: bool) -> anyhow::Result<()> {
    let Some(metrics) = &listen.metrics else { return Ok(()) };
    let mut others = vec![("--admin-listen", listen.admin.address.clone())];
    if is_node {
        others.push(("--peer-listen", listen.peer.address.clone()));
    }
    for (option, addresses) in [("-p", &listen.clients), ("--redis-listen", &listen.redis)] {
        for address in addresses {
            if let ClientAddress::Tcp(HostAddress { host, port }, _) = address {
                // For clients, `*` includes IPv4 and `::` does not.
                let host = match host.as_deref() {
                    None => "::",
                    Some("::") => "::1",
                    Some(host) => host,
                };
                others.push((option, HostPort::new(host, *port)));
            }
        }
    }
    let wanted = resolve(&metrics.address).unwrap_or_default();
    for (option, address) in others {
        for held in resolve(&address).unwrap_or_default() {
            anyhow::ensure!(
                !wanted.iter().any(|wanted| covers(held, *wanted) || covers(*wanted, held)),
                "--metrics-listen {} is also the address of {option}: choose another port",
                metrics.address
            );
        }
    }
    Ok(())
}

/// Whether a listener at `own` also holds `other`. `[::]` includes IPv4, and port 0 is a free port.
fn covers(own: SocketAddr, other: SocketAddr) -> bool {
    let is_wildcard = own.ip().is_unspecified() && (own.is_ipv6() || other.is_ipv4());
    own.port() != 0 && own.port() == other.port() && (is_wildcard || own.ip() == other.ip())
}

/// Checks that `path`, or else its nearest existing ancestor, is a writable directory. A node
/// creates a missing directory at its start.
fn directory(path: &Path) -> anyhow::Result<()> {
    let there = path.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
    anyhow::ensure!(there.is_dir(), "{} is not a directory", there.display());
    nix::unistd::access(there, nix::unistd::AccessFlags::W_OK)
        .with_context(|| format!("cannot write to {}", there.display()))
}
