//! Part `overload`: three times the load that a link or the CPUs carry, through an agent of the
//! reference deployment, beside a light client of the same agent.

mod flood;

use std::fmt;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::{Bed, BedOptions, Link, Resources, Rng, Server, TextClient};
use serde::Serialize;

use self::flood::{Flood, Pace};
use crate::interrupt;
use crate::options::Options;

/// The figures of all cases.
#[derive(Debug, Serialize)]
pub(crate) struct Overload(Vec<Row>);

#[derive(Debug, Serialize)]
struct Row {
    case: String,
    /// Rates are in MB of values per second.
    peak: f64,
    offered: f64,
    goodput: f64,
    bulk_errors: u64,
    /// Seconds from the end of the load until the endpoint has closed its connections.
    drain_s: f64,
    elections: u64,
    before: PageViews,
    during: PageViews,
    after: PageViews,
    node_resident_mb: u64,
    agent_resident_mb: u64,
}

/// The page views of the light client in one phase. Latencies include failed page views.
#[derive(Debug, Serialize)]
struct PageViews {
    count: usize,
    errors: usize,
    p50_ms: f64,
    p99_ms: f64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bottleneck {
    AgentLink,
    /// Replication and heartbeats share the full links, too.
    AllLinks,
    Cpu,
}

/// Measures each case that `--case` selects on a new bed.
///
/// # Errors
///
/// If no case matches, a process does not start or ends, or a reply is wrong.
pub(crate) fn run(options: &Options) -> Result<Overload> {
    let mut rows = Vec::new();
    if !Bed::is_possible() {
        ensure!(!options.assert, "the part overload needs root");
        return Ok(Overload(rows));
    }
    for (place, bottleneck) in BOTTLENECKS {
        for (load, writes, len) in LOADS {
            let case = format!("{place}-{load}");
            if options.selects(&case) {
                eprintln!("{case}");
                rows.push(
                    measure(options, &case, bottleneck, &Flood::new(writes, len)).context(case)?,
                );
            }
        }
    }
    ensure!(!rows.is_empty(), "no case matches {:?}: try agent-link, cpu or set-4k", options.cases);
    Ok(Overload(rows))
}

fn measure(options: &Options, case: &str, bottleneck: Bottleneck, flood: &Flood) -> Result<Row> {
    let server = Server::raftcached_or_control(options.raftcached_path()?)?;
    let bed = Bed::start(&server, &BedOptions { server: "-m 64".into(), ..BedOptions::default() })?;
    // memcached counts its listening sockets, too.
    let idle = count_connections(&mut bed.client(0)?)?;
    flood.store_items(&bed)?;
    let mut limited = match bottleneck {
        Bottleneck::AgentLink => bed.host_of(0)..bed.host_of(1),
        Bottleneck::AllLinks => 0..bed.host_of(1),
        Bottleneck::Cpu => 0..0,
    };
    limited.try_for_each(|host| bed.hosts.set_link(host, Link::with_mbit(LINK_MBIT)))?;
    let before = view_pages(&bed, CALM)?;
    let mut peak = 0.0_f64;
    for bytes in PEAK_WINDOWS {
        peak = peak.max(flood.run(&bed, Pace::InFlight(bytes), options.measured())?.goodput);
        wait_drained(&bed, idle)?;
    }
    ensure!(0.0 < peak, "no request succeeded under moderate load: raise --seconds");
    let capacity = if bottleneck == Bottleneck::Cpu { peak } else { f64::from(LINK_MBIT) / 8.0 };
    let (offered, length, term) = (3.0 * capacity, 4 * options.measured(), bed.term()?);
    let (bulk, drain, during) = thread::scope(|scope| {
        let during = scope.spawn(|| view_pages(&bed, length));
        let bulk = flood.run(&bed, Pace::Offered(offered), length)?;
        let drain = wait_drained(&bed, idle)?;
        anyhow::Ok((bulk, drain, during.join().ok().context("the light client has panicked")??))
    })?;
    thread::sleep(RECOVERY);
    let after = view_pages(&bed, CALM)?;
    let row = Row {
        case: case.to_owned(),
        peak,
        offered,
        goodput: bulk.goodput,
        bulk_errors: bulk.errors,
        drain_s: drain.as_secs_f64(),
        elections: bed.term()?.saturating_sub(term),
        before,
        during,
        after,
        node_resident_mb: resident_max_mb(bed.server_pids())?,
        agent_resident_mb: resident_max_mb(bed.agents().iter().map(|agent| agent.pid()))?,
    };
    bed.finish()?;
    Ok(row)
}

/// Waits until the endpoint is back at `idle` connections, and returns how long that took. Like
/// memcached, it still executes requests that it received before a client closed its side.
fn wait_drained(bed: &Bed, idle: u64) -> Result<Duration> {
    let (start, mut client) = (Instant::now(), bed.client(0)?);
    loop {
        let open = count_connections(&mut client)?;
        if open <= idle {
            return Ok(start.elapsed());
        }
        ensure!(start.elapsed() < DRAIN_MAX, "{open} connections are open after {DRAIN_MAX:?}");
        interrupt::check()?;
        thread::sleep(Duration::from_millis(50));
    }
}

fn count_connections(client: &mut TextClient) -> Result<u64> {
    Ok(client.stats()?.get("curr_connections").context("no curr_connections in stats")?.parse()?)
}

/// Stores and reads a 4 KB session, with think times. A miss or an old value counts as an error.
fn view_pages(bed: &Bed, length: Duration) -> Result<PageViews> {
    let (mut client, mut rng, start) = (bed.client(0)?, Rng::new(1), Instant::now());
    let (mut latencies, mut errors) = (Vec::new(), 0);
    while start.elapsed() < length {
        interrupt::check()?;
        let (session, begun) = (rng.bytes(4000), Instant::now());
        let found = client.set("session", 0, 0, &session).and_then(|()| client.get("session"));
        latencies.push(begun.elapsed());
        if !matches!(found, Ok(Some(item)) if item.value == session) {
            errors += 1;
            client = bed.client(0)?;
        }
        thread::sleep(THINK_TIME);
    }
    latencies.sort();
    let count = latencies.len();
    let [p50_ms, p99_ms] = [50, 99].map(|percent| {
        latencies.get(count * percent / 100).map_or(f64::NAN, |time| 1e3 * time.as_secs_f64())
    });
    Ok(PageViews { count, errors, p50_ms, p99_ms })
}

fn resident_max_mb(pids: impl IntoIterator<Item = u32>) -> Result<u64> {
    pids.into_iter()
        .try_fold(0, |max, pid| Ok(max.max(Resources::of(pid)?.resident_max / 1_000_000)))
}

impl Overload {
    pub(crate) fn meets_goals(&self) -> bool {
        self.0.iter().all(|row| row.missed_goals().is_empty())
    }
}

impl Row {
    fn missed_goals(&self) -> Vec<&'static str> {
        let Self { before, during, after, .. } = self;
        let has_recovered =
            after.p50_ms <= 2.0 * before.p50_ms && after.p99_ms <= before.p99_ms + 50.0;
        let goals = [
            ("goodput", 0.8 * self.peak <= self.goodput),
            ("elections", self.elections == 0),
            ("errors", before.errors + during.errors + after.errors == 0),
            ("memory", self.node_resident_mb.max(self.agent_resident_mb) <= RESIDENT_MB_MAX),
            ("recovery", has_recovered),
        ];
        goals.into_iter().filter(|(_, is_met)| !is_met).map(|(name, _)| name).collect()
    }
}

impl fmt::Display for Overload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEADER}")?;
        for row in &self.0 {
            let Row { case, peak, offered, bulk_errors, elections, during, .. } = row;
            let percent = 100.0 * row.goodput / peak;
            write!(f, "{case:17} {peak:6.1} {offered:7.1} {percent:5.0} % {bulk_errors:7} ")?;
            write!(f, "{:7.1} ", row.drain_s)?;
            write!(f, "{elections:9} {:>8}", format!("{}/{}", during.errors, during.count))?;
            for PageViews { p50_ms, p99_ms, .. } in [&row.before, during, &row.after] {
                write!(f, " {:>12}", format!("{p50_ms:.1}/{p99_ms:.0}"))?;
            }
            let missed = row.missed_goals().join(", ");
            writeln!(f, " {:5} {:5}  {missed}", row.node_resident_mb, row.agent_resident_mb)?;
        }
        Ok(())
    }
}

const HEADER: &str = "\
overload            bulk clients, MB/s                               light client, p50/p99 in ms                   peak RSS, MB
case                peak offered goodput  errors drain s elections   errors       before       during    2 s after  node agent  missed goals";
const BOTTLENECKS: [(&str, Bottleneck); 3] = [
    ("agent-link", Bottleneck::AgentLink),
    ("all-links", Bottleneck::AllLinks),
    ("cpu", Bottleneck::Cpu),
];
/// The name of each load, whether it writes, and the length of its values.
const LOADS: [(&str, bool, usize); 4] = [
    ("set-1m", true, 1_000_000),
    ("set-4k", true, 4000),
    ("get-1m", false, 1_000_000),
    ("get-4k", false, 4000),
];
/// Bytes in flight in the closed-loop runs, the best of which is the peak.
const PEAK_WINDOWS: [usize; 3] = [128_000, 2_000_000, 4_000_000];
const LINK_MBIT: u32 = 100;
/// The documented bound for `-m 64`.
const RESIDENT_MB_MAX: u64 = 320;
const DRAIN_MAX: Duration = Duration::from_secs(120);
const CALM: Duration = Duration::from_secs(1);
const RECOVERY: Duration = Duration::from_secs(2);
const THINK_TIME: Duration = Duration::from_millis(10);
