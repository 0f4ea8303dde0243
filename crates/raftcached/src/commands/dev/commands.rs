//! The commands that `dev` prints. Each works when it is pasted into another terminal, in any
//! directory and also where `raftcached` is not in `PATH`.

use std::fmt::{self, Write as _};
use std::path::{Path, PathBuf};

use replication::status::{ClusterStatus, NodeStatus};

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

    fn recover(&self, survivor: &NodeStatus) -> String {
        let NodeStatus { name, admin, .. } = survivor;
        let Self { program, .. } = self;
        format!(
            "{program} member recover --from {name} --cluster {admin} \
             --yes-some-writes-may-be-lost"
        )
    }

    fn start(&self, node: &NodePlan) -> String {
        let words = node.by_hand.iter().map(|text| word(text));
        format!("{} {}", self.program, words.collect::<Vec<_>>().join(" "))
    }

    /// The commands that help without a leader; `None` if `status` has no voter that is alive.
    pub(super) fn without_leader(
        &self,
        nodes: &[NodePlan],
        status: &ClusterStatus,
    ) -> Option<String> {
        let alive = || status.nodes.iter().filter(|node| node.state != "down");
        let voters: Vec<_> = alive().filter(|node| node.voter).collect();
        let survivor = match voters.as_slice() {
            [] => return None,
            [survivor] => survivor,
            [one, ..] => {
                let status = self.status(&one.admin);
                return Some(format!("no leader is elected yet; to look again:\n\n  {status}\n"));
            }
        };
        let name = &survivor.name;
        let mut commands = vec![self.recover(survivor)];
        // A node that was joining the old cluster cannot join the new one before it is restarted.
        commands.extend(alive().filter(|node| !node.voter).map(|node| self.kill(&node.name)));
        let mut text = format!(
            "no quorum: only {name} is left, so reads and writes fail. To continue with the items \
             of {name}:\n\n{}\n",
            indented(commands)
        );
        if self.respawns {
            text.push_str("The other nodes are restarted here, and join again by themselves.\n");
        } else {
            let dead = nodes.iter().filter(|node| node.name != *name);
            text.push_str("Then start the other nodes, each in a terminal of its own:\n\n");
            text.push_str(&indented(dead.map(|node| self.start(node))));
        }
        Some(text)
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
