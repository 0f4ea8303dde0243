//! Frequent mistakes in a TOML file, named with what to write instead.

use std::fmt::Write as _;

use clap::{Args as _, Command};

use super::{Options, value_name};
use crate::config::secrets::{
    has_key, names_secret_file, refusal, shorten, shorten_quoted, takes_addresses,
};
use crate::config::values::boolean;

/// Corrects what TOML forbids although its meaning is clear: the byte order marks of joined files,
/// CR as a line end, and booleans such as `True` or `yes`. Line numbers stay.
pub(super) fn correct(text: &str) -> String {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let lines = text.lines().map(|line| {
        let line = line.trim_start_matches('\u{feff}');
        let Some((key, rest)) = line.split_once('=') else { return line.to_owned() };
        let word = rest.split('#').next().unwrap_or_default().trim();
        let is_toml = ["true", "false", "0", "1"].contains(&word);
        if is_toml || boolean(word).is_err() {
            line.to_owned()
        } else {
            format!("{key}= \"{word}\"")
        }
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Describes an error in `text`, with what to write instead of a frequent mistake. A line is quoted
/// only if it sets an option that has no secrets, because the file may be one of keys or passwords.
pub(super) fn explain(text: &str, error: &toml::de::Error) -> String {
    let start = error.span().map_or(0, |span| span.start);
    let number = text.get(..start).unwrap_or_default().matches('\n').count() + 1;
    let line = text.lines().nth(number - 1).unwrap_or_default().trim();
    let key = line.split(['=', ' ']).next().unwrap_or_default();
    let options = Options::augment_args(Command::new("server"));
    let option = options.get_arguments().find(|arg| arg.get_long() == Some(key));
    let value = line.split_once('=').map_or(line, |(_, value)| value);
    let parts = || value.split(['"', '\'']).map(str::trim);
    let is_public = if option.is_some_and(|option| takes_addresses(value_name(option))) {
        parts().all(|part| shorten(part) == part && !part.contains('/'))
    } else {
        shorten_quoted(line, parts()) == line
    };
    let why = if has_key(line) || has_key(error.message()) {
        refusal("the line")
    } else if let Some(why) = unknown_key(error.message()) {
        why
    } else if line.contains(NO_BREAK_SPACE) {
        "replace the no-break space".to_owned()
    } else if option.is_none() {
        error.message().to_owned()
    } else if names_secret_file(key) {
        format!("{key} needs the path of a file in quotes, and may be set only once")
    } else if !is_public && missing_quotes(line).is_some() {
        format!("the text of {key} needs quotes")
    } else if !is_public {
        format!("{key}: {}", shorten_quoted(error.message(), parts()))
    } else if let Some(why) = missing_quotes(line) {
        why
    } else {
        return error.to_string();
    };
    format!("line {number}: {why}")
}

/// Explains an unknown key, and suggests the option with the most similar name.
fn unknown_key(message: &str) -> Option<String> {
    let mut words = message.strip_prefix("unknown field ")?.split('`').skip(1).step_by(2);
    let key = words.next()?;
    let mut why = format!("there is no option {}", shorten(key));
    let plain = |key: &str| key.replace(['-', '_'], "").to_ascii_lowercase();
    let distance = |known: &&str| strsim::damerau_levenshtein(&plain(known), &plain(key));
    let nearest = words.min_by_key(distance).filter(|known| distance(known) <= MISTYPED_MAX);
    match nearest {
        Some(known) => write!(why, ": did you mean {known}?").ok()?,
        None if key == "cluster" => {
            why.push_str(" in a file: give an agent --cluster or RAFTCACHED_AGENT_CLUSTER");
        }
        None => why.push_str(": see raftcached server --help"),
    }
    Some(why)
}

/// Explains a string value that lacks its quotation marks.
fn missing_quotes(line: &str) -> Option<String> {
    let (key, value) = line.split_once('=')?;
    let (key, value) = (key.trim(), value.trim());
    let is_value = |text: &str| format!("x = {text}").parse::<toml::Table>().is_ok();
    let quoted = format!("\"{value}\"");
    let is_text = !is_value(value) && !value.starts_with(['"', '\'', '[', '{']);
    (is_text && is_value(&quoted)).then(|| format!("a text needs quotes: {key} = {quoted}"))
}

/// A no-break space looks like a blank, and comes with text that is copied from a web page.
const NO_BREAK_SPACE: char = '\u{a0}';
/// The largest edit distance at which an option is suggested.
const MISTYPED_MAX: usize = 2;
