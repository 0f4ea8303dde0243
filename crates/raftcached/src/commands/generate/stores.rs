//! The settings of session stores, extracted from their pages in the documentation.

use super::blocks::{self, Block};
use crate::commands::cli::Generated;
use crate::config::values::HostPort;
use crate::config::{CLIENT_PORT, LOOPBACK};

/// The port of `--redis-listen` on the pages.
const REDIS_PORT: u16 = 6379;

/// The names of the code blocks for one client.
type Names = &'static [&'static str];

/// The documentation page of a session store, and its blocks for memcached and for Redis clients.
fn page(what: Generated) -> (&'static str, Names, Names) {
    const PLAIN: Names = &["settings"];
    const GUARDED: Names = &["guard", "settings"];
    const REDIS: Names = &["redis"];
    const HANDLER: Names = &["handler-settings"];
    const MANAGER: Names = &["manager"];
    macro_rules! page {
        ($name:literal) => {
            include_str!(concat!("../../../../../docs/sessions/", $name, ".md"))
        };
    }
    match what {
        Generated::Django => (page!("django"), &["settings", "extras"], &[]),
        Generated::Express => (page!("express"), PLAIN, &[]),
        Generated::Fastify => (page!("express"), &["fastify"], &[]),
        Generated::Flask => (page!("flask"), PLAIN, &[]),
        Generated::Laravel => (
            page!("laravel-extensions"),
            &["guard", "provider", "settings"],
            &["redis-provider", "redis"],
        ),
        Generated::LaravelHandler => (page!("laravel"), HANDLER, &[]),
        Generated::Mediawiki => (page!("mediawiki"), PLAIN, &[]),
        Generated::Php => {
            (page!("php-extensions"), PLAIN, &["redis", "redis-locking", "redis-guard"])
        }
        Generated::PhpHandler => (page!("php"), HANDLER, &[]),
        Generated::Rack => (page!("rails"), &["rack"], &[]),
        Generated::Rails => (page!("rails"), PLAIN, &[]),
        Generated::Simplesamlphp => (page!("simplesamlphp"), GUARDED, &[]),
        Generated::Spring => (page!("spring"), PLAIN, REDIS),
        Generated::SpringManager => (page!("spring"), MANAGER, &[]),
        Generated::Symfony => (page!("symfony-extensions"), GUARDED, &["redis-guard", "settings"]),
        Generated::SymfonyHandler => {
            (page!("symfony"), &["handler-service", "handler-settings"], &[])
        }
        Generated::Tomcat => (page!("tomcat"), PLAIN, REDIS),
        Generated::Tomcat7 => (page!("tomcat"), &["legacy"], &[]),
        Generated::TomcatManager => (page!("tomcat"), MANAGER, &[]),
        Generated::Bash
        | Generated::Compose
        | Generated::Fish
        | Generated::Haproxy
        | Generated::Man
        | Generated::Systemd
        | Generated::Zsh => ("", &[], &[]),
    }
}

/// Extracts the code blocks of a session store from its page, and fills in `address`. The sentence
/// before each block becomes a comment.
pub(super) fn store(
    what: Generated,
    is_redis: bool,
    address: Option<&HostPort>,
) -> anyhow::Result<String> {
    let (page, memcached, redis) = page(what);
    let (parts, usual_port) = if is_redis { (redis, REDIS_PORT) } else { (memcached, CLIENT_PORT) };
    anyhow::ensure!(
        !parts.is_empty(),
        "--redis: there are settings for laravel, php, spring, symfony, tomcat and compose; our own \
         libraries use the memcached port, so leave the option out"
    );
    let usual = HostPort::new(LOOPBACK, usual_port);
    let address @ HostPort { host, port } = address.unwrap_or(&usual);
    let blocks = parts.iter().map(|name| blocks::code(page, name));
    let blocks = blocks.collect::<anyhow::Result<Vec<_>>>()?;
    let parts = blocks.iter().map(|Block { language, sentence, code }| {
        let (begin, end) = comment_marks(language);
        let code = code
            .replace(&usual.to_string(), &address.to_string())
            .replace(&format!("'{LOOPBACK}', {usual_port}"), &format!("'{host}', {port}"))
            .replace(&format!("\"{LOOPBACK}\", {usual_port}"), &format!("\"{host}\", {port}"));
        format!("{begin}{sentence}{end}\n{code}")
    });
    Ok(parts.collect::<Vec<_>>().join("\n"))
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

#[cfg(test)]
mod tests {
    use clap::ValueEnum as _;

    use super::*;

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

    #[test]
    fn no_store_needs_an_option_of_the_nodes() {
        for (what, _, text) in outputs() {
            assert!(!text.is_empty() && !text.contains("reserve"), "{what:?}: {text}");
        }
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
            (Generated::Rack, false, "server: \"10.0.0.7:11300\""),
            (Generated::Spring, false, "(\"10.0.0.7\", 11300)"),
            (Generated::TomcatManager, false, "address=\"10.0.0.7:11300\""),
            (Generated::SpringManager, false, "raftcached.session.address=10.0.0.7:11300"),
            (Generated::PhpHandler, false, "save_path = \"10.0.0.7:11300\""),
            (Generated::SymfonyHandler, false, "['10.0.0.7:11300']"),
            (Generated::LaravelHandler, false, "RAFTCACHED_SESSION=10.0.0.7:11300"),
            (Generated::Django, false, "\"ADDRESS\": \"10.0.0.7:11300\""),
            (Generated::Express, false, "address: '10.0.0.7:11300'"),
            (Generated::Fastify, false, "address: '10.0.0.7:11300'"),
            (Generated::Flask, false, "SessionInterface(\"10.0.0.7:11300\")"),
            (Generated::Laravel, true, "tcp://10.0.0.7:11300"),
            (Generated::Php, true, "tcp://10.0.0.7:11300"),
            (Generated::Rails, false, "server: \"10.0.0.7:11300\""),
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
