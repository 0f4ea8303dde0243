//! Refuses to start without the password, TLS, disk or cluster that a variable asks for.
//!
//! Such a variable is misspelt, or meant for another image of memcached. The words of its name tell
//! what it asks for. At worst, a variable of another program with our prefix has to be renamed.

use crate::config::environment::{is_link, known_variables, meant_by};
use crate::config::option_error::OptionError;
use crate::config::{AuthFile, Config, PeerSecurity};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protection {
    Password,
    ClientTls,
    PeerTls,
    Disk,
}

/// Checks the environment of this process against its configuration.
///
/// # Errors
///
/// Names the first variable that has no effect, and never shows its value.
pub(crate) fn check(config: &Config) -> Result<(), OptionError> {
    let known = known_variables();
    for (name, value) in std::env::vars_os() {
        let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
        let Some(protection) = asked_by(&name, &value, &known).find(|it| !it.is_in(config)) else {
            continue;
        };
        let (what, option) = protection.words();
        let remedy = meant_by(&name, &known).unwrap_or(option);
        return Err(OptionError(format!(
            "{name} asks for {what}, but there is no such setting: set {remedy}, or remove {name}"
        )));
    }
    Ok(())
}

/// Checks that a node does not run alone, with items of its own, although a variable names a
/// cluster.
///
/// # Errors
///
/// Names that variable.
pub(crate) fn check_node(config: &Config) -> Result<(), OptionError> {
    let is_alone = config.join.is_empty() && config.bootstrap_expect.is_none();
    let known = known_variables();
    for (name, _) in std::env::vars_os().filter(|(_, value)| is_alone && !value.is_empty()) {
        let name = name.to_string_lossy();
        let remedy = match meant_by(&name, &known).unwrap_or(&name) {
            "RAFTCACHED_AGENT_CLUSTER" => "run raftcached agent",
            "RAFTCACHED_JOIN" if name != "RAFTCACHED_JOIN" => "set RAFTCACHED_JOIN",
            _ => continue,
        };
        return Err(OptionError(format!(
            "{name} names a cluster, but this node would run alone: {remedy}, or remove {name}"
        )));
    }
    Ok(())
}

/// What an unknown variable asks for. The options check the known ones.
fn asked_by(name: &str, value: &str, known: &[String]) -> impl Iterator<Item = Protection> {
    let is_off = ["", "0", "false", "no", "none", "null", "off"]
        .contains(&value.trim().to_ascii_lowercase().as_str());
    let is_ignored = is_off
        || is_of_service(name, value)
        || name == "MEMCACHED_SASL_PWDB"
        || known.iter().any(|known| known == name);
    let meant = if is_ignored { "" } else { meant_by(name, known).unwrap_or(name) };
    let meant = meant.to_ascii_uppercase().replace('-', "_");
    let rest = PREFIXES.iter().find_map(|prefix| meant.strip_prefix(prefix)).unwrap_or_default();
    let flags = if rest.contains("FLAGS") || rest.contains("ARGS") { value } else { "" };
    let of_flags = flags.split([' ', '=']).filter_map(|flag| match flag {
        "-S" | "-Y" | "--enable-sasl" | "--auth-file" => Some(Protection::Password),
        "-Z" | "--enable-ssl" => Some(Protection::ClientTls),
        "-e" | "--memory-file" | "--data-dir" => Some(Protection::Disk),
        _ => None,
    });
    Protection::named_by(rest).into_iter().chain(of_flags)
}

/// Whether Kubernetes or `docker --link` has set the variable, for a service such as
/// `memcached-tls`.
fn is_of_service(name: &str, value: &str) -> bool {
    let has_port = |(_, rest): (_, &str)| rest.starts_with(|first: char| first.is_ascii_digit());
    is_link(name, value)
        || ["_SERVICE_HOST", "_SERVICE_PORT", "_ENV_"].iter().any(|part| name.contains(part))
        || name.rsplit_once("_PORT_").is_some_and(has_port)
}

impl Protection {
    /// `name` is in upper case, and lacks its prefix.
    fn named_by(name: &str) -> Option<Self> {
        let has = |marks: &[&str]| {
            let is_in =
                |word: &str| marks.iter().any(|it| word.starts_with(it) || word.ends_with(it));
            name.split('_').any(is_in)
        };
        let is_password = |word| strsim::damerau_levenshtein(word, "PASSWORD") <= 2;
        let is_tls = has(&["TLS", "SSL", "CERT"]);
        if has(&["SECRET"]) || has(&["PEER"]) && (is_tls || has(&["CA", "KEY"])) {
            Some(Self::PeerTls)
        } else if is_tls {
            Some(Self::ClientTls)
        } else if has(&["PASS", "PASSWORD", "PWD", "AUTH", "SASL"])
            || name.split('_').any(is_password)
        {
            Some(Self::Password)
        } else {
            (name == "DIR" || has(&["DATA", "DISK", "DURAB", "PERSIST", "STORAGE", "VOLUME"]))
                .then_some(Self::Disk)
        }
    }

    fn is_in(self, config: &Config) -> bool {
        match self {
            Self::Password => config.clients.auth != AuthFile::None,
            Self::ClientTls => config.clients.tls.is_some(),
            Self::PeerTls => matches!(config.peer_security, PeerSecurity::Tls(_)),
            Self::Disk => config.data_dir.is_some(),
        }
    }

    /// The protection, and the setting that gives it.
    fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Password => {
                ("a password", "RAFTCACHED_AUTH_FILE to a file of user:password lines")
            }
            Self::ClientTls => ("TLS", "RAFTCACHED_ENABLE_SSL and RAFTCACHED_SSL_CHAIN_CERT"),
            Self::PeerTls => ("TLS between nodes", "RAFTCACHED_SECRET_FILE"),
            Self::Disk => ("a disk", "RAFTCACHED_DATA_DIR on the nodes"),
        }
    }
}

const PREFIXES: [&str; 3] = ["RAFTCACHED_", "MEMCACHED_", "MEMCACHE_"];

#[cfg(test)]
mod tests {
    use super::Protection::{ClientTls, Disk, Password, PeerTls};
    use super::*;

    #[test]
    fn wishes_are_told_from_service_links_and_other_settings() {
        let known = known_variables();
        let cases = [
            ("MEMCACHED_PASSWORD", "secret", Some(Password)),
            ("MEMCACHED_PASSWORD_FILE", "/run/secrets/p", Some(Password)),
            ("RAFTCACHED_PASWORD", "secret", Some(Password)),
            ("RAFTCACHED_DIR", "/data", Some(Disk)),
            ("RAFTCACHED_LOG_DIR", "/log", None),
            ("RAFTCACHED_AUTHFILE", "/etc/users", Some(Password)),
            ("RAFTCACHED_ATUH_FILE", "/etc/users", Some(Password)),
            ("MEMCACHED_EXTRA_FLAGS", "-m 64 -S", Some(Password)),
            ("RAFTCACHED_DATADIR", "/data", Some(Disk)),
            ("raftcached_data-dir", "/data", Some(Disk)),
            ("RAFTCACHED_PERSISTENCE", "true", Some(Disk)),
            ("RAFTCACHED_TLS", "1", Some(ClientTls)),
            ("MEMCACHED_TLS_PORT", "11212", Some(ClientTls)),
            ("RAFTCACHED_SECRETFILE", "/etc/node.secret", Some(PeerTls)),
            ("RAFTCACHED_PEERCA", "/etc/ca.crt", Some(PeerTls)),
            ("MEMCACHED_PASSWORD", "", None),
            ("MEMCACHED_PASSWORD", "null", None),
            ("RAFTCACHED_TLS", "false", None),
            ("RAFTCACHED_DATA_DIR", "/data", None),
            ("RAFTCACHED_ACCESS_LOG", "/log", None),
            ("MEMCACHED_EXTRA_FLAGS", "-m 64", None),
            ("MEMCACHED_USERNAME", "root", None),
            ("DATABASE_PASSWORD", "secret", None),
            ("MEMCACHED_TLS_SERVICE_HOST", "10.96.0.3", None),
            ("RAFTCACHED_SERVICE_PORT_TLS", "11211", None),
            ("RAFTCACHED_AUTH_PORT", "tcp://10.96.0.3:11211", None),
            ("RAFTCACHED_DATA_PORT_11211_TCP_PROTO", "tcp", None),
            ("MEMCACHED_ENV_MEMCACHED_PASSWORD", "secret", None),
        ];
        for (name, value, want) in cases {
            assert_eq!(asked_by(name, value, &known).next(), want, "{name}={value}");
        }
    }
}
