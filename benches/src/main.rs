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
mod application;
mod bulk;
mod cache;
mod ceiling;
mod cluster;
mod compare;
mod contest;
mod cpu;
mod durable;
mod etcd;
mod failover;
mod growth;
mod hits;
mod instructions;
mod interrupt;
mod java;
mod losses;
mod memory;
mod multi_get;
mod network;
mod network_disk;
mod options;
mod overload;
mod pages;
mod redis;
mod rejoin;
mod restart;
mod sick;
mod snapshot;
mod summary;
mod sweep;
mod table;
mod versions;
mod zones;

use std::fmt::Display;
use std::process::{Command, ExitCode};

use anyhow::Context;
use clap::{Parser, ValueEnum};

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
    // A run of all parts would otherwise fail only after minutes.
    if options.has(Part::Cache) {
        Command::new(&options.memcached).arg("--version").output().context("starting memcached")?;
    }
    if options.has(Part::Bulk) && bulk::is_possible(options) {
        bulk::check_programs(options)?;
    }
    let (mut figures, mut met) = (serde_json::Map::new(), true);
    let mut show = |name: &str, report: &dyn Report, meets_goals: bool| {
        println!("{report}");
        figures.insert(name.to_owned(), report.json()?);
        met &= meets_goals;
        anyhow::Ok(())
    };
    if let Some(other) = &options.beside {
        show("versions", &versions::run(options, other)?, true)?;
    }
    for part in Part::value_variants().iter().filter(|part| options.has(**part)) {
        measure(*part, options, &mut show)?;
    }
    if let Some(path) = &options.json {
        let json = serde_json::to_string_pretty(&figures).context("encoding the report")?;
        std::fs::write(path, json + "\n").with_context(|| format!("writing {}", path.display()))?;
    }
    Ok(!options.assert || met)
}

/// Runs one part. `show` gets each report, with its name and whether it meets its goals.
fn measure(
    part: Part,
    options: &Options,
    show: &mut dyn FnMut(&str, &dyn Report, bool) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    match part {
        Part::Pages => show("pages", &pages::run(options)?, true),
        Part::Cache => {
            let table = cache::run(options)?;
            // The limits are those of short values.
            let has_limits = !options.control && options.value_len == VALUE_LEN;
            let judged = has_limits.then(|| cache::judge(&table));
            show("cache", &table, judged.as_ref().is_none_or(|(_, within)| *within))?;
            judged.into_iter().for_each(|(lines, _)| println!("{lines}"));
            Ok(())
        }
        Part::Failover => {
            failover::run(options).and_then(|it| show("failover", &it, it.are_within_limits()))
        }
        Part::Durable => show("durable", &durable::run(options)?, true),
        Part::Snapshot => show("snapshot", &snapshot::run(options)?, true),
        Part::Sweep => show("sweep", &sweep::run(options)?, true),
        Part::Zones => show("zones", &zones::run(options)?, true),
        Part::Agents => show("agents", &agents::run(options)?, true),
        Part::Redis => show("redis", &redis::run(options)?, true),
        Part::Bulk => show("bulk", &bulk::run(options)?, true),
        Part::Losses => show("losses", &losses::run(options)?, true),
        Part::Ceiling => show("ceiling", &ceiling::run(options)?, true),
        Part::MultiGet => show("multi-get", &multi_get::run(options)?, true),
        Part::Network => network::run(options)?.iter().try_for_each(|it| show(&it.title, it, true)),
        Part::Hits if options.workloads.is_empty() => show("hits", &hits::run(options)?, true),
        Part::Hits => show("sessions", &hits::sessions::run(options)?, true),
        Part::Instructions => show("instructions", &instructions::run(options)?, true),
        Part::Memory => show("memory", &memory::run(options)?, true),
        Part::Growth => show("growth", &growth::run(options)?, true),
        Part::Overload => {
            overload::run(options).and_then(|it| show("overload", &it, it.meets_goals()))
        }
        Part::Sick => sick::run(options).and_then(|it| show("sick", &it, it.meets_goals())),
        Part::Rejoin => rejoin::run(options).and_then(|it| show("rejoin", &it, it.meets_goals())),
        Part::Restart => {
            restart::run(options).and_then(|it| show("restart", &it, it.meets_goals()))
        }
        Part::Compare => show("compare", &compare::run(options)?, true),
    }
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
