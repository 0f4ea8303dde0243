//! Part `restart`: how long a node with millions of items takes to come back, beside Redis.

use std::fmt;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::{Fleet, Hosts, Process, free_port, wait_for};
use load::{Dialect, Items, Operation, Shape};
use serde::Serialize;

use crate::cluster::{NODE_COUNT, loopback};
use crate::interrupt;
use crate::options::Options;

/// The times of all systems.
#[derive(Debug, Serialize)]
pub(crate) struct Restarts {
    items: usize,
    rows: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    system: &'static str,
    /// Seconds after `kill -9`, with the files of the node.
    restart_s: f64,
    /// Seconds with an empty directory.
    rejoin_s: f64,
}

/// Measures this build, that of `--released`, and Redis, one after the other.
///
/// # Errors
///
/// If a process does not start or ends, or comes back with other items.
pub(crate) fn run(options: &Options) -> Result<Restarts> {
    let items = if options.quick { options.items / 20 } else { options.items };
    let builds =
        [("raftcached", Some(options.raftcached_path()?)), (RELEASED, options.released.clone())];
    let mut rows = Vec::new();
    for (system, program) in builds {
        if let Some(program) = program.filter(|_| options.selects(system)) {
            let [restart_s, rejoin_s] =
                raftcached(&program, options.scratch_directory()?.path(), items)?;
            rows.push(Row { system, restart_s, rejoin_s });
        }
    }
    if options.selects("redis") && options.has_redis() {
        let [restart_s, rejoin_s] =
            redis(&options.redis, options.scratch_directory()?.path(), items)?;
        rows.push(Row { system: "redis", restart_s, rejoin_s });
    }
    Ok(Restarts { items, rows })
}

fn raftcached(program: &Path, dir: &Path, count: usize) -> Result<[f64; 2]> {
    let fleet = Fleet::on(&Hosts::Here, program, NODE_COUNT)?;
    let start = |node| {
        let (join, dir, mib) =
            (fleet.join(NODE_COUNT), dir.join(fleet.name(node)), 64 + count / 2000);
        fleet.start(node, &format!("{join} -m {mib} --data-dir {}", dir.display()))
    };
    fleet.all().into_iter().try_for_each(start)?;
    fleet.wait_members(&fleet.all(), PATIENCE)?;
    let leader = fleet.leader(0)?;
    let mut items = Items::new(Shape { count, value_len: LEN..=LEN, ttl: TTL }, Dialect::Text);
    let address = loopback(fleet.client_port(leader));
    load::visit(address, &mut items, Operation::Set, true, &mut |_| interrupt::check())?;
    let node = usize::from(fleet.leader(0)? == 0);
    let come_back = |is_empty| {
        fleet.wait_equal(&fleet.all(), PATIENCE)?;
        wait_for("snapshots to be written", PATIENCE, || has_no_temporary_file(dir))?;
        fleet.kill(node)?;
        if is_empty {
            std::fs::remove_dir_all(dir.join(fleet.name(node)))?;
        }
        start(node)?;
        seconds_until(|| fleet.check_ready(node))
    };
    let times = [come_back(false)?, come_back(true)?];
    fleet.wait_equal(&fleet.all(), PATIENCE)?;
    fleet.finish()?;
    Ok(times)
}

fn has_no_temporary_file(dir: &Path) -> Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        ensure!(!path.ends_with("snapshot.tmp"), "{} is being written", path.display());
        if path.is_dir() {
            has_no_temporary_file(&path)?;
        }
    }
    Ok(())
}

/// Redis loads an RDB file, and a new replica does a full sync.
fn redis(program: &Path, dir: &Path, count: usize) -> Result<[f64; 2]> {
    let (port, replica_port) = (free_port()?, free_port()?);
    let start = |port: u16, more: &str| {
        let words = format!(
            "{} --bind 127.0.0.1 --port {port} --dir {} --dbfilename {port}.rdb --save 999999 1 \
             --repl-diskless-sync-delay 0 {more}",
            program.display(),
            dir.display()
        );
        Process::start(&words, &dir.join("redis.log"))
    };
    let mut primary = start(port, "")?;
    seconds_until(|| expect(port, "PING", "+PONG"))?;
    fill_redis(port, count)?;
    expect(port, "SAVE", "+OK")?;
    primary.kill()?;
    let (_primary, whole) = (start(port, "")?, format!(":{count}"));
    let restart = seconds_until(|| expect(port, "DBSIZE", &whole))?;
    let _replica = start(replica_port, &format!("--replicaof 127.0.0.1 {port}"))?;
    Ok([restart, seconds_until(|| expect(replica_port, "DBSIZE", &whole))?])
}

/// The load generator is not used, because it waits for a replica after each write.
fn fill_redis(port: u16, count: usize) -> Result<()> {
    let (mut stream, mut random) =
        (TcpStream::connect(loopback(port))?, cluster_tests::Rng::new(0));
    for first in (0..count).step_by(1000) {
        interrupt::check()?;
        let (keys, mut requests) = (first..count.min(first + 1000), Vec::new());
        let mut replies = vec![0; keys.len() * "+OK\r\n".len()];
        for key in keys {
            write!(
                requests,
                "*4\r\n$5\r\nSETEX\r\n$14\r\nload:{key:09}\r\n$4\r\n{TTL}\r\n${LEN}\r\n"
            )?;
            requests.extend(random.bytes(LEN));
            requests.extend(b"\r\n");
        }
        stream.write_all(&requests)?;
        stream.read_exact(&mut replies)?;
    }
    Ok(())
}

fn expect(port: u16, command: &str, want: &str) -> Result<()> {
    let (mut stream, mut reply) = (TcpStream::connect(loopback(port))?, String::new());
    stream.write_all(format!("{command}\r\n").as_bytes())?;
    BufReader::new(stream).read_line(&mut reply)?;
    ensure!(reply.trim_end() == want, "{command}: {reply}");
    Ok(())
}

fn seconds_until(is_back: impl Fn() -> Result<()>) -> Result<f64> {
    let begun = Instant::now();
    while let Err(why) = is_back() {
        interrupt::check()?;
        ensure!(begun.elapsed() < PATIENCE, "not back after {PATIENCE:?}: {why:#}");
        thread::sleep(Duration::from_millis(10));
    }
    Ok(begun.elapsed().as_secs_f64())
}

impl Restarts {
    /// Whether this build is about as fast as the released build, if that was measured.
    pub(crate) fn meets_goals(&self) -> bool {
        let released = self.rows.iter().find(|row| row.system == RELEASED);
        self.rows.first().zip(released).is_none_or(|(ours, released)| {
            ours.restart_s <= SLOWDOWN_MAX * released.restart_s
                && ours.rejoin_s <= SLOWDOWN_MAX * released.rejoin_s
        })
    }
}

impl fmt::Display for Restarts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seconds until ready, with {} items of {LEN} bytes", self.items)?;
        self.rows.iter().try_for_each(|Row { system, restart_s, rejoin_s }| {
            writeln!(f, "{system:12} restart {restart_s:6.2}  rejoin {rejoin_s:6.2}")
        })
    }
}

const RELEASED: &str = "released";
/// Each time is measured once, so the limit leaves room for noise.
const SLOWDOWN_MAX: f64 = 1.25;
const LEN: usize = 300;
const TTL: u32 = 7200;
const PATIENCE: Duration = Duration::from_secs(600);
