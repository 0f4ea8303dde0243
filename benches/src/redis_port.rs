//! Part `redis-port`: a page view of Spring Session and a scan of all keys, through an agent and
//! beside Redis behind HAProxy.

use std::fmt;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::{Bed, RespClient, RespValue};
use serde::Serialize;

use crate::options::Options;
use crate::pages::stores::{self, PROXIED_REDIS, Store, Way};
use crate::summary::median;
use crate::{cpu, interrupt};

/// One row for each figure, with the medians of Redis and raftcached.
#[derive(Debug, Default, Serialize)]
pub(crate) struct RedisPort(Vec<(String, [f64; 2])>);

/// Measures both stores in turn. The table is empty without root or Redis.
///
/// # Errors
///
/// If a process does not start or ends, or a reply is wrong.
pub(crate) fn run(options: &Options) -> Result<RedisPort> {
    let mut table = RedisPort::default();
    if !Bed::is_possible() || !options.has_redis() {
        return Ok(table);
    }
    let directory = tempfile::tempdir().context("creating a directory for logs")?;
    let stores = stores::with_redis_ports(options, directory.path())?;
    let mut users = [User::log_in(&stores[0])?, User::log_in(&stores[1])?];
    let turns = options.rounds();
    let names = ["Spring view, p50 us", "Spring view, CPU us"].map(String::from);
    table.add(names, &mut users, options.rounds, |user| user.view_pages(turns.length))?;
    for keys in [100_000].into_iter().chain((!options.quick).then_some(1_000_000)) {
        users.iter_mut().try_for_each(|user| user.fill(keys))?;
        let name = |command| [format!("{command} of {keys} keys, ms")];
        table.add(name("SCAN"), &mut users, options.rounds, |user| user.scan(keys))?;
        table.add(name("FLUSHDB"), &mut users, 1, User::flush)?;
    }
    stores.into_iter().try_for_each(Store::finish)?;
    Ok(table)
}

impl RedisPort {
    fn add<const N: usize>(
        &mut self,
        names: [String; N],
        [redis, ours]: &mut [User; 2],
        rounds: u32,
        measure: impl Fn(&mut User) -> Result<[f64; N]>,
    ) -> Result<()> {
        let pairs = (0..rounds).map(|_| Ok((measure(redis)?, measure(ours)?)));
        let (redis, ours): (Vec<_>, Vec<_>) = pairs.collect::<Result<_>>()?;
        for (at, name) in names.into_iter().enumerate() {
            let of = |all: &[[f64; N]]| {
                median(all.iter().filter_map(|it| it.get(at).copied()).collect())
            };
            self.0.push((name, [of(&redis), of(&ours)]));
        }
        Ok(())
    }
}

/// One connection to a store, with one session.
struct User {
    way: Way,
    client: RespClient,
}

impl User {
    fn log_in(store: &Store) -> Result<Self> {
        let way = store.ways.last().context("a store has a way")?.clone();
        let (at, port) = (&way.endpoint, way.endpoint.address.port());
        let mut client = at.hosts.at(at.host, || Ok(RespClient::connect(port)?))?;
        let (number, context) = ("0".repeat(NUMBER_LEN), "x".repeat(CONTEXT_LEN));
        client.ask(&format!(
            "HMSET session creationTime {number} maxInactiveInterval {number} \
             lastAccessedTime {number} sessionAttr:SPRING_SECURITY_CONTEXT {context}"
        ))?;
        Ok(Self { way, client })
    }

    /// The median latency and the CPU time of a page view, in microseconds.
    fn view_pages(&mut self, length: Duration) -> Result<[f64; 2]> {
        let (end, before) = (Instant::now() + length, cpu::cpu_time(&self.way.pids)?);
        let mut latencies = Vec::new();
        while Instant::now() < end {
            interrupt::check()?;
            let begun = Instant::now();
            self.view_page()?;
            latencies.push(begun.elapsed().as_secs_f64() * 1e6);
        }
        let used = cpu::cpu_time(&self.way.pids)?.saturating_sub(before);
        let cpu_us = used.as_secs_f64() * 1e6 / latencies.len() as f64;
        Ok([median(latencies), cpu_us])
    }

    /// Spring's default repository waits for each reply before it sends the next command.
    fn view_page(&mut self) -> Result<()> {
        let session = self.client.ask("HGETALL session")?;
        ensure!(matches!(&session, RespValue::Array(all) if all.len() == 8), "{session:?}");
        ensure!(self.client.ask("EXISTS session")? == RespValue::Integer(1));
        let now_ms = SystemTime::UNIX_EPOCH.elapsed()?.as_millis();
        self.write(&[format!("HMSET session lastAccessedTime {now_ms:0NUMBER_LEN$}")])?;
        self.write(&[format!("PEXPIREAT session {}", now_ms + 1_800_000)])
    }

    /// Sends one pipeline, and waits until two servers have it.
    fn write(&mut self, commands: &[String]) -> Result<()> {
        let wait = (self.way.name == PROXIED_REDIS).then_some("WAIT 1 0");
        let encode = |line: &str| RespClient::encode(&line.split(' ').collect::<Vec<_>>());
        let all: Vec<_> = commands.iter().map(String::as_str).chain(wait).map(encode).collect();
        self.client.send(&all.concat())?;
        all.iter().try_for_each(|_| {
            let reply = self.client.reply()?;
            ensure!(matches!(reply, RespValue::Status(_) | RespValue::Integer(1..)), "{reply:?}");
            Ok(())
        })
    }

    /// Stores keys in database 1, so that a flush must spare those of database 0.
    fn fill(&mut self, keys: usize) -> Result<()> {
        self.client.ask("SELECT 1")?;
        let sets: Vec<_> = (0..keys).map(|key| format!("SET {key:032} 1")).collect();
        sets.chunks(1000).try_for_each(|sets| interrupt::check().and_then(|()| self.write(sets)))
    }

    fn scan(&mut self, keys: usize) -> Result<[f64; 1]> {
        let (begun, mut cursor, mut found) = (Instant::now(), "0".to_owned(), 0);
        loop {
            let reply = self.client.ask(&format!("SCAN {cursor} COUNT 1000"))?;
            let RespValue::Array(reply) = reply else { bail!("SCAN: {reply:?}") };
            let [RespValue::Bulk(next), RespValue::Array(some)] = &reply[..] else {
                bail!("SCAN: {reply:?}")
            };
            (cursor, found) = (String::from_utf8(next.clone())?, found + some.len());
            if cursor == "0" {
                ensure!(keys <= found, "SCAN has found {found} of {keys} keys");
                return Ok([begun.elapsed().as_secs_f64() * 1e3]);
            }
        }
    }

    fn flush(&mut self) -> Result<[f64; 1]> {
        let begun = Instant::now();
        self.write(&["FLUSHDB".to_owned()])?;
        Ok([begun.elapsed().as_secs_f64() * 1e3])
    }
}

impl fmt::Display for RedisPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n{:<30} {:>8} raftcached      x", "the Redis port", "Redis")?;
        self.0.iter().try_for_each(|(name, [redis, ours])| {
            writeln!(f, "{name:<30} {redis:>8.0} {ours:>10.0} {:>6.2}", ours / redis)
        })
    }
}

/// The bytes of a `Long` in Java's serialization.
const NUMBER_LEN: usize = 82;
const CONTEXT_LEN: usize = 4000;
