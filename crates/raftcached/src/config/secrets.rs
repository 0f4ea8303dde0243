//! Keeps keys and passwords out of messages.
//!
//! Messages name the value that is wrong, and they end up in logs that many people read. So a value
//! that holds a secret is refused where it enters, from the command line, the environment or a file,
//! and the code behind that point may print any option. A value such as `a:secret` may also be the
//! name of a new file, so it is accepted, and hidden if an error quotes it.

use std::ffi::OsString;
use std::path::Path;
use std::sync::LazyLock;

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

/// Whether `text` contains a key, or an address such as `user:password@host`.
pub(crate) fn has_secret(text: &str) -> bool {
    has_key(text) || text.split_once(':').is_some_and(|(_, rest)| rest.contains('@'))
}

/// Shortens a word of unknown meaning for a message, because it may be `user:password`.
pub(crate) fn up_to_colon(word: &str) -> String {
    word.split_once(':').map_or_else(|| word.to_owned(), |(start, _)| format!("{start}:..."))
}

/// Shortens each `user:password` of this process's options and variables in an error message.
pub(crate) fn hide_logins(message: &str) -> String {
    static LOGINS: LazyLock<Vec<String>> = LazyLock::new(|| {
        let is_ours = |name: &OsString| name.to_string_lossy().starts_with("RAFTCACHED_");
        let variables = std::env::vars_os().filter(|(name, _)| is_ours(name)).map(|it| it.1);
        let words = std::env::args_os().chain(variables);
        words.flat_map(|word| logins_in(&word.to_string_lossy())).collect()
    });
    let hide = |message: String, login: &String| message.replace(login, &up_to_colon(login));
    LOGINS.iter().fold(message.to_owned(), hide)
}

/// The parts of a word that look like `user:password`, and not like an address, a time or a file.
fn logins_in(word: &str) -> Vec<String> {
    let is_login = |part: &&str| {
        part.split_once(':').is_some_and(|(user, password)| {
            !user.is_empty()
                && !user.contains(['/', '['])
                && PASSWORD_LEN_MIN <= password.len()
                && password.contains(char::is_alphabetic)
                && !password.starts_with('/')
                && !password.contains(':')
                && !Path::new(part).exists()
        })
    };
    word.split(['=', ',']).filter(is_login).map(str::to_owned).collect()
}

/// Removes secrets from an error of clap, which quotes the argument that it refuses.
pub(crate) fn conceal(mut error: clap::Error) -> clap::Error {
    let part = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let (argument, value) = (part(ContextKind::InvalidArg), part(ContextKind::InvalidValue));
    let command = part(ContextKind::InvalidSubcommand);
    let source = if has_key(&argument) || has_key(&command) {
        "an argument"
    } else if has_secret(&value) {
        &argument
    } else {
        if error.kind() == ErrorKind::UnknownArgument {
            error.insert(ContextKind::InvalidArg, ContextValue::String(up_to_colon(&argument)));
        } else if error.kind() == ErrorKind::InvalidSubcommand {
            let shown = ContextValue::String(up_to_colon(&command));
            error.insert(ContextKind::InvalidSubcommand, shown);
        }
        return error;
    };
    clap::Error::raw(error.kind(), format!("{}\n", refusal(source)))
}

/// The message for a secret at `source`, where none belongs.
pub(crate) fn refusal(source: &str) -> String {
    format!("{source} {CONCEALED}: {ADVICE}")
}

const CONCEALED: &str = "seems to hold a key or a password, so its value is not shown";
const ADVICE: &str = "keep secrets in files, and give their paths to the options for them";
const PEM_LINE_LEN: usize = 64;
/// A shorter text after a colon is taken for a mistyped port.
const PASSWORD_LEN_MIN: usize = 6;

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
    fn a_login_is_told_from_addresses_and_paths() {
        for word in ["alice:Hunter2x", "--config=alice:Hunter2x", "a=b,c=alice:Hunter2x,d"] {
            assert_eq!(logins_in(word), ["alice:Hunter2x"]);
        }
        for word in ["n1:21211", "n1:1121x", "[fe80::1]:11211", "tcp://memcached", "a/b:backups"] {
            assert!(logins_in(word).is_empty(), "{word}");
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
