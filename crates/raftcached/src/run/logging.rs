//! Writes the log to standard error, filtered by level.
//!
//! A release has nothing below `info` compiled in: openraft traces every step of every request. So
//! `-v` adds messages of more parts of the program.

mod json;

use std::io::{self, IsTerminal as _};

use frontend::REQUESTS_TARGET;
use tracing::Level;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::config::values::LogFormat;
use crate::streams::{self, STDERR};

/// Starts logging to standard error. `RUST_LOG` wins over `-v`.
pub(crate) fn init(verbosity: u8, format: LogFormat) {
    let told = std::env::var("RUST_LOG").ok().and_then(|told| told.parse().ok());
    let filter: Targets = told.map_or_else(|| targets(verbosity), with_parts_of_replication);
    let output = tracing_subscriber::fmt::layer().with_writer(|| LogWriter);
    let subscriber = tracing_subscriber::registry().with(hiding_requests(filter, verbosity));
    // Initialization fails only if a subscriber is already installed.
    let _ = match format {
        LogFormat::Text => subscriber.with(output.with_ansi(io::stderr().is_terminal())).try_init(),
        LogFormat::Json => {
            streams::format_messages(|level: Level, text| {
                json::line(level, "raftcached", text.into(), serde_json::Map::new())
            });
            subscriber.with(output.event_format(json::Json)).try_init()
        }
    };
}

/// Hides requests unless `-vv` or their target's name asks for them, so that `RUST_LOG=info` puts no
/// session id into the log.
fn hiding_requests(filter: Targets, verbosity: u8) -> Targets {
    if 2 <= verbosity || filter.iter().any(|(target, _)| target == REQUESTS_TARGET) {
        return filter;
    }
    filter.with_target(REQUESTS_TARGET, LevelFilter::OFF)
}

/// Extends each directive for `replication` to the crates that it is built from, unless they have
/// their own. So `replication::raft=off` also selects `consensus::raft`.
fn with_parts_of_replication(told: Targets) -> Targets {
    let mut parts = Vec::new();
    for (target, level) in &told {
        if let Some(module) = target.strip_prefix("replication") {
            parts.extend(
                ["client", "consensus", "transport"].map(|it| (it.to_owned() + module, level)),
            );
        }
    }
    parts.retain(|(part, _)| told.iter().all(|(target, _)| target != part));
    told.with_targets(parts)
}

/// Queues each write as one line, because the subscriber writes each event at once.
struct LogWriter;

impl io::Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        STDERR.log(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Lines with the target `details` help to find the cause of a problem, and are hidden otherwise.
fn targets(verbosity: u8) -> Targets {
    // openraft warns repeatedly of every unreachable peer, which raftcached logs once. Its
    // `raft_inner` and `stream_append` report calls to a stopped core, which happen at every shutdown.
    // raftcached logs the reason for an unexpected stop itself.
    let libraries = match verbosity {
        0 => LevelFilter::ERROR,
        1 | 2 => LevelFilter::WARN,
        _ => LevelFilter::INFO,
    };
    let hidden = |otherwise| if verbosity == 0 { LevelFilter::OFF } else { otherwise };
    // These warn of a dead follower at each heartbeat, which would bury the details.
    let repetitive = [
        "openraft::core::heartbeat",
        "openraft::engine::handler::replication_handler",
        "openraft::replication",
    ];
    let repeated = if verbosity < 3 { LevelFilter::ERROR } else { libraries };
    Targets::new()
        .with_targets(repetitive.map(|name| (name, repeated)))
        .with_default(LevelFilter::INFO)
        .with_targets(["openraft", "h2", "tonic", "hyper"].map(|name| (name, libraries)))
        .with_target("openraft::raft::raft_inner", hidden(libraries))
        .with_target("openraft::raft::stream_append", hidden(libraries))
        // This target reports membership changes that came at the wrong moment and are retried.
        .with_target("openraft::raft::api::management", hidden(libraries))
        .with_target("details", hidden(LevelFilter::INFO))
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::Layer;
    use tracing_subscriber::registry::Registry;

    use super::*;

    #[test]
    fn a_directive_for_replication_covers_its_parts() {
        let told = "replication=info,replication::raft=off,client=off".parse().unwrap();
        let filter = with_parts_of_replication(told);
        let shows = |target| filter.would_enable(target, &Level::INFO);
        assert!(
            shows("replication::members") && shows("transport::peer") && shows("consensus::lead")
        );
        assert!(!shows("consensus::raft::serve") && !shows("client::link") && !shows("frontend"));
    }

    #[test]
    fn details_come_without_a_warning_for_each_heartbeat() {
        let shows = |target| [0, 2, 3].map(|it| targets(it).would_enable(target, &Level::WARN));
        assert_eq!(shows("details"), [false, true, true]);
        assert_eq!(shows("openraft::core::heartbeat::worker"), [false, false, true]);
    }

    #[test]
    fn requests_are_logged_only_on_demand() {
        let shows = |filter, verbosity| {
            hiding_requests(filter, verbosity).would_enable(REQUESTS_TARGET, &Level::INFO)
        };
        assert_eq!([0, 1, 2, 3].map(|it| shows(targets(it), it)), [false, false, true, true]);
        let told = ["info", "warn,requests=info"].map(|it| shows(it.parse().unwrap(), 0));
        assert_eq!(told, [false, true]);
    }

    /// Crate tracing prints warnings if a filter enables a level that is compiled out.
    #[test]
    fn no_verbosity_asks_for_what_a_release_does_not_have() {
        for verbosity in 0..=3 {
            let hint = Layer::<Registry>::max_level_hint(&targets(verbosity));
            assert_eq!(hint, Some(LevelFilter::INFO), "-v {verbosity} times");
        }
    }
}
