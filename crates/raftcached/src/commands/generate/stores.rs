//! The settings of session stores, extracted from their pages in the documentation.

use anyhow::Context as _;

use super::blocks::{self, Block};
use crate::commands::cli::Generated;
use crate::config::values::HostPort;
use crate::config::{CLIENT_PORT, LOOPBACK};

/// The port of `--redis-listen` on the pages.
const REDIS_PORT: u16 = 6379;

/// The maximum width of the closing comment.
const COLUMNS: usize = 100;

/// The names of the code blocks for one client, followed by that of its paragraph on eviction.
type Names = &'static [&'static str];

/// The documentation page of a session store, and its blocks for memcached and for Redis clients.
fn page(what: Generated) -> (&'static str, Names, Names) {
    const PLAIN: Names = &["settings", "eviction"];
    const GUARDED: Names = &["guard", "settings", "eviction"];
    const REDIS: Names = &["redis", "redis-eviction"];
    const HANDLER: Names = &["handler-settings", "handler-eviction"];
    const MANAGER: Names = &["manager", "manager-eviction"];
    macro_rules! page {
        ($name:literal) => {
            include_str!(concat!("../../../../../docs/sessions/", $name, ".md"))
        };
    }
    match what {
        Generated::Django => (page!("django"), GUARDED, &["guard", "redis", "eviction"]),
        Generated::Express => (page!("express"), GUARDED, REDIS),
        Generated::Flask => (page!("flask"), PLAIN, &["redis", "eviction"]),
        Generated::Laravel => (
            page!("laravel"),
            &["guard", "provider", "settings", "eviction"],
            &["redis-provider", "redis", "redis-eviction"],
        ),
        Generated::LaravelHandler => (page!("laravel"), HANDLER, &[]),
        Generated::Mediawiki => (page!("mediawiki"), PLAIN, &[]),
        Generated::Php => {
            (page!("php"), PLAIN, &["redis", "redis-locking", "redis-guard", "redis-eviction"])
        }
        Generated::PhpHandler => (page!("php"), HANDLER, &[]),
        Generated::Rack => (page!("rails"), &["guard", "rack", "eviction"], &[]),
        Generated::Rails => (page!("rails"), GUARDED, REDIS),
        Generated::Simplesamlphp => (page!("simplesamlphp"), GUARDED, &[]),
        Generated::Spring => (page!("spring"), PLAIN, REDIS),
        Generated::SpringManager => (page!("spring"), MANAGER, &[]),
        Generated::Symfony => {
            (page!("symfony"), GUARDED, &["redis-guard", "settings", "redis-eviction"])
        }
        Generated::SymfonyHandler => {
            (page!("symfony"), &["handler-service", "handler-settings", "handler-eviction"], &[])
        }
        Generated::Tomcat => (page!("tomcat"), PLAIN, REDIS),
        Generated::Tomcat7 => (page!("tomcat"), &["legacy", "legacy-eviction"], &[]),
        Generated::TomcatManager => (page!("tomcat"), MANAGER, &[]),
        Generated::Bash
        | Generated::Compose
        | Generated::Fish
        | Generated::Haproxy
        | Generated::Man
        | Generated::Systemd
        | Generated::SystemdAgentRetry
        | Generated::SystemdNode
        | Generated::SystemdNodeRetry
        | Generated::SystemdWanted
        | Generated::Zsh => ("", &[], &[]),
    }
}

/// Extracts the code blocks of a session store from its page, and fills in `address`. The sentence
/// before each block becomes a comment, and so does the paragraph on eviction.
pub(super) fn store(
    what: Generated,
    is_redis: bool,
    address: Option<&HostPort>,
) -> anyhow::Result<String> {
    let (page, memcached, redis) = page(what);
    let (parts, usual_port) = if is_redis { (redis, REDIS_PORT) } else { (memcached, CLIENT_PORT) };
    let (eviction, parts) = parts.split_last().context(
        "--redis: there are settings for django, express, flask, laravel, php, rails, spring, \
         symfony, tomcat and compose",
    )?;
    let usual = HostPort::new(LOOPBACK, usual_port);
    let address @ HostPort { host, port } = address.unwrap_or(&usual);
    let eviction = blocks::paragraph(page, eviction)?;
    let blocks = parts.iter().map(|name| blocks::code(page, name));
    let blocks = blocks.collect::<anyhow::Result<Vec<_>>>()?;
    let closing = blocks.last().and_then(|last| closing_comment(last.language, eviction));
    let closing = closing.context("the documentation has no option against eviction")?;
    let parts = blocks.iter().map(|Block { language, sentence, code }| {
        let (begin, end) = comment_marks(language);
        let code = code
            .replace(&usual.to_string(), &address.to_string())
            .replace(&format!("'{LOOPBACK}', {usual_port}"), &format!("'{host}', {port}"))
            .replace(&format!("\"{LOOPBACK}\", {usual_port}"), &format!("\"{host}\", {port}"));
        format!("{begin}{sentence}{end}\n{code}")
    });
    Ok(parts.chain([closing]).collect::<Vec<_>>().join("\n"))
}

/// The text before and after a comment of one line.
fn comment_marks(language: &str) -> (&'static str, &'static str) {
    match language {
        "xml" => ("<!-- ", " -->"),
        "js" | "java" => ("// ", ""),
        "ini" => ("; ", ""),
        _ => ("# ", ""),
    }
}

/// Renders a paragraph on eviction as a comment. Its first code span is the option, and ends a
/// sentence. The option gets a line of its own, so that it can be copied without punctuation.
fn closing_comment(language: &str, paragraph: &str) -> Option<String> {
    let (option, remarks) = paragraph.split_once('`')?.1.split_once("`.")?;
    // An XML comment may not contain the `--` of an option, but a processing instruction may.
    let (open, margin, close) = match language {
        "xml" => ("<?raftcached\n", "  ", "?>\n"),
        _ => ("", comment_marks(language).0, ""),
    };
    let mut lines = vec![
        "To protect sessions from eviction, start every node with:".to_owned(),
        format!("    {option}"),
    ];
    if option.starts_with("--reserve") {
        // A prefix would take the keys out of the session reserve, which is usually larger.
        lines.push("Omit this if `raftcached status` counts them under `session keys`.".to_owned());
    }
    lines.extend(wrap(remarks.trim(), COLUMNS - margin.len()));
    Some(format!("{open}{margin}{}\n{close}", lines.join(&format!("\n{margin}"))))
}

/// Breaks `text` into lines of at most `width` bytes, but never within a code span.
fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut in_code = false;
    let words = text.split(|character| {
        in_code ^= character == '`';
        character == ' ' && !in_code
    });
    let mut lines: Vec<String> = Vec::new();
    for word in words.filter(|word| !word.is_empty()) {
        match lines.last_mut() {
            Some(line) if line.len() + 1 + word.len() <= width => line.extend([" ", word]),
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum as _;

    use super::*;
    use crate::config::values::{List, Reserve};

    /// The output for every store and client.
    fn outputs() -> Vec<(Generated, bool, String)> {
        let mut outputs = Vec::new();
        for &what in Generated::value_variants() {
            let (_, memcached, redis) = page(what);
            for (is_redis, parts) in [(false, memcached), (true, redis)] {
                if !parts.is_empty() {
                    outputs.push((what, is_redis, store(what, is_redis, None).unwrap()));
                }
            }
        }
        outputs
    }

    /// The closing comment of an output, and the option in it.
    fn closing(text: &str) -> (&str, &str) {
        let (_, comment) = text.rsplit_once("\n\n").unwrap();
        let (_, rest) = comment.split_once("start every node with:\n").unwrap();
        (comment, rest.lines().next().unwrap().trim_start_matches([' ', '#', ';', '/']))
    }

    #[test]
    fn every_store_prints_a_reserve_that_a_node_accepts() {
        for (what, _, text) in outputs() {
            let (_, option) = closing(&text);
            let is_manager = matches!(what, Generated::TomcatManager | Generated::SpringManager);
            if is_manager || matches!(what, Generated::Tomcat | Generated::Tomcat7) {
                assert_eq!(option, "--session-reserve 50%", "a new prefix would end all sessions");
                continue;
            }
            assert!(text.contains("Omit this if"), "{text}");
            let value = option.strip_prefix("--reserve ").unwrap();
            assert_eq!(value.parse::<List<Reserve>>().unwrap().0.len(), 1, "{option}");
            let needs_no_quotes = |c: char| c.is_ascii_alphanumeric() || "._:=%".contains(c);
            assert!(value.chars().all(needs_no_quotes), "{option}");
        }
    }

    #[test]
    fn each_client_gets_the_option_of_its_own_section() {
        for (what, is_redis, want) in [
            (Generated::Php, false, "--reserve memc.sess.key.=25%"),
            (Generated::Php, true, "--reserve PHPREDIS_SESSION:=25%"),
            (Generated::Rails, false, "--reserve rack:session:=25%"),
            (Generated::Rails, true, "--reserve _session_id:=25%"),
            (Generated::Symfony, false, "--reserve sf2s=25%"),
            (Generated::Symfony, true, "--reserve sf_s=25%"),
        ] {
            assert_eq!(closing(&store(what, is_redis, None).unwrap()).1, want);
        }
    }

    #[test]
    fn the_closing_comment_has_the_syntax_of_the_last_block() {
        for (what, is_redis, text) in outputs() {
            let (comment, _) = closing(&text);
            let (lines, margin) = match (what, is_redis) {
                (Generated::Tomcat | Generated::Tomcat7 | Generated::TomcatManager, _) => {
                    let inner = comment.strip_prefix("<?raftcached\n").unwrap();
                    (inner.strip_suffix("?>\n").unwrap(), "  ")
                }
                (Generated::Express | Generated::SpringManager, _) | (Generated::Spring, false) => {
                    (comment, "// ")
                }
                (Generated::Php | Generated::PhpHandler, false) => (comment, "; "),
                _ => (comment, "# "),
            };
            for line in lines.lines() {
                assert!(line.starts_with(margin) && line.len() <= COLUMNS, "{line}");
                // `?>` would end a processing instruction, and also a comment in PHP.
                assert!(!line.contains("](") && !line.contains("?>"), "{line}");
            }
        }
    }

    #[test]
    fn a_code_span_stays_on_one_line() {
        assert_eq!(wrap("a b `c d e`. f", 7), ["a b", "`c d e`.", "f"]);
        assert!(wrap("", 7).is_empty());
    }

    #[test]
    fn the_application_gets_its_own_address() {
        let address = HostPort::new("10.0.0.7", 11300);
        for (what, is_redis, want) in [
            (Generated::Tomcat, false, "memcachedNodes=\"10.0.0.7:11300\""),
            (Generated::Tomcat7, false, "memcachedNodes=\"n1:10.0.0.7:11300\""),
            (Generated::Symfony, false, "('10.0.0.7', 11300)"),
            (Generated::Laravel, false, "('10.0.0.7', 11300)"),
            (Generated::Simplesamlphp, false, "('10.0.0.7', 11300)"),
            (Generated::Rack, false, "Rack::Session::Dalli, memcache_server: \"10.0.0.7:11300\""),
            (Generated::Spring, false, "(\"10.0.0.7\", 11300)"),
            (Generated::TomcatManager, false, "address=\"10.0.0.7:11300\""),
            (Generated::SpringManager, false, "setAddress(\"10.0.0.7:11300\")"),
            (Generated::PhpHandler, false, "save_path = \"10.0.0.7:11300\""),
            (Generated::SymfonyHandler, false, "['10.0.0.7:11300']"),
            (Generated::LaravelHandler, false, "RAFTCACHED_SESSION=10.0.0.7:11300"),
            (Generated::Django, true, "redis://10.0.0.7:11300"),
            (Generated::Express, true, "redis://10.0.0.7:11300"),
            (Generated::Flask, true, "redis://10.0.0.7:11300"),
            (Generated::Laravel, true, "tcp://10.0.0.7:11300"),
            (Generated::Php, true, "tcp://10.0.0.7:11300"),
            (Generated::Rails, true, "redis://10.0.0.7:11300"),
            (Generated::Spring, true, "redis://10.0.0.7:11300"),
            (Generated::Symfony, true, "('10.0.0.7', 11300"),
            (Generated::Tomcat, true, "redis://10.0.0.7:11300"),
        ] {
            let text = store(what, is_redis, Some(&address)).unwrap();
            assert!(text.contains(want), "{want}: {text}");
            assert!(!text.contains("11211") && !text.contains("6379"), "{text}");
            // A Markdown link would be noise in a configuration file.
            let comment = text.lines().next().unwrap_or_default();
            assert!(comment.len() < 100 && !comment.contains("]("), "{comment}");
        }
    }

    #[test]
    fn a_store_without_a_redis_client_is_refused() {
        let error = store(Generated::Mediawiki, true, None).unwrap_err();
        assert!(error.to_string().starts_with("--redis: there are settings for"), "{error}");
    }
}
