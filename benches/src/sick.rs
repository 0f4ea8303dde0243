//! Part `sick`: page views while a node of the reference deployment is alive, but slow.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Bed, BedOptions, Server, Sickness};
use load::{Items, Work};
use serde::Serialize;

use crate::application::{self, CONNECTIONS, Endpoint, SESSION_LEN, Views};
use crate::options::Options;

/// The figures of all cases.
#[derive(Debug, Serialize)]
pub(crate) struct Sick(Vec<Row>);

#[derive(Debug, Serialize)]
struct Row {
    case: String,
    victims: Victims,
    calm: Views,
    /// The first ten seconds of the fault.
    onset: Views,
    after: Views,
    /// Transfers that a leader began because it was slow.
    transfers: usize,
    /// The increase of the Raft term, by transfers and by elections.
    terms: u64,
    verdict: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Victims {
    Leader,
    Follower,
    All,
}

/// Measures each case that `--case` selects on a new bed.
///
/// # Errors
///
/// If no case matches, a process does not start or ends, or a session is lost.
pub(crate) fn run(options: &Options) -> Result<Sick> {
    let mut rows = Vec::new();
    if !Bed::is_possible() {
        ensure!(!options.assert, "the part sick needs root");
        return Ok(Sick(rows));
    }
    let of_all =
        |(who, victims)| FAULTS.map(|(what, it)| (format!("{who}-{what}"), victims, Some(it)));
    let busy = ("busy-host".to_owned(), Victims::All, None);
    for (case, victims, sickness) in VICTIMS.into_iter().flat_map(of_all).chain([busy]) {
        if options.selects(&case) {
            eprintln!("{case}");
            rows.push(measure(options, &case, victims, sickness).context(case)?);
        }
    }
    ensure!(!rows.is_empty(), "no case matches {:?}: try leader, loss or busy", options.cases);
    Ok(Sick(rows))
}

/// Without a sickness, the load is as high as the machine carries, beside other programs.
fn measure(
    options: &Options,
    case: &str,
    victims: Victims,
    sickness: Option<Sickness>,
) -> Result<Row> {
    let has_disks = sickness == Some(Sickness::Syncs);
    let shape = BedOptions { has_disks, has_slow_disks: has_disks, ..BedOptions::default() };
    let bed = Bed::start(&Server::Raftcached(options.raftcached_path()?), &shape)?;
    let endpoint = Endpoint::of(&bed);
    let mut items = endpoint.log_in(SESSIONS, SESSION_LEN)?;
    let calm = endpoint.view(&mut items, RATE, options.measured().min(ONSET))?;
    let (leader, term) = (bed.nodes.leader(0)?, bed.term()?);
    let nodes = match victims {
        Victims::Leader => vec![leader],
        Victims::Follower => vec![usize::from(leader == 0)],
        Victims::All => bed.nodes.all(),
    };
    let sick = nodes.iter().filter_map(|node| Some(sickness?.infect(&bed, *node)));
    let sick = sick.collect::<Result<Vec<_>>>()?;
    let mut view = |length| match sickness {
        Some(_) => endpoint.view(&mut items, RATE, length),
        None => saturate(&endpoint, &mut items, length),
    };
    let (onset, after) = (view(ONSET)?, view(options.measured())?);
    let verdict = bed.nodes.status((leader + 2) % 3)?.verdict;
    drop(sick);
    let logs = bed.nodes.all().into_iter().map(|node| bed.nodes.log(node));
    let transfers = logs.map(|log| log.matches("this node is slow").count()).sum();
    let terms = bed.term()?.saturating_sub(term);
    bed.finish()?;
    Ok(Row { case: case.to_owned(), victims, calm, onset, after, transfers, terms, verdict })
}

/// Views pages without a pause, while two threads for each CPU spin.
fn saturate(endpoint: &Endpoint, items: &mut Items, length: Duration) -> Result<Views> {
    let work = Work { rate: None, ..Work::page_views(CONNECTIONS, 0.0) };
    let spins = AtomicBool::new(true);
    thread::scope(|scope| {
        for _ in 0..2 * thread::available_parallelism()?.get() {
            scope.spawn(|| while std::hint::black_box(spins.load(Ordering::Relaxed)) {});
        }
        let views = endpoint.open(work, |load| application::run(load, items, length));
        spins.store(false, Ordering::Relaxed);
        views
    })
}

impl Sick {
    pub(crate) fn meets_goals(&self) -> bool {
        self.0.iter().all(|row| row.missed_goals().is_empty())
    }
}

impl Row {
    fn missed_goals(&self) -> Vec<&'static str> {
        let Self { calm, onset, after, .. } = self;
        let goals = match self.victims {
            Victims::Leader => vec![
                ("p50", after.p50_ms <= 1.5 * calm.p50_ms),
                ("p99", after.p99_ms <= 3.0 * calm.p99_ms),
                ("errors", onset.errors + after.errors == 0),
            ],
            Victims::Follower | Victims::All => vec![("transfers", self.transfers == 0)],
        };
        goals.into_iter().filter(|(_, is_met)| !is_met).map(|(name, _)| name).collect()
    }
}

impl fmt::Display for Sick {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEADER}")?;
        for row @ Row { case, calm, onset, after, transfers, terms, verdict, .. } in &self.0 {
            let [calm, first, later] = [calm, onset, after].map(Views::cell);
            write!(f, "{case:16} {calm:>10} {first:>15} {later:>15} ")?;
            write!(f, "{:6} {transfers:9} {terms:5}", onset.errors + after.errors)?;
            writeln!(f, "  {:12}  {verdict}", row.missed_goals().join(", "))?;
        }
        Ok(())
    }
}

const HEADER: &str = "\
sick             page views, p50/p99 in ms
case                   calm      first 10 s      afterwards errors transfers terms  missed goals  status";
const VICTIMS: [(&str, Victims); 3] =
    [("leader", Victims::Leader), ("follower", Victims::Follower), ("all", Victims::All)];
const FAULTS: [(&str, Sickness); 5] = [
    ("loss", Sickness::Loss),
    ("delay", Sickness::Delay),
    ("pauses", Sickness::Pauses),
    ("quota", Sickness::Quota),
    ("syncs", Sickness::Syncs),
];
const ONSET: Duration = Duration::from_secs(10);
const RATE: f64 = 500.0;
const SESSIONS: usize = 2000;
