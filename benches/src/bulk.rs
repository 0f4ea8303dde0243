//! Part `bulk`: commands and tools that handle all items, through an agent and beside Redis.
//!
//! Each job is a shell command on the application's host. A round runs the jobs of a case in order, each on
//! one store after the other, and leaves the stores empty.

use std::fmt;
use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use cluster_tests::{Bed, Figures, Process, RespClient, RespValue, Rng};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use serde::Serialize;

use crate::cpu::cpu_time;
use crate::interrupt;
use crate::options::Options;
use crate::pages::page::{Page, Protocol};
use crate::pages::rivals::{Redis, Rival};
use crate::pages::stores::{Deployment, Durability, Port, Way, launch};
use crate::summary::median;

/// One row for each number of items, job and store.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Bulk(Vec<Row>);

#[derive(Debug, Serialize)]
struct Row {
    items: usize,
    job: &'static str,
    store: &'static str,
    /// For each round, in milliseconds: the job's time, the CPU time of the servers and of the
    /// tools, and the p99 of the pages meanwhile.
    rounds: Vec<[f64; 4]>,
}

/// A name, a script, and raftcached's script if that differs.
type Job = (&'static str, &'static str, Option<&'static str>);

/// A store, with what the application's host has for it.
struct Store<'a> {
    way: &'a Way,
    port: Port,
    /// `None` for Redis.
    program: Option<&'a Path>,
    /// A lone Redis with the items to import.
    _source: Process,
}

/// Whether this machine can run the part, which needs root and Redis.
pub(crate) fn is_possible(options: &Options) -> bool {
    Bed::is_possible() && options.has_redis()
}

/// Checks the programs that the jobs run.
///
/// # Errors
///
/// If one is missing, or Redis's client is too old.
pub(crate) fn check_programs(options: &Options) -> Result<()> {
    options.raftcached_path()?;
    let cli = options.redis_cli();
    let help = Command::new(&cli).arg("--help").output().context("starting redis-cli")?;
    ensure!(
        String::from_utf8_lossy(&help.stdout).contains("--count"),
        "{} has no --count, which the part bulk needs: name a newer server with --redis",
        cli.display()
    );
    Ok(())
}

/// Measures this build, that of `--released`, and Redis. The table is empty without root or Redis.
///
/// # Errors
///
/// If a process does not start or ends, or a job fails or misses an item.
pub(crate) fn run(options: &Options) -> Result<Bulk> {
    let mut table = Bulk::default();
    if !is_possible(options) {
        return Ok(table);
    }
    let (builds, scratch) = (options.builds()?, options.scratch_directory()?);
    let (dir, redis) =
        (scratch.path(), Rival::redis(&options.redis, Redis::WAITING)?.without_sentinels());
    let ours = builds.iter().map(|build| Deployment::start(build, Durability::Memory, 1, ""));
    let ours = ours.collect::<Result<Vec<_>>>()?;
    let mut stores = vec![Store::new(&redis.way, None, options, dir)?];
    for (deployment, (_, program)) in ours.iter().zip(&builds) {
        stores.push(Store::new(&deployment.way, Some(program), options, dir)?);
    }
    let cli = options.redis_cli();
    let sizes = [1000, if options.quick { 100_000 } else { 1_000_000 }];
    for (items, (kind, jobs)) in sizes.into_iter().flat_map(|it| CASES.map(|case| (it, case))) {
        if !options.selects(&format!("{items}-{kind}")) {
            continue;
        }
        write_commands(dir, items)?;
        stores.iter().try_for_each(|store| store.shell(FILL_SOURCE, &cli, dir, items))?;
        let turns = || jobs.iter().flat_map(|job| stores.iter().map(move |store| (job, store)));
        let rows = turns().map(|((job, ..), store)| Row {
            items,
            job,
            store: store.way.name,
            rounds: vec![],
        });
        let mut rows: Vec<_> = rows.collect();
        for _ in 0..options.rounds {
            for (((_, of_redis, ours), store), row) in turns().zip(&mut rows) {
                interrupt::check()?;
                let script = ours.filter(|_| store.program.is_some()).unwrap_or(of_redis);
                row.rounds.push(store.measure(|| store.shell(script, &cli, dir, items))?);
            }
        }
        table.0.extend(rows);
    }
    drop(stores);
    ours.into_iter().try_for_each(Deployment::finish)?;
    Ok(table)
}

/// Writes the files that `redis-cli --pipe` sends, each with one command for each item.
fn write_commands(dir: &Path, items: usize) -> Result<()> {
    let mut random = Rng::new(0);
    for (name, words) in [
        ("set", "SET KEY VALUE EX 86400"),
        ("hset", "HSET KEY user VALUE visits 1"),
        ("hgetall", "HGETALL KEY"),
        ("hincrby", "HINCRBY KEY visits 1"),
        ("incr", "INCR counter"),
    ] {
        let mut file = BufWriter::new(File::create(dir.join(name))?);
        for number in 0..items {
            let fill = |word| match word {
                "KEY" => format!("page:{number:027}").into_bytes(),
                "VALUE" => random.bytes(100),
                word => word.into(),
            };
            file.write_all(&RespClient::encode(&Vec::from_iter(words.split(' ').map(fill))))?;
        }
        file.flush()?;
    }
    Ok(())
}

impl<'a> Store<'a> {
    fn new(way: &'a Way, program: Option<&'a Path>, options: &Options, dir: &Path) -> Result<Self> {
        let port = way.ports_for(Page::SPRING).next().context("no Redis port")?;
        let mut source = Command::new(&options.redis);
        source.args(["--port", &SOURCE_PORT.to_string(), "--save", ""]);
        let _source = launch(&way.hosts, (port.host, SOURCE_PORT), &source, &dir.join("log"))?;
        Ok(Self { way, port, program, _source })
    }

    /// Runs `script` in `dir`, with the names that each [`Job`] uses.
    fn shell(&self, script: &str, cli: &Path, dir: &Path, items: usize) -> Result<()> {
        let (host, port) = (self.port.address.ip(), self.port.address.port());
        let text = self.way.ports_for(Page::RAILS).next().context("no port")?.address;
        let wait = if self.port.protocol == Protocol::Wait(1) { "WAIT 1 0" } else { "PING" };
        let cli = if cli.is_file() { cli.canonicalize()? } else { cli.to_owned() };
        let program = self.program.map(Path::canonicalize).transpose()?.unwrap_or_default();
        let names = format!(
            "redis='{0} -e -h {host} -p {port}' source='{0} -e -p {SOURCE_PORT}' store='{host} {port}'
             raftcached={program:?} agent={text} source_port={SOURCE_PORT} items={items}
             pipe() {{ {{ cat $1; printf '{wait}\\r\\n'; }} | $redis --pipe; }}",
            cli.display()
        );
        let mut shell = Command::new("bash");
        shell.args(["-eo", "pipefail", "-c", &format!("{names}\n{script}")]).current_dir(dir);
        let output = self.way.hosts.at(self.port.host, || Ok(shell.output()?))?;
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        ensure!(output.status.success(), "{}: `{script}` has failed: {said}", self.way.name);
        Ok(())
    }

    /// The figures of one round of `job`, beside a user whose pages read and write, but store nothing.
    fn measure(&self, job: impl FnOnce() -> Result<()>) -> Result<[f64; 4]> {
        let mut client = RespClient::from(self.way.connect(self.port)?);
        let (is_done, mut times) = (AtomicBool::new(false), Figures::default());
        let browse = || loop {
            let begun = Instant::now();
            for command in ["GET absent", "SET absent 1 XX"] {
                let reply = client.ask(command)?;
                ensure!(reply == RespValue::Nil, "{command}: {reply:?}");
            }
            times.push(begun.elapsed());
            if is_done.load(Ordering::Relaxed) {
                return Ok(times.percentile(99));
            }
            thread::sleep(THINK_TIME);
        };
        let clocks = || anyhow::Ok((Instant::now(), cpu_time(&self.way.pids)?, tool_time()?));
        thread::scope(|scope| {
            let user = scope.spawn(browse);
            let times = clocks().and_then(|before| job().and_then(|()| Ok((before, clocks()?))));
            is_done.store(true, Ordering::Relaxed);
            let p99 = user.join().map_err(|_| anyhow!("the user has panicked"))?;
            let (before, after) = times?;
            let figures = [after.0 - before.0, after.1 - before.1, after.2 - before.2, p99?];
            Ok(figures.map(|time| time.as_secs_f64() * 1e3))
        })
    }
}

/// The CPU time of the child processes that have ended.
fn tool_time() -> Result<Duration> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    let sum = usage.user_time() + usage.system_time();
    Ok(Duration::from_micros(sum.num_microseconds().try_into()?))
}

impl fmt::Display for Bulk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n  items job{:40}ms      x  servers' CPU  tools' CPU  page p99", "")?;
        for rows in self.0.chunk_by(|row, next| (row.items, row.job) == (next.items, next.job)) {
            let of_redis = rows.first().map(|row| row.rounds.as_slice()).unwrap_or_default();
            for Row { items, job, store, rounds } in rows {
                let column =
                    |at| median(rounds.iter().flat_map(|it| it.get(at)).copied().collect());
                let [time, servers, tools, p99] = [0, 1, 2, 3].map(column);
                let pairs = rounds.iter().zip(of_redis);
                let ratio = median(pairs.map(|([time, ..], [base, ..])| time / base).collect());
                write!(f, "{items:>7} {job:<15} {store:<21} {time:>7.0} {ratio:>6.1}")?;
                writeln!(f, " {servers:>13.0} {tools:>11.0} {p99:>9.1}")?;
            }
        }
        Ok(())
    }
}

const CASES: [(&str, &[Job]); 2] = [("strings", STRINGS), ("hashes", HASHES)];
const STRINGS: &[Job] = &[
    ("SET", "pipe set", None),
    ("DBSIZE", "test $($redis dbsize) = $items", None),
    ("KEYS, no match", "test -z \"$($redis keys 'other:*')\"", None),
    ("SCAN", "test $($redis --scan --count 1000 | wc -l) -ge $items", None),
    (
        "backup",
        "$redis --rdb dump.rdb",
        Some("rm -f items; $raftcached backup items --from $agent | grep \"^$items items\""),
    ),
    (
        "delete",
        "$redis --scan --count 1000 --pattern 'page:*' | xargs $redis del",
        Some("$raftcached delete --prefix page: --to $agent | grep \"^$items items\""),
    ),
    ("restore", "pipe set", Some("$raftcached restore items --to $agent | grep \"^$items items\"")),
    ("FLUSHDB", "$redis flushdb", None),
    (
        "import",
        "$source --scan --count 1000 | xargs $source migrate $store '' 0 9000 copy keys",
        Some(
            "$raftcached import --from localhost:$source_port --to $agent | grep \"^$items items\"",
        ),
    ),
    ("FLUSHALL", "$redis flushall", None),
];
const HASHES: &[Job] = &[
    ("HSET", "pipe hset", None),
    ("HGETALL", "pipe hgetall", None),
    ("HINCRBY", "pipe hincrby", None),
    ("INCR", "pipe incr; test $($redis get counter) = $items", None),
    ("FLUSHDB, 1 of 2", "$redis -n 1 set k 1; $redis flushdb; $redis -n 1 del k", None),
];
const FILL_SOURCE: &str = "$source --pipe < set";
const SOURCE_PORT: u16 = 6380;
const THINK_TIME: Duration = Duration::from_millis(10);
