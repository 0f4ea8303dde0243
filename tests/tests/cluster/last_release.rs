//! The releases that CI needs can be built. CI runs this stage early and on idle CPU time, so that
//! the tests of upgrades need not wait for the compiler.

use std::process::Command;

use anyhow::{Result, ensure};
use cluster_tests::{last_release, previous_binary};

#[test]
#[ignore = "run by tests/run"]
fn the_last_release_builds_and_starts() -> Result<()> {
    build_and_start(last_release())
}

/// An upgrade from this release has a state version to finish.
#[test]
#[ignore = "run by tests/run"]
fn release_0_3_builds_and_starts() -> Result<()> {
    build_and_start("d58cc884")
}

fn build_and_start(release: &str) -> Result<()> {
    let Some(old) = previous_binary(release)? else { return Ok(()) };
    let output = Command::new(old).arg("--version").output()?;
    ensure!(output.status.success() && output.stdout.starts_with(b"raftcached "), "{output:?}");
    Ok(())
}
