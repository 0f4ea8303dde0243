//! Where a node listens: for clients, for its peers, for the operator.

use std::fmt;
use std::path::PathBuf;

use crate::config::listen_address::{ListenAddress, ListenTls, Place, RedisAddress};
use crate::config::option_error::{OptionError, refuse};
use crate::config::options::Options;
use crate::config::values::{HostPort, List, Port};

/// All addresses of a node. The peer and admin ports differ from each other and from the TCP ports
/// for clients, unless they are 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Listen {
    /// Empty only if the operator wants no clients (`-p 0`).
    pub(crate) clients: Vec<ClientAddress>,
    pub(crate) udp: Vec<HostAddress>,
    pub(crate) redis: Vec<ClientAddress>,
    /// Access bits of Unix sockets.
    pub(crate) unix_mode: u32,
    pub(crate) peer: NodeAddress,
    pub(crate) admin: NodeAddress,
    pub(crate) metrics: Option<NodeAddress>,
}

/// Where clients connect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ClientAddress {
    Tcp(HostAddress, ListenTls),
    Unix(PathBuf),
}

impl fmt::Display for ClientAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address, _) => address.fmt(f),
            Self::Unix(path) => path.display().fmt(f),
        }
    }
}

/// A port of one host or of all addresses of this machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HostAddress {
    /// `None`: all addresses of this machine.
    pub(crate) host: Option<String>,
    /// 0: any free port.
    pub(crate) port: u16,
}

impl fmt::Display for HostAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            Some(host) => HostPort::new(host, self.port).fmt(f),
            None => write!(f, "*:{}", self.port),
        }
    }
}

/// Where peers or the operator connect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeAddress {
    pub(crate) address: HostPort,
    /// No other machine was told this address, so any free port will do if it is taken.
    pub(crate) or_any_port: bool,
}

impl Listen {
    pub(super) fn new(options: &Options) -> Result<Self, OptionError> {
        let (clients, udp) = clients(options)?;
        let port = clients.iter().find_map(|address| match address {
            ClientAddress::Tcp(address, _) => Some(address.port),
            ClientAddress::Unix(_) => None,
        });
        // No node or client expects a node without a cluster at the usual port.
        let alone =
            options.join.is_none() && options.bootstrap_expect.is_none_or(|count| count == 1);
        let beside = |given: &Option<HostPort>, host: &str, offset: u16| match given {
            Some(address) => NodeAddress { address: address.clone(), or_any_port: false },
            None => {
                // A client port so high that the offset does not fit still works.
                let port = match port.unwrap_or(CLIENT_PORT) {
                    0 => 0,
                    port => port.checked_add(offset).unwrap_or(0),
                };
                NodeAddress { address: HostPort::new(host, port), or_any_port: alone }
            }
        };
        let has_secret = options.secret_file.is_some() || options.secret.is_some();
        let peer_host = if has_secret { "0.0.0.0" } else { LOOPBACK };
        let listen = Self {
            peer: beside(&options.peer_listen, peer_host, PEER_PORT_OFFSET),
            admin: beside(&options.admin_listen, LOOPBACK, ADMIN_PORT_OFFSET),
            metrics: options
                .metrics_listen
                .clone()
                .map(|address| NodeAddress { address, or_any_port: false }),
            clients,
            udp,
            redis: redis(options),
            unix_mode: options.unix_mask.map_or(UNIX_MODE_DEFAULT, |mask| mask.0),
        };
        listen.check()?;
        Ok(listen)
    }

    fn check(&self) -> Result<(), OptionError> {
        let (peer, admin) = (&self.peer.address, &self.admin.address);
        for (option, address) in [("--peer-listen", peer), ("--admin-listen", admin)] {
            let clashes = |client: &&ClientAddress| match client {
                ClientAddress::Tcp(client, _) => client.port != 0 && client.port == address.port,
                ClientAddress::Unix(_) => false,
            };
            if self.clients.iter().any(|client| clashes(&client)) {
                return refuse(option, address, "must not have the port of -p");
            }
        }
        for redis in &self.redis {
            if let (ClientAddress::Unix(_), true) = (redis, self.clients.contains(redis)) {
                return refuse("--redis-listen", redis, "must not be the socket of -s");
            }
            let ClientAddress::Tcp(redis @ HostAddress { port: 1.., .. }, _) = redis else {
                continue;
            };
            let clashes = |client: &ClientAddress| matches!(client, ClientAddress::Tcp(client, _) if client.port == redis.port);
            if self.clients.iter().any(clashes) || [peer.port, admin.port].contains(&redis.port) {
                let why = "must not have the port of -p, --peer-listen or --admin-listen";
                return refuse("--redis-listen", redis, why);
            }
        }
        if peer.port != 0 && peer.port == admin.port {
            return refuse("--admin-listen", admin, "must not have the port of --peer-listen");
        }
        Ok(())
    }
}

/// The TCP or Unix addresses and the UDP addresses for clients, by memcached's rules.
fn clients(options: &Options) -> Result<(Vec<ClientAddress>, Vec<HostAddress>), OptionError> {
    if let Some(path) = &options.unix_socket {
        if path.as_os_str().is_empty() {
            return Err(OptionError(
                "-s (--unix-socket) is empty: give the path of a socket".to_owned(),
            ));
        }
        return Ok((vec![ClientAddress::Unix(path.clone())], Vec::new()));
    }
    let udp_port = options.udp_port.unwrap_or(Port::Off).to_bind();
    let tcp_port = match (options.port, udp_port) {
        (Some(port), _) => port.to_bind(),
        (None, Some(port)) => Some(port),
        (None, None) => Some(CLIENT_PORT),
    };
    let default = [List(vec![ListenAddress::host(LOCALHOST)])];
    let mut clients = Vec::new();
    let mut udp = Vec::new();
    for address in List::all(options.listen.as_deref().or(Some(&default))) {
        if address.tls != ListenTls::AsEverywhere && options.enable_ssl != Some(true) {
            return Err(OptionError(
                "-l (--listen): notls:, btls: and mtls: need -Z (--enable-ssl)".to_owned(),
            ));
        }
        match &address.place {
            Place::Unix(path) => clients.push(ClientAddress::Unix(path.clone())),
            Place::Host { host, port } => {
                let at =
                    |common: u16| HostAddress { host: host.clone(), port: port.unwrap_or(common) };
                clients.extend(tcp_port.map(|port| ClientAddress::Tcp(at(port), address.tls)));
                udp.extend(udp_port.map(at));
            }
        }
    }
    // An address may be given twice, or come from a file that is read twice.
    let mut seen = Vec::new();
    clients.retain(|address| {
        let is_new = !seen.contains(address);
        seen.push(address.clone());
        is_new
    });
    udp.dedup();
    Ok((clients, udp))
}

/// The addresses of `--redis-listen`, each once.
fn redis(options: &Options) -> Vec<ClientAddress> {
    let mut addresses = Vec::new();
    for RedisAddress(place) in List::all(options.redis_listen.as_deref()) {
        let address = match place.clone() {
            Place::Host { host, port } => {
                let port = port.unwrap_or_default();
                ClientAddress::Tcp(HostAddress { host, port }, ListenTls::AsEverywhere)
            }
            Place::Unix(path) => ClientAddress::Unix(path),
        };
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    addresses
}

/// From a node's client port to its peer port.
pub(crate) const PEER_PORT_OFFSET: u16 = 10_000;
/// From a node's client port to its admin port.
pub(crate) const ADMIN_PORT_OFFSET: u16 = 20_000;
pub(crate) const LOOPBACK: &str = "127.0.0.1";
/// Stands for both loopback addresses, because some clients try only `::1`.
pub(crate) const LOCALHOST: &str = "localhost";
/// The port of `-p`, if it is not given.
pub(crate) const CLIENT_PORT: u16 = 11211;
const UNIX_MODE_DEFAULT: u32 = 0o700;
