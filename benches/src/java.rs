//! Hazelcast and Infinispan: caches with two copies and an endpoint for memcached's clients, which
//! run in Java and come from Maven.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use load::{Dialect, Operation, Work};

use crate::cluster::{Cluster, System};
use crate::contest::{Side, Turns, VALUE_LEN, contest};

/// The program and its libraries, which run both systems.
#[derive(Debug)]
pub(crate) struct Java {
    directory: PathBuf,
}

impl Java {
    /// Fetches the libraries; none if Java or Maven is not installed, or Maven does not find them.
    ///
    /// # Errors
    ///
    /// If `directory` cannot be written to.
    pub(crate) fn fetch(directory: &Path) -> anyhow::Result<Option<Self>> {
        let directory = directory.join("java");
        fs::create_dir(&directory).context("creating a directory for Java")?;
        fs::write(directory.join("pom.xml"), POM).context("writing pom.xml")?;
        fs::write(directory.join("Rival.java"), PROGRAM).context("writing Rival.java")?;
        let mut maven = Command::new("mvn");
        maven.args(["--quiet", "--batch-mode", "dependency:copy-dependencies"]);
        maven.args(["-DincludeScope=runtime", "-DoutputDirectory=lib"]);
        let fetched = maven.current_dir(&directory).status().is_ok_and(|status| status.success());
        if !fetched || Command::new("java").arg("-version").output().is_err() {
            eprintln!("Hazelcast and Infinispan left out: they need java and mvn");
            return Ok(None);
        }
        Ok(Some(Self { directory }))
    }

    /// Starts three members, stores all items, and warms up the JIT compiler.
    ///
    /// # Errors
    ///
    /// If a member does not start.
    pub(crate) fn start(&self, system: System) -> anyhow::Result<Side> {
        let cluster = Cluster::start_java(system, &self.directory)?;
        let side = Side::fill(cluster, VALUE_LEN, Dialect::Text)?;
        let warm = side.leader(system.name())?;
        for operation in [Operation::Set, Operation::Get] {
            let turns = Turns { count: 0, length: WARM_UP };
            contest(&[&warm], Work::only(operation, 50, 1), turns)?;
        }
        Ok(side)
    }
}

const POM: &str = include_str!("../rivals/pom.xml");
const PROGRAM: &str = include_str!("../rivals/Rival.java");
const WARM_UP: Duration = Duration::from_secs(15);
