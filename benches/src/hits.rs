//! Part `hits`: the hit ratio and the logouts of a full cache, beside memcached with the same `-m`.
//!
//! Each trace runs on a new memcached, and on the engine with and without a reserve. Every tenth
//! trace also runs on three nodes and an agent, where reads reach the log with a real delay.

mod in_process;
mod replay;
pub(crate) mod sessions;
mod trace;
pub(crate) mod workload;

use std::fmt;

use anyhow::Context;
use cluster_tests::{Hosts, TextClient};
use engine::{Reserves, STATE_VERSION};
use serde::Serialize;

use crate::cluster::{Cluster, Setup};
use crate::options::Options;
use in_process::InProcess;
use replay::replay;
use trace::{MEMORY_MIB, SESSION_PREFIX, Step, Trace};

/// The results of each trace.
#[derive(Debug, Serialize)]
pub(crate) struct Hits(Vec<TraceHits>);

#[derive(Debug, Serialize)]
struct TraceHits {
    trace: String,
    memcached: Score,
    /// With 80 % of the memory. Measured only if a policy is far worse than `memcached`.
    smaller_memcached: Option<Score>,
    engine: Score,
    reserved: Score,
    cluster: Option<Score>,
}

/// The result of one replay, in percent.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
struct Score {
    hits: f64,
    /// The share of users who lost their session.
    logouts: f64,
    /// The share of users who lost it after they had come back at least once.
    returned_logouts: f64,
    /// The hit ratio of the keys that belong to no user.
    other_hits: f64,
}

fn seeds(options: &Options) -> impl Iterator<Item = u64> {
    (0..if options.quick { 2 } else { options.traces })
        .map(|it| options.first_seed.wrapping_add(it))
}

/// Runs all traces.
///
/// # Errors
///
/// If a process does not start or ends, or a reply is wrong.
pub(crate) fn run(options: &Options) -> anyhow::Result<Hits> {
    let reserves = Reserves::new([(SESSION_PREFIX.into(), (MEMORY_MIB << 20) / 2)].into());
    let hits = seeds(options).enumerate().map(|(number, seed)| {
        let trace = Trace::new(seed);
        let steps = &trace.steps();
        let mut hits = TraceHits {
            trace: format!("{trace:?}"),
            memcached: on_memcached(options, steps, MEMORY_MIB)?,
            smaller_memcached: None,
            engine: replay(steps, &mut InProcess::new(STATE_VERSION, None)?)?,
            reserved: replay(steps, &mut InProcess::new(STATE_VERSION, reserves.as_ref())?)?,
            cluster: (number % 10 == 0).then(|| on_cluster(options, steps)).transpose()?,
        };
        let mut scores = [hits.engine].into_iter().chain(hits.cluster);
        if scores.any(|own| is_far_worse(own, hits.memcached)) {
            hits.smaller_memcached =
                Some(on_memcached(options, steps, (MEMORY_MIB * 8).div_ceil(10))?);
        }
        eprintln!("{hits:.1?}");
        Ok(hits)
    });
    hits.collect::<anyhow::Result<_>>().map(Hits)
}

fn is_far_worse(own: Score, other: Score) -> bool {
    own.hits < other.hits - FAR_POINTS || other.logouts + FAR_POINTS < own.logouts
}

fn on_memcached(options: &Options, steps: &[Step], memory_mib: u64) -> anyhow::Result<Score> {
    let logs = tempfile::tempdir().context("creating a directory for logs")?;
    let server =
        Cluster::start_memcached(&options.memcached, "memcached", logs.path(), memory_mib)?;
    replay(steps, &mut vec![TextClient::connect(server.client(0)?.port())?])
}

fn on_cluster(options: &Options, steps: &[Step]) -> anyhow::Result<Score> {
    let logs = tempfile::tempdir().context("creating a directory for logs")?;
    let (program, setup) =
        (options.raftcached_path()?, Setup { memory_mib: MEMORY_MIB, ..Setup::CACHE });
    let cluster = Cluster::start_raftcached(&Hosts::Here, &program, logs.path(), setup)?;
    let agent = cluster.start_agent(&program, 0)?;
    let ports = cluster.holders().into_iter().map(|node| node.port()).chain([agent.port()]);
    replay(steps, &mut ports.map(TextClient::connect).collect::<Result<Vec<_>, _>>()?)
}

impl Hits {
    fn compare(
        &self,
        f: &mut fmt::Formatter<'_>,
        name: &str,
        score: fn(&TraceHits) -> Option<Score>,
    ) -> fmt::Result {
        let scored: Vec<_> = self.0.iter().filter_map(|hits| Some((score(hits)?, hits))).collect();
        writeln!(f, "{name}, {} traces", scored.len())?;
        let percent = |count: usize| 100.0 * count as f64 / scored.len() as f64;
        // The loss is positive where the score is worse than the other.
        let losses: [(&str, Loss); 2] = [
            ("hits lost", |own, other| other.hits - own.hits),
            ("logouts added", |own, other| own.logouts - other.logouts),
        ];
        for (what, loss) in losses {
            let all = || scored.iter().map(|(own, hits)| loss(*own, hits.memcached));
            let (worst, sum) = (all().fold(f64::MIN, f64::max), all().sum::<f64>());
            let far = scored.iter().filter(|(own, hits)| FAR_POINTS < loss(*own, hits.memcached));
            let beyond_both = far.clone().filter(|(own, hits)| {
                hits.smaller_memcached.is_some_and(|smaller| FAR_POINTS < loss(*own, smaller))
            });
            writeln!(
                f,
                "  {what}: mean {:+.1}, worst {worst:+.1}, over {FAR_POINTS} in {:.1} % of the \
                 traces, and in {:.1} % also beside 80 % of the memory",
                sum / scored.len() as f64,
                percent(far.clone().count()),
                percent(beyond_both.count()),
            )?;
            for (own, hits) in far {
                writeln!(f, "    {:+.1}: {}", loss(*own, hits.memcached), hits.trace)?;
            }
        }
        Ok(())
    }
}

type Loss = fn(Score, Score) -> f64;

impl fmt::Display for Hits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\na full cache, in percentage points relative to memcached")?;
        self.compare(f, "the engine", |hits| Some(hits.engine))?;
        self.compare(f, "three nodes and an agent", |hits| hits.cluster)?;
        let worst = self.0.iter().map(|hits| hits.reserved.logouts).fold(0.0, f64::max);
        writeln!(f, "with --reserve {SESSION_PREFIX}=50%: at most {worst} % of users logged out")
    }
}

/// A score is far worse than another if it differs by more points than this.
const FAR_POINTS: f64 = 5.0;
