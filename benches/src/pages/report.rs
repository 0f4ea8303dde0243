//! The tables of the part `pages`.

use std::path::Path;
use std::{fmt, fs};

use anyhow::{Context, Result};

use super::page::Page;
use super::stores::{Durability, ROUND_TRIP, SYNC, VALKEY};
use super::{Case, Pages, Round, Row};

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
        let Self { machine, date, versions, rate, cases } = self;
        writeln!(
            f,
            "# Real pages\n\nMeasured on {date} by the [part `pages`](../README.md#part-pages-real-pages), \
             at {rate} pages a second. All processes shared one machine: {machine}. \
             Other systems: {versions}.\n\n\
             A cell has p50, mean and p99 in ms, and CPU time per page in us. The ratios are \
             raftcached's: p50 and p99 to Valkey behind HAProxy, and p50 to the limit."
        )?;
        for cases in cases.chunk_by(|case, next| case.durability == next.durability) {
            table(f, cases)?;
            cases.iter().filter(|it| it.page == Page::PHP).try_for_each(|it| timeline(f, it))?;
        }
        Ok(())
    }
}

fn table(f: &mut fmt::Formatter<'_>, cases: &[Case]) -> fmt::Result {
    let Some(widest) = cases.iter().max_by_key(|it| it.rows.len()) else { return Ok(()) };
    let (title, sync_ms) = match widest.durability {
        Durability::Fsync => ("Network disks", SYNC.as_secs_f64() * 1e3),
        Durability::Os => ("Network disks, `--durability os`", 0.0),
        Durability::Memory => ("No disks", 0.0),
    };
    let ways: Vec<_> = widest.rows.iter().map(|row| row.way).collect();
    writeln!(f, "\n## {title}\n\n| Page | {} | Limit | To Valkey | To limit |", ways.join(" | "))?;
    writeln!(f, "{}|", "|---".repeat(ways.len() + 4))?;
    for Case { page, rows, .. } in cases {
        let find = |way| rows.iter().find(|row| row.way == way).map(figures);
        write!(f, "| {} |", page.name)?;
        for way in &ways {
            match find(*way) {
                Some([p50, mean, p99, cpu]) => {
                    write!(f, " {p50:.2}/{mean:.2}/{p99:.1}/{cpu:.0} |")?
                }
                None => write!(f, " - |")?,
            }
        }
        let [p50, _, p99, _] = rows.first().map_or([f64::NAN; 4], figures);
        let ratios = find(VALKEY).map(|it| format!("{:.2}/{:.2}", p50 / it[0], p99 / it[2]));
        let limit = page.limit_ms(ROUND_TRIP.as_secs_f64() * 1e3, sync_ms);
        writeln!(f, " {limit} | {} | {:.2} |", ratios.as_deref().unwrap_or("-"), p50 / limit)?;
    }
    Ok(())
}

fn timeline(f: &mut fmt::Formatter<'_>, Case { page, rows, .. }: &Case) -> fmt::Result {
    write!(f, "\n| Steps of the {} page, p50 |", page.name)?;
    page.steps.iter().try_for_each(|step| write!(f, " {step:?} |"))?;
    writeln!(f, "\n{}|", "|---".repeat(page.steps.len() + 1))?;
    for row in rows {
        write!(f, "| {} |", row.way)?;
        for at in 0..page.steps.len() {
            let ms = row.median(|it| it.latency.steps_ms.get(at).copied().unwrap_or(f64::NAN));
            write!(f, " {ms:.2} |")?;
        }
        writeln!(f)?;
    }
    Ok(())
}

fn figures(row: &Row) -> [f64; 4] {
    let figures: [fn(&Round) -> f64; 4] =
        [|it| it.latency.p50_ms, |it| it.latency.mean_ms, |it| it.latency.p99_ms, |it| it.cpu_us];
    figures.map(|figure| row.median(figure))
}
