//! Detects environment variables that would set an option in a way the operator did not intend.
//!
//! Beside a service or a container called `raftcached`, Kubernetes and `docker --link` give every
//! container variables such as `RAFTCACHED_PORT=tcp://10.96.12.3:11211`. Two of their names can be
//! those of options.
//!
//! `docker run --env-file` hands on the quotation marks that people put around values, and
//! spaces at the end of a line.

use std::ffi::OsString;
use std::net::SocketAddr;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args as _, Command, Parser};

use crate::config::options::{Options, value_name};
use crate::config::secrets::{self, SECRET_VARIABLE};
use crate::streams::print_error;

/// Reads the words of a command line, and the environment except for service links. Refuses a
/// secret, and a value in quotation marks, which would be part of a file's name. Warns of odd
/// paths.
///
/// # Errors
///
/// If the arguments are invalid, or ask for the help or the version.
pub(crate) fn read<Cli: Parser>(
    words: impl IntoIterator<Item = impl Into<OsString> + Clone>,
) -> Result<Cli, clap::Error> {
    let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let mut command = Cli::command();
    if is_set(ADMIN) && !is_set(CLUSTER) {
        command = with_admin_variable(command);
    }
    let arguments = command.get_subcommands().flat_map(Command::get_arguments);
    let quoted = arguments.filter_map(variable).find(|(_, value)| is_quoted(value.trim()));
    if let Some((name, _)) = quoted {
        // The value is not shown, because it may be a secret.
        let why = format!("{name}: remove the quotation marks, which are part of the value");
        return Err(command.error(ErrorKind::ValueValidation, why));
    }
    let mut command = command.mut_subcommands(|command| command.mut_args(as_intended));
    let mut matches = command.try_get_matches_from_mut(words).map_err(secrets::conceal)?;
    let values = given_values(&command, &matches);
    for Given { source, option, value, .. } in &values {
        secrets::check(source, option, value)
            .map_err(|why| clap::Error::raw(ErrorKind::ValueValidation, format!("{why}\n")))?;
    }
    values.iter().filter(|given| given.is_path).for_each(warn_of_odd_path);
    Cli::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))
}

/// Makes each option that would read [`CLUSTER`] read [`ADMIN`] instead.
fn with_admin_variable(command: Command) -> Command {
    let replace =
        |arg: Arg| if arg.get_env() == Some(CLUSTER.as_ref()) { arg.env(ADMIN) } else { arg };
    command.mut_args(replace).mut_subcommands(with_admin_variable)
}

/// Logs the variables that have no effect on a node, or on an agent.
pub(crate) fn warn(is_node: bool) {
    if is_node && std::env::var_os(AGENT_CLUSTER).is_some() {
        tracing::warn!(
            "{AGENT_CLUSTER} ignored: this is a node; for an agent, run raftcached agent"
        );
    }
    let (options, known) = (Options::augment_args(Command::new("server")), known_variables());
    for (name, _) in std::env::vars_os() {
        if let Some((name, meant)) = name.to_str().and_then(|it| Some((it, meant_by(it, &known)?)))
        {
            tracing::warn!("{name} ignored: there is no such variable; did you mean {meant}?");
        }
    }
    for (variable, value) in options.get_arguments().filter_map(link) {
        tracing::warn!(
            "{variable}={value} ignored: Kubernetes or docker --link has set it, as the address or \
             the name of another container"
        );
    }
}

/// The variables that set an option of any command.
pub(super) fn known_variables() -> Vec<String> {
    let options = Options::augment_args(Command::new("server"));
    let of_options = options.get_arguments().filter_map(|arg| arg.get_env()?.to_str());
    of_options.chain([SECRET_VARIABLE]).chain(OF_OTHER_COMMANDS).map(str::to_owned).collect()
}

/// The known variable of which `name` is probably a misspelling. Other unknown names are those of
/// service links or of the user's scripts.
pub(super) fn meant_by<'k>(name: &str, known: &'k [impl AsRef<str>]) -> Option<&'k str> {
    let plain = |name: &str| name.replace(['-', '_'], "").to_ascii_uppercase();
    let written = plain(name);
    // A pod may have thousands of service links, and comparing each with every option would delay
    // its start by seconds. One missing or extra letter shifts the start, which counts as two edits.
    let start: String = written.chars().take(PREFIX.len()).collect();
    if 2 < strsim::damerau_levenshtein(&start, PREFIX) {
        return None;
    }
    let distance = |known: &&str| strsim::damerau_levenshtein(&plain(known), &written);
    // Short names of options are only a few edits apart from any other word.
    let is_near = |known: &&str| distance(known) <= (known.len() - PREFIX.len()) / 5;
    let nearest = known.iter().map(AsRef::as_ref).filter(is_near).min_by_key(distance);
    nearest.filter(|_| known.iter().all(|known| known.as_ref() != name))
}

/// Ignores the variable of an option if it is a service link, and white space around its value.
/// Paths stay as they are, because existing data may be there. Lists trim their own items.
fn as_intended(arg: Arg) -> Arg {
    let Some((name, value)) = variable(&arg) else { return arg };
    let is_list = value_name(&arg).ends_with(",...");
    if is_link(&name, &value) {
        arg.env(None::<&str>)
    } else if value.trim() == value || is_path(&arg) || is_list {
        arg
    } else {
        // Clap takes only static defaults, and this happens once for each variable.
        let trimmed: &str = value.trim().to_owned().leak();
        arg.env(None::<&str>).default_value(trimmed).hide_default_value(true)
    }
}

/// One value from the command line or the environment.
struct Given {
    /// The option or the variable, for messages.
    source: String,
    /// The long name of the option; empty if there is none.
    option: String,
    value: String,
    is_path: bool,
}

/// The values of `command` and its subcommands, and those of memcached's variables.
fn given_values(command: &Command, matches: &ArgMatches) -> Vec<Given> {
    let levels = std::iter::successors(Some((command, matches)), |(command, matches)| {
        let (name, matches) = matches.subcommand()?;
        Some((command.find_subcommand(name)?, matches))
    });
    let mut values = Vec::new();
    for (command, matches) in levels {
        for arg in command.get_arguments() {
            let id = arg.get_id().as_str();
            let Ok(Some(raw)) = matches.try_get_raw(id) else { continue };
            let source = match (matches.value_source(id), arg.get_env()) {
                (Some(ValueSource::EnvVariable), Some(name)) => name.display().to_string(),
                _ if arg.is_positional() => "an argument".to_owned(),
                _ => arg.to_string(),
            };
            values.extend(raw.map(|value| Given {
                source: source.clone(),
                option: arg.get_long().unwrap_or_default().to_owned(),
                value: value.display().to_string(),
                is_path: is_path(arg),
            }));
        }
    }
    if matches!(matches.subcommand_name(), Some("agent" | "config" | "dev" | "server")) {
        let variables = [("MEMCACHED_PORT_FILENAME", ""), ("MEMCACHED_SASL_PWDB", "sasl-pwdb")];
        values.extend(variables.into_iter().filter_map(|(name, option)| {
            let value = std::env::var_os(name)?.display().to_string();
            Some(Given { source: name.to_owned(), option: option.to_owned(), value, is_path: true })
        }));
    }
    values
}

/// Warns of a path that hardly names the intended file.
fn warn_of_odd_path(Given { source, option, value: path, .. }: &Given) {
    let why = if path.trim() != path {
        "the white space around the path is part of its name"
    } else if path.starts_with("~/") {
        "only a shell expands ~, so this is a directory called ~"
    } else {
        return;
    };
    if option.ends_with("password") {
        // No form tells a bare password from a path.
        print_error(format_args!("warning: {source}: {why}"));
    } else {
        print_error(format_args!("warning: {source} is {path:?}: {why}"));
    }
}

fn is_path(arg: &Arg) -> bool {
    ["DIR", "FILE"].contains(&value_name(arg))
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
pub(super) fn is_link(name: &str, value: &str) -> bool {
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

const PREFIX: &str = "RAFTCACHED";
const ADMIN: &str = "RAFTCACHED_ADMIN";
const CLUSTER: &str = "RAFTCACHED_CLUSTER";
const AGENT_CLUSTER: &str = "RAFTCACHED_AGENT_CLUSTER";
const OF_OTHER_COMMANDS: [&str; 9] = [
    AGENT_CLUSTER,
    "RAFTCACHED_HEALTH_EXCLUDE",
    ADMIN,
    "RAFTCACHED_AGENT_MOVE_FROM",
    "RAFTCACHED_AGENT_MOVE_FROM_PASSWORD",
    "RAFTCACHED_AGENT_MOVE_FROM_CA",
    "RAFTCACHED_AGENT_MOVE_FROM_CERT",
    "RAFTCACHED_AGENT_MOVE_FROM_KEY",
    CLUSTER,
];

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
    fn a_misspelt_variable_is_told_from_a_foreign_one() {
        let known = ["RAFTCACHED_DATA_DIR", "RAFTCACHED_JOIN", "RAFTCACHED_PORT"];
        let cases = [
            ("RAFTCACHED_DATADIR", Some(0)),
            ("raftcached_data-dir", Some(0)),
            ("RAFTCACHE_DATA_DIR", Some(0)),
            ("RAFCACHED_DATA_DIR", Some(0)),
            ("RAFT_CACHHED_DATA_DIR", Some(0)),
            ("RAFCTACHED_PORT", Some(2)),
            ("RAFTCACHED_JION", Some(1)),
            ("RAFTCACHED_DATA_DIR", None),
            ("RAFTCACHED_BIN", None),
            ("RAFTCACHED_SERVICE_PORT", None),
            ("PATH", None),
        ];
        for (name, want) in cases {
            assert_eq!(meant_by(name, &known), want.map(|it| known[it]), "{name}");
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
