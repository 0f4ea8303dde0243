//! An agent whose new connections are only slow holds up no drain.

use std::time::Duration;

use anyhow::Result;
use cluster_tests::{Bed, BedOptions, Link, alone, while_clicking};

use crate::stops::STRICT;

/// Method: the agent is 230 ms away, so that a call on a new TLS connection takes 0.7 s.
#[test]
#[ignore = "run by tests/run"]
fn a_strict_drain_is_allowed() -> Result<()> {
    let _alone = alone();
    let server = "--detect-slow-nodes=false".to_owned();
    // At this distance, finding the next leader and connecting to it takes most of 2 s.
    let agent = "--operation-budget 6000".to_owned();
    let options = BedOptions { has_disks: true, server, agent, ..BedOptions::default() };
    let Some(bed) = Bed::start_if_possible(&options)? else { return Ok(()) };
    bed.hosts.set_link(bed.host_of(0), Link { delay: Duration::from_millis(115), ..Link::LAN })?;
    let leader = bed.nodes.leader(0)?;
    while_clicking([bed.client(0)?], || bed.nodes.drain(leader, STRICT)?.check(0, "stopped"))?;
    bed.finish()
}
