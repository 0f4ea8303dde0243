//! The limits that follow from the options of all voters, and how two shards differ in theirs.
//!
//! The same limits hold under every leader: a leader that was started without `-m` must not evict
//! items that fit into the memory that the others were given.

use std::collections::{BTreeMap, BTreeSet};

use canary::Canary;
use client::link::survey::Survey;
use engine::{Reserves, Settings};

use crate::facts::NodeFacts;
use crate::members::heard::MemberStatus;
use crate::words::prefix_text;

impl NodeFacts {
    /// The limits that the cluster should have now, by what `members` say.
    pub(crate) fn agreed(&self, members: &[MemberStatus]) -> Settings {
        if Canary::LimitOfLeader.is_planted() {
            return self.options.settings;
        }
        agree(
            self.members.replica.reader.settings(),
            &self.of_voters(members, MemberStatus::started_with),
        )
    }

    /// An option of each voter; `None` for a voter whose options are not known.
    pub(super) fn of_voters<T>(
        &self,
        members: &[MemberStatus],
        option: fn(&MemberStatus) -> Option<T>,
    ) -> Vec<Option<T>> {
        let voters = members.iter().filter(|member| member.voter);
        let mut options: Vec<_> = voters.map(option).collect();
        if options.len().is_multiple_of(2) && self.members.replica.reader.stats().items != 0 {
            // An even number suggests an absent voter: a node without a data directory gives up its
            // vote when it stops, and comes back.
            options.push(None);
        }
        options
    }
}

/// The largest limits of all voters, and eviction only if all allow it. A voter whose options are
/// not known counts as if it had the limits of `now`, so that no item is lost because a node is
/// down.
fn agree(now: Settings, voters: &[Option<Settings>]) -> Settings {
    let voters = voters.iter().map(|options| options.unwrap_or(now));
    let both = |one: Settings, other: Settings| Settings {
        memory_limit: one.memory_limit.max(other.memory_limit),
        evict: one.evict && other.evict,
        item_len_max: one.item_len_max.max(other.item_len_max),
    };
    voters.reduce(both).unwrap_or(now)
}

/// The options in which `cluster` differs from `other` so that clients can notice it, if any.
pub(crate) fn disagreement(cluster: &Survey, other: &Survey) -> Option<String> {
    let (own, others) = (visible_options(cluster), visible_options(other));
    let spell = |values: &BTreeSet<String>| Vec::from_iter(values.iter().cloned()).join(" and ");
    let differences = own.iter().filter_map(|(place, own)| {
        let others = others.get(place).filter(|others| *others != own)?;
        Some(format!("{} instead of {}", spell(own), spell(others)))
    });
    // The reverse is accepted, because the package enables the reserve on new machines only.
    let reserves_sessions = |it: &Survey| it.nodes().any(|node| node.session_percent() != 0);
    let unprotects = reserves_sessions(other) && !reserves_sessions(cluster);
    let differences = differences.chain(unprotects.then(|| "no --session-reserve".to_owned()));
    Some(differences.collect::<Vec<_>>().join("; ")).filter(|all| !all.is_empty())
}

/// The values that the nodes of a cluster report for each option but `-m`, by the option's place.
fn visible_options(cluster: &Survey) -> BTreeMap<usize, BTreeSet<String>> {
    let mut options = BTreeMap::<_, BTreeSet<_>>::new();
    for node in cluster.nodes() {
        let Some(settings) = node.started_with.map(Settings::from) else { continue };
        let limits = OPTIONS.iter().skip(1).map(|(_, spell)| spell(&settings));
        let reserves = Reserves::decode(&node.reserves).unwrap_or_default();
        let prefixes =
            reserves.iter().map(|(prefix, _)| format!("--reserve {}", prefix_text(prefix)));
        let prefixes = prefixes.reduce(|all, next| format!("{all} {next}"));
        let values = limits.chain([prefixes.unwrap_or_else(|| "no --reserve".to_owned())]);
        // `watch` shows the events of one endpoint, so shards need not agree on `-W`.
        let of_clients = node.client_options.iter().filter(|option| !option.ends_with("-W"));
        for (place, value) in values.chain(of_clients.cloned()).enumerate() {
            options.entry(place).or_default().insert(value);
        }
    }
    options
}

/// Writes an option as it is typed.
pub(crate) type FormatOption = fn(&Settings) -> String;

/// The options that [`Settings`] holds.
pub(crate) const OPTIONS: [(&str, FormatOption); 3] = [
    ("-m", |settings| format!("-m {}", settings.memory_limit >> 20)),
    ("-M", |settings| if settings.evict { "no -M" } else { "-M" }.to_owned()),
    ("-I", |settings| format!("-I {}", settings.item_len_max)),
];

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) const fn started(mebibytes: u64, evict: bool, item_len_max: u64) -> Settings {
        Settings { memory_limit: mebibytes << 20, evict, item_len_max }
    }

    pub(crate) const LARGE: Settings = started(256, true, 2048);
    pub(crate) const SMALL: Settings = started(64, true, 1024);

    /// A leader that was started without `-m` must not make the cluster evict items.
    #[test]
    fn limits_fall_only_when_all_voters_have_the_lower_ones() {
        let strict = started(64, false, 1024);
        let cases = [
            ("one has less", LARGE, vec![Some(LARGE), Some(SMALL), Some(LARGE)], LARGE),
            ("one has more", SMALL, vec![Some(LARGE), Some(SMALL), Some(SMALL)], LARGE),
            ("all have less", LARGE, vec![Some(SMALL); 3], SMALL),
            ("one is not known", LARGE, vec![Some(SMALL), None, Some(SMALL)], LARGE),
            ("one forbids to evict", SMALL, vec![Some(SMALL), Some(strict)], strict),
            ("it is down", strict, vec![Some(SMALL), None], strict),
            ("it allows it now", strict, vec![Some(SMALL), Some(SMALL)], SMALL),
        ];
        for (name, now, voters, want) in cases {
            assert_eq!(agree(now, &voters), want, "case: {name}");
        }
    }
}
