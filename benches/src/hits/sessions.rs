//! Part `hits` with `--workload`: the engine beside that of the last release, and beside memcached.

use std::fmt;

use engine::{STATE_VERSION, STATE_VERSION_BASE};
use serde::Serialize;

use super::in_process::InProcess;
use super::replay::replay;
use super::trace::{MEMORY_MIB, Trace};
use super::workload::Workload;
use super::{FAR_POINTS, Score};
use crate::options::Options;

/// The results of each workload and trace.
#[derive(Debug, Serialize)]
pub(crate) struct Comparison(Vec<(Workload, Vec<Pair>)>);

#[derive(Debug, Serialize)]
struct Pair {
    seed: u64,
    /// Whether the users' items alone never exceed half of `-m`.
    fits: bool,
    memcached: Score,
    released: Score,
    own: Score,
}

/// Runs all traces of each workload.
///
/// # Errors
///
/// If the engine refuses an entry, or memcached does not start.
pub(crate) fn run(options: &Options) -> anyhow::Result<Comparison> {
    let of_workload = |workload: &Workload| {
        let pairs = super::seeds(options).map(|seed| compare(options, *workload, seed));
        Ok((*workload, pairs.collect::<anyhow::Result<_>>()?))
    };
    options.workloads.iter().map(of_workload).collect::<anyhow::Result<_>>().map(Comparison)
}

fn compare(options: &Options, workload: Workload, seed: u64) -> anyhow::Result<Pair> {
    let mut steps = workload.steps(Trace::new(seed));
    let memcached = super::on_memcached(options, &steps, MEMORY_MIB)?;
    let released = replay(&steps, &mut InProcess::new(STATE_VERSION_BASE, None)?)?;
    let own = replay(&steps, &mut InProcess::new(STATE_VERSION, None)?)?;
    steps.retain(|step| step.is_session);
    let mut alone = InProcess::new(STATE_VERSION, None)?;
    replay(&steps, &mut alone)?;
    let pair =
        Pair { seed, fits: alone.peak_bytes <= (MEMORY_MIB << 20) / 2, memcached, released, own };
    eprintln!("{workload:?}: {pair:.1?}");
    Ok(pair)
}

/// Writes the mean and the worst of a loss, which is positive where this release is worse.
fn write_loss(
    f: &mut fmt::Formatter<'_>,
    what: &str,
    pairs: &[Pair],
    loss: fn(&Pair) -> f64,
) -> fmt::Result {
    let Some(worst) = pairs.iter().max_by(|one, other| loss(one).total_cmp(&loss(other))) else {
        return Ok(());
    };
    writeln!(
        f,
        "  {what}: mean {:+.1}, worst {:+.1} (seed {}), over {FAR_POINTS} in {} traces",
        pairs.iter().map(loss).sum::<f64>() / pairs.len() as f64,
        loss(worst),
        worst.seed,
        pairs.iter().filter(|pair| FAR_POINTS < loss(pair)).count(),
    )
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\nsessions, in percentage points relative to the last release")?;
        for (workload, pairs) in &self.0 {
            let count = |is: fn(&&Pair) -> bool| pairs.iter().filter(is).count();
            let equal = count(|it| it.own == it.released);
            writeln!(f, "{workload:?}, {} traces, {equal} with equal results", pairs.len())?;
            writeln!(
                f,
                "  the users fit into half of -m in {} traces: {} log out users who came back, {} in \
                 the last release",
                count(|it| it.fits),
                count(|it| it.fits && 0.0 < it.own.returned_logouts),
                count(|it| it.fits && 0.0 < it.released.returned_logouts),
            )?;
            write_loss(f, "logouts added", pairs, |it| it.own.logouts - it.released.logouts)?;
            write_loss(f, "hits of other keys lost", pairs, |it| {
                it.released.other_hits - it.own.other_hits
            })?;
            write_loss(f, "logouts above memcached's", pairs, |it| {
                it.own.logouts - it.memcached.logouts
            })?;
            write_loss(f, "hits below memcached's", pairs, |it| it.memcached.hits - it.own.hits)?;
        }
        Ok(())
    }
}
