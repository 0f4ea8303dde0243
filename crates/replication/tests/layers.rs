//! The folders of `src` are layers, and each file uses only folders below its own.
//!
//! So a reader can follow a request from folder to folder without going back, and a folder can be
//! understood without those above it.

use std::fs;
use std::io;
use std::path::Path;

/// The crates whose folders are layers. Between crates, the manifests keep the order.
const CRATES: &[&str] = &["replication", "client", "consensus", "transport"];

/// The layers, from the top down. The `lib.rs` of its crate describes each of them.
const LAYERS: [&str; 23] = [
    "node", "service", "status", "duties", "resize", "recover", "facts", "members", "words",
    "lead", "agent", "route", "link", "dispatch", "read", "write", "raft", "apply", "forward",
    "peer", "time", "timing", "env",
];

/// The files above `status` that use it. They only pass it on to operators.
const PRESENTERS: [&str; 2] = ["node/report.rs", "service/cluster/status.rs"];

/// The only folder that may name openraft, so that an upgrade of openraft touches one folder.
const OPENRAFT: &str = "raft";

/// A source file, as `folder/file.rs`, and its code without comments and tests.
struct Source {
    path: String,
    code: String,
}

impl Source {
    /// The folder that the file belongs to: `read/barrier.rs` and `read.rs` belong to `read`.
    fn layer(&self) -> &str {
        let end = self.path.find(['/', '.']).unwrap_or(self.path.len());
        &self.path[..end]
    }

    /// Whether the code uses anything of the module `name` of the crate.
    fn uses(&self, name: &str) -> bool {
        let path = format!("crate::{name}");
        let is_whole = |rest: &str| !rest.starts_with(|c: char| c.is_alphanumeric() || c == '_');
        self.code.split(&path).skip(1).any(is_whole)
    }
}

fn read_sources(folder: &Path, prefix: &str, sources: &mut Vec<Source>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let path = format!("{prefix}{}", entry.file_name().to_string_lossy());
        if entry.file_type()?.is_dir() {
            read_sources(&entry.path(), &format!("{path}/"), sources)?;
        } else if path.ends_with(".rs") {
            let text = fs::read_to_string(entry.path())?;
            let text = text.split("mod tests {").next().unwrap_or_default();
            let lines = text.lines().filter(|line| !line.trim_start().starts_with("//"));
            sources.push(Source { path, code: lines.collect::<Vec<_>>().join("\n") });
        }
    }
    Ok(())
}

fn sources() -> io::Result<Vec<Source>> {
    let mut sources = Vec::new();
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    for name in CRATES {
        read_sources(&crates.join(name).join("src"), "", &mut sources)?;
    }
    let is_tests = |path: &str| path.ends_with("/tests.rs") || path.ends_with("/testing.rs");
    sources.retain(|source| LAYERS.contains(&source.layer()) && !is_tests(&source.path));
    assert!(LAYERS.len() < sources.len(), "the sources are not where this test looks for them");
    Ok(sources)
}

#[test]
fn a_folder_uses_only_folders_below_it() -> io::Result<()> {
    let mut upwards = Vec::new();
    for source in sources()? {
        let above = LAYERS.iter().take_while(|layer| **layer != source.layer());
        for layer in above.filter(|layer| source.uses(layer)) {
            upwards.push(format!("{} uses {layer}", source.path));
        }
    }
    assert!(upwards.is_empty(), "{upwards:#?}");
    Ok(())
}

#[test]
fn nothing_that_decides_uses_the_status() -> io::Result<()> {
    let mut sources = sources()?;
    sources.retain(|source| source.layer() != "status" && source.uses("status"));
    let mut users: Vec<_> = sources.iter().map(|source| source.path.as_str()).collect();
    users.sort_unstable();
    assert_eq!(users, PRESENTERS);
    Ok(())
}

#[test]
fn one_folder_names_openraft() -> io::Result<()> {
    let sources = sources()?;
    let named = sources.iter().filter(|source| source.code.contains("openraft"));
    let outside = named.filter(|source| source.layer() != OPENRAFT);
    let outside: Vec<_> = outside.map(|source| &source.path).collect();
    assert!(outside.is_empty(), "{outside:#?}");
    Ok(())
}
