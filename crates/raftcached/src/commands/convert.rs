//! `raftcached config convert`: converts an option file of memcached to a TOML file for `--config`.
//!
//! # Source
//!
//! Debian's `/etc/memcached.conf` and the wrapper that reads it: each line has an option in shell
//! syntax, and `#` begins a comment. `-d` and lines without a leading dash are for the service
//! manager. Red Hat's `/etc/sysconfig/memcached` has variables such as `CACHESIZE="64"`.

use std::fmt::Write as _;

use anyhow::Context as _;
use clap::builder::Resettable;
use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory as _};
use toml::Value;

use crate::commands::cli::{Cli, ConfigCommand};
use crate::config::Config;
use crate::config::options::Options;
use crate::config::secrets;
use crate::streams::{print_error, print_line};

/// Prints the file, converted; the exit status is 2 if something in it is unknown.
///
/// # Errors
///
/// A file that cannot be read.
pub(crate) fn run(command: &ConfigCommand) -> anyhow::Result<u8> {
    let ConfigCommand::Convert { file } = command;
    let shown = file.display();
    let bytes = std::fs::read(file).with_context(|| format!("cannot read {shown}"))?;
    let (text, ..) = encoding_rs::UTF_8.decode(&bytes);
    anyhow::ensure!(!text.contains('\0'), "{shown} is not text in UTF-8: save the file as UTF-8");
    // Some editors end lines with a carriage return alone.
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    match convert(&text) {
        Ok(toml) => {
            let remark = remark_on_listen(&toml);
            print_line(format_args!(
                "# Converted from {shown}, for `raftcached server --config`.\n{remark}{toml}"
            ));
            Ok(0)
        }
        Err(refusals) => {
            for Refused { line, why } in refusals {
                let words = text.split(['"', '\'']).flat_map(str::split_whitespace);
                let why = secrets::shorten_quoted(&why, words);
                print_error(format_args!("raftcached: {shown}: line {line}: {why}"));
            }
            Ok(2)
        }
    }
}

/// Explains the one default that differs from memcached's, if the converted file leaves it open.
fn remark_on_listen(toml: &str) -> &'static str {
    if toml.lines().any(|line| line.starts_with("listen =") || line.starts_with("unix-socket =")) {
        return "";
    }
    "# Without -l, memcached listens on all addresses, and raftcached only on loopback.\n\
     # For clients on other machines, add: listen = [\"0.0.0.0\"]\n"
}

/// A line that cannot be converted.
#[derive(Debug, PartialEq, Eq)]
struct Refused {
    /// The line number, from 1. An error in the options as a whole is reported at the last line.
    line: usize,
    why: String,
}

/// One line of the result.
enum Line {
    Comment(String),
    Option { key: String, value: Value },
}

fn convert(text: &str) -> Result<String, Vec<Refused>> {
    // Refusals and comments are printed, and the short last line of a key cannot be recognized.
    if let Some(at) = text.lines().position(secrets::has_key) {
        return Err(vec![Refused { line: at + 1, why: secrets::refusal("the line") }]);
    }
    let mut lines = Vec::new();
    let mut refusals = Vec::new();
    let mut last = 0;
    for (number, text) in (1..).zip(text.lines()) {
        last = number;
        if let Err(why) = convert_line(text.trim(), &mut lines) {
            refusals.push(Refused { line: number, why });
        }
    }
    let mut toml = String::new();
    for line in &lines {
        // Writing to a string does not fail.
        let _ = match line {
            Line::Comment(text) => writeln!(toml, "{text}"),
            Line::Option { key, value } => writeln!(toml, "{key} = {value}"),
        };
    }
    if refusals.is_empty() {
        // Options that are valid one by one may still contradict each other.
        let options = Options::from_text(toml.as_bytes()).map_err(|error| format!("{error:#}"));
        let checked = options.and_then(|options| {
            Config::try_from(options.with_memcacheds_environment())
                .map_err(|error| error.to_string())
        });
        refusals.extend(checked.err().map(|why| Refused { line: last, why }));
    }
    if refusals.is_empty() { Ok(toml) } else { Err(refusals) }
}

fn convert_line(text: &str, lines: &mut Vec<Line>) -> Result<(), String> {
    let (text, comment) = split_comment(text);
    if text.is_empty() || !comment.is_empty() {
        lines.push(Line::Comment(comment.to_owned()));
    }
    if text.is_empty() {
        return Ok(());
    }
    let text = &variable(text)?.unwrap_or_else(|| text.to_owned());
    let note = |why: &str| Line::Comment(format!("# {text}: {why}"));
    match text.split_whitespace().next() {
        None => return Ok(()),
        Some("-d" | "--daemon") => {
            lines.push(note("not needed with a service manager; the same as daemon = true"));
            return Ok(());
        }
        Some("logfile") => {
            lines.push(note("no effect, because messages go to standard error"));
            return Ok(());
        }
        Some(word) if word.starts_with('-') => {}
        _ => return Err(format!("{:?} is not an option of memcached", secrets::shorten(text))),
    }
    let matches = parse(text)?;
    for id in matches.ids() {
        let id = id.as_str();
        if matches.value_source(id) != Some(ValueSource::CommandLine) {
            continue;
        }
        let key = id.replace('_', "-");
        match id {
            "extended" => extended(&words(&matches, id), lines)?,
            "verbose" => {
                set(lines, key, Value::Integer(matches.get_count(id).into()));
            }
            "slab_growth_factor" | "slab_min_size" | "enable_largepages" | "napi_ids" => {
                lines.push(note("no effect"));
            }
            "memory_file" => {
                return Err("-e is not supported: use --data-dir to keep items".to_owned());
            }
            // Groups of arguments have an id, too.
            _ if matches.try_get_raw(id).is_err() || id == "Options" || id == "Memcached" => {}
            "listen" => {
                let words = words(&matches, id);
                let words = words.iter().flat_map(|word| word.split(',')).map(str::trim);
                let words = words.filter(|word| !word.is_empty()).map(str::to_owned);
                add(lines, &key, words.collect());
            }
            "ignored" => {
                let words = secrets::shorten(&words(&matches, id).join(" "));
                lines.push(Line::Comment(format!(
                    "# {words}: no effect, because it is not an option"
                )));
            }
            "license" => return Err("-i prints the licence: remove it".to_owned()),
            _ => {
                let word = words(&matches, id).pop().unwrap_or_default();
                secrets::check(&format!("--{key}"), &key, &word)?;
                let value = typed(&key, word)?;
                set(lines, key, value);
            }
        }
    }
    Ok(())
}

/// The option on a line, and the comment behind it.
fn split_comment(line: &str) -> (&str, &str) {
    let is_comment = |(at, _): &(usize, &str)| !line.get(..*at).unwrap_or_default().ends_with('\\');
    let at = line.match_indices('#').find(is_comment).map_or(line.len(), |(at, _)| at);
    let (option, comment) = line.split_at(at);
    (option.trim(), comment)
}

/// The options that a variable of Red Hat's file stands for; `None`: the line is no such variable.
fn variable(line: &str) -> Result<Option<String>, String> {
    let Some((name, value)) = line.split_once('=') else { return Ok(None) };
    let option = match name {
        "PORT" => "-p ",
        "USER" => "-u ",
        "MAXCONN" => "-c ",
        "CACHESIZE" => "-m ",
        "OPTIONS" => "",
        _ => return Ok(None),
    };
    let value = shell_words(value)?.join(" ");
    Ok(Some(if value.is_empty() { value } else { format!("{option}{value}") }))
}

fn shell_words(text: &str) -> Result<Vec<String>, String> {
    let missing = || format!("{}: a quotation mark is missing", secrets::shorten(text));
    shlex::split(text).ok_or_else(missing)
}

/// Parses one line as if it stood on a command line, without the environment.
fn parse(text: &str) -> Result<ArgMatches, String> {
    let line = shell_words(text)?;
    let words = ["raftcached", "server"].into_iter().chain(line.iter().map(String::as_str));
    let cli = Cli::command()
        .mut_subcommand("server", |server| server.mut_args(|arg| arg.env(Resettable::Reset)));
    let matches = cli.try_get_matches_from(words).map_err(|error| {
        let text = secrets::conceal(error).to_string();
        let first = text.lines().next().unwrap_or_default();
        first.strip_prefix("error: ").unwrap_or(first).to_owned()
    })?;
    let server = matches.subcommand_matches("server").cloned();
    server.ok_or_else(|| format!("{text:?} is not an option"))
}

fn words(matches: &ArgMatches, id: &str) -> Vec<String> {
    let raw = matches.get_raw(id).into_iter().flatten();
    raw.map(|word| word.to_string_lossy().trim().to_owned()).collect()
}

/// Turns a value of `-o` into an option of raftcached, if there is one.
fn extended(words: &[String], lines: &mut Vec<Line>) -> Result<(), String> {
    for suboption in words.iter().flat_map(|word| word.split(',')).filter(|word| !word.is_empty()) {
        let mut options = Options::default();
        options.memcached.extended = vec![suboption.to_owned()];
        crate::config::extended::take(&mut options).map_err(|error| error.to_string())?;
        if options == Options::default() {
            lines.push(Line::Comment(format!("# -o {suboption}: no effect")));
            continue;
        }
        let (key, value) = match suboption.split_once('=') {
            Some((name, value)) => (name.to_owned(), value.to_owned()),
            None => match suboption.strip_prefix("no_") {
                Some(name) => (name.to_owned(), "false".to_owned()),
                None => (suboption.to_owned(), "true".to_owned()),
            },
        };
        // `no_modern` stands for several options, of which only `maxconns_fast` has an effect here.
        let key = if key == "modern" { "maxconns-fast".to_owned() } else { key.replace('_', "-") };
        let value = typed(&key, value)?;
        set(lines, key, value);
    }
    Ok(())
}

/// Converts `word` to the TOML type that the option accepts.
fn typed(key: &str, word: String) -> Result<Value, String> {
    let integer = word.parse().ok().map(Value::Integer);
    let boolean = word.parse().ok().map(Value::Boolean);
    let values = [integer, boolean, Some(Value::String(word))];
    let taken = |value: &Value| Options::from_text(format!("{key} = {value}").as_bytes()).is_ok();
    let value = values.into_iter().flatten().find(taken);
    value.ok_or_else(|| format!("--{key} cannot be set in a file"))
}

/// Replaces an earlier value: the last value wins on a command line, and TOML allows a key once.
fn set(lines: &mut Vec<Line>, key: String, value: Value) {
    lines.retain(|line| !matches!(line, Line::Option { key: other, .. } if *other == key));
    lines.push(Line::Option { key, value });
}

/// Adds to a list, which may have begun on an earlier line.
fn add(lines: &mut Vec<Line>, key: &str, words: Vec<String>) {
    let more = words.into_iter().map(Value::String);
    let list = lines.iter_mut().find_map(|line| match line {
        Line::Option { key: other, value: Value::Array(list) } if other == key => Some(list),
        Line::Option { .. } | Line::Comment(_) => None,
    });
    match list {
        Some(list) => list.extend(more),
        None => {
            let value = Value::Array(more.collect());
            lines.push(Line::Option { key: key.to_owned(), value });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debians_file() {
        let text = "# memcached default config file\n\n-d\nlogfile /var/log/memcached.log\n\
            # -v\n-vv\n-m 64\n-p 11211\n-u memcache\n-l 127.0.0.1\n-l ::1\n# -c 1024\n-M\n\
            -P /var/run/memcached/memcached.pid\n-m 128\n-I 2m -a 0770\n\
            -o idle_timeout=30,slab_automove=0,no_maxconns_fast\n";
        let want = "# memcached default config file\n\n\
            # -d: not needed with a service manager; the same as daemon = true\n\
            # logfile /var/log/memcached.log: no effect, because messages go to standard error\n\
            # -v\nverbose = 2\nport = 11211\nuser = \"memcache\"\nlisten = [\"127.0.0.1\", \"::1\"]\n\
            # -c 1024\ndisable-evictions = true\n\
            pidfile = \"/var/run/memcached/memcached.pid\"\nmemory-limit = 128\n\
            max-item-size = \"2m\"\nunix-mask = 770\nidle-timeout = 30\n\
            # -o slab_automove=0: no effect\nmaxconns-fast = false\n";
        let have = convert(text).unwrap();
        let sorted = |text: &str| {
            let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
            lines.sort();
            lines
        };
        assert_eq!(sorted(&have), sorted(want), "{have}");
    }

    #[test]
    fn a_file_without_addresses_gets_a_remark() {
        for (text, want) in [("-m 64\n", true), ("-l ::1\n", false), ("-s /run/m\n", false)] {
            assert_eq!(
                remark_on_listen(&convert(text).unwrap()).contains("loopback"),
                want,
                "{text}"
            );
        }
    }

    /// Debian's wrapper or a shell accepts each of these lines.
    #[test]
    fn lines_as_people_write_them() {
        let cases = [
            ("-m 64 # memory\n", "# memory\nmemory-limit = 64\n"),
            ("-m 64MB\r\n", "memory-limit = \"64MB\"\n"),
            ("-l \"127.0.0.1\"\n-l ::1,\n", "listen = [\"127.0.0.1\", \"::1\"]\n"),
            ("\t-c\t2048  \n", "conn-limit = 2048\n"),
            (
                "-vv >> LOG 2>&1\n",
                "# >> LOG 2>&1: no effect, because it is not an option\nverbose = 2\n",
            ),
            ("PORT=\"11211\"\nCACHESIZE='64'\nOPTIONS=\"\"\n", "port = 11211\nmemory-limit = 64\n"),
            ("OPTIONS=\"-l 127.0.0.1,::1\"\n", "listen = [\"127.0.0.1\", \"::1\"]\n"),
        ];
        for (text, want) in cases {
            let have = convert(text).map_err(|refusals| format!("{text}: {refusals:?}"));
            let sorted = |text: &str| {
                let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
                lines.sort();
                lines
            };
            assert_eq!(sorted(&have.unwrap()), sorted(want), "case: {text}");
        }
    }

    #[test]
    fn what_is_unknown_is_named_by_its_line() {
        let refused = |line, why: &str| (line, why.to_owned());
        let cases = [
            ("-m 64\n-q\n", refused(2, "unexpected argument '-q'")),
            ("\nuser x\n", refused(2, "is not an option of memcached")),
            ("-m x\n", refused(1, "invalid value 'x' for '--memory-limit")),
            ("-o colour\n", refused(1, "Illegal suboption \"colour\"")),
            ("-e /x\n", refused(1, "--data-dir")),
            ("-m 64\n-t 0\n", refused(2, "-t (--threads) 0: must be at least 1")),
        ];
        for (text, (line, why)) in cases {
            let refusals = convert(text).expect_err(text);
            let have: Vec<_> = refusals.iter().map(|refused| refused.line).collect();
            assert_eq!(have, [line], "case: {text}: {refusals:?}");
            assert!(refusals.iter().all(|refused| refused.why.contains(&why)), "{refusals:?}");
        }
    }
}
