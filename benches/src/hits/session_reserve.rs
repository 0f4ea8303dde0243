//! Part `hits` with `--workload`: the engine with the session reserve and no prefix, beside the
//! engine without a reserve, in state version 8.

use std::fmt;

use engine::{Reserves, STATE_VERSION, STATE_VERSION_OF_FLOORS};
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
    without: Score,
    with: Score,
}

/// Runs all traces of each workload.
///
/// # Errors
///
/// If the engine refuses an entry.
pub(crate) fn run(options: &Options) -> anyhow::Result<Comparison> {
    let of_workload = |workload: &Workload| {
        let pairs = super::seeds(options).map(|seed| compare(*workload, seed));
        Ok((*workload, pairs.collect::<anyhow::Result<_>>()?))
    };
    options.workloads.iter().map(of_workload).collect::<anyhow::Result<_>>().map(Comparison)
}

fn compare(workload: Workload, seed: u64) -> anyhow::Result<Pair> {
    let (mut steps, reserves) =
        (workload.steps(Trace::new(seed)), Reserves::default().with_sessions(50));
    // An empty list takes an entry too, so that the clocks of both engines agree.
    let none = Some(&Reserves::default());
    let without = replay(&steps, &mut InProcess::new(STATE_VERSION_OF_FLOORS, none)?)?;
    let with = replay(&steps, &mut InProcess::new(STATE_VERSION, Some(&reserves))?)?;
    steps.retain(|step| step.is_session);
    let mut alone = InProcess::new(STATE_VERSION, None)?;
    replay(&steps, &mut alone)?;
    let pair = Pair { seed, fits: alone.peak_bytes <= (MEMORY_MIB << 20) / 2, without, with };
    eprintln!("{workload:?}: {pair:.1?}");
    Ok(pair)
}

/// Writes the mean and the worst of a loss, which is positive where the reserve does harm.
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
        writeln!(f, "\n--session-reserve 50%, in percentage points relative to no reserve")?;
        for (workload, pairs) in &self.0 {
            let count = |is: fn(&&Pair) -> bool| pairs.iter().filter(is).count();
            let equal = count(|it| it.with == it.without);
            writeln!(f, "{workload:?}, {} traces, {equal} with equal results", pairs.len())?;
            writeln!(
                f,
                "  the users fit into half of -m in {} traces: {} have logouts, {} without the reserve",
                count(|it| it.fits),
                count(|it| it.fits && 0.0 < it.with.logouts),
                count(|it| it.fits && 0.0 < it.without.logouts),
            )?;
            write_loss(f, "logouts added", pairs, |it| it.with.logouts - it.without.logouts)?;
            write_loss(f, "hits of other keys lost", pairs, |it| {
                it.without.other_hits - it.with.other_hits
            })?;
        }
        Ok(())
    }
}
