//! The operator's commands show what is down, and say which address they need.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{Agent, Fleet, Process, binary, wait_for};

#[test]
#[ignore = "run by tests/run"]
fn leadership_moves_and_a_wrong_port_is_explained() -> Result<()> {
    let fleet = formed()?;
    let next = (fleet.leader(0)? + 1) % 3;
    let name = fleet.name(next);
    fleet.member(0, &format!("move-leader {name}"))?.check(0, &format!("{name} leads"))?;
    ensure!(fleet.leader(0)? == next);
    fleet.member(0, "move-leader -o json")?.check(0, r#"{"leader":"n"#)?;
    fleet.member(0, "move-leader nobody")?.check(4, "nobody")?;
    fleet.member(0, "move-leader a&b")?.check(2, "not the name of a node")?;

    for command in ["status", "top --once", "member list", "member move-leader", "health", "drain"]
    {
        let said = fleet.run(&format!("{command} --admin {}", fleet.peer(0)))?;
        said.check(1, "with its admin address, by default 127.0.0.1:31211")?;
        ensure!(!said.text.contains("Start a node"), "{}", said.text);
    }
    fleet.finish()
}

#[test]
#[ignore = "run by tests/run"]
fn a_pipe_gets_all_columns_however_long_the_names_are() -> Result<()> {
    let (fleet, name) = (Fleet::new(1)?, "n".repeat(60));
    fleet.start(0, &format!("{} --advertise-client {name}:11211", fleet.join(1)))?;
    fleet.wait_ready(0, SOON)?;
    let _agent = Agent::start(&fleet.peers(1), fleet.dir(), &format!("--name a{name}"))?;
    let run = |words| fleet.run(&format!("{words} --cluster 127.0.0.1:{}", fleet.admin_port(0)));
    wait_for("the agent's report", SOON, || run("status")?.check(0, &format!("a{name}")))?;
    for (command, last_columns) in
        [("status", ["storage\n", "listens on\n"]), ("top --once", ["behind\n", "address\n"])]
    {
        let said = run(command)?;
        last_columns.into_iter().try_for_each(|column| said.check(0, column))?;
    }
    fleet.finish()
}

#[test]
#[ignore = "run by tests/run"]
fn top_outlives_its_node_and_keeps_it_in_view() -> Result<()> {
    let fleet = formed()?;
    let command = format!("{} top --admin 127.0.0.1:{}", binary()?.display(), fleet.admin_port(0));
    let top = Process::start(&command, &fleet.dir().join("top.log"))?;
    let shows = |text: &str| {
        wait_for(text, SOON, || {
            let output = top.output()?;
            ensure!(output.contains(text), "{output}");
            Ok(())
        })
    };
    shows("OK: 3 voters")?;
    fleet.kill(0)?;
    shows("DEGRADED: n1 is down")?;
    fleet.member(1, "move-leader n1")?.check(4, "n1 is down")?;
    shows("\nn1: down for ")?;
    let status = fleet.run(&format!("status --admin 127.0.0.1:{}", fleet.admin_port(1)))?;
    status.check(1, " s: connection refused\n")?;
    ensure!(status.text.lines().all(|line| line.len() <= 80), "{}", status.text);
    fleet.finish()
}

fn formed() -> Result<Fleet> {
    let fleet = Fleet::new(3)?;
    fleet.form(3)?;
    Ok(fleet)
}

const SOON: Duration = Duration::from_secs(20);
