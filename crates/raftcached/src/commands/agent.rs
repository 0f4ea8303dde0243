//! `raftcached agent`: checks the options, and runs an agent with them.

use endpoint::OldServers;

use crate::commands::cli::AgentOptions;
use crate::commands::drop_in;
use crate::commands::transfer::{access, client_certificate};
use crate::config::is_node_name;
use crate::config::node_options::NodeOptions;
use crate::config::options::Options;
use crate::config::values::{HostPorts, Millis};
use crate::failure::Failure;
use crate::run::addresses::host_name;
use crate::run::agent::{AgentSetup, run_until_stopped};
use crate::run::check;
use crate::run::setup::{configure, prepare};

/// Runs an agent until it is told to end, and returns the exit status.
///
/// # Errors
///
/// If the agent cannot start or continue.
pub(crate) fn run(options: AgentOptions) -> Result<u8, Failure> {
    if options.options.memcached.license {
        drop_in::licence();
        return Ok(0);
    }
    let old_servers = old_servers(&options).map_err(Failure::bad_option)?;
    let AgentOptions { clusters, take_over: takes_over, options, .. } = options;
    check(&options, takes_over).map_err(Failure::bad_option)?;
    drop_in::check_ignored(&options.ignored).map_err(Failure::bad_option)?;
    let checks_only = options.check;
    let (config, tuning) = configure(options, with_defaults)?;
    if checks_only {
        return check::files(&config, None);
    }
    let checked = old_servers.iter().try_for_each(OldServers::check);
    checked.map_err(|why| Failure::bad_option(anyhow::anyhow!(why)))?;
    let tls = prepare(&config, None)?;
    let old_servers =
        old_servers.map(|old| OldServers { value_len_max: config.item_len_max, ..old });
    run_until_stopped(&config, tuning, AgentSetup { clusters, old_servers, takes_over }, tls)
}

fn with_defaults(options: Options) -> Options {
    let host = || Some(host_name()).filter(|name| is_node_name(name));
    Options {
        name: options.name.clone().or_else(host).or_else(|| Some("agent".to_owned())),
        // Applications connect again at once, so nothing is gained by closing connections in turn.
        drain_time: options.drain_time.or(Some(Millis(0))),
        // One thread is enough for the clients of one application, and avoids cross-thread wakeups.
        threads: options.threads.or(Some(1)),
        ..options
    }
}

/// The servers of `--move-from`, with their login and TLS settings.
fn old_servers(options: &AgentOptions) -> anyhow::Result<Option<OldServers>> {
    let Some(HostPorts(addresses)) = &options.move_from else { return Ok(None) };
    let (password, ca) = (options.move_from_password.as_deref(), options.move_from_ca.as_deref());
    let mut tls = ca.map(|path| access::tls("--move-from-ca", path)).transpose()?;
    let (chain, key) = (options.move_from_cert.as_deref(), options.move_from_key.as_deref());
    client_certificate::add(tls.as_mut(), "--move-from", chain, key)?;
    Ok(Some(OldServers {
        addresses: addresses.iter().map(ToString::to_string).collect(),
        login: password.map(|path| access::login("--move-from-password", path)).transpose()?,
        tls,
        ..OldServers::default()
    }))
}

/// Refuses options that have no effect without a copy of the items, so that no user relies on them.
fn check(options: &Options, takes_over: bool) -> anyhow::Result<()> {
    if let Some(option) = NodeOptions::of(options).first_refused() {
        anyhow::bail!(
            "--{option} is for nodes: an agent holds no items; --cluster names the nodes"
        );
    }
    if takes_over && options.daemon == Some(true) {
        anyhow::bail!(
            "--take-over with -d could not report a failure: use & or setsid instead of -d"
        );
    }
    Ok(())
}
