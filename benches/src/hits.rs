//! Part `hits`: the hit ratio and the logouts of a full cache, beside memcached with the same `-m`.
//!
//! Each trace runs on a new memcached, and on the engine with and without a reserve. Every tenth
//! trace also runs on three nodes and an agent, where reads reach the log with a real delay.

mod in_process;
mod replay;
mod trace;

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
    engine: Score,
    reserved: Score,
    cluster: Option<Score>,
}

/// The hit ratio and the share of users logged out, in percent.
type Score = (f64, f64);

/// Runs all traces.
///
/// # Errors
///
/// If a process does not start or ends, or a reply is wrong.
pub(crate) fn run(options: &Options) -> anyhow::Result<Hits> {
    let reserves = Reserves::new([(SESSION_PREFIX.into(), (MEMORY_MIB << 20) / 2)].into());
    let hits = (0..if options.quick { 2 } else { 100 }).map(|number| {
        let trace = Trace::new(options.first_seed.wrapping_add(number));
        let steps = &trace.steps();
        let hits = TraceHits {
            trace: format!("{trace:?}"),
            memcached: on_memcached(options, steps)?,
            engine: replay(steps, &mut InProcess::new(STATE_VERSION, None)?)?,
            reserved: replay(steps, &mut InProcess::new(STATE_VERSION, reserves.as_ref())?)?,
            cluster: (number % 10 == 0).then(|| on_cluster(options, steps)).transpose()?,
        };
        eprintln!("{hits:.1?}");
        Ok(hits)
    });
    hits.collect::<anyhow::Result<_>>().map(Hits)
}

fn on_memcached(options: &Options, steps: &[Step]) -> anyhow::Result<Score> {
    let logs = tempfile::tempdir().context("creating a directory for logs")?;
    let server =
        Cluster::start_memcached(&options.memcached, "memcached", logs.path(), MEMORY_MIB)?;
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
        let (mut count, mut sum, mut worst) = (0.0, (0.0, 0.0), (f64::MAX, f64::MIN));
        for hits in &self.0 {
            let Some(own) = score(hits) else { continue };
            let (ratio, logouts) = (own.0 - hits.memcached.0, own.1 - hits.memcached.1);
            (count, sum) = (count + 1.0, (sum.0 + ratio, sum.1 + logouts));
            worst = (worst.0.min(ratio), worst.1.max(logouts));
            if ratio < -2.0 || 1.0 < logouts {
                writeln!(f, "  worse: hits {ratio:+.1}, logouts {logouts:+.1}: {}", hits.trace)?;
            }
        }
        writeln!(f, "{name}, {count} traces")?;
        writeln!(f, "  hit ratio:  worst {:+.1}, mean {:+.1}", worst.0, sum.0 / count)?;
        writeln!(f, "  logged out: worst {:+.1}, mean {:+.1}\n", worst.1, sum.1 / count)
    }
}

impl fmt::Display for Hits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\na full cache, in percentage points relative to memcached")?;
        self.compare(f, "the engine", |hits| Some(hits.engine))?;
        self.compare(f, "three nodes and an agent", |hits| hits.cluster)?;
        let worst = self.0.iter().map(|hits| hits.reserved.1).fold(0.0, f64::max);
        writeln!(f, "with --reserve {SESSION_PREFIX}=50%: at most {worst} % of users logged out")
    }
}
