//! Supports memcached's command line, which has options and no command.
//!
//! Options without a command are those of `agent` if one of them is only an agent's, and those of
//! `server` otherwise. They mean the same with and without that word, with two exceptions. Words
//! that are not options are ignored without it, as in memcached, and refused with it. A command
//! line that memcached itself accepts keeps memcached's refusal to stay root unless told to.

use std::ffi::{OsStr, OsString};

use clap::{Arg, Args as _, Command, CommandFactory as _};

use crate::commands::cli::{AgentOptions, Cli};
use crate::config::options::Options;
use crate::config::secrets::shorten;
use crate::config::values::{HostPort, List, boolean};
use crate::failure::Failure;
use crate::streams::print_line;

/// The meaning of a command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Invocation {
    /// The arguments for clap, which may be invalid.
    Command(Vec<OsString>),
    /// A command line with options that memcached lacks, with `server` or `agent` inserted.
    Implied(Vec<OsString>),
    /// For memcached's `-h`: all commands, and the options of a node.
    Help,
    /// A command line with only memcached's options, with `server` inserted.
    AsMemcached(Vec<OsString>),
}

impl Invocation {
    /// Decides by the first word behind the program's name, or else by the options.
    pub(crate) fn by(words: impl IntoIterator<Item = OsString>) -> Self {
        let mut words: Vec<_> = words.into_iter().collect();
        // Users of memcached's container image pass `memcached` as the first argument.
        let is_named = words.get(1).is_some_and(|word| word == "memcached");
        if is_named {
            words.remove(1);
        }
        let first = words.get(1).map(|word| word.to_string_lossy().into_owned());
        let has_command = match first.as_deref() {
            Some("-h") => return Self::Help,
            // As a command of its own, `help` would push the list of commands off the screen.
            Some("help") => {
                words.remove(1);
                words.push("--help".into());
                return Self::Command(words);
            }
            Some("-V" | "--version" | "--help") => return Self::Command(words),
            Some("server" | "agent") => true,
            Some(word) if !word.starts_with('-') && !is_named => return Self::Command(words),
            _ => false,
        };
        let all = AgentOptions::augment_args(Command::new("agent"));
        words.iter_mut().skip(1).for_each(skip_blanks);
        let mut words = attach_booleans(&all, words);
        if has_command {
            return Self::Command(words);
        }
        let of_nodes = Options::augment_args(Command::new("server"));
        let named = || words.iter().filter_map(|word| long_option(&all, word.to_str()?));
        let is_agent =
            named().any(|arg| of_nodes.get_arguments().all(|it| it.get_id() != arg.get_id()));
        // Each option of memcached has a letter, and no other option has one.
        let is_memcached = named().all(|arg| arg.get_short().is_some());
        words.insert(words.len().min(1), if is_agent { "agent" } else { "server" }.into());
        if is_memcached { Self::AsMemcached(words) } else { Self::Implied(words) }
    }
}

/// Checks the words that are not options. They are ignored, as in memcached, unless they were
/// evidently meant to have an effect.
///
/// # Errors
///
/// If a word is an address or the name of another command.
pub(crate) fn check_ignored(words: &[String]) -> anyhow::Result<()> {
    for word in words {
        anyhow::ensure!(
            word.parse::<List<HostPort>>().is_err(),
            "unexpected argument '{}': separate addresses with commas and no spaces",
            shorten(word)
        );
        anyhow::ensure!(
            word == "server" || Cli::command().find_subcommand(word).is_none(),
            "unexpected argument '{word}': write the command before its options"
        );
    }
    Ok(())
}

/// Refuses the words that are not options, for a command line with `server` or `agent`. Such a word
/// is the rest of a mistyped option, whose setting would be silently wrong.
///
/// # Errors
///
/// If there is a word that is neither empty nor part of a redirection. An unset shell variable in
/// quotes leaves an empty one, and service managers pass on `2>&1`.
pub(crate) fn refuse_stray(words: &[String]) -> Result<(), Failure> {
    check_ignored(words).map_err(Failure::bad_option)?;
    let mut is_target = false;
    let is_stray = |word: &&String| {
        let is_part = std::mem::replace(&mut is_target, word.ends_with('>')) || word.contains('>');
        !is_part && !word.is_empty()
    };
    let Some(word) = words.iter().find(is_stray) else { return Ok(()) };
    let all = AgentOptions::augment_args(Command::new("agent"));
    let name = word.trim_start_matches(|letter: char| !letter.is_alphanumeric());
    let option = long_option(&all, &format!("--{name}")).and_then(Arg::get_long);
    let advice = match option {
        Some(option) => format!("write --{option}, with two ASCII hyphens"),
        None if word.starts_with(DASHES) => "begin an option with ASCII hyphens".to_owned(),
        None => "remove it, or join it to its option, as in -m 2g or -M=1".to_owned(),
    };
    let word = match word.split_once('=') {
        Some((key, value)) if option.is_some_and(|option| key.ends_with(option)) => {
            format!("{key}={}", shorten(value))
        }
        _ => shorten(word),
    };
    Err(Failure::bad_option(anyhow::anyhow!("unexpected argument '{word}': {advice}")))
}

/// Word processors and web pages replace hyphens with these.
const DASHES: [char; 6] = ['\u{2010}', '\u{2011}', '\u{2012}', '\u{2013}', '\u{2014}', '\u{2212}'];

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

/// Turns `--switch false` into `--switch=false`. Clap cannot do that, because `-dv` would give `-d`
/// the value `v`.
fn attach_booleans(command: &Command, words: Vec<OsString>) -> Vec<OsString> {
    let mut joined = Vec::<OsString>::new();
    for word in words {
        let takes_word = |option: &OsStr| {
            let (option, value) = (option.to_str()?, word.to_str()?);
            // A number after a letter keeps its meaning in memcached, which ignores it: `-S 0`
            // must not turn authentication off.
            let is_memcacheds = !option.starts_with("--") && value.trim().parse::<u8>().is_ok();
            let arg = long_option(command, option).or_else(|| last_letter(command, option))?;
            let is_open = arg.is_require_equals_set() && !option.contains('=');
            Some(is_open && !is_memcacheds && boolean(value).is_ok())
        };
        match joined.last_mut().filter(|option| takes_word(option) == Some(true)) {
            Some(option) => option.extend([OsStr::new("="), &word]),
            None => joined.push(word),
        }
    }
    joined
}

/// The option of a word `--name` or `--name=value`.
fn long_option<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let name = word.strip_prefix("--")?.split('=').next();
    command.get_arguments().find(|arg| arg.get_long() == name)
}

/// The last option of a word such as `-vdM`, if the word consists of switches.
fn last_letter<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let is_switch = |arg: &&Arg| arg.is_require_equals_set() || !arg.get_action().takes_values();
    word.strip_prefix('-')?.chars().try_fold(None, |_, letter| {
        command
            .get_arguments()
            .find(|arg| arg.get_short() == Some(letter))
            .filter(is_switch)
            .map(Some)
    })?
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

    #[test]
    fn the_command_may_be_left_out() {
        let cases: &[(&str, &[&str], &str)] = &[
            ("agent", &["-p 1", "--cluster", "a:1"], "-p1 --cluster a:1"),
            ("agent", &["--cluster=a:1", "--take-over"], "--cluster=a:1 --take-over"),
            ("server", &["-t 2", "--name", "cluster"], "-t2 --name cluster"),
            ("server", &["--quorum-reads", "0", "-vM", "no"], "--quorum-reads=0 -vM=no"),
            ("server", &["--quorum-reads", "-S", "0", "-d", "x"], "--quorum-reads -S 0 -d x"),
            ("server", &["--name", "no", "-PM", "no", "-M=1", "no"], "--name no -PM no -M=1 no"),
        ];
        for (command, line, want) in cases {
            let want = ["raftcached", command].into_iter().chain(want.split(' '));
            let want: Vec<_> = want.map(OsString::from).collect();
            assert_eq!(called(line), Invocation::Implied(want.clone()), "case: {line:?}");
            let want = Invocation::Command(want);
            assert_eq!(called(&[&[*command], *line].concat()), want, "case: {command} {line:?}");
        }
    }
}
