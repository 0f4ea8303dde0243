//! `raftcached bench`: measures throughput and latency of a server, and checks for lost items.

use std::fmt::Write as _;
use std::io::{IsTerminal as _, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs as _};
use std::ops::RangeInclusive;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::ValueEnum;
use load::{Counts, Dialect, Items, Load, Operation, Shape, Tally, Work, visit};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::Serialize;

use crate::commands::output::Output;
use crate::commands::progress::{EXIT_INTERRUPTED, Progress, catch_interrupt, is_interrupted};
use crate::commands::status;
use crate::config::values::{BadValue, HostPort};
use crate::streams::{print_error, print_line};

/// Options of `bench`.
#[derive(Debug, clap::Args)]
pub(crate) struct BenchOptions {
    /// Client addresses; the connections are spread over them [default: 127.0.0.1:11211, and with
    /// --kill-leader all nodes]
    #[arg(value_name = "HOST:PORT")]
    addresses: Vec<HostPort>,

    /// Mix of requests
    #[arg(short = 'w', long, value_enum, value_name = "KIND", default_value = "cache")]
    workload: Workload,

    /// Percentage of gets; overrides the workload
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(0..=100))]
    gets: Option<u32>,

    /// Size of the values in bytes, or a range; overrides the workload
    #[arg(long, value_name = "BYTES|MIN..MAX", value_parser = value_size)]
    value_size: Option<RangeInclusive<usize>>,

    /// Number of connections
    #[arg(short = 'c', long, value_name = "COUNT", default_value_t = 50)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=10_000))]
    connections: u32,

    /// Pipeline depth: requests in flight per connection
    #[arg(short = 'd', long, value_name = "COUNT", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1000))]
    depth: u32,

    /// Number of keys [default: 10000, and 2000 sessions]
    #[arg(short = 'k', long, value_name = "COUNT")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    keys: Option<u32>,

    /// Choose keys by a Zipf distribution instead of uniformly
    #[arg(long)]
    skewed: bool,

    /// Fixed rate in requests per second [default: as fast as possible]
    ///
    /// Latency counts from the scheduled time, which avoids coordinated omission.
    #[arg(short = 'r', long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,

    /// Duration in seconds
    #[arg(short = 's', long, value_name = "SECONDS", default_value_t = 10)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=86_400))]
    seconds: u32,

    /// Protocol
    #[arg(short = 'p', long, value_enum, value_name = "NAME", default_value = "text")]
    protocol: Protocol,

    /// Read all items back at the end; exit with 1 if any is lost
    #[arg(long)]
    verify: bool,

    /// Kill the leader after a third of the time, if it runs on this machine
    #[arg(long)]
    kill_leader: bool,

    /// Admin addresses of nodes, for --kill-leader
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',')]
    #[arg(default_value = "127.0.0.1:31211", env = "RAFTCACHED_CLUSTER", hide_env_values = true)]
    cluster: Vec<HostPort>,

    /// Output format
    #[arg(short = 'o', long, value_name = "FORMAT", default_value = "text")]
    output: Output,
}

/// Mixes of requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Workload {
    /// 90 % gets, values of 100 bytes
    Cache,
    /// 50 % gets, values of 1 to 20 KB, TTL of 30 minutes
    Sessions,
    /// Only gets, values of 100 bytes
    Get,
    /// Only sets, values of 100 bytes
    Set,
}

/// memcached's protocols.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Protocol {
    /// get and set
    Text,
    /// mg and ms
    Meta,
    /// The binary protocol
    Binary,
}

/// The figures for programs.
#[derive(Debug, Serialize)]
struct Report {
    requests_per_second: f64,
    seconds: f64,
    /// The longest time without an answer.
    gap_ms: f64,
    #[serde(flatten)]
    counts: Counts,
    get: Latency,
    set: Latency,
    /// Items that the server has evicted since it started, if any were missing.
    evictions: u64,
    /// Acknowledged items that were missing or old at the end; only with `--verify`.
    #[serde(skip_serializing_if = "Option::is_none")]
    lost_at_end: Option<u64>,
}

/// Milliseconds that replies took.
#[derive(Debug, Clone, Copy, Serialize)]
struct Latency {
    count: u64,
    p50_ms: f64,
    p90_ms: f64,
    p99_ms: f64,
    p999_ms: f64,
    max_ms: f64,
}

/// Runs the load, prints the report, and returns the exit status.
pub(crate) fn run(options: &BenchOptions) -> anyhow::Result<u8> {
    let addresses = options.addresses()?;
    let first = *addresses.first().context("no address")?;
    let (work, mut items) = (options.work(), options.items());
    let is_text = options.output == Output::Text;
    if is_text {
        print_line(format_args!("{}", options.title(&work, &items)));
    }
    catch_interrupt()?;
    let mut progress = Progress::new(items.count(), "stored");
    let mut tell = |count| {
        progress.add(count);
        ensure!(!is_interrupted(), "interrupted");
        Ok(())
    };
    let stored = visit(first, &mut items, Operation::Set, true, &mut tell);
    stored.context("cannot store the items")?;
    let mut load = Load::connect(&addresses, work)?;
    let killing = options.kill_leader.then(|| kill_leader_later(options));
    let duration = Duration::from_secs(options.seconds.into());
    let mut told = PrintedTotals::default();
    let shows_progress = is_text && std::io::stdout().is_terminal();
    let mut partial = None;
    let seen = load.run(&mut items, duration, &mut |seen| {
        if shows_progress {
            told.print_progress(seen);
        }
        if is_interrupted() {
            partial = Some(seen.clone());
            anyhow::bail!("interrupted");
        }
        Ok(())
    });
    if let Some(seen) = partial {
        options.print(&Report::new(&seen, None))?;
        return Ok(EXIT_INTERRUPTED);
    }
    let seen = seen?;
    if let Some(killing) = killing {
        let killed = killing.recv().context("the leader was not killed")??;
        if is_text {
            print_line(format_args!("{killed} was killed"));
        }
    }
    let lost_at_end = options.verify.then(|| verify(&addresses, &mut items)).transpose();
    if is_interrupted() && lost_at_end.is_err() {
        options.print(&Report::new(&seen, None))?;
        return Ok(EXIT_INTERRUPTED);
    }
    let lost_at_end = lost_at_end?;
    let mut report = Report::new(&seen, lost_at_end);
    if 0 < seen.counts.lost + lost_at_end.unwrap_or_default() {
        let evicted = addresses.iter().find_map(|address| stat(*address, "evictions").ok());
        report.evictions = evicted.unwrap_or_default();
    }
    options.print(&report)?;
    Ok(u8::from(lost_at_end.is_some_and(|lost| 0 < lost)))
}

impl BenchOptions {
    fn print(&self, report: &Report) -> anyhow::Result<()> {
        match self.output {
            Output::Text => print_line(format_args!("{}", report.text().trim_end())),
            Output::Json => print_line(format_args!("{}", serde_json::to_string(report)?)),
        }
        Ok(())
    }

    fn addresses(&self) -> anyhow::Result<Vec<SocketAddr>> {
        let mut addresses = self.addresses.clone();
        if addresses.is_empty() && self.kill_leader {
            let status = block_on(status::ask(&self.cluster))?;
            for node in &status.nodes {
                addresses.push(node.client.parse()?);
            }
        }
        if addresses.is_empty() {
            addresses.push(HostPort::new("127.0.0.1", 11211));
        }
        addresses.iter().map(resolve).collect()
    }

    fn work(&self) -> Work {
        let gets_percent = self.gets.unwrap_or(match self.workload {
            Workload::Cache => 90,
            Workload::Sessions => 50,
            Workload::Get => 100,
            Workload::Set => 0,
        });
        Work {
            then: None,
            connections: self.connections as usize,
            depth: self.depth as usize,
            gets_percent,
            is_skewed: self.skewed,
            rate: self.rate.map(f64::from),
            is_strict: false,
        }
    }

    fn items(&self) -> Items {
        let (keys, value_len, ttl) = match self.workload {
            Workload::Sessions => (2_000, 1_000..=20_000, 1800),
            Workload::Cache | Workload::Get | Workload::Set => (10_000, 100..=100, 0),
        };
        let value_len = self.value_size.clone().unwrap_or(value_len);
        let dialect = match self.protocol {
            Protocol::Text => Dialect::Text,
            Protocol::Meta => Dialect::Meta,
            Protocol::Binary => Dialect::Binary,
        };
        // Each connection stores keys of its own.
        let count = self.keys.unwrap_or(keys).max(self.connections) as usize;
        Items::new(Shape { count, value_len, ttl }, dialect)
    }

    fn title(&self, work: &Work, items: &Items) -> String {
        let Work { connections, depth, gets_percent, .. } = work;
        let Shape { count, value_len, .. } = items.shape();
        let (least, most) = (value_len.start(), value_len.end());
        let sizes = if least == most { least.to_string() } else { format!("{least} to {most}") };
        let requests = if *depth == 1 { "request" } else { "requests" };
        let rate =
            self.rate.map(|rate| format!(", {rate} requests per second")).unwrap_or_default();
        format!(
            "{connections} connections, {depth} {requests} at a time{rate}, {gets_percent} % gets, \
             {count} items of {sizes} bytes"
        )
    }
}

/// The totals that the last progress line was about.
#[derive(Debug, Default)]
struct PrintedTotals {
    seconds: u64,
    replies: u64,
    errors: u64,
}

impl PrintedTotals {
    /// Prints a progress line, at most once per second.
    fn print_progress(&mut self, seen: &Tally) {
        let seconds = seen.elapsed.as_secs();
        if seconds == self.seconds {
            return;
        }
        let (replies, errors) = (seen.replies(), seen.counts.errors);
        let per_second = (replies - self.replies) / (seconds - self.seconds);
        let errors_now = errors - self.errors;
        print_error(format_args!("{seconds:>5} s  {per_second:>9}/s  {errors_now} errors"));
        *self = Self { seconds, replies, errors };
    }
}

/// Reads all items back, and counts those that are missing, stale or answered with an error.
fn verify(addresses: &[SocketAddr], items: &mut Items) -> anyhow::Result<u64> {
    let mut last = None;
    for address in addresses {
        let mut progress = Progress::new(items.count(), "read back");
        let mut tell = |count| {
            progress.add(count);
            ensure!(!is_interrupted(), "interrupted");
            Ok(())
        };
        match visit(*address, items, Operation::Get, false, &mut tell) {
            Ok(seen) => return Ok(seen.counts.lost + seen.counts.stale + seen.counts.errors),
            Err(error) => last = Some(error),
        }
    }
    Err(last.context("no address")?).context("cannot read the items back")
}

/// Kills the leader after a third of the run, on a separate thread so that no request is delayed.
/// The channel delivers the name of the killed node.
fn kill_leader_later(options: &BenchOptions) -> mpsc::Receiver<anyhow::Result<String>> {
    let (done, killed) = mpsc::channel();
    let wait = Duration::from_secs(options.seconds.into()) / 3;
    let cluster = options.cluster.clone();
    thread::spawn(move || {
        thread::sleep(wait);
        // The receiver is gone if the run has failed.
        let _ = done.send(kill_leader(&cluster));
    });
    killed
}

fn kill_leader(cluster: &[HostPort]) -> anyhow::Result<String> {
    let status = block_on(status::ask(cluster))?;
    let leader = status.nodes.iter().find(|node| node.state == "leader");
    let leader = leader.context("the cluster has no leader")?;
    let address: HostPort = leader.client.parse()?;
    let name = &leader.name;
    ensure!(address.is_loopback(), "--kill-leader: {name} is at {address}, on another machine");
    let pid = i32::try_from(stat(resolve(&address)?, "pid")?)?;
    kill(Pid::from_raw(pid), Signal::SIGKILL).with_context(|| format!("killing {name}"))?;
    Ok(name.clone())
}

/// One number of memcached's statistics.
fn stat(address: SocketAddr, name: &str) -> anyhow::Result<u64> {
    let mut stream = TcpStream::connect_timeout(&address, STAT_LIMIT)?;
    stream.set_read_timeout(Some(STAT_LIMIT))?;
    stream.write_all(b"stats\r\nquit\r\n")?;
    let mut stats = String::new();
    stream.take(STATS_LEN_MAX).read_to_string(&mut stats)?;
    let prefix = format!("STAT {name} ");
    let number = stats.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok());
    number.with_context(|| format!("{address} has no statistic called {name}"))
}

fn resolve(address: &HostPort) -> anyhow::Result<SocketAddr> {
    let found = (address.host.as_str(), address.port).to_socket_addrs();
    let found = found.with_context(|| format!("cannot resolve {address}"))?.next();
    found.with_context(|| format!("{address} has no address"))
}

fn block_on<T>(future: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(future)
}

impl Report {
    fn new(seen: &Tally, lost_at_end: Option<u64>) -> Self {
        Self {
            requests_per_second: seen.per_second(),
            seconds: seen.elapsed.as_secs_f64(),
            gap_ms: seen.gap.as_secs_f64() * 1e3,
            counts: seen.counts,
            get: Latency::new(&seen.get_ns),
            set: Latency::new(&seen.set_ns),
            evictions: 0,
            lost_at_end,
        }
    }

    fn text(&self) -> String {
        let mut out = String::new();
        // Writing to a string does not fail.
        let _ = writeln!(
            out,
            "\n{:>14} {:>9} {:>9} {:>9} {:>9} {:>9}  ms",
            "", "p50", "p90", "p99", "p99.9", "max"
        );
        for (name, latency) in [("gets", self.get), ("sets", self.set)] {
            let Latency { count, p50_ms, p90_ms, p99_ms, p999_ms, max_ms } = latency;
            if 0 < count {
                let _ = writeln!(
                    out,
                    "{count:>9} {name} {p50_ms:>9.2} {p90_ms:>9.2} {p99_ms:>9.2} {p999_ms:>9.2} \
                     {max_ms:>9.2}"
                );
            }
        }
        let Counts { misses, errors, lost, stale, .. } = self.counts;
        let (rate, gap) = (self.requests_per_second, self.gap_ms);
        let _ = writeln!(
            out,
            "\n{rate:.0} requests per second, longest time without an answer {gap:.0} ms"
        );
        let _ = writeln!(
            out,
            "{errors} errors, {misses} misses ({lost} of acknowledged items), {stale} old values"
        );
        match self.lost_at_end {
            Some(0) => out += "all acknowledged items are there\n",
            Some(lost) => {
                let _ = writeln!(out, "LOST: {lost} acknowledged items are missing or old");
            }
            None => {}
        }
        if 0 < self.evictions {
            let _ = writeln!(
                out,
                "the server has evicted {} items: its memory is too small for all of them",
                self.evictions
            );
        }
        out
    }
}

impl Latency {
    fn new(histogram: &load::Histogram<u64>) -> Self {
        #[expect(clippy::cast_precision_loss, reason = "the figure is only displayed")]
        let ms = |ns: u64| ns as f64 / 1e6;
        let at = |quantile| ms(histogram.value_at_quantile(quantile));
        Self {
            count: histogram.len(),
            p50_ms: at(0.5),
            p90_ms: at(0.9),
            p99_ms: at(0.99),
            p999_ms: at(0.999),
            max_ms: ms(histogram.max()),
        }
    }
}

/// `BYTES` or `MIN..MAX`.
fn value_size(text: &str) -> Result<RangeInclusive<usize>, BadValue> {
    let (least, most) = text.split_once("..").unwrap_or((text, text));
    let bytes = |text: &str| text.parse().map_err(|_| BadValue("expected BYTES or MIN..MAX"));
    let (least, most) = (bytes(least)?, bytes(most)?);
    if least < Shape::VALUE_LEN_MIN {
        return Err(BadValue("at least 12 bytes: each value contains its number and version"));
    }
    if most < least || VALUE_LEN_MAX < most {
        return Err(BadValue("expected MIN..MAX, up to 1000000 bytes"));
    }
    Ok(least..=most)
}

const VALUE_LEN_MAX: usize = 1_000_000;
const STAT_LIMIT: Duration = Duration::from_secs(2);
const STATS_LEN_MAX: u64 = 1024 * 1024;
