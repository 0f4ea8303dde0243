//! Options with which a restart could lead to false misses, although all is well now.

use transport::pb;

/// A warning, if a member would begin a second cluster when the others cannot reach it.
pub(crate) fn of_forming<'a>(nodes: impl Iterator<Item = &'a pb::StatusReply>) -> Option<String> {
    let names = names(nodes.filter(|node| node.forms_alone))?;
    Some(format!(
        "If {names} restarted out of the others' reach, it would serve an empty cluster: list all \
         nodes in its --join."
    ))
}

/// A warning, if these nodes of a shard could all restart empty and then claim every key.
pub(crate) fn of_forgetting<'a>(
    nodes: impl Iterator<Item = &'a pb::StatusReply>,
) -> Option<String> {
    let nodes: Vec<_> = nodes.collect();
    let has_disk = nodes.iter().any(|node| node.on_disk);
    let names = names(nodes.into_iter().filter(|node| node.forgets_map && !has_disk))?;
    Some(format!(
        "If all nodes of this shard restarted out of the other shards' reach, they would report \
         misses for every key: give {names} --wait-for-map."
    ))
}

fn names<'a>(nodes: impl Iterator<Item = &'a pb::StatusReply>) -> Option<String> {
    let names: Vec<_> =
        nodes.filter_map(|node| Some(node.member.as_ref()?.name.as_str())).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A letter for each node: it has a disk, waits for the map, or forgets it.
    fn nodes(letters: &str) -> Vec<pb::StatusReply> {
        let node = |(letter, number)| pb::StatusReply {
            member: Some(pb::Member { name: format!("n{number}"), ..Default::default() }),
            on_disk: letter == 'd',
            forgets_map: letter == 'f',
            ..Default::default()
        };
        letters.chars().zip(1..).map(node).collect()
    }

    #[test]
    fn one_disk_keeps_the_map_but_one_waiting_node_does_not() {
        let cases = [("fff", "n1, n2, n3"), ("wwf", "n3"), ("www", ""), ("dff", "")];
        for (letters, want) in cases {
            let warning = of_forgetting(nodes(letters).iter());
            let named = warning.as_deref().and_then(|it| it.split_once("give ")).map(|it| it.1);
            assert_eq!(named.unwrap_or_default().trim_end_matches(" --wait-for-map."), want);
        }
    }
}
