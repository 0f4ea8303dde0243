//! Supports memcached's command line, which has options and no command.
//!
//! `raftcached -m 64 -p 11211 -u memcache` is `raftcached server` with the same options, and with
//! memcached's refusal to stay root unless told to.

use std::ffi::{OsStr, OsString};

use clap::CommandFactory as _;

use crate::commands::cli::Cli;
use crate::print_line;

/// The meaning of a command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Invocation {
    /// The arguments go to clap without an added command, and may be invalid.
    Command(Vec<OsString>),
    /// For memcached's `-h`: all commands, and the options of a node.
    Help,
    /// A command line of memcached, with `server` inserted.
    AsMemcached(Vec<OsString>),
}

impl Invocation {
    /// Decides by the first word behind the program's name.
    pub(crate) fn by(words: impl IntoIterator<Item = OsString>) -> Self {
        let mut words: Vec<_> = words.into_iter().collect();
        // Users of memcached's container image pass `memcached` as the first argument.
        let is_named = words.get(1).is_some_and(|word| word == "memcached");
        if is_named {
            words.remove(1);
        }
        let first = words.get(1).map(|word| word.to_string_lossy().into_owned());
        match first.as_deref() {
            Some("-h") => Self::Help,
            Some("-V" | "--version" | "--help") => Self::Command(words),
            Some(word) if !word.starts_with('-') && !is_named => Self::Command(words),
            _ => {
                words.iter_mut().skip(1).for_each(skip_blanks);
                words.insert(words.len().min(1), "server".into());
                Self::AsMemcached(words)
            }
        }
    }
}

/// Prints the help for `-h`. Scripts search this text to detect the features of a memcached.
pub(crate) fn help() {
    let mut cli = Cli::command();
    cli.build();
    print_line(format_args!("{}", cli.render_help()));
    if let Some(server) = cli.find_subcommand_mut("server") {
        print_line(format_args!("{}", server.render_help()));
    }
}

/// Prints the licence for `-i`.
pub(crate) fn licence() {
    print_line(format_args!(
        "raftcached {}\n\n{}.\n\
         This program contains no code of memcached or libevent.",
        env!("CARGO_PKG_VERSION"),
        env!("CARGO_PKG_LICENSE"),
    ));
}

/// Removes blanks that a unit file or a wrapper left before a value, as in `"-p 11211"`.
fn skip_blanks(word: &mut OsString) {
    let Some(text) = word.to_str() else { return };
    let skipped = match text.as_bytes() {
        [b'-', letter, b' ' | b'\t', ..] if letter.is_ascii_alphabetic() => {
            let (option, value) = text.split_at(2);
            format!("{option}{}", value.trim_start())
        }
        _ => text.trim_start().to_owned(),
    };
    if OsStr::new(&skipped) != word {
        *word = skipped.into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn called(line: &[&str]) -> Invocation {
        Invocation::by(["raftcached"].iter().chain(line).map(OsString::from))
    }

    #[test]
    fn options_alone_are_a_memcacheds() {
        let as_memcached = [
            (&[] as &[&str], &["raftcached", "server"] as &[&str]),
            (&["-m", "64", "-vv"], &["raftcached", "server", "-m", "64", "-vv"]),
            (&["-p 11211", " 1"], &["raftcached", "server", "-p11211", "1"]),
            (&["--port=1"], &["raftcached", "server", "--port=1"]),
            (&["memcached", "-m", "64"], &["raftcached", "server", "-m", "64"]),
            (&["memcached"], &["raftcached", "server"]),
        ];
        for (line, want) in as_memcached {
            let want = want.iter().map(OsString::from).collect();
            assert_eq!(called(line), Invocation::AsMemcached(want), "case: {line:?}");
        }
        for line in
            [&["server", "-m", "64"] as &[&str], &["dev"], &["-V"], &["--help"], &["colour"]]
        {
            let want = ["raftcached"].iter().chain(line).map(OsString::from).collect();
            assert_eq!(called(line), Invocation::Command(want), "case: {line:?}");
        }
        assert_eq!(called(&["-h"]), Invocation::Help);
    }
}
