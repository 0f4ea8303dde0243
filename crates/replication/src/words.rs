//! Figures and names as messages to operators spell them.

use engine::{ALL_PPM, Gap};
use transport::peer::member::Member;

/// Stands for the prefix of the session reserve. No [`prefix_text`] has a space.
pub(crate) const SESSION_KEYS: &str = "session keys";

/// A prefix in printable ASCII that needs no quoting in a list or a metric label. Other bytes are
/// percent-encoded.
pub fn prefix_text(prefix: &[u8]) -> String {
    let spell = |byte: &u8| {
        let is_plain = byte.is_ascii_graphic() && !br#"%,;"\"#.contains(byte);
        if is_plain { char::from(*byte).to_string() } else { format!("%{byte:02X}") }
    };
    prefix.iter().map(spell).collect()
}

/// Returns `ppm` millionths of `all`.
pub(crate) fn part_of(all: u64, ppm: u64) -> u64 {
    u64::try_from(u128::from(all) * u128::from(ppm) / u128::from(ALL_PPM)).unwrap_or(all)
}

/// Formats millionths as a percentage.
pub fn percent(ppm: u64) -> String {
    format!("{:.1} %", ppm as f64 * 100.0 / ALL_PPM as f64)
}

pub(crate) fn mebibytes(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}

/// The event at which a history begins.
pub(crate) fn gap_text(gap: Gap) -> &'static str {
    match gap {
        Gap::Formed => "the cluster was formed",
        Gap::Snapshot => "a node restarted or caught up from a snapshot",
        Gap::Recovered => "the cluster was recovered from one node",
        Gap::Moved => "keys were assigned to this shard",
        Gap::Resized => "the memory limit changed",
        Gap::Overflow => "earlier removals no longer fit",
    }
}

/// The command line that sends `subcommand` to `node`, also on a machine with several clusters.
pub(crate) fn command(node: &Member, subcommand: &str) -> String {
    // For the subcommands of `shard`, `--cluster` names peer addresses.
    let option = if subcommand.starts_with("member ") { "--cluster" } else { "--admin" };
    format!("raftcached {subcommand} {option} {}", node.admin)
}

/// As [`command`], with the user and the place from which every node takes changes. `sudo` would
/// fail in a container. The command follows a colon, and must end its sentence or precede a
/// semicolon: by these marks, `status` and the console keep it in one piece.
pub(crate) fn command_on(node: &Member, subcommand: &str) -> String {
    format!("as root on the machine of {}: {}", node.name, command(node, subcommand))
}

/// The first of `names`, and the number of the others.
pub(crate) fn some_of(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((first, [_, rest @ ..])) => {
            format!("{} and {} more", first.join(", "), 1 + rest.len())
        }
        Some((_, [])) | None => names.join(", "),
    }
}

const NAMES_MAX: usize = 8;
