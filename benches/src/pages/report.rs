//! The tables and the chart of the part `pages`.

use std::fmt::{self, Write as _};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::stores::{OURS, PROXIED_REDIS, REDIS};
use super::{Case, Pages, Row};

impl Pages {
    /// Writes `pages.md` and `pages.svg` into `directory`.
    pub(super) fn write(&self, directory: &Path) -> Result<()> {
        fs::create_dir_all(directory).context("creating a directory for the results")?;
        let mut chart = String::new();
        self.draw(&mut chart)?;
        for (name, text) in [("pages.md", self.to_string()), ("pages.svg", chart)] {
            let path = directory.join(name);
            fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
        }
        Ok(())
    }

    /// One table, with a line for each rate and a column for each way.
    fn table(f: &mut fmt::Formatter<'_>, case: Case, rows: &[Row]) -> fmt::Result {
        let security = if case.has_tls { "TLS" } else { "no TLS" };
        writeln!(f, "\n## {} KB, get + {}, {security}\n", case.kilobytes, case.write.name())?;
        let ways = ways(rows);
        writeln!(f, "| Views/s | {} | Ratio to Redis | Behind HAProxy |", ways.join(" | "))?;
        writeln!(f, "{}|", "|---".repeat(ways.len() + 3))?;
        for rows in rows.chunk_by(|row, next| row.rate == next.rate) {
            let find = |way| rows.iter().find(|row| row.way == way && !row.is_saturated());
            write!(f, "| {} |", rows.first().map_or(0, |row| row.rate))?;
            for way in &ways {
                match find(*way).map(Row::figures) {
                    Some([p50, p99, cpu]) => write!(f, " {p50:.2}/{p99:.1}/{cpu:.0} |")?,
                    None => write!(f, " - |")?,
                }
            }
            for base in [REDIS, PROXIED_REDIS] {
                match find(OURS).map(Row::figures).zip(find(base).map(Row::figures)) {
                    Some(([a, b, c], [x, y, z])) => {
                        write!(f, " {:.2}/{:.2}/{:.2} |", a / x, b / y, c / z)?
                    }
                    None => write!(f, " - |")?,
                }
            }
            writeln!(f)?;
        }
        Ok(())
    }

    /// Draws p50 and p99 of the first case over the rate, on logarithmic axes.
    fn draw(&self, out: &mut String) -> fmt::Result {
        let Some(rows) = self.rows.chunk_by(|row, next| row.case == next.case).next() else {
            return Ok(());
        };
        writeln!(out, "{SVG_HEAD}")?;
        let (low, high) =
            (rows.first().map_or(1, |it| it.rate), rows.last().map_or(1, |it| it.rate));
        let span = (f64::from(high) / f64::from(low)).ln().max(1.0);
        let y = |ms: f64| 290.0 - 120.0 * ms.clamp(1.0, 100.0).log10();
        for (figure, title, left) in [(0, "p50", 40.0), (1, "p99", 430.0)] {
            let x = |rate: u32| left + 300.0 * (f64::from(rate) / f64::from(low)).ln() / span;
            writeln!(
                out,
                r#"<text x="{left}" y="24" font-weight="600">{title} in ms, by page views per second</text>"#
            )?;
            for ms in [1.0, 2.0, 5.0, 10.0, 20.0, 50.0, 100.0] {
                writeln!(out, r#"<path class="grid" d="M{left} {:.0}h300"/>"#, y(ms))?;
                writeln!(
                    out,
                    r#"<text x="{}" y="{:.0}" text-anchor="end">{ms}</text>"#,
                    left - 6.0,
                    y(ms) + 4.0
                )?;
            }
            for rate in rows
                .chunk_by(|row, next| row.rate == next.rate)
                .filter_map(|it| Some(it.first()?.rate))
            {
                writeln!(
                    out,
                    r#"<text x="{:.0}" y="310" text-anchor="middle">{rate}</text>"#,
                    x(rate)
                )?;
            }
            for (way, style) in ways(rows).into_iter().zip(STYLES) {
                let points = rows.iter().filter(|row| row.way == way).filter_map(|row| {
                    Some(format!("{:.0},{:.0}", x(row.rate), y(*row.figures().get(figure)?)))
                });
                writeln!(
                    out,
                    r#"<polyline {style} points="{}"/>"#,
                    points.collect::<Vec<_>>().join(" ")
                )?;
            }
        }
        for (place, (way, style)) in ways(rows).into_iter().zip(STYLES).enumerate() {
            let (x, y) = (40 + 190 * (place / 2), 338 + 22 * (place % 2));
            writeln!(out, r#"<polyline {style} points="{x},{y} {},{y}"/>"#, x + 28)?;
            writeln!(out, r#"<text x="{}" y="{}">{way}</text>"#, x + 36, y + 4)?;
        }
        writeln!(out, "</svg>")
    }
}

/// The ways of one case. Each of them is measured at the first rate.
fn ways(rows: &[Row]) -> Vec<&'static str> {
    let first = rows.chunk_by(|row, next| row.rate == next.rate).next();
    first.unwrap_or_default().iter().map(|row| row.way).collect()
}

impl fmt::Display for Pages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { machine, date, versions, rows } = self;
        writeln!(
            f,
            "# Page views\n\nMeasured on {date} by the [part `pages`](../README.md#part-pages-a-page-view). \
             All processes shared one machine: {machine}. Other systems: {versions}.\n\n\
             A cell has p50 and p99 in ms, and CPU time per page view in us; a dash marks saturation. \
             The last two columns are raftcached's ratios to Redis, asked directly and through HAProxy."
        )?;
        rows.chunk_by(|row, next| row.case == next.case)
            .try_for_each(|rows| rows.first().map_or(Ok(()), |row| Self::table(f, row.case, rows)))
    }
}

const SVG_HEAD: &str = r#"<svg xmlns="http://www.w3.org/2000/svg" width="760" height="376" font-family="system-ui, sans-serif" font-size="13">
<style>text { fill: #24292f } .grid { stroke: #8c959f55 } polyline { fill: none; stroke-width: 2 }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } }</style>"#;
const STYLES: [&str; 7] = [
    r##"stroke="#8c959f""##,
    r##"stroke="#8c959f" stroke-dasharray="5 3""##,
    r##"stroke="#d1491f""##,
    r##"stroke="#d1491f" stroke-dasharray="5 3""##,
    r##"stroke="#1a7f37" style="stroke-width: 4""##,
    r##"stroke="#1a7f37" stroke-dasharray="2 3""##,
    r##"stroke="#0969da" stroke-dasharray="2 3""##,
];
