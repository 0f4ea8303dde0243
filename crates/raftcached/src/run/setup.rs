//! Options are read and checked here for nodes, agents and `--check`.

use std::net::SocketAddr;
use std::sync::Arc;

use replication::tls::{PeerTls, TlsFile};

use crate::config::extended::{self, Tuning};
use crate::config::options::Options;
use crate::config::secrets::{SECRET_VARIABLE, shorten};
use crate::config::{Config, PeerSecurity, protection, secret_option};
use crate::failure::Failure;

/// Merges and validates the options of all sources. `defaults` fills in options that no source has
/// set. Also returns the settings without effect.
pub(crate) fn configure(
    mut options: Options,
    defaults: impl FnOnce(Options) -> Options,
) -> Result<(Config, Tuning), Failure> {
    let tuning = extended::take(&mut options).map_err(anyhow::Error::from)?;
    let options = options.with_memcacheds_environment().with_secret().with_file();
    let config = Config::try_from(defaults(options.map_err(Failure::bad_option)?));
    let config = config.map_err(Failure::bad_option)?;
    protection::check(&config).map_err(Failure::bad_option)?;
    Ok((config, tuning))
}

/// Sets up the log and the process of the node called `name`, or of an agent, and loads its
/// certificate as [`load_peer_tls`] does.
pub(crate) fn prepare(
    config: &Config,
    name: Option<&str>,
) -> Result<Option<Arc<PeerTls>>, Failure> {
    begin_log(config, name);
    if config.clients.are_restricted {
        let expects_peers = !config.join.is_empty()
            || config.bootstrap_expect == Some(0)
            || config.peer_security == PeerSecurity::Elsewhere;
        replication::LocalUser::distrust_other_containers(expects_peers);
    } else if config.peer_security == PeerSecurity::Elsewhere {
        replication::LocalUser::admit_all_as_peers();
    }
    crate::run::process::prepare(&config.process, config.clients.frontend.connections_max)?;
    load_peer_tls(config, name).map_err(Failure::bad_option)
}

/// Starts the log of the node called `name`, or of an agent, with warnings about its options.
pub(crate) fn begin_log(config: &Config, name: Option<&str>) {
    crate::run::logging::init(config.verbosity, config.log_format);
    crate::config::environment::warn(name.is_some());
    if matches!(&config.peer_security, PeerSecurity::Tls(files) if files.text.is_none())
        && std::env::var_os(SECRET_VARIABLE).is_some()
    {
        tracing::warn!("{SECRET_VARIABLE} ignored: --secret-file is set too");
    }
    if !config.ignored.is_empty() {
        let ignored: Vec<_> = config.ignored.iter().map(|word| shorten(word)).collect();
        let ignored = ignored.join(" ");
        tracing::warn!("ignored, because these words are not options: {ignored}");
    }
}

/// Loads the certificate of the node called `name`, or of an agent, and checks it as peers will.
/// Returns `None` if peers use no TLS.
pub(crate) fn load_peer_tls(
    config: &Config,
    name: Option<&str>,
) -> anyhow::Result<Option<Arc<PeerTls>>> {
    let PeerSecurity::Tls(files) = &config.peer_security else { return Ok(None) };
    let loaded = PeerTls::load(files.clone(), name).map(Arc::new);
    Ok(Some(loaded.map_err(|error| {
        let option = match error.file {
            _ if files.is_secret => secret_option(files),
            TlsFile::Ca => "--peer-ca",
            TlsFile::Certificate => "--peer-cert",
            TlsFile::Key => "--peer-key",
        };
        anyhow::anyhow!("{option} {error}")
    })?))
}

/// Requires TLS or `--insecure-peers` for a peer address that is not loopback, because any program
/// that reaches a plaintext peer address can read and change all items.
///
/// Returns the peer addresses to listen on. Without TLS, a host name that resolves to loopback first
/// stands for its loopback addresses only.
pub(crate) fn peer_addresses(
    config: &Config,
    mut all: Vec<SocketAddr>,
) -> anyhow::Result<Vec<SocketAddr>> {
    let Some(address) = all.first().copied() else { return Ok(all) };
    if config.peer_security != PeerSecurity::Loopback {
        return Ok(all);
    }
    all.retain(|address| address.ip().is_loopback());
    anyhow::ensure!(
        address.ip().is_loopback(),
        "--peer-listen {}: anybody who can reach {address} could read and change all items: set \
         --secret-file to a file of `raftcached secret`, or --peer-ca, --peer-cert and --peer-key \
         to certificates, or --insecure-peers on a private network",
        config.listen.peer.address,
    );
    Ok(all)
}

/// Warns of addresses that other machines can reach without TLS or authentication.
pub(crate) fn warn_of_unprotected(open: Vec<(&'static str, SocketAddr)>) {
    for (purpose, address) in open {
        tracing::warn!(
            "the {purpose} address {address} has no authentication and no TLS: protect it with a \
             firewall",
        );
    }
}
