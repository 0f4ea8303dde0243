//! The commands that `dev` prints. Each works when it is pasted into another terminal, in any
//! directory and also where `raftcached` is not in `PATH`.

use std::fmt::{self, Write as _};
use std::path::{Path, PathBuf};

use super::NodePlan;

/// The parts that all printed commands share.
#[derive(Debug)]
pub(super) struct Commands {
    /// The path of the running program, quoted for a shell.
    program: String,
    /// Directory of the nodes' logs and process ids.
    dir: PathBuf,
    /// Whether dead nodes are restarted.
    respawns: bool,
}

impl Commands {
    pub(super) fn new(program: &Path, dir: &Path, respawns: bool) -> Self {
        // The path is absolute, because the user's other terminal may be in another directory.
        Self { program: word(&program.to_string_lossy()), dir: dir.to_owned(), respawns }
    }

    pub(super) fn status(&self, admin: impl fmt::Display) -> String {
        format!("{} status --cluster {admin}", self.program)
    }

    pub(super) fn kill(&self, node: &str) -> String {
        format!("kill -9 $(cat {})", word(&self.dir.join(node).join("pid").to_string_lossy()))
    }

    fn start(&self, node: &NodePlan) -> String {
        let words = node.by_hand.iter().map(|text| word(text));
        format!("{} {}", self.program, words.collect::<Vec<_>>().join(" "))
    }

    /// Says what helps while no node leads, and the `dead` ones do not answer.
    pub(super) fn without_leader(&self, nodes: &[NodePlan], dead: &[&NodePlan]) -> String {
        let alive = nodes.iter().find(|node| dead.iter().all(|dead| dead.name != node.name));
        if let Some(node) = alive.filter(|_| 2 * dead.len() < nodes.len()) {
            let status = self.status(&node.admin);
            return format!("no leader is elected yet; to look again:\n\n  {status}\n");
        }
        let state =
            "no quorum: reads and writes fail until two nodes run. The items are safe on disk.";
        if self.respawns {
            return state.to_owned();
        }
        let starts = indented(dead.iter().map(|node| self.start(node)));
        format!("{state}\nStart the dead nodes, each in a terminal of its own:\n\n{starts}")
    }
}

fn indented(lines: impl IntoIterator<Item = String>) -> String {
    lines.into_iter().fold(String::new(), |mut text, line| {
        // Writing to a string does not fail.
        let _ = writeln!(text, "  {line}");
        text
    })
}

/// Quotes `text` for a shell, if needed.
fn word(text: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:,=@%+".contains(&byte);
    if !text.is_empty() && text.bytes().all(plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_one_word_of_a_shell() {
        let cases = [
            ("/usr/bin/raftcached", "/usr/bin/raftcached"),
            ("/a/my build/raftcached", "'/a/my build/raftcached'"),
            ("/it's/raftcached", r"'/it'\''s/raftcached'"),
        ];
        for (path, want) in cases {
            assert_eq!(word(path), want, "case: {path}");
        }
    }
}
