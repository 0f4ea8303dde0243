//! Peers of the first release omit fields, which must count as unknown.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Fleet, alone, previous_binary, wait_for};

/// Method: n5 has a disk and runs the first release, which does not say so. It dies before n6,
/// which has no disk, so the removal of n6 shows that the time of n5 has passed too.
#[test]
#[ignore = "run by tests/run"]
fn a_voter_that_may_have_a_disk_keeps_its_vote() -> Result<()> {
    let _alone = alone();
    let old = previous_binary(FIRST_RELEASE)?.context("the release is not in this checkout")?;
    let fleet = Fleet::new(6)?;
    let join = format!("{} --voters 7", fleet.join(6));
    let on_disk = format!("{join} --data-dir {}", fleet.dir().join("data").display());
    fleet.start_version(&old, 4, &on_disk)?;
    for node in [0, 1, 2, 3, 5] {
        fleet.start(node, &format!("{join} --silent-max 3s"))?;
    }
    fleet.wait_members(&fleet.all(), SOON)?;
    fleet.kill(4)?;
    fleet.kill(5)?;
    let removal = wait_for("a removal", SOON, || {
        let logs: String = (0..4).map(|node| fleet.log(node)).collect();
        Ok(logs.lines().find(|line| line.contains("the others go on")).context("none")?.to_owned())
    })?;
    ensure!(!removal.contains("n5"), "{removal}");
    fleet.start(4, &on_disk)?;
    fleet.wait_ready(4, SOON)?;
    fleet.finish()
}

#[test]
#[ignore = "run by tests/run"]
fn a_node_that_an_old_leader_removes_stays_away() -> Result<()> {
    let _alone = alone();
    let old = previous_binary(FIRST_RELEASE)?.context("the release is not in this checkout")?;
    let fleet = Fleet::new(3)?;
    (0..2).try_for_each(|node| fleet.start_version(&old, node, &fleet.join(3)))?;
    fleet.start(2, &fleet.join(3))?;
    fleet.wait_members(&fleet.all(), SOON)?;
    fleet.member(0, "remove n3")?.check(0, "")?;
    ensure!(fleet.wait_exit(2, SOON)?.success(), "n3 has failed");
    fleet.finish()
}

const FIRST_RELEASE: &str = "90777c0";
const SOON: Duration = Duration::from_secs(40);
