//! The result of most parts: a table for people, and the same as JSON.

use std::fmt;

use load::Work;
use serde::Serialize;

use crate::summary::{Row, Sample};

/// The results of several loads on several servers.
#[derive(Debug, Serialize)]
pub(crate) struct Table {
    pub(crate) title: String,
    /// Rows of one load are adjacent. Columns with an x are ratios to the first row of the load.
    pub(crate) rows: Vec<Row>,
    /// Figures that belong to no load.
    pub(crate) notes: Vec<String>,
}

impl Table {
    pub(crate) fn new(title: impl Into<String>) -> Self {
        Self { title: title.into(), rows: Vec::new(), notes: Vec::new() }
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n{}", self.title)?;
        if self.rows.is_empty() {
            return self.notes.iter().try_for_each(|note| writeln!(f, "{note}"));
        }
        writeln!(
            f,
            "{:<10} {:>5} {:>5}  {:<19} {:>8} {:>8} {:>8} {:>7} {:>5}  {:>6} {:>6} {:>6} {:>7}",
            "op",
            "conns",
            "depth",
            "server",
            "ops/s",
            "p50 us",
            "p99 us",
            "CPU us",
            "gen %",
            "CPU x",
            "p50 x",
            "p99 x",
            "ops/s x"
        )?;
        for rows in self.rows.chunk_by(|row, next| row.work == next.work) {
            rows.iter().try_for_each(|row| write_row(f, row, rows.first().unwrap_or(row)))?;
        }
        self.notes.iter().try_for_each(|note| writeln!(f, "{note}"))
    }
}

fn write_row(f: &mut fmt::Formatter<'_>, row: &Row, base: &Row) -> fmt::Result {
    let Work { connections, depth, gets_percent, rate, .. } = row.work;
    let operation = match gets_percent {
        0 => "set".to_owned(),
        100 => "get".to_owned(),
        some => format!("{some} % get"),
    };
    let rate = rate.map_or_else(String::new, |rate| format!(" {rate}/s"));
    let figures: [fn(&Sample) -> f64; 5] = [
        |sample| sample.operations_per_s,
        |sample| sample.latency_us_p50,
        |sample| sample.latency_us_p99,
        |sample| sample.cpu_us,
        |sample| sample.generator_cpus * 100.0,
    ];
    let [speed, p50, p99, cpu, generator] = figures.map(|figure| row.median(figure));
    write!(f, "{:<10} {connections:>5} {depth:>5}  {:<19}", operation + &rate, row.name)?;
    write!(f, " {speed:>8.0} {p50:>8.1} {p99:>8.1} {cpu:>7.2} {generator:>5.0}")?;
    if !std::ptr::eq(row, base) {
        let [speed, p50, p99, cpu, _] = figures.map(|figure| row.ratio(base, figure));
        write!(f, "  {cpu:>6.3} {p50:>6.3} {p99:>6.3} {speed:>7.3}")?;
    }
    writeln!(f)
}

#[cfg(test)]
mod tests {
    use load::Operation;

    use super::*;

    #[test]
    fn ratios_are_those_to_the_first_server_under_the_same_load() {
        let mut table = Table::new("some servers");
        for (operation, name, figure) in [
            (Operation::Get, "memcached", 2.0),
            (Operation::Get, "leader", 25.0),
            (Operation::Set, "memcached", 5.0),
            (Operation::Set, "leader", 10.0),
        ] {
            let mut row = Row::new(Work::only(operation, 50, 1), name);
            row.samples.push(Sample {
                operations_per_s: figure,
                cpu_us: figure,
                latency_us_p50: figure,
                latency_us_p99: figure,
                generator_cpus: 0.5,
                operation_count: 1,
            });
            table.rows.push(row);
        }
        let text = table.to_string();
        let lines = text.lines().skip(3);
        let has_ratios =
            lines.map(|line| ["  12.500 12.500", "   2.000  2.000"].map(|r| line.contains(r)));
        let want = [[false; 2], [true, false], [false; 2], [false, true]];
        assert_eq!(has_ratios.collect::<Vec<_>>(), want, "{text}");
    }
}
