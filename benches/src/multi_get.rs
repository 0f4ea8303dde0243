//! Part `multi-get`: the round trips of a large `get` through an agent, and from memcached. The
//! round trip is so long that the time counts the waits, even on a busy machine.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::{Bed, Link, TextClient};
use serde::Serialize;

use crate::interrupt;
use crate::options::Options;
use crate::pages::page::Page;
use crate::pages::rivals::Rival;
use crate::pages::stores::{Deployment, Durability, Way};
use crate::summary::Spread;

#[derive(Debug, Default, Serialize)]
pub(crate) struct MultiGets(Vec<Row>);

#[derive(Debug, Serialize)]
struct Row {
    key_count: usize,
    value_len: usize,
    way: &'static str,
    round_trips: Vec<f64>,
}

/// Measures each size on each system. The table is empty without root.
///
/// # Errors
///
/// If a process does not start or ends, or a value is missing.
pub(crate) fn run(options: &Options) -> Result<MultiGets> {
    let mut table = MultiGets::default();
    if !Bed::is_possible() {
        return Ok(table);
    }
    let start = |build| Deployment::start_apart(ROUND_TRIP, &build, Durability::Fsync, 1, "");
    let ours = options.builds()?.into_iter().map(start).collect::<Result<Vec<_>>>()?;
    let (memcached, link) = (Rival::memcached(options)?, Link::with_round_trip(ROUND_TRIP));
    (0..2).try_for_each(|host| memcached.way.hosts.set_link(host, link))?;
    for (key_count, value_len) in SIZES {
        for way in ours.iter().map(|it| &it.way).chain([&memcached.way]) {
            let round_trips = measure(way, key_count, value_len).context(way.name)?;
            table.0.push(Row { key_count, value_len, way: way.name, round_trips });
        }
    }
    ours.into_iter().try_for_each(Deployment::finish)?;
    Ok(table)
}

fn measure(way: &Way, key_count: usize, value_len: usize) -> Result<Vec<f64>> {
    let port = way.ports_for(Page::RAILS).next().context("no text port")?;
    let mut client = TextClient::from(way.connect(port)?);
    let keys: Vec<_> = (0..key_count).map(|number| format!("key:{number}")).collect();
    client.store_sessions(&keys, value_len)?;
    let keys: Vec<_> = keys.iter().map(String::as_str).collect();
    let get = |_| {
        interrupt::check()?;
        let begun = Instant::now();
        let items = client.get_many(&keys)?;
        let round_trips = begun.elapsed().div_duration_f64(ROUND_TRIP);
        let found = items.values().filter(|item| item.value.len() == value_len).count();
        ensure!(found == key_count, "{found} of {key_count} values were found");
        Ok(round_trips)
    };
    (0..GET_COUNT).map(get).collect()
}

impl fmt::Display for MultiGets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:21}  keys  bytes  round trips", "multi-get")?;
        self.0.iter().try_for_each(|Row { key_count, value_len, way, round_trips }| {
            let round_trips = Spread::of(round_trips, |it| *it);
            writeln!(f, "{way:21} {key_count:5} {value_len:6}  {round_trips:.1}")
        })
    }
}

/// Numbers of keys, and the bytes of each value.
const SIZES: [(usize, usize); 4] = [(100, 700), (1000, 100), (100, 4000), (200, 4000)];
const GET_COUNT: usize = 11;
const ROUND_TRIP: Duration = Duration::from_millis(20);
