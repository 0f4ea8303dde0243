//! `raftcached server`: checks the options, and runs a node with them.

use crate::commands::cli::{Cli, CliCommand};
use crate::commands::drop_in::{self, Invocation};
use crate::config::options::Options;
use crate::config::{Config, protection};
use crate::failure::Failure;
use crate::run::check;
use crate::run::server::run_until_stopped;
use crate::run::setup::configure;

/// Runs one node until it is told to end, and returns the exit status.
///
/// # Errors
///
/// The error that keeps the node from starting or going on, with the exit status.
pub(crate) fn run(options: Options) -> Result<u8, Failure> {
    if options.memcached.license {
        drop_in::licence();
        return Ok(0);
    }
    drop_in::check_ignored(&options.ignored).map_err(Failure::bad_option)?;
    let checks_only = options.check;
    let (config, tuning) = configure(options, |options| options)?;
    protection::check_node(&config).map_err(Failure::bad_option)?;
    if checks_only {
        return check::files(&config, Some(&config.name));
    }
    run_until_stopped(&config, tuning, own_config)
}

/// The configuration from this process's command line and the current content of `--config`.
fn own_config() -> anyhow::Result<Config> {
    let (Invocation::Command(words) | Invocation::Implied(words) | Invocation::AsMemcached(words)) =
        Invocation::by(std::env::args_os())
    else {
        anyhow::bail!("this process is not a node")
    };
    let CliCommand::Server(options) = Cli::read(words)?.command else {
        anyhow::bail!("this process is not a node")
    };
    let (config, _) = configure(options, |options| options).map_err(|failure| failure.error)?;
    Ok(config)
}
