//! Keeps keys and passwords out of messages.
//!
//! Messages name the value that is wrong, and they end up in logs that many people read. So a value
//! that holds a secret is refused where it enters, from the command line, the environment or a file,
//! and the code behind that point may print any option. A value such as `a:secret` may also be the
//! name of a new file, so it is accepted, and shortened if an error quotes it.
//!
//! Connection strings have passwords in many places, so a message shows only the scheme, the host
//! and the port of anything that is written like an address.
//!
//! A key in place of a file is refused with only the name of its option. Errors print
//! `tcp://cache:6379?auth=PASSWORD` as `tcp://cache:6379?...`, and `user:password` as `user:...`
//! unless the password could be a port or a path. A password on its own looks like any other word,
//! and is shown.

use std::ffi::OsString;
use std::net::Ipv6Addr;
use std::path::Path;
use std::sync::OnceLock;

use clap::error::{ContextKind, ContextValue, ErrorKind};

/// The variable with the text of the file of `--secret-file`. There is no such option, because every
/// user of a machine can read a command line.
pub(crate) const SECRET_VARIABLE: &str = "RAFTCACHED_SECRET";

/// Checks the value of the option with the long name `option`; `source` names where it stands.
///
/// # Errors
///
/// If the value seems to be a secret. The message does not contain the value.
pub(crate) fn check(source: &str, option: &str, value: &str) -> Result<(), String> {
    let is_secret = match option {
        "auth-file" | "sasl-pwdb" => value.contains(':'),
        // A passphrase, as other programs take it for their clusters.
        "secret-file" => 8 <= value.len() && !value.starts_with('/') && !value.contains('.'),
        _ => false,
    };
    if !(is_secret || has_key(value)) || Path::new(value).exists() {
        return Ok(());
    }
    let advice = match option {
        "secret-file" => format!("give the path of a file, or set {SECRET_VARIABLE} to its text"),
        _ => ADVICE.to_owned(),
    };
    Err(format!("{source} names no file and {CONCEALED}: {advice}"))
}

/// Whether the file of the option with this long name holds keys or passwords.
pub(crate) fn names_secret_file(option: &str) -> bool {
    ["auth-file", "peer-key", "sasl-pwdb", "secret-file", "ssl-key"].contains(&option)
}

/// Whether `text` contains PEM, or a full line of its base64, as Kubernetes also shows a Secret.
pub(crate) fn has_key(text: &str) -> bool {
    let is_base64 = |letter: char| letter.is_ascii_alphanumeric() || "+/".contains(letter);
    // Paths and hexadecimal names can be as long, but lack the even mix of cases.
    let is_random = |run: &str| {
        let count = |is_case: fn(&u8) -> bool| run.bytes().filter(is_case).count();
        let rarer = count(u8::is_ascii_uppercase).min(count(u8::is_ascii_lowercase));
        PEM_LINE_LEN <= run.len() && run.len() <= 6 * rarer
    };
    text.contains("-----BEGIN") || text.split(|letter| !is_base64(letter)).any(is_random)
}

/// The scheme, host and port of an address or a list of them, with `...` in place of all the rest.
fn public_part(address: &str) -> String {
    let is_scheme = |name: &str| name.chars().all(|it| it.is_ascii_alphanumeric() || it == '+');
    let scheme = address.split_once("://").filter(|(name, _)| is_scheme(name));
    let (scheme, mut rest) = address.split_at(scheme.map_or(0, |(name, _)| name.len() + 3));
    let mut shown = scheme.to_owned();
    if let Some((login, host)) = rest.rsplit_once('@') {
        // The `@` may also stand within a password, whose end would then pass for a host.
        let ends_login = login.chars().all(|it| is_in_host(it) || ":%@".contains(it));
        if !ends_login || (scheme.is_empty() && host_and_port(host).is_none()) {
            return shown + "...";
        }
        shown += "...@";
        rest = host;
    }
    let mut next = Some(host_and_port(rest).unwrap_or_else(|| host(rest)).len());
    while let Some((public, after)) = next.map(|len| rest.split_at(len)) {
        shown += public;
        rest = after;
        next = rest.strip_prefix([',', ';']).and_then(host_and_port).map(|it| 1 + it.len());
    }
    match rest.chars().next() {
        None => shown,
        Some(mark @ (':' | ',' | ';' | '/' | '?' | '=')) => format!("{shown}{mark}..."),
        Some(_) => shown + "...",
    }
}

/// The host name, or the IPv6 address in brackets, with which `text` begins.
fn host(text: &str) -> &str {
    let bracketed = text.strip_prefix('[').and_then(|rest| rest.split_once(']'));
    let len = match bracketed {
        Some((ip, _)) if ip.parse::<Ipv6Addr>().is_ok() => ip.len() + 2,
        _ => text.find(|it| !is_in_host(it)).unwrap_or(text.len()),
    };
    text.split_at(len).0
}

/// The `HOST:PORT` with which `text` begins. The port may be out of range.
fn host_and_port(text: &str) -> Option<&str> {
    let (host, rest) = text.split_at(host(text).len());
    let port = rest.strip_prefix(':')?.split([',', ';', '/', '?', '#', ':', ' ']).next()?;
    let is_port = (1..=5).contains(&port.len()) && port.bytes().all(|it| it.is_ascii_digit());
    text.get(..host.len() + 1 + port.len()).filter(|_| is_port)
}

fn is_in_host(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || ".-_*".contains(letter)
}

/// Shortens a word of unknown meaning for a message, because it may be a connection string, a part
/// of one, or `user:password`.
pub(crate) fn shorten(word: &str) -> String {
    if word.contains([':', '?', '@', '=']) { public_part(word) } else { word.to_owned() }
}

/// Lets [`shorten_given`] know the values of the option file with which this process has started.
pub(crate) fn note_file_values(values: Vec<String>) {
    FILE_VALUES.get_or_init(|| values);
}

static FILE_VALUES: OnceLock<Vec<String>> = OnceLock::new();

/// Shortens each address in a message that this process was given, for whichever option.
pub(crate) fn shorten_given(message: &str) -> String {
    let is_ours = |name: &OsString| name.to_string_lossy().starts_with("RAFTCACHED_");
    let variables = std::env::vars_os().filter(|(name, _)| is_ours(name)).map(|it| it.1);
    let words = std::env::args_os().chain(variables).map(|it| it.to_string_lossy().into_owned());
    shorten_quoted(message, words.chain(FILE_VALUES.get().into_iter().flatten().cloned()))
}

/// Shortens the addresses in `words` wherever `message` quotes them.
pub(crate) fn shorten_quoted(
    message: &str,
    words: impl Iterator<Item = impl AsRef<str>>,
) -> String {
    let mut message = message.to_owned();
    for word in words {
        for address in addresses_in(word.as_ref()) {
            let shown = public_part(address);
            message = message.replace(address, &shown);
            message = message.replace(format!("{address:?}").trim_matches('"'), &shown);
            // Clap quotes one part of a list, which may be a part of a password.
            for part in address.split([',', ';']).filter(|part| !shown.contains(part)) {
                message = message.replace(&format!("'{part}'"), &format!("'{shown}'"));
            }
        }
    }
    message
}

/// The values in a word that are written like an address, and have more than its public part. A
/// value may follow the name of its option, and may end with the word or at a comma.
fn addresses_in(word: &str) -> impl Iterator<Item = &str> {
    let is_short_option = word.starts_with('-') && !word.starts_with("--");
    let first = if is_short_option { 2 } else { 0 };
    let starts = [first].into_iter().chain(word.match_indices(['=', ',']).map(|it| it.0 + 1));
    let rests = starts.filter_map(|start| word.get(start..)).map(str::trim);
    let values = rests.flat_map(|rest| [rest, rest.split(',').next().unwrap_or(rest)]);
    values.filter(|value| {
        let rest = value.split_at(host(value).len()).1;
        let is_socket_file = rest.starts_with(":/") && !rest.starts_with("://");
        let is_key_prefix = rest == ":" || rest.starts_with(":=");
        let has_settings = rest.starts_with([',', ';']) && rest.contains('=');
        (rest.starts_with([':', '?', '@']) || has_settings)
            && !(is_socket_file || is_key_prefix)
            && public_part(value) != *value
            && !Path::new(value).exists()
    })
}

/// Removes secrets from an error of clap, which quotes the argument that it refuses.
pub(crate) fn conceal(mut error: clap::Error) -> clap::Error {
    let part = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let (argument, value) = (part(ContextKind::InvalidArg), part(ContextKind::InvalidValue));
    let command = part(ContextKind::InvalidSubcommand);
    if has_key(&argument) || has_key(&command) || has_key(&value) {
        let source = if has_key(&value) { &argument } else { "an argument" };
        return clap::Error::raw(error.kind(), format!("{}\n", refusal(source)));
    }
    let (kind, shown) = if error.kind() == ErrorKind::UnknownArgument {
        (ContextKind::InvalidArg, shorten(&argument))
    } else if error.kind() == ErrorKind::InvalidSubcommand {
        (ContextKind::InvalidSubcommand, shorten(&command))
    } else if takes_addresses(&argument) {
        (ContextKind::InvalidValue, public_part(value.trim()))
    } else {
        return error;
    };
    error.insert(kind, ContextValue::String(shown));
    error
}

/// Whether the option with this usage or value name takes addresses.
pub(crate) fn takes_addresses(usage: &str) -> bool {
    usage.contains("HOST") || usage.contains("ADDRESS")
}

/// The message for a secret at `source`, where none belongs.
pub(crate) fn refusal(source: &str) -> String {
    format!("{source} {CONCEALED}: {ADVICE}")
}

const CONCEALED: &str = "seems to hold a key or a password, so its value is not shown";
const ADVICE: &str = "keep secrets in files, and give their paths to the options for them";
const PEM_LINE_LEN: usize = 64;

#[cfg(test)]
mod tests {
    use replication::tls::Secrets;

    use super::*;

    #[test]
    fn keys_are_recognized_without_their_first_line() {
        let Secrets { node, agent } = Secrets::create().unwrap();
        for text in [node, agent] {
            let body = text.split("PRIVATE KEY-----").nth(1).unwrap();
            assert!(has_key(&text) && has_key(body) && has_key(&body.replace('\n', "")));
        }
    }

    #[test]
    fn long_paths_and_names_are_no_keys() {
        for text in [
            "/var/lib/docker/volumes/9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08/a",
            "/Users/Ann/Library/ApplicationSupport/Containers/SessionCache/Production/Node1/Data",
            "/MNT/9F86D081884C7D659A2FEAA0C55AD015A3BF4F1B2B0B822CD15D6C15B0F00A08/data",
            "ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256:TLS_AES_256_GCM_SHA384",
        ] {
            assert!(!has_key(text), "{text}");
        }
    }

    #[test]
    fn only_scheme_host_and_port_are_public() {
        for (address, want) in [
            ("n1", "n1"),
            ("n1:99999", "n1:99999"),
            ("[::1]:1,n2:2;n3:3", "[::1]:1,n2:2;n3:3"),
            ("n1:1,n2:2,secret", "n1:1,n2:2,..."),
            ("tcp://n1:1?auth=secret", "tcp://n1:1?..."),
            ("tcp://n1?auth=se@cret:1", "tcp://..."),
            ("redis://ann:se@cret@n1:1/2", "redis://...@n1:1/..."),
            ("redis://ann:12/ret@n1", "redis://..."),
            ("ann:se@cret", "..."),
            ("ann:123456", "ann:..."),
            ("n1:1 s\u{e9}cret", "n1:1..."),
        ] {
            assert_eq!(public_part(address), want);
        }
    }

    #[test]
    fn addresses_are_shortened_and_other_values_stay() {
        for word in ["ann:secret", "--config=ann:secret", "-mann:secret", "a=b,c=ann:secret,d"] {
            assert_eq!(shorten_quoted("'ann:secret'", [word].iter()), "'ann:...'");
        }
        assert_eq!(shorten_quoted("'secret'", ["n1:1,secret"].iter()), "'n1:1,...'");
        for word in ["n1:21211", "tcp://memcached", "a/b:backups", "unix:/run/s", "id:=60%,b=1"] {
            assert_eq!(shorten_quoted(word, [word].iter()), word);
        }
    }

    #[test]
    fn an_existing_file_may_have_any_name() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("users:2");
        let checked = || check("-Y", "auth-file", path.to_str().unwrap());
        assert!(checked().is_err());
        std::fs::write(&path, "").unwrap();
        assert_eq!(checked(), Ok(()));
    }
}
