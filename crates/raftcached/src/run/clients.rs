//! The client side of a node or an agent, before clients can connect.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use frontend::{Address, Auth, ClientTls, Credentials, FrontendConfig, Listener};
use replication::LocalUser;

use crate::config::extended::Tuning;
use crate::config::{AuthFile, Config};
use crate::failure::Failure;
use crate::run::addresses::bind_clients;
use crate::run::handover::Inherited;

/// The loaded options, users and certificates, and the bound addresses. Connections are refused
/// until the endpoint can serve them.
pub(crate) struct Clients {
    pub(crate) options: FrontendConfig,
    pub(crate) listeners: Vec<Listener>,
}

impl Clients {
    /// Reads the files that the options name, and binds the addresses.
    ///
    /// # Errors
    ///
    /// If a file cannot be used or an address cannot be bound; the error names it.
    pub(crate) fn open(
        config: &Config,
        tuning: Tuning,
        inherited: &mut Inherited,
    ) -> Result<Self, Failure> {
        let (auth, tls) = load(config)?;
        let listeners =
            bind_clients(&config.listen, tls.is_some(), inherited).map_err(Failure::system)?;
        let mut clients = Self { options: config.clients.frontend.clone(), listeners };
        let settings = clients.settings(config, tuning);
        // A node with a small `-m` often runs in a container that is hardly larger.
        let buffers_len = usize::try_from(config.memory_limit.saturating_add(BUFFERS_LEN_MIN));
        let is_on = |name| !settings.iter().any(|(known, value)| known == name && value == "no");
        clients.options = FrontendConfig {
            item_len_max: usize::try_from(config.item_len_max).unwrap_or(usize::MAX),
            follows_item_len_max: config.unset.item_len_max,
            buffers_len_max: buffers_len.unwrap_or(usize::MAX).min(clients.options.buffers_len_max),
            operation_budget: config.timing.budget,
            auth,
            is_operator: LocalUser::is_own_process,
            tls,
            lru_crawler_shown: is_on("lru_crawler"),
            lru_maintainer_shown: is_on("lru_maintainer_thread"),
            drain_timeout: DRAIN_LIMIT,
            drain_time: Duration::from_millis(config.drain_time_ms),
            settings,
            ..clients.options
        };
        Ok(clients)
    }

    /// The bound TCP addresses for memcached clients.
    pub(crate) fn tcp(&self) -> Vec<SocketAddr> {
        let tcp = |client: &Listener| match client.address() {
            Address::Tcp(address) => Some(*address),
            Address::Udp(_) | Address::Unix(_) => None,
        };
        self.listeners.iter().filter(|client| !client.is_redis()).filter_map(tcp).collect()
    }

    /// The bound UDP addresses.
    pub(crate) fn udp(&self) -> Vec<SocketAddr> {
        let udp = |client: &Listener| match client.address() {
            Address::Udp(address) => Some(*address),
            Address::Tcp(_) | Address::Unix(_) => None,
        };
        self.listeners.iter().filter_map(udp).collect()
    }

    /// The users that may log in; `None` without authentication.
    pub(crate) fn users(&self) -> Option<Arc<Credentials>> {
        self.options.auth.credentials().cloned()
    }

    /// All addresses, for the log.
    pub(crate) fn shown(&self) -> String {
        let scheme = |client: &Listener| if client.is_redis() { "redis://" } else { "" };
        let addresses = self.listeners.iter().map(|it| format!("{}{}", scheme(it), it.address()));
        addresses.collect::<Vec<_>>().join(",")
    }

    /// The addresses that other machines can reach and that have neither TLS nor authentication.
    pub(crate) fn unprotected_addresses(&self) -> Vec<(&'static str, SocketAddr)> {
        let is_open = |client: &&Listener| !client.is_tls() && self.users().is_none();
        let tcp =
            self.listeners.iter().filter(is_open).filter_map(|client| match client.address() {
                Address::Tcp(address) if client.is_redis() => Some(("Redis", *address)),
                Address::Tcp(address) => Some(("client", *address)),
                Address::Udp(_) | Address::Unix(_) => None,
            });
        let udp = self.udp().into_iter().map(|address| ("UDP", address));
        tcp.chain(udp).filter(|(_, address)| !address.ip().is_loopback()).collect()
    }

    /// Lines of `stats settings` that the client side does not know itself, by memcached's names.
    fn settings(&self, config: &Config, mut tuning: Tuning) -> Vec<(String, String)> {
        let yes = |yes: bool| if yes { "yes" } else { "no" }.to_owned();
        let port =
            |addresses: &[SocketAddr]| addresses.first().map_or(0, SocketAddr::port).to_string();
        let hosts: Vec<_> = self.tcp().iter().map(|address| address.ip().to_string()).collect();
        let path = self.listeners.iter().find_map(|client| match client.address() {
            Address::Unix(path) => Some(path.display().to_string()),
            Address::Tcp(_) | Address::Udp(_) => None,
        });
        let none = || "NULL".to_owned();
        tuning.extend([
            ("tcpport", port(&self.tcp())),
            ("udpport", port(&self.udp())),
            ("inter", if hosts.is_empty() { none() } else { hosts.join(",") }),
            ("evictions", if config.evict { "on" } else { "off" }.to_owned()),
            ("verbosity", config.verbosity.to_string()),
            ("domain_socket", path.unwrap_or_else(none)),
            ("umask", format!("{:o}", config.listen.unix_mode)),
            ("maxconns_fast", yes(config.clients.frontend.maxconns_fast)),
        ]);
        tuning.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }
}

/// Reads the files that the options for clients name.
///
/// # Errors
///
/// If a file cannot be used; the error names the file.
pub(crate) fn load(config: &Config) -> Result<(Auth, Option<Arc<ClientTls>>), Failure> {
    let auth = load_users(&config.clients.auth)?;
    let tls = config.clients.tls.clone().map(ClientTls::load).transpose();
    Ok((auth, tls.context("-Z (--enable-ssl)").map_err(Failure::bad_option)?))
}

/// Reads the file with the users that may log in.
fn load_users(auth: &AuthFile) -> anyhow::Result<Auth> {
    Ok(match auth {
        AuthFile::None => Auth::None,
        AuthFile::Sasl(path) => {
            Auth::Sasl(Credentials::sasl(path).context("users of -S (--enable-sasl)")?)
        }
        AuthFile::Ascii(path) => Auth::Ascii(Credentials::ascii(path).context("-Y (--auth-file)")?),
    })
}

/// The buffers of all clients may take this many bytes plus `-m`.
const BUFFERS_LEN_MIN: u64 = 96 * 1024 * 1024;
const DRAIN_LIMIT: Duration = Duration::from_secs(3);
