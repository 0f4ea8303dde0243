//! Keeps a starting node out of a cluster with nodes from before the last release.
//!
//! 0.4 announces the same protocol as 0.5.0, so only its state version gives it away.

use client::link::Dialer;
use engine::STATE_VERSION_BASE;
use futures_util::future::join_all;
use transport::env::fatal::Fatal;
use transport::pb;

use crate::members::Members;

impl Members {
    /// As [`check_programs`], for the nodes at `addresses`, whose cluster this node is not in yet.
    pub(super) async fn check_programs_at(&self, addresses: &[&str]) -> Result<(), Fatal> {
        let outside = Dialer::of_node(&self.replica.channels).channels();
        let ask = |at| outside.status_at(at, None, Default::default(), outside.timing.call());
        check_programs(join_all(addresses.iter().copied().map(ask)).await.iter().flatten())
    }
}

/// Fails if one of `nodes` is too old. In a cluster whose state is newer than such a node, that
/// node is the one that ends.
pub(crate) fn check_programs<'a>(
    nodes: impl Iterator<Item = &'a pb::StatusReply> + Clone,
) -> Result<(), Fatal> {
    let base = u32::from(STATE_VERSION_BASE);
    let old = nodes.clone().filter(|node| node.state_version < base);
    let names: Vec<_> = old.filter_map(|node| Some(node.member.as_ref()?.name.as_str())).collect();
    if names.is_empty() || nodes.into_iter().any(|node| base <= node.state_in_use) {
        return Ok(());
    }
    Err(Fatal::OldMembers(names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_old_member_of_an_old_state_keeps_a_node_from_starting() {
        let check = |nodes: [(u32, u32); 2]| {
            let node = |((state_version, state_in_use), name): (_, &str)| pb::StatusReply {
                member: Some(pb::Member { name: name.to_owned(), ..Default::default() }),
                state_version,
                state_in_use,
                ..Default::default()
            };
            check_programs(Vec::from_iter(nodes.into_iter().zip(["n1", "n2"]).map(node)).iter())
        };
        assert_eq!(check([(10, 9), (9, 9)]), Err(Fatal::OldMembers("n2".to_owned())));
        assert_eq!(check([(10, 9), (10, 9)]), Ok(()), "an unfinished upgrade to 0.5.0");
        assert_eq!(check([(10, 10), (9, 3)]), Ok(()), "an old node that is being refused");
    }
}
