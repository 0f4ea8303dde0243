//! Parses and validates a configuration file in memory, for the fuzz targets.

use super::{ClientAddress, Config, HostAddress, PeerSecurity, Timing, is_node_name};
use crate::config::options::Options;

/// Reads a file's bytes as `--config` does.
///
/// # Panics
///
/// If an accepted file breaks an invariant of [`Config`], or a refusal gives no reason.
pub fn check(text: &[u8]) {
    let options = match Options::from_text(text) {
        Ok(options) => options,
        Err(error) => return assert!(!format!("{error:#}").is_empty()),
    };
    let config = match Config::try_from(options) {
        Ok(config) => config,
        Err(refusal) => {
            let text = refusal.to_string();
            // A refusal must fit on one log line.
            assert!(!text.is_empty() && !text.contains('\n'), "{text:?}");
            return;
        }
    };
    assert!(is_node_name(&config.name));
    let Timing { heartbeat, election_timeout_min, lease, budget, .. } = config.timing;
    assert!(!heartbeat.is_zero() && heartbeat < election_timeout_min);
    assert!(election_timeout_min < lease && lease < budget && budget.as_secs() <= 60);
    assert!((1 << 10..=1 << 30).contains(&config.item_len_max));
    assert!(config.item_len_max <= config.memory_limit / 2 && config.memory_limit <= 1 << 44);
    let clients = &config.clients.frontend;
    assert!(1 <= clients.threads && 1 <= clients.connections_max && 1 <= clients.backlog);
    assert!(1 <= clients.requests_per_turn);
    let (peer, admin) = (config.listen.peer.address.port, config.listen.admin.address.port);
    for client in &config.listen.clients {
        let ClientAddress::Tcp(HostAddress { port, .. }, _) = client else { continue };
        assert!(*port == 0 || (*port != peer && *port != admin));
    }
    assert!(peer == 0 || peer != admin);
    let nodes = config.join.len();
    assert!(config.bootstrap_expect.is_none_or(|expect| expect == 0 || nodes / 2 < expect));
    for address in config.join.iter().chain(&config.advertise_peer) {
        assert_ne!(address.port, 0);
        assert_eq!(address.to_string().parse().as_ref(), Ok(address));
    }
    if let PeerSecurity::Tls(files) = &config.peer_security {
        let files = [&files.ca, &files.certificate, &files.key];
        assert!(files.iter().all(|file| !file.as_os_str().is_empty()));
    }
    assert!(!config.exit_on_stdin_eof && config.begin_from.is_none(), "not from a file");
}
