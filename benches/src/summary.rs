//! From rounds to one line of the table: medians and ratios.

use std::fmt;
use std::time::Duration;

use hdrhistogram::Histogram;
use load::{Tally, Work};
use nix::unistd::Pid;
use serde::Serialize;

use crate::cpu;

/// The replies of one round, all of them right.
#[derive(Debug)]
pub(crate) struct Phase {
    pub(crate) reply_count: u64,
    /// From the first request to the last reply.
    pub(crate) elapsed: Duration,
    pub(crate) latency_ns: Histogram<u64>,
}

impl From<Tally> for Phase {
    fn from(seen: Tally) -> Self {
        let latency_ns = seen.latency_ns();
        Self { reply_count: seen.replies(), elapsed: seen.elapsed, latency_ns }
    }
}

/// One load on one server, in all turns.
#[derive(Debug, Serialize)]
pub(crate) struct Row {
    pub(crate) work: Work,
    /// The name of the contender.
    pub(crate) name: &'static str,
    /// One sample for each turn, in order.
    pub(crate) samples: Vec<Sample>,
}

/// One load on one server, in one turn.
#[derive(Debug, Clone, Copy, Serialize)]
pub(crate) struct Sample {
    /// Right replies per second.
    pub(crate) operations_per_s: f64,
    /// CPU time of all processes of the target per reply.
    pub(crate) cpu_us: f64,
    pub(crate) latency_us_p50: f64,
    pub(crate) latency_us_p99: f64,
    /// The load generator's share of one CPU. Near 1, the generator is the bottleneck.
    pub(crate) generator_cpus: f64,
    /// Replies in this sample.
    pub(crate) operation_count: u64,
}

impl Sample {
    /// Measures the phase that `run` returns, with the CPU clocks of `pids` around it.
    ///
    /// # Errors
    ///
    /// If `run` fails, or a process has gone.
    pub(crate) fn measure(
        pids: &[Pid],
        run: impl FnOnce() -> anyhow::Result<Phase>,
    ) -> anyhow::Result<Self> {
        let (cpu, own_cpu) = (cpu::cpu_time(pids)?, cpu::own_cpu_time()?);
        let phase = run()?;
        let own_cpu = cpu::own_cpu_time()?.saturating_sub(own_cpu);
        Ok(Self::new(&phase, cpu::cpu_time(pids)?.saturating_sub(cpu), own_cpu))
    }

    /// Divides a phase, and the CPU times read around it, by its replies.
    fn new(phase: &Phase, cpu: Duration, generator_cpu: Duration) -> Self {
        let elapsed_s = phase.elapsed.as_secs_f64();
        let operations = phase.reply_count as f64;
        let latency_us = |quantile| phase.latency_ns.value_at_quantile(quantile) as f64 / 1e3;
        Self {
            operations_per_s: operations / elapsed_s,
            cpu_us: cpu.as_secs_f64() * 1e6 / operations,
            latency_us_p50: latency_us(0.5),
            latency_us_p99: latency_us(0.99),
            generator_cpus: generator_cpu.as_secs_f64() / elapsed_s,
            operation_count: phase.reply_count,
        }
    }
}

impl Row {
    pub(crate) fn new(work: Work, name: &'static str) -> Self {
        Self { work, name, samples: Vec::new() }
    }

    /// Returns the median over the turns of what `figure` picks.
    pub(crate) fn median(&self, figure: impl Fn(&Sample) -> f64) -> f64 {
        median(self.samples.iter().map(figure).collect())
    }

    /// Divides this row's `figure` by that of `base`, turn by turn, and returns the median.
    ///
    /// The two turns of a pair are seconds apart, so a longer slowdown of the machine cancels out.
    pub(crate) fn ratio(&self, base: &Self, figure: impl Fn(&Sample) -> f64) -> f64 {
        let pairs = self.samples.iter().zip(&base.samples);
        median(pairs.map(|(own, base)| figure(own) / figure(base)).collect())
    }
}

/// The median is the mean of the two middle values for an even count, and NaN without values.
pub(crate) fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    let upper = values.get(values.len() / 2).copied();
    let lower = values.get(values.len().saturating_sub(1) / 2).copied();
    match (lower, upper) {
        (Some(lower), Some(upper)) => f64::midpoint(lower, upper),
        _ => f64::NAN,
    }
}

/// The median of a figure over all rounds, and its range, which shows the noise.
pub(crate) struct Spread {
    pub(crate) median: f64,
    min: f64,
    max: f64,
}

impl Spread {
    pub(crate) fn of<T>(rounds: &[T], figure: impl Fn(&T) -> f64) -> Self {
        let all: Vec<_> = rounds.iter().map(figure).collect();
        let [min, max] = [f64::min, f64::max].map(|pick| all.iter().copied().fold(f64::NAN, pick));
        Self { median: median(all), min, max }
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self { median, min, max }, digits) = (self, f.precision().unwrap_or_default());
        write!(f, "{median:.digits$} ({min:.digits$} to {max:.digits$})")
    }
}

#[cfg(test)]
mod tests {
    use hdrhistogram::Histogram;

    use super::*;
    use load::Operation;

    #[test]
    fn medians() {
        let cases: &[(&[f64], f64)] =
            &[(&[3.0], 3.0), (&[9.0, 1.0, 2.0], 2.0), (&[4.0, 1.0, 9.0, 2.0], 3.0)];
        for (values, want) in cases {
            assert_eq!(median(values.to_vec()), *want, "{values:?}");
        }
        assert!(median(Vec::new()).is_nan());
    }

    fn row(cpu_us: &[f64]) -> Row {
        let mut row = Row::new(Work::only(Operation::Get, 1, 1), "a server");
        for cpu_us in cpu_us {
            row.samples.push(Sample {
                operations_per_s: 1.0,
                cpu_us: *cpu_us,
                latency_us_p50: 1.0,
                latency_us_p99: 1.0,
                generator_cpus: 1.0,
                operation_count: 1,
            });
        }
        row
    }

    /// A machine that is three times slower for one whole turn changes no ratio.
    #[test]
    fn ratios_are_taken_within_a_turn() {
        let (base, slow) = (row(&[10.0, 30.0, 20.0]), row(&[12.0, 36.0, 26.0]));
        assert_eq!(slow.ratio(&base, |sample| sample.cpu_us), 1.2);
    }

    #[test]
    fn a_sample_is_per_operation() {
        let mut latency_ns = Histogram::new(3).unwrap();
        latency_ns.record_n(1_000, 99).unwrap();
        latency_ns.record(9_000).unwrap();
        let phase = Phase { reply_count: 100, elapsed: Duration::from_millis(10), latency_ns };
        let sample = Sample::new(&phase, Duration::from_millis(2), Duration::from_millis(5));
        assert_eq!(sample.operations_per_s, 10_000.0);
        assert_eq!(sample.cpu_us, 20.0);
        assert_eq!(sample.generator_cpus, 0.5);
        assert_eq!((sample.latency_us_p50, sample.latency_us_p99), (1.0, 1.0));
    }
}
