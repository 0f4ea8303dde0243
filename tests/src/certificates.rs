//! The certificates of a cluster, made as an operator makes them.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::binary;
use crate::hosts::run;

/// A CA and the certificates that it has signed, in one directory.
#[derive(Debug)]
pub struct Certificates {
    binary: PathBuf,
    dir: PathBuf,
}

impl Certificates {
    /// Makes a CA in `dir`.
    ///
    /// # Errors
    ///
    /// When `raftcached cert init` fails.
    pub fn init(dir: &Path) -> Result<Self> {
        Self::init_as(&binary()?, dir)
    }

    /// As [`Self::init`], with another binary than the one under test.
    ///
    /// # Errors
    ///
    /// When `raftcached cert init` fails.
    pub fn init_as(binary: &Path, dir: &Path) -> Result<Self> {
        let certificates = Self { binary: binary.to_owned(), dir: dir.to_owned() };
        certificates.run(&["init"])?;
        Ok(certificates)
    }

    /// Makes the certificate of a node.
    ///
    /// # Errors
    ///
    /// When `raftcached cert issue` fails.
    pub fn issue(&self, node: &str) -> Result<()> {
        self.issue_for(node, "localhost,127.0.0.1")
    }

    /// Makes the certificate of a node for these hosts, separated by commas.
    ///
    /// # Errors
    ///
    /// When `raftcached cert issue` fails.
    pub fn issue_for(&self, node: &str, hosts: &str) -> Result<()> {
        self.run(&["issue", node, "--host", hosts])
    }

    /// Makes the certificate of an agent.
    ///
    /// # Errors
    ///
    /// When `raftcached cert issue` fails.
    pub fn issue_to_agent(&self, agent: &str) -> Result<()> {
        self.run(&["issue", "--agent", agent])
    }

    /// The path of a node's certificate (`crt`) or key (`key`). The CA's files have the name `ca`.
    pub fn path(&self, node: &str, extension: &str) -> PathBuf {
        self.dir.join(format!("{node}.{extension}"))
    }

    /// The `--peer-*` options that give a node or an agent the CA, its certificate and its key.
    pub fn options(&self, name: &str) -> String {
        let [ca, certificate, key] =
            [("ca", "crt"), (name, "crt"), (name, "key")].map(|(name, kind)| self.path(name, kind));
        format!(
            "--peer-ca {} --peer-cert {} --peer-key {}",
            ca.display(),
            certificate.display(),
            key.display()
        )
    }

    fn run(&self, words: &[&str]) -> Result<()> {
        run(Command::new(&self.binary).arg("cert").args(words).arg("--dir").arg(&self.dir))
    }
}
