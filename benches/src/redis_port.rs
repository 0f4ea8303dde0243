//! Part `redis-port`: a scan and a flush of all keys, through an agent and beside Redis.

use std::fmt;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::{Bed, RespClient, RespValue};
use serde::Serialize;

use crate::interrupt;
use crate::options::Options;
use crate::pages::page::{Page, Protocol};
use crate::pages::rivals::{Redis, Rival};
use crate::pages::stores::{Deployment, Durability, OURS, Way};
use crate::summary::median;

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
    let redis = Rival::redis(&options.redis, Redis::WAITING)?;
    let ours = Deployment::start(&(OURS, options.raftcached_path()?), Durability::Memory, 1, "")?;
    let mut users = [User::connect(&redis.way)?, User::connect(&ours.way)?];
    for keys in [100_000].into_iter().chain((!options.quick).then_some(1_000_000)) {
        users.iter_mut().try_for_each(|user| user.fill(keys))?;
        let name = |command| format!("{command} of {keys} keys, ms");
        table.add(name("SCAN"), &mut users, options.rounds, |user| user.scan(keys))?;
        table.add(name("FLUSHDB"), &mut users, 1, User::flush)?;
    }
    ours.finish()?;
    Ok(table)
}

impl RedisPort {
    fn add(
        &mut self,
        name: String,
        [redis, ours]: &mut [User; 2],
        rounds: u32,
        measure: impl Fn(&mut User) -> Result<f64>,
    ) -> Result<()> {
        let pairs = (0..rounds).map(|_| Ok((measure(redis)?, measure(ours)?)));
        let (redis, ours): (Vec<_>, Vec<_>) = pairs.collect::<Result<_>>()?;
        self.0.push((name, [median(redis), median(ours)]));
        Ok(())
    }
}

/// One connection to a store.
struct User {
    protocol: Protocol,
    client: RespClient,
}

impl User {
    fn connect(way: &Way) -> Result<Self> {
        let port = way.ports_for(Page::SPRING).next().context("no Redis port")?;
        Ok(Self { protocol: port.protocol, client: way.connect(port)?.into() })
    }

    /// Sends one pipeline, and waits until two servers have it.
    fn write(&mut self, commands: &[String]) -> Result<()> {
        let wait = (self.protocol == Protocol::Wait(1)).then_some("WAIT 1 0");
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

    fn scan(&mut self, keys: usize) -> Result<f64> {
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
                return Ok(begun.elapsed().as_secs_f64() * 1e3);
            }
        }
    }

    fn flush(&mut self) -> Result<f64> {
        let begun = Instant::now();
        self.write(&["FLUSHDB".to_owned()])?;
        Ok(begun.elapsed().as_secs_f64() * 1e3)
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
