//! SIGTERM is not a failure: leadership moves first, then the node drains and exits.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Figures, Undisturbed, Writers, count};
use nix::sys::signal::Signal;

/// Method: open-loop writers use all nodes. In each round the leader gets SIGTERM, must exit with
/// status 0, and is restarted. Its log must say that leadership was transferred.
#[test]
#[ignore = "run by tests/run"]
fn sigterm_moves_the_leader_first() -> Result<()> {
    let rounds = count("ROUNDS", 10, 3);
    let cluster = Cluster::start(3)?;
    let writers = Writers::new(cluster.client_ports());
    let (pauses, exits) = writers.during("w", || terminate_leaders(&cluster, rounds, &writers))?;
    println!("longest write around SIGTERM: {pauses}");
    println!("SIGTERM to exit:              {exits}");
    println!("unknown, through the leaving nodes: {}", writers.journal.unknown());
    writers.verify()?;
    cluster.finish()
}

fn terminate_leaders(
    cluster: &Cluster,
    rounds: u64,
    writers: &Writers,
) -> Result<(Figures, Figures)> {
    let Writers { journal, liveness, .. } = writers;
    let (mut pauses, mut exits) = <(Figures, Figures)>::default();
    for _ in 0..rounds {
        let steady = Undisturbed::now();
        let leader = cluster.leader()?;
        writers.wait_more(50)?;
        journal.take_longest();
        let logged = cluster.log(leader).len();
        liveness.down(leader);
        let asked_at = Instant::now();
        cluster.signal(leader, Signal::SIGTERM)?;
        let status = cluster.wait_exit(leader, Duration::from_secs(10))?;
        exits.push(asked_at.elapsed());
        ensure!(status.code() == Some(0), "{} ended with {status}", cluster.name(leader));
        let said = cluster.log(leader).split_off(logged);
        if !said.contains("this node is not the leader any more") {
            steady.excuse(&format!("no transfer in {said:?}"))?;
        }
        writers.wait_more(50)?;
        pauses.push(journal.take_longest());
        cluster.restart(leader)?;
        cluster.wait_ready(leader, Duration::from_secs(30))?;
        liveness.up(leader);
        cluster.wait_healthy(Duration::from_secs(30))?;
        writers.violations.check()?;
    }
    Ok((pauses, exits))
}
