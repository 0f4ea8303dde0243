//! Part `growth`: how fast keys move, and what that costs the clients of other keys.

mod bare_copy;

use std::fmt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use cluster_tests::{Hosts, TextClient};
use engine::Part;
use serde::Serialize;

use crate::cluster::{Cluster, Setup};
use crate::options::Options;

/// The figures of each move.
#[derive(Debug, Serialize)]
pub(crate) struct Growth(Vec<Move>);

#[derive(Debug, Serialize)]
struct Move {
    /// `grow`, `shrink`, or `bare` for a [`bare_copy`] of as many bytes.
    command: &'static str,
    value_len: usize,
    /// The pause of each client between two sessions. Without one, the processors are never idle.
    pause_ms: u64,
    /// Megabytes of keys and values per second, over the whole run of the command.
    megabytes_per_second: f64,
    /// Requests per second; the mean of the rests before and after the move.
    at_rest: f64,
    moving: f64,
}

/// Moves half of the sessions to a second cluster and back, twice in each round.
///
/// # Errors
///
/// If a process does not start, a move fails, or a reply is wrong.
pub(crate) fn run(options: &Options) -> anyhow::Result<Growth> {
    // `--rate` also counts the overhead of items. These rates move some 30 MB of keys and values.
    let mut moves = measure_moves(options, 1000, "41")?;

    moves.extend(measure_moves(options, 20_000, "31")?);
    Ok(Growth(moves))
}

fn measure_moves(options: &Options, len: usize, rate: &str) -> anyhow::Result<Vec<Move>> {
    let (program, here, there) =
        (options.raftcached_path()?, tempfile::tempdir()?, tempfile::tempdir()?);
    let first = Cluster::start_raftcached(&Hosts::Here, &program, here.path(), Setup::CACHE)?;
    let second = Cluster::start_raftcached(&Hosts::Here, &program, there.path(), Setup::CACHE)?;
    let agent = first.start_agent(&program, 0)?;
    let count = if options.quick { BYTES / 10 } else { BYTES } / len;
    let keys: Vec<_> = (0..count).map(|number| format!("session:{number}")).collect();
    TextClient::connect(agent.port())?.store_sessions(&keys, len)?;
    let (staying, moving): (Vec<_>, Vec<_>) =
        keys.into_iter().partition(|key| Part::number_of(key.as_bytes(), 2) == 0);
    let bytes = vec![1; moving.iter().map(|key| key.len() + len).sum()];
    let megabytes = bytes.len() as f64 / 1e6;
    let (admin, peers) = (first.admin()?.to_string(), second.peers()?);
    let run = |command| {
        if command == "bare" {
            return Ok(bare_copy::run(&bytes, Duration::from_secs_f64(megabytes / BARE_RATE))?);
        }
        let args = [command, "--admin", &admin, "--cluster", &peers, "--rate", rate];
        let output = Command::new(&program).args(args).output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    };

    let (replies, stop) = (AtomicU64::new(0), AtomicBool::new(false));
    let pause = AtomicU64::new(0);
    let take_rate =
        |since: Instant| replies.swap(0, Ordering::Relaxed) as f64 / since.elapsed().as_secs_f64();
    let rest = || {
        replies.store(0, Ordering::Relaxed);
        let begun = Instant::now();
        thread::sleep(options.measured());
        take_rate(begun)
    };
    let measure = |(pause_ms, command)| {
        pause.store(pause_ms, Ordering::Relaxed);
        let (before, begun) = (rest(), Instant::now());
        run(command)?;
        let (megabytes_per_second, moving) =
            (megabytes / begun.elapsed().as_secs_f64(), take_rate(begun));
        Ok(Move {
            value_len: len,
            command,
            pause_ms,
            megabytes_per_second,
            at_rest: before.midpoint(rest()),
            moving,
        })
    };
    thread::scope(|scope| {
        let shares = staying.chunks(staying.len().div_ceil(CLIENTS));
        let clients: Vec<_> = shares
            .map(|keys| scope.spawn(|| ask(agent.port(), keys, &replies, &pause, &stop)))
            .collect();
        let moves: anyhow::Result<_> =
            (0..options.rounds).flat_map(|_| ROUND).map(measure).collect();
        stop.store(true, Ordering::Relaxed);
        for client in clients {
            client.join().map_err(|_| anyhow!("a client panicked"))??;
        }
        moves
    })
}

impl fmt::Display for Growth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "\nmoves of keys\n        value pause ms   MB/s  ops/s at rest  ops/s moving  ratio"
        )?;
        for Move { command, value_len, pause_ms, megabytes_per_second: rate, at_rest, moving } in
            &self.0
        {
            let ratio = moving / at_rest;
            writeln!(
                f,
                "{command:<6} {value_len:>6} {pause_ms:>8} {rate:>6.1} {at_rest:>14.0} {moving:>13.0} {ratio:>6.2}"
            )?;
        }
        Ok(())
    }
}

/// Reads each session and writes it back, as an application does.
fn ask(
    port: u16,
    keys: &[String],
    replies: &AtomicU64,
    pause_ms: &AtomicU64,
    stop: &AtomicBool,
) -> anyhow::Result<()> {
    let mut client = TextClient::connect(port)?;
    for key in keys.iter().cycle().take_while(|_| !stop.load(Ordering::Relaxed)) {
        let value = client.get(key)?.context("a session is missing")?.value;
        ensure!(value.split(|byte| *byte == b' ').next() == Some(key.as_bytes()), "a wrong value");
        client.set(key, 0, 0, &value)?;
        replies.fetch_add(2, Ordering::Relaxed);
        thread::sleep(Duration::from_millis(pause_ms.load(Ordering::Relaxed)));
    }
    Ok(())
}

const ROUND: [(u64, &str); 6] =
    [(20, "grow"), (20, "shrink"), (20, "bare"), (0, "grow"), (0, "shrink"), (0, "bare")];
/// Megabytes per second.
const BARE_RATE: f64 = 30.0;
/// The values of all sessions together.
const BYTES: usize = 400_000_000;
const CLIENTS: usize = 50;
