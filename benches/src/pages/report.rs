//! The tables of the part `pages`.

use std::path::Path;
use std::{fmt, fs};

use anyhow::{Context, Result};

use super::stores::Durability;
use super::{Pages, Round, Row};
use crate::summary::Spread;

impl Pages {
    /// Writes `pages.md` into `directory`.
    pub(super) fn write(&self, directory: &Path) -> Result<()> {
        fs::create_dir_all(directory).context("creating a directory for the results")?;
        let path = directory.join("pages.md");
        fs::write(&path, self.to_string()).with_context(|| format!("writing {}", path.display()))
    }
}

impl fmt::Display for Pages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { machine, date, versions, tables } = self;
        writeln!(
            f,
            "# Real pages\n\n\
             Measured on {date} by the [part `pages`](../README.md#part-pages-real-pages). \
             All processes shared one machine: {machine}. Other systems: {versions}.\n\n\
             A figure is the median of the rounds, with their range in brackets. CPU time is that \
             of all servers per page, including the agent or the Sentinels."
        )?;
        for (durability, rows) in tables {
            let title = match durability {
                Durability::Fsync => "Network disks",
                Durability::Os => "Network disks, `--durability os`",
                Durability::Memory => "No disks",
            };
            writeln!(f, "\n## {title}\n")?;
            writeln!(f, "| Page | Pages a second | System | p50, ms | p99, ms | CPU, us |")?;
            writeln!(f, "|---|---|---|---|---|---|")?;
            for Row { load, rate, way, rounds } in rows {
                let figures: [fn(&Round) -> f64; 3] =
                    [|it| it.latency.p50_ms, |it| it.latency.p99_ms, |it| it.cpu_us];
                let [p50, p99, cpu] = figures.map(|figure| Spread::of(rounds, figure));
                let cpu = cpu.median;
                writeln!(f, "| {load} | {rate} | {way} | {p50:.2} | {p99:.1} | {cpu:.0} |")?;
            }
        }
        Ok(())
    }
}
