//! `/metrics`: what Prometheus scrapes, in its text format 0.0.4.
//!
//! ```text
//!   frontend::Server, replication::Client, Node::status ──gather──▶ Metrics ──text──▶ the answer
//! ```
//!
//! Each scrape reads the figures that are already counted for `stats` and `/v1/status`.
//! `memcached_*` are the metrics of memcached's exporter (`exporter.rs`), and `raftcached_*` those
//! that memcached does not have (`cluster.rs`, `machine.rs`).

mod agents;
mod cluster;
mod exporter;
mod families;
mod machine;
mod sessions;

use std::fmt;

use engine::EngineStats;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeVal;
use nix::unistd::{SysconfVar, sysconf};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, prometheus_text};
use prometheus_client::registry::Registry;
use replication::status::ClusterStatus;

use crate::run::process::unix_s;
use crate::streams::STDERR;
use families::Families;

pub(crate) use machine::{DiskMeter, Machine};
pub(crate) use prometheus_text::CONTENT_TYPE;

/// The figures of one scrape.
#[derive(Debug, Clone)]
pub(crate) struct Metrics {
    /// The name of this node; empty for an agent.
    name: String,
    /// Whether this endpoint is ready for clients.
    serving: bool,
    /// Whether clients can connect.
    accepting: bool,
    /// Whether reads are answered without a barrier.
    lease_valid: bool,
    clients: frontend::Figures,
    refused_commands: std::collections::BTreeMap<String, u64>,
    /// Settings without effect, by the names of their gauges.
    lru_settings: Vec<(&'static str, f64)>,
    engine: EngineStats,
    cluster: ClusterStatus,
    process: Process,
    machine: Machine,
}

/// The fields of [`Metrics`] that come from the replicated cache.
pub(crate) struct Cache {
    pub(crate) serving: bool,
    pub(crate) accepting: bool,
    pub(crate) lease_valid: bool,
    pub(crate) engine: EngineStats,
    pub(crate) cluster: ClusterStatus,
}

/// Figures of the system about this process.
#[derive(Debug, Clone, Copy)]
struct Process {
    /// Seconds since 1970, by this machine's clock.
    unix_s: u64,
    user_s: f64,
    system_s: f64,
    resident_bytes: u64,
    log_lines_dropped: u64,
}

impl Metrics {
    /// Adds the figures of the clients and of the process to those of the cluster.
    pub(crate) fn gather(
        name: String,
        cache: Cache,
        machine: Machine,
        clients: &frontend::Server,
    ) -> Self {
        let Cache { serving, accepting, lease_valid, engine, cluster } = cache;
        Self {
            name,
            serving,
            accepting,
            lease_valid,
            clients: clients.figures(),
            refused_commands: clients.refused_commands(),
            lru_settings: exporter::lru_settings(|name| clients.idle_setting(name)),
            engine,
            cluster,
            process: Process::now(),
            machine,
        }
    }

    /// Encodes the metrics in the text format of Prometheus.
    ///
    /// # Errors
    ///
    /// No error is known: formatting into a string does not fail.
    pub(crate) fn text(&self) -> Result<String, fmt::Error> {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(self.clone()));
        let mut text = String::new();
        prometheus_text::encode(&mut text, &registry)?;
        Ok(text)
    }
}

impl Collector for Metrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut families = Families(encoder);
        exporter::encode(self, &mut families)?;
        cluster::encode(self, &mut families)?;
        sessions::encode(self, &mut families)?;
        self.machine.encode(&mut families)?;
        if self.clients.last_backup_s != 0 {
            families.gauge(
                "raftcached_last_backup_timestamp_seconds",
                "Time of the last successful backup --dir through this process.",
                self.clients.last_backup_s.cast_signed(),
            )?;
        }
        if !self.refused_commands.is_empty() {
            let counts = self.refused_commands.iter();
            families.counters(
                "raftcached_redis_refused_commands",
                "Redis commands that were unsupported, malformed or over a limit.",
                counts.map(|(name, count)| ([("command", name.as_str())], *count)),
            )?;
        }
        agents::encode(&self.cluster, &mut families)
    }
}

impl Process {
    fn now() -> Self {
        // `getrusage` cannot fail for the calling process, so the fallback to zero is harmless.
        let usage = getrusage(UsageWho::RUSAGE_SELF).ok();
        Self {
            unix_s: unix_s(),
            user_s: usage.map_or(0.0, |usage| seconds(usage.user_time())),
            system_s: usage.map_or(0.0, |usage| seconds(usage.system_time())),
            resident_bytes: resident_bytes().unwrap_or_default(),
            log_lines_dropped: STDERR.dropped(),
        }
    }
}

/// The second number of `/proc/self/statm` counts pages.
fn resident_bytes() -> Option<u64> {
    let statm = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = statm.split(' ').nth(1)?.parse().ok()?;
    let page_len = sysconf(SysconfVar::PAGE_SIZE).ok()??;
    Some(pages.saturating_mul(u64::try_from(page_len).ok()?))
}

#[expect(clippy::cast_precision_loss, reason = "exact for the first 285 million years")]
fn seconds(time: TimeVal) -> f64 {
    time.tv_sec() as f64 + time.tv_usec() as f64 / 1e6
}

#[cfg(test)]
mod page;
#[cfg(test)]
mod tests;
