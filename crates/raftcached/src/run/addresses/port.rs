//! The peer, admin or metrics port of a process, at all addresses that its host name stands for.

use std::fmt;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

use anyhow::Context as _;
use replication::is_this_machine;
use socket2::{Domain, Protocol, Socket, Type};

use super::{is_missing, resolve, routed};
use crate::config::NodeAddress;
use crate::config::values::HostPort;
use crate::run::handover::Inherited;

/// Non-blocking sockets with one port number.
#[derive(Debug)]
pub(crate) struct Port {
    pub(crate) sockets: Vec<TcpListener>,
    /// The bound addresses, whose port differs from the option if that was 0 or in use.
    pub(crate) addresses: Vec<SocketAddr>,
    /// The [`main_address`].
    pub(crate) main: SocketAddr,
}

impl Port {
    /// Binds `all`, which are addresses of `wanted`. With `or_any_port`, falls back to any free port.
    ///
    /// # Errors
    ///
    /// If the first address cannot be bound. A failure at a further address is only logged.
    pub(super) fn bind(
        purpose: &str,
        NodeAddress { address: wanted, or_any_port }: &NodeAddress,
        all: &[SocketAddr],
        peers: &[HostPort],
        inherited: &mut Inherited,
    ) -> anyhow::Result<Self> {
        let (first, others) = all.split_first().with_context(|| what(purpose, wanted))?;
        let (socket, first) = match bind(purpose, *first, inherited) {
            Err(error) if *or_any_port && wanted.port != 0 => {
                let taken = bind(purpose, SocketAddr::new(first.ip(), 0), inherited)?;
                tracing::info!("{error:#}: using {purpose} address {} instead", taken.1);
                taken
            }
            Err(error) if error.is::<InUse>() => {
                anyhow::bail!("{error}: choose another one with --{purpose}-listen")
            }
            taken => taken?,
        };
        if *or_any_port && wanted.port == 0 {
            tracing::info!("using {purpose} address {first}");
        }
        let (mut sockets, mut addresses) = (vec![socket], vec![first]);
        for mut other in others.iter().copied() {
            other.set_port(first.port());
            match bind(purpose, other, inherited) {
                Ok((socket, address)) => {
                    sockets.push(socket);
                    addresses.push(address);
                }
                Err(error) => tracing::warn!("{error:#}: continuing without this address"),
            }
        }
        let main = main_address(&addresses, peers).unwrap_or(first);
        Ok(Self { sockets, addresses, main })
    }
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
    }
}

/// The address among `all` at which `peers` most likely reach this machine.
pub(crate) fn main_address(all: &[SocketAddr], peers: &[HostPort]) -> Option<SocketAddr> {
    if let [only] = all {
        return Some(*only);
    }
    let outer = || all.iter().find(|address| !address.ip().is_loopback());
    routed(all, peers).or_else(|| outer().or(all.first()).copied())
}

/// The addresses of a host that this machine has, each once. If it has none, returns all of them:
/// `ip_nonlocal_bind` may allow a floating address, and otherwise the failed bind reports the cause.
///
/// # Errors
///
/// If the host name does not resolve.
pub(crate) fn own_addresses(address: &HostPort) -> io::Result<Vec<SocketAddr>> {
    let mut all = Vec::new();
    for address in resolve(address)? {
        if !all.contains(&address) {
            all.push(address);
        }
    }
    let own: Vec<_> = all.iter().copied().filter(|it| is_this_machine(it.ip())).collect();
    Ok(if own.is_empty() { all } else { own })
}

/// As [`own_addresses`], with an error that names the purpose and the address.
pub(super) fn look_up(purpose: &str, address: &HostPort) -> anyhow::Result<Vec<SocketAddr>> {
    own_addresses(address).with_context(|| what(purpose, address))
}

/// Returns an error line for each address in `wanted` that cannot be bound at the moment.
pub(crate) fn in_use(wanted: &[(&str, HostPort)]) -> Vec<String> {
    let refusals = wanted.iter().filter_map(|(purpose, address)| {
        let bind = |address| bind(purpose, address, &mut Inherited::default()).map(drop);
        look_up(purpose, address).and_then(|all| all.into_iter().try_for_each(bind)).err()
    });
    refusals.map(|error| format!("{error:#}")).collect()
}

#[derive(Debug, thiserror::Error)]
#[error("{purpose} address {address} is already in use")]
struct InUse {
    purpose: String,
    address: SocketAddr,
}

fn bind(
    purpose: &str,
    address: SocketAddr,
    inherited: &mut Inherited,
) -> anyhow::Result<(TcpListener, SocketAddr)> {
    let what = || what(purpose, &address);
    let listener = listen_at(address, inherited).map_err(|error| {
        if error.kind() == ErrorKind::AddrInUse {
            InUse { purpose: purpose.to_owned(), address }.into()
        } else {
            anyhow::Error::new(error).context(what())
        }
    })?;
    // Tokio requires a non-blocking socket.
    listener.set_nonblocking(true).with_context(what)?;
    let bound = listener.local_addr().with_context(what)?;
    Ok((listener, bound))
}

/// Binds `address`. `[::]` includes IPv4, and falls back to `0.0.0.0` on a machine without IPv6.
fn listen_at(address: SocketAddr, inherited: &mut Inherited) -> io::Result<TcpListener> {
    if let Some(socket) = inherited.take(&address.into(), Type::STREAM) {
        return Ok(socket.into());
    }
    if address.ip() != IpAddr::from(Ipv6Addr::UNSPECIFIED) {
        return TcpListener::bind(address);
    }
    let both = || {
        let socket = Socket::new(Domain::IPV6, Type::STREAM, Some(Protocol::TCP))?;
        // The default differs between systems.
        socket.set_only_v6(false)?;
        socket.set_reuse_address(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        Ok(socket.into())
    };
    both().or_else(|error| {
        let all = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), address.port());
        if is_missing(&error) { listen_at(all, inherited) } else { Err(error) }
    })
}

fn what(purpose: &str, address: &dyn fmt::Display) -> String {
    format!("cannot listen on {purpose} address {address}")
}

const BACKLOG: i32 = 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_in_use_is_named() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = taken.local_addr().unwrap();
        let wanted = [
            ("peer", HostPort::new("127.0.0.1", address.port())),
            ("admin", HostPort::new("127.0.0.1", 0)),
        ];
        assert_eq!(in_use(&wanted), [format!("peer address {address} is already in use")]);
    }
}
