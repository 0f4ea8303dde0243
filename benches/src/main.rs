//! Measures raftcached beside stock memcached and etcd, on the same cores, in one run.
//!
//! ```text
//!   one file for each part ──▶ cluster, etcd, java    servers, started and stopped here
//!        │                        └─▶ cluster-tests   processes, hosts, the reference deployment
//!        ├─▶ contest ──▶ crate load                   sends requests and checks every reply
//!        │      └──────▶ cpu                          CPU time of all measured processes
//!        └─▶ table                                    medians and ratios, as text and JSON
//! ```
//!
//! # Invariants
//!
//! 1. A figure is only reported for replies that were right to the last byte.
//! 2. CPU time is that of *all* processes of a server, including threads that have ended.
//! 3. Every ratio is between two turns, seconds apart, under one load.
//!
//! Source: `README.md` beside this package says what each number is for.

mod agents;
mod cache;
mod cluster;
mod compare;
mod contest;
mod cpu;
mod durable;
mod etcd;
mod failover;
mod growth;
mod hits;
mod interrupt;
mod java;
mod memory;
mod network;
mod options;
mod overload;
mod pause;
mod redis;
mod summary;
mod table;
mod versions;

use std::fmt::Display;
use std::process::ExitCode;

use anyhow::Context;
use clap::Parser;

use crate::contest::VALUE_LEN;
use crate::options::{Options, Part};

/// Runs the benchmark. Exit status: 0 done, 1 a bar was missed or the run failed, 2 usage.
fn main() -> ExitCode {
    let options = Options::parse();
    match run(&options) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Measures the parts that the options name. False: `--assert` was given, and a limit was exceeded.
fn run(options: &Options) -> anyhow::Result<bool> {
    interrupt::watch()?;
    let (mut figures, mut met) = (serde_json::Map::new(), true);
    let mut show = |name: &str, report: &dyn Report| {
        println!("{report}");
        figures.insert(name.to_owned(), report.json()?);
        anyhow::Ok(())
    };
    if let Some(other) = &options.beside {
        show("versions", &versions::run(options, other)?)?;
    }
    if options.has(Part::Cache) {
        let table = cache::run(options)?;
        show("cache", &table)?;
        // The limits are those of short values.
        if !options.control && options.value_len == VALUE_LEN {
            let (lines, within) = cache::judge(&table);
            println!("{lines}");
            met = within;
        }
    }
    if options.has(Part::Failover) {
        let pauses = failover::run(options)?;
        show("failover", &pauses)?;
        met &= pauses.are_within_limits();
    }
    if options.has(Part::Durable) {
        show("durable", &durable::run(options)?)?;
    }
    if options.has(Part::Snapshot) {
        show("snapshot", &pause::run(options)?)?;
    }
    if options.has(Part::Agents) {
        show("agents", &agents::run(options)?)?;
    }
    if options.has(Part::Redis) {
        show("redis", &redis::run(options)?)?;
    }
    if options.has(Part::Hits) {
        show("hits", &hits::run(options)?)?;
    }
    if options.has(Part::Memory) {
        show("memory", &memory::run(options)?)?;
    }
    if options.has(Part::Growth) {
        show("growth", &growth::run(options)?)?;
    }
    if options.has(Part::Network) {
        for table in network::run(options)? {
            show(&table.title, &table)?;
        }
    }
    if options.has(Part::Overload) {
        let overload = overload::run(options)?;
        show("overload", &overload)?;
        met &= overload.meets_goals();
    }
    if options.has(Part::Compare) {
        show("compare", &compare::run(options)?)?;
    }
    if let Some(path) = &options.json {
        let json = serde_json::to_string_pretty(&figures).context("encoding the report")?;
        std::fs::write(path, json + "\n").with_context(|| format!("writing {}", path.display()))?;
    }
    Ok(!options.assert || met)
}

/// Figures for people, and for `--json`.
trait Report: Display {
    fn json(&self) -> serde_json::Result<serde_json::Value>;
}

impl<T: Display + serde::Serialize> Report for T {
    fn json(&self) -> serde_json::Result<serde_json::Value> {
        serde_json::to_value(self)
    }
}
