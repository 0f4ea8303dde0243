//! Part `instructions`: what one command costs a lone node with a full cache, counted by callgrind.
//!
//! Counts leave out the kernel and the misses of the processor's cache. Those of writes depend on
//! the size of batches, and so on timing: use an idle machine.

use std::fmt;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use cluster_tests::{Process, RespClient, TextClient, free_port};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde::Serialize;

use crate::options::Options;

/// One row for each size of the cache and each case.
#[derive(Debug, Serialize)]
pub(crate) struct Instructions(Vec<Row>);

#[derive(Debug, Serialize)]
struct Row {
    items: u64,
    case: Case,
    this: u64,
    released: Option<u64>,
}

/// The cases, in the order in which they run on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
enum Case {
    /// A `set` of a new key, which evicts an item.
    SetNew,
    SetAgain,
    Incr,
    /// A `get` of an item whose reads are still reported to the log.
    GetFirst,
    /// A `get` of an item that has been read several times.
    Get,
    /// As `Get` and `SetAgain`, on the Redis port.
    RedisGet,
    RedisSet,
}

const CASES: [Case; 7] = [
    Case::SetNew,
    Case::SetAgain,
    Case::Incr,
    Case::GetFirst,
    Case::Get,
    Case::RedisGet,
    Case::RedisSet,
];

/// Counts all cases on this build, and on `--released`.
///
/// # Errors
///
/// If valgrind is missing, a node ends, or a reply is wrong.
pub(crate) fn run(options: &Options) -> anyhow::Result<Instructions> {
    let (mut rows, large) = (Vec::new(), (!options.quick).then_some(options.items as u64));
    for items in [SMALL].into_iter().chain(large) {
        let this = count_cases(&options.raftcached_path()?, items)?;
        let released = options.released.as_ref().map(|it| count_cases(it, items)).transpose()?;
        let mut released = released.into_iter().flatten();
        let row = |(case, this)| Row { items, case, this, released: released.next() };
        rows.extend(CASES.into_iter().zip(this).map(row));
    }
    Ok(Instructions(rows))
}

fn count_cases(program: &Path, items: u64) -> anyhow::Result<Vec<u64>> {
    let directory = tempfile::tempdir().context("creating a directory for counts")?;
    let mut node = Node::start(program, items, directory.path())?;
    // Eviction is in its steady state once the older items of the first filling are gone.
    node.send(Case::SetNew, items + items / 2)?;
    node.control("instrumentation on")?;
    let count = |case| {
        if case == Case::RedisGet {
            node.client = TextClient::connect(node.redis_port)?;
        }
        if case == Case::Get {
            node.send(case, 8 * USED_KEYS)?;
        }
        node.control("zero")?;
        node.send(case, COMMANDS)?;
        Ok(node.dump()? / COMMANDS)
    };
    CASES.into_iter().map(count).collect()
}

/// A node under callgrind, with one client.
struct Node {
    process: Process,
    client: TextClient,
    redis_port: u16,
    counts: PathBuf,
    dumps: u32,
    /// The number of keys stored so far.
    stored: u64,
    rng: StdRng,
}

impl Node {
    fn start(program: &Path, items: u64, directory: &Path) -> anyhow::Result<Self> {
        let (port, redis_port, counts) = (free_port()?, free_port()?, directory.join("counts"));
        let mut command = Command::new("env");
        command.arg(format!("RAFTCACHED_REDIS_LISTEN=127.0.0.1:{redis_port}"));
        // Under valgrind a node is slow, and would measure itself.
        command.args(["RAFTCACHED_DETECT_SLOW_NODES=false", "valgrind"]);
        command.args(["--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes"]);
        command.arg(format!("--callgrind-out-file={}", counts.display())).arg(program);
        command.args(["server", "-t", "1", "-l", "127.0.0.1", "-p", &port.to_string()]);
        command.args(["-m", &((items * ITEM_BYTES) >> 20).to_string()]);
        let mut process = Process::launch(&command, &directory.join("node.log"))?;
        let is_ready = |log: String| log.contains("ready for clients");
        process.wait_until("ready", |node| node.output().is_ok_and(is_ready))?;
        let (client, rng) = (TextClient::connect(port)?, StdRng::seed_from_u64(0));
        Ok(Self { process, client, redis_port, counts, dumps: 0, stored: 0, rng })
    }

    /// Sends `count` commands in pipelines, and checks the replies.
    fn send(&mut self, case: Case, count: u64) -> anyhow::Result<()> {
        for _ in 0..count / PIPELINE {
            let mut request = Vec::new();
            for _ in 0..PIPELINE {
                let key = if case == Case::SetNew {
                    self.stored += 1;
                    self.stored
                } else {
                    self.stored - self.rng.random_range(0..USED_KEYS)
                };
                match case {
                    Case::SetNew | Case::SetAgain => {
                        write!(request, "set {key:032} 0 86400 100\r\n{:<100}\r\n", 1)?;
                    }
                    Case::Incr => write!(request, "incr {key:032} 1\r\n")?,
                    Case::GetFirst | Case::Get => write!(request, "get {key:032}\r\n")?,
                    Case::RedisGet => {
                        request.extend(RespClient::encode(&["GET", &format!("{key:032}")]))
                    }
                    Case::RedisSet => {
                        let (key, value) = (format!("{key:032}"), format!("{:<100}", 1));
                        request.extend(RespClient::encode(&["SET", &key, &value, "EX", "86400"]));
                    }
                }
            }
            self.client.send(&request)?;
            (0..PIPELINE).try_for_each(|_| self.check_reply(case))?;
        }
        Ok(())
    }

    fn check_reply(&mut self, case: Case) -> anyhow::Result<()> {
        let reply = self.client.line()?;
        let is_right = match case {
            Case::SetNew | Case::SetAgain => reply == "STORED",
            Case::RedisGet => reply == "$100" && self.client.line()?.len() == 100,
            Case::RedisSet => reply == "+OK",
            Case::Incr => reply.parse::<u64>().is_ok(),
            Case::GetFirst | Case::Get => {
                reply.starts_with("VALUE ")
                    && self.client.line().and_then(|_| self.client.line())? == "END"
            }
        };
        ensure!(is_right, "{case:?}: {reply}");
        Ok(())
    }

    fn control(&self, order: &str) -> anyhow::Result<()> {
        let mut command = Command::new("vgdb");
        command.arg(format!("--pid={}", self.process.id())).args(order.split(' '));
        let output = command.output().context("running vgdb, which is part of valgrind")?;
        ensure!(output.status.success(), "vgdb: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// The instructions of all threads since the counts were last zeroed.
    fn dump(&mut self) -> anyhow::Result<u64> {
        self.control("dump")?;
        self.dumps += 1;
        let counts = std::fs::read_to_string(self.counts.with_extension(self.dumps.to_string()))?;
        let totals = counts.lines().find_map(|line| line.strip_prefix("totals: "));
        Ok(totals.context("no totals in callgrind's file")?.parse()?)
    }
}

impl fmt::Display for Instructions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\ninstructions per command, in pipelines of {PIPELINE}")?;
        writeln!(f, "     items  case        this  released      x")?;
        for Row { items, case, this, released } in &self.0 {
            write!(f, "{items:>10}  {:<8} {this:>7}", format!("{case:?}"))?;
            if let Some(released) = released {
                write!(f, " {released:>9} {:>6.2}", *this as f64 / *released as f64)?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

const SMALL: u64 = 100_000;
/// The accounted bytes of an item.
const ITEM_BYTES: u64 = 212;
/// Commands other than `SetNew` choose among this many of the newest keys.
const USED_KEYS: u64 = 15_000;
const COMMANDS: u64 = 50_000;
/// Long, so that the cost of a log entry counts little.
const PIPELINE: u64 = 500;
