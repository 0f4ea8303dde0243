//! Detects environment variables that would set an option in a way the operator did not intend.
//!
//! Beside a service or a container called `raftcached`, Kubernetes and `docker --link` give every
//! container variables such as `RAFTCACHED_PORT=tcp://10.96.12.3:11211`. Two of their names can be
//! those of options.
//!
//! `docker run --env-file` hands on the quotation marks that people put around values.

use std::ffi::OsString;
use std::net::SocketAddr;

use clap::error::ErrorKind;
use clap::{Arg, Command, CommandFactory as _, FromArgMatches as _};

use crate::commands::cli::Cli;

impl Cli {
    /// Reads the words of a command line, and the environment except for service links. Refuses a
    /// value in quotation marks, which would be part of a file's name.
    ///
    /// # Errors
    ///
    /// If the arguments are invalid, or ask for the help or the version.
    pub(crate) fn read(
        words: impl IntoIterator<Item = impl Into<OsString> + Clone>,
    ) -> Result<Self, clap::Error> {
        let unlinked = |arg: Arg| if link(&arg).is_some() { arg.env(None::<&str>) } else { arg };
        let mut command = Self::command().mut_subcommands(|command| command.mut_args(unlinked));
        let arguments = command.get_subcommands().flat_map(Command::get_arguments);
        let quoted = arguments.filter_map(variable).find(|(_, value)| is_quoted(value));
        if let Some((name, value)) = quoted {
            let why =
                format!("{name}={value}: remove the quotation marks, which are part of the value");
            return Err(command.error(ErrorKind::ValueValidation, why));
        }
        let mut matches = command.try_get_matches_from_mut(words)?;
        Self::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))
    }
}

/// Logs which options of a node or an agent a service link would have set.
pub(crate) fn warn() {
    let cli = Cli::command();
    let options = cli.find_subcommand("server").into_iter().flat_map(Command::get_arguments);
    for (variable, value) in options.filter_map(link) {
        tracing::warn!(
            "{variable}={value} ignored: Kubernetes or docker --link has set it, as the address or \
             the name of another container"
        );
    }
}

/// The variable of this option and its value, if that is a service link.
fn link(arg: &Arg) -> Option<(String, String)> {
    variable(arg).filter(|(name, value)| is_link(name, value))
}

fn variable(arg: &Arg) -> Option<(String, String)> {
    let name = arg.get_env()?.to_str()?;
    Some((name.to_owned(), std::env::var(name).ok()?))
}

fn is_quoted(value: &str) -> bool {
    2 <= value.len()
        && ['"', '\''].iter().any(|mark| value.starts_with(*mark) && value.ends_with(*mark))
}

/// Whether the variable has the form of a service link. No valid option has that form, and other
/// invalid values are still refused.
fn is_link(name: &str, value: &str) -> bool {
    if name.ends_with("_PORT") {
        value.split_once("://").is_some_and(|(protocol, address)| {
            ["tcp", "udp", "sctp"].contains(&protocol) && address.parse::<SocketAddr>().is_ok()
        })
    } else {
        // Docker sets `*_NAME` to `/CONTAINER/ALIAS`.
        let names = value.strip_prefix('/').and_then(|names| names.split_once('/'));
        name.ends_with("_NAME")
            && names.is_some_and(|(own, other)| !own.is_empty() && !other.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotation_marks_around_a_value_are_seen() {
        for (value, want) in [
            ("\"/data\"", true),
            ("'/data'", true),
            ("/data", false),
            ("\"", false),
            ("it's", false),
        ] {
            assert_eq!(is_quoted(value), want, "{value}");
        }
    }

    #[test]
    fn links_are_told_from_mistakes() {
        let cases = [
            ("RAFTCACHED_PORT", "tcp://10.96.12.3:11211", true),
            ("RAFTCACHED_PORT", "tcp://[fd00::3]:11211", true),
            ("RAFTCACHED_UDP_PORT", "udp://10.96.12.3:11211", true),
            ("RAFTCACHED_NAME", "/shop/raftcached", true),
            ("RAFTCACHED_PORT", "11211", false),
            ("RAFTCACHED_PORT", "tcp://n1.example:11211", false),
            ("RAFTCACHED_PORT", "10.96.12.3:11211", false),
            ("RAFTCACHED_PORT", "http://10.96.12.3:11211", false),
            ("RAFTCACHED_NAME", "/n1", false),
            ("RAFTCACHED_NAME", "shop/n1", false),
            ("RAFTCACHED_JOIN", "tcp://10.96.12.3:21211", false),
            ("RAFTCACHED_DATA_DIR", "/var/lib", false),
        ];
        for (name, value, want) in cases {
            assert_eq!(is_link(name, value), want, "{name}={value}");
        }
    }
}
