//! Ports for the nodes.

use std::collections::BTreeSet;
use std::env;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, bail};

use crate::Rng;

/// Returns an unused loopback port, never the same one twice in this process.
///
/// The port lies below the kernel's ephemeral range, so that an outgoing connection cannot occupy
/// the port of a node that is about to restart. `TEST_PORTS=FIRST..END` narrows the range, so that
/// tests which run side by side never take the same port.
///
/// # Errors
///
/// When a thousand random ports are all taken, or `TEST_PORTS` is not a range.
pub fn free_port() -> Result<u16> {
    let Range { start, end } = range()?;
    let mut given = GIVEN.lock().unwrap_or_else(PoisonError::into_inner);
    let mut rng = Rng::new((u64::from(std::process::id()) << 32) | given.len() as u64);
    for _ in 0..1000 {
        let port = start + u16::try_from(rng.below(u64::from(end - start)))?;
        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        if free && given.insert(port) {
            return Ok(port);
        }
    }
    bail!("no free port between {start} and {end}")
}

/// Returns `count` loopback addresses, each with a [`free_port`].
///
/// # Errors
///
/// As [`free_port`].
pub fn free_addresses(count: usize) -> Result<Vec<SocketAddr>> {
    (0..count).map(|_| Ok((Ipv4Addr::LOCALHOST, free_port()?).into())).collect()
}

fn range() -> Result<Range<u16>> {
    let Ok(told) = env::var("TEST_PORTS") else { return Ok(PORTS) };
    told.split_once("..")
        .and_then(|(start, end)| Some(start.parse().ok()?..end.parse().ok()?))
        .filter(|ports| !ports.is_empty())
        .with_context(|| format!("TEST_PORTS is {told:?}: name a range such as {PORTS:?}"))
}

static GIVEN: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
const PORTS: Range<u16> = 12_000..32_000;
