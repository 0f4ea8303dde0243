//! Where this node listens, and under which addresses others reach it.

mod port;

use std::io::{self, ErrorKind};
use std::net::{
    IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs as _, UdpSocket,
};

use anyhow::Context as _;
use frontend::{Address, ListenError, Listener};
use replication::is_this_machine;
use socket2::{SockAddr, Type};

use crate::config::listen_address::ListenTls;
use crate::config::values::HostPort;
use crate::config::{
    CLIENT_PORT, ClientAddress, Config, HostAddress, LOCALHOST, Listen, NodeAddress, PeerSecurity,
};
use crate::failure::Failure;
use crate::run::handover::Inherited;
use crate::run::setup::peer_addresses;

pub(crate) use port::{Port, in_use, main_address, own_addresses};

/// The peer, admin and metrics listeners of a node. They are bound before anything else starts, so
/// that an address in use is the only error that the operator sees.
#[derive(Debug)]
pub(crate) struct Listeners {
    pub(crate) peer: Port,
    pub(crate) admin: Port,
    pub(crate) metrics: Vec<TcpListener>,
}

impl Listeners {
    /// Binds the peer, admin and metrics addresses.
    ///
    /// # Errors
    ///
    /// If an address cannot be bound, or would be open to strangers; the error names the address.
    pub(crate) fn bind(config: &Config) -> Result<Self, Failure> {
        let (wanted, none) = (&config.listen.peer, &mut Inherited::default());
        let all = port::look_up("peer", &wanted.address).map_err(Failure::system)?;
        let all = peer_addresses(config, all).map_err(Failure::bad_option)?;
        let peer = Port::bind("peer", wanted, &all, &config.join, none).map_err(Failure::system)?;
        let (admin, metrics) = bind_http(config, none)?;
        Ok(Self { peer, admin, metrics })
    }

    /// Chooses the addresses to advertise. An `--advertise-*` option wins over the bound address. A
    /// wildcard is replaced by this machine's name in `--join`, its host name or its IP address.
    pub(crate) fn advertised(&self, config: &Config, clients: &[Listener]) -> Advertised {
        let own = own_entry_at(config, &self.peer.addresses);
        let reached = |given, listening| reached(config, own, given, listening);
        let client = match (&config.advertise_client, client_place(clients)) {
            (Some(given), _) => given.to_string(),
            (None, Some(Address::Tcp(address))) => reached(None, address).to_string(),
            (None, Some(Address::Unix(path))) => format!("unix:{}", path.display()),
            (None, Some(Address::Udp(_)) | None) => "none".to_owned(),
        };
        Advertised {
            client,
            peer: advertised_peer(config, self.peer.main, &self.peer.addresses),
            admin: reached(config.advertise_admin.as_ref(), self.admin.main),
        }
    }
}

/// The peer address to advertise for a node that listens at `all`, of which `main` is the
/// [`main_address`].
pub(crate) fn advertised_peer(config: &Config, main: SocketAddr, all: &[SocketAddr]) -> HostPort {
    let own = own_entry_at(config, all);
    // In several networks, and without a route to a peer, only the name fits every caller.
    let is_rival =
        |other: &&SocketAddr| !other.ip().is_loopback() && other.is_ipv4() == main.is_ipv4();
    let is_ambiguous =
        1 < all.iter().filter(is_rival).count() && routed(all, &config.join).is_none();
    let name = is_ambiguous.then(|| HostPort::new(&config.listen.peer.address.host, main.port()));
    reached(config, own, config.advertise_peer.as_ref().or(own).or(name.as_ref()), main)
}

/// This node's entry of `--join`, for a node that listens at `all`.
fn own_entry_at<'a>(config: &'a Config, all: &[SocketAddr]) -> Option<&'a HostPort> {
    all.iter().find_map(|listening| own_entry(&config.join, &config.name, *listening, resolved))
}

/// The address among `all` from which this machine calls one of `peers`.
fn routed(all: &[SocketAddr], peers: &[HostPort]) -> Option<SocketAddr> {
    let mut sources = peers.iter().filter_map(address_towards);
    sources.find_map(|source| all.iter().copied().find(|address| address.ip() == source))
}

/// Returns `given`, or else the address at which other machines reach the listener at `listening`.
/// `own` is this node's entry of `--join`.
fn reached(
    config: &Config,
    own: Option<&HostPort>,
    given: Option<&HostPort>,
    listening: SocketAddr,
) -> HostPort {
    let host = || match (listening.ip(), own) {
        (ip, _) if !ip.is_unspecified() => ip.to_string(),
        (_, Some(own)) => own.host.clone(),
        (_, None) => host_for(&config.join),
    };
    given.cloned().unwrap_or_else(|| HostPort::new(&host(), listening.port()))
}

fn resolved(host: &str, port: u16) -> Vec<SocketAddr> {
    resolve(&HostPort::new(host, port)).unwrap_or_default()
}

/// The address for memcached clients to advertise: the first TCP address that is not loopback, or
/// else the first TCP address or Unix socket.
fn client_place(clients: &[Listener]) -> Option<Address> {
    let addresses = clients.iter().filter(|client| !client.is_redis()).map(Listener::address);
    let addresses = addresses.filter(|address| !matches!(address, Address::Udp(_)));
    let reached = |address: &&Address| match address {
        Address::Tcp(address) => !address.ip().is_loopback(),
        Address::Udp(_) | Address::Unix(_) => false,
    };
    addresses.clone().find(reached).or_else(|| addresses.clone().next()).cloned()
}

/// Binds the admin address and the optional metrics address.
///
/// # Errors
///
/// If an address cannot be bound; the error names the address.
pub(crate) fn bind_http(
    config: &Config,
    inherited: &mut Inherited,
) -> Result<(Port, Vec<TcpListener>), Failure> {
    let mut bind = |purpose, wanted: &NodeAddress| {
        port::look_up(purpose, &wanted.address)
            .and_then(|all| Port::bind(purpose, wanted, &all, &config.join, inherited))
            .map_err(Failure::system)
    };
    let admin = bind("admin", &config.listen.admin)?;
    let metrics = config.listen.metrics.as_ref().map(|wanted| bind("metrics", wanted));
    Ok((admin, metrics.transpose()?.map(|port| port.sockets).unwrap_or_default()))
}

/// The addresses at which clients, peers and operators reach this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Advertised {
    /// A host and a port, or `unix:` and a file, or `none`.
    pub(crate) client: String,
    pub(crate) peer: HostPort,
    pub(crate) admin: HostPort,
}

/// Warns of addresses at which nodes of different machines cannot reach each other.
pub(crate) fn warn_of_unreachable(config: &Config, listening: SocketAddr) {
    let others: Vec<_> = config.join.iter().filter(|entry| !entry.is_loopback()).collect();
    let port = listening.port();
    if listening.ip().is_loopback()
        && let Some(other) = others.first()
    {
        let remedy = if config.peer_security == PeerSecurity::Loopback {
            "add --secret-file with a file of `raftcached secret`".to_owned()
        } else {
            format!("add --peer-listen 0.0.0.0:{port}")
        };
        tracing::warn!(
            "{other} and other machines cannot reach this node, because it listens for nodes on \
             {listening}: {remedy}"
        );
    }
    let is_client = |entry: &&&HostPort| entry.port != port && entry.port == CLIENT_PORT;
    if let Some(entry) = others.iter().find(is_client) {
        tracing::warn!(
            "--join {entry}: {CLIENT_PORT} is the port for clients: name the ports of --peer-listen, \
             such as {port}"
        );
    }
}

/// Finds this node's entry of `join`, which has the port of `listening` and resolves to its IP
/// address. For a wildcard address, takes the entry with the node's name, or else the only entry
/// that resolves to this machine. A name that also resolves to other machines does not count as
/// resolving to this node.
fn own_entry<'a>(
    join: &'a [HostPort],
    name: &str,
    listening: SocketAddr,
    resolve: impl Fn(&str, u16) -> Vec<SocketAddr>,
) -> Option<&'a HostPort> {
    let candidates = || join.iter().filter(|entry| entry.port == listening.port());
    let resolves_to = |entry: &HostPort, here: &dyn Fn(IpAddr) -> bool| {
        let addresses = resolve(&entry.host, entry.port);
        let is_own = |address: &SocketAddr| addresses.len() == 1 || is_this_machine(address.ip());
        addresses.iter().any(|address| here(address.ip())) && addresses.iter().all(is_own)
    };
    if !listening.ip().is_unspecified() {
        return candidates().find(|entry| resolves_to(entry, &|ip| ip == listening.ip()));
    }
    // Under docker-compose and Kubernetes a node's name is its host name.
    let named = candidates().find(|entry| {
        let host = entry.host.as_str();
        host == name || host.split_once('.').is_some_and(|(first, _)| first == name)
    });
    named.or_else(|| {
        let mut here = candidates().filter(|entry| resolves_to(entry, &is_this_machine));
        here.next().filter(|_| here.next().is_none())
    })
}

/// The host to advertise if `--join` has no entry for this node. The host name is often unknown to
/// other machines, or resolves to loopback; the source address of the route to the peers is used
/// then.
fn host_for(join: &[HostPort]) -> String {
    let name = host_name();
    let known = resolve(&HostPort::new(&name, 0)).unwrap_or_default();
    match join.iter().find_map(address_towards) {
        Some(own) if known.iter().all(|address| address.ip() != own) => own.to_string(),
        Some(_) | None => name,
    }
}

/// The source address of the route to `peer`. No packet is sent.
fn address_towards(peer: &HostPort) -> Option<IpAddr> {
    resolve(peer).unwrap_or_default().into_iter().find_map(|peer| {
        let any: IpAddr = match peer {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect(peer).ok()?;
        Some(socket.local_addr().ok()?.ip())
    })
}

pub(crate) fn host_name() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let name = name.trim();
    if name.is_empty() { "localhost".to_owned() } else { name.to_owned() }
}

/// Binds the client addresses. With `has_tls`, TCP addresses without `notls:` use TLS.
///
/// # Errors
///
/// If an address cannot be bound; the error names the address.
pub(crate) fn bind_clients(
    listen: &Listen,
    has_tls: bool,
    inherited: &mut Inherited,
) -> anyhow::Result<Vec<Listener>> {
    let mut clients = Vec::new();
    let bind = |purpose, address: &ClientAddress, inherited: &mut Inherited| match address {
        ClientAddress::Tcp(host, tls) => {
            bind_tcp(purpose, host, has_tls && *tls != ListenTls::Off, inherited)
        }
        ClientAddress::Unix(path) => {
            let known = SockAddr::unix(path).ok().filter(|_| path.exists());
            Ok(vec![match known.and_then(|at| inherited.take(&at, Type::STREAM)) {
                Some(socket) => Listener::of(socket, Address::Unix(path.clone())),
                None => Listener::bind_unix(path, listen.unix_mode)?,
            }])
        }
    };
    for address in &listen.clients {
        clients.extend(bind("client", address, inherited)?);
    }
    for host in &listen.udp {
        let bind = |at: SocketAddr| match inherited.take(&at.into(), Type::DGRAM) {
            Some(socket) => Ok(Listener::of(socket, Address::Udp(at))),
            None => Listener::bind_udp(at),
        };
        clients.extend(bind_all("UDP", host, bind)?);
    }
    for address in &listen.redis {
        clients.extend(bind("Redis", address, inherited)?.into_iter().map(Listener::with_redis));
    }
    Ok(clients)
}

fn bind_tcp(
    purpose: &str,
    host: &HostAddress,
    is_tls: bool,
    inherited: &mut Inherited,
) -> anyhow::Result<Vec<Listener>> {
    bind_all(purpose, host, |at| {
        let listener = match inherited.take(&at.into(), Type::STREAM) {
            Some(socket) => Listener::of(socket, Address::Tcp(at)),
            None => Listener::bind(at)?,
        };
        Ok(if is_tls { listener.with_tls() } else { listener })
    })
}

/// Binds all addresses of a host, as memcached does. Skips addresses and address families that this
/// machine does not have, as long as one address can be bound.
fn bind_all(
    purpose: &str,
    address: &HostAddress,
    mut bind: impl FnMut(SocketAddr) -> Result<Listener, ListenError>,
) -> anyhow::Result<Vec<Listener>> {
    let what = || format!("cannot listen on {purpose} address {address}");
    let addresses = match &address.host {
        // `/etc/hosts` may name only one of the two addresses.
        Some(host) if host == LOCALHOST => {
            let all = [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()];
            all.map(|ip| SocketAddr::new(ip, address.port)).into()
        }
        Some(host) => resolve(&HostPort::new(host, address.port)).with_context(what)?,
        None => {
            let all = [IpAddr::from(Ipv4Addr::UNSPECIFIED), Ipv6Addr::UNSPECIFIED.into()];
            all.map(|ip| SocketAddr::new(ip, address.port)).into()
        }
    };
    let (mut bound, mut missing) = (Vec::<Listener>::new(), None);
    for mut one in addresses {
        // With port 0, all addresses use the port that the first address got.
        if let Some(Address::Tcp(first) | Address::Udp(first)) =
            bound.first().map(Listener::address)
        {
            one.set_port(first.port());
        }
        match bind(one) {
            Ok(listener) => bound.push(listener),
            // One loopback address is enough for local clients.
            Err(error) if !bound.is_empty() && address.host.as_deref() == Some(LOCALHOST) => {
                tracing::info!(target: "details", "not listening on {one}: {error}");
            }
            Err(ListenError::AddressInUse { .. }) => {
                let option = match purpose {
                    "Redis" => "--redis-listen",
                    "UDP" => "-U",
                    _ => "-p",
                };
                anyhow::bail!(
                    "{purpose} address {one} is already in use, perhaps by a node, an agent or a \
                     memcached: choose another port with {option}"
                );
            }
            Err(ListenError::Refused { source, .. }) if is_missing(&source) => {
                missing = Some(source);
            }
            Err(error) => return Err(anyhow::Error::new(error).context(what())),
        }
    }
    match missing {
        Some(error) if bound.is_empty() => Err(anyhow::Error::new(error).context(what())),
        _ if bound.is_empty() => {
            Err(anyhow::anyhow!("the host name has no address").context(what()))
        }
        _ => Ok(bound),
    }
}

/// Whether this machine has no such address.
fn is_missing(error: &io::Error) -> bool {
    let unknown_family = Some(nix::errno::Errno::EAFNOSUPPORT as i32);
    error.kind() == ErrorKind::AddrNotAvailable || error.raw_os_error() == unknown_family
}

/// The addresses of a host.
///
/// # Errors
///
/// If the host name does not resolve.
pub(crate) fn resolve(address: &HostPort) -> io::Result<Vec<SocketAddr>> {
    Ok((address.host.as_str(), address.port).to_socket_addrs()?.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_finds_itself_in_join() {
        let resolve = |host: &str, port: u16| -> Vec<SocketAddr> {
            let ip = match host {
                "localhost" | "here" => "127.0.0.1",
                // Documentation addresses: never this machine's.
                "n1" | "n2.example" => "192.0.2.1",
                _ => host,
            };
            ip.parse().map(|ip: IpAddr| SocketAddr::new(ip, port)).into_iter().collect()
        };
        let cases: &[(&str, &str, &str, &str, Option<&str>)] = &[
            ("literal", "a", "127.0.0.1:1", "127.0.0.1:1,127.0.0.1:2", Some("127.0.0.1:1")),
            ("by name", "a", "127.0.0.1:2", "localhost:1,localhost:2", Some("localhost:2")),
            ("other port", "a", "127.0.0.1:3", "localhost:1,localhost:2", None),
            ("other host", "n1", "127.0.0.1:1", "n1:1", None),
            ("wildcard, its name", "n1", "0.0.0.0:1", "n1:1,n2.example:1", Some("n1:1")),
            ("wildcard, first label", "n2", "0.0.0.0:1", "n1:1,n2.example:1", Some("n2.example:1")),
            ("wildcard, by address", "x", "0.0.0.0:1", "n1:1,here:1", Some("here:1")),
            ("wildcard, ambiguous", "x", "0.0.0.0:1", "localhost:1,here:1", None),
            ("wildcard, unknown", "x", "0.0.0.0:1", "n1:1,unknown:1", None),
        ];
        for (case, name, listening, join, want) in cases {
            let join: Vec<HostPort> = join.split(',').map(|entry| entry.parse().unwrap()).collect();
            let have = own_entry(&join, name, listening.parse().unwrap(), resolve);
            assert_eq!(have.map(ToString::to_string).as_deref(), *want, "case: {case}");
        }
    }
}
