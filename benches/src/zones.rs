//! Part `zones`: the PHP page with the leader in the application's zone, and elsewhere.

use std::fmt;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{Bed, Link, wait_for};
use serde::Serialize;

use crate::options::Options;
use crate::pages::crowd::{Crowd, Latency};
use crate::pages::page::Page;
use crate::pages::stores::{Deployment, Durability, OURS, ROUND_TRIP};
use crate::summary::median;

/// The rounds with a leader nearby, and with one in another zone.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Zones([Vec<Latency>; 2]);

/// The application is in the zone of n1. One cluster prefers that node, and n2 leads the other.
///
/// # Errors
///
/// If a process does not start or ends, a reply is wrong, or another node leads.
pub(crate) fn run(options: &Options) -> Result<Zones> {
    let mut zones = Zones::default();
    if !Bed::is_possible() {
        return Ok(zones);
    }
    let all = [start(options, "--leader-priority 1")?, start(options, "")?];
    let [near, far] = all.each_ref().map(|it| &it.bed.nodes);
    far.move_leader(0, 1)?;
    let check_leaders = || {
        let leaders = [near.leader(0)?, far.leader(0)?];
        ensure!(leaders == [0, 1], "the leaders are the nodes {leaders:?}");
        Ok(())
    };
    wait_for("the preferred leader", Duration::from_secs(120), check_leaders)?;
    for round in 0..options.rounds {
        for (deployment, rounds) in all.iter().zip(&mut zones.0) {
            let crowd = Crowd::new(Page::PHP, options.rate, round);
            rounds.push(crowd.measure(&deployment.way, options.rounds().length)?);
        }
    }
    check_leaders()?;
    all.into_iter().try_for_each(Deployment::finish)?;
    Ok(zones)
}

fn start(options: &Options, first: &str) -> Result<Deployment> {
    let build = (OURS, options.raftcached_path()?);
    let deployment = Deployment::start(&build, Durability::Fsync, 1, first)?;
    // A round trip between two hosts is the mean of those of their links.
    deployment.set_links(Link::with_round_trip(2 * ROUND_TRIP - WITHIN_ZONE))?;
    for host in [0, deployment.bed.host_of(0)] {
        deployment.bed.hosts.set_link(host, Link::with_round_trip(WITHIN_ZONE))?;
    }
    Ok(deployment)
}

impl fmt::Display for Zones {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "zones: PHP page, ms   leader nearby  elsewhere      x")?;
        let mut line = |name: &str, figure: fn(&Latency) -> f64| {
            let [near, far] = self.0.each_ref().map(|it| median(it.iter().map(figure).collect()));
            writeln!(f, "{name:21} {near:13.2} {far:10.2} {:6.2}", near / far)
        };
        line("p50", |it| it.p50_ms)?;
        line("p99", |it| it.p99_ms)
    }
}

const WITHIN_ZONE: Duration = Duration::from_micros(100);
