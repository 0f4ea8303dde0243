//! The limits that follow from the options of all voters, and how two shards differ in theirs.
//!
//! The same limits hold under every leader: a leader that was started without `-m` must not evict
//! items that fit into the memory that the others were given.

use std::collections::{BTreeMap, BTreeSet};

use canary::Canary;
use client::link::survey::Survey;
use engine::{Reserves, Settings};
use transport::pb;

use crate::facts::NodeFacts;
use crate::members::heard::MemberStatus;
use crate::words::prefix_text;

impl NodeFacts {
    /// The limits that the cluster should have now, by what `members` say.
    pub(crate) fn agreed(&self, members: &[MemberStatus]) -> Settings {
        if Canary::LimitOfLeader.is_planted() {
            return self.options.settings;
        }
        let now = self.members.replica.reader.settings();
        agree(now, &self.of_voters(members, |voter| voter.limits(now)))
    }

    /// This node's limits, with the cluster's in place of those that it follows.
    pub(crate) fn own_limits(&self) -> pb::Limits {
        let (own, unset) = (self.options.settings, self.options.unset);
        let limits = pb::Limits {
            follows_memory_limit: unset.memory_limit,
            follows_item_len_max: unset.item_len_max,
            ..own.into()
        };
        let Settings { memory_limit, item_len_max, .. } =
            following(limits, self.members.replica.reader.settings());
        pb::Limits { memory_limit, item_len_max, ..limits }
    }

    /// An option of each voter; `None` for a voter whose options are not known.
    pub(super) fn of_voters<T>(
        &self,
        members: &[MemberStatus],
        option: impl Fn(&MemberStatus) -> Option<T>,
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

impl MemberStatus {
    /// The limits that the member asks for in a cluster that has those of `now`; `None` if it is
    /// down.
    pub(crate) fn limits(&self, now: Settings) -> Option<Settings> {
        Some(following(self.reply()?.started_with?, now))
    }
}

/// A limit that a node was not given is the default, or the cluster's if that is higher. The node's
/// own figure does not count then, because it may be from an old part of the log.
fn following(limits: pb::Limits, now: Settings) -> Settings {
    let (mut own, default) = (Settings::from(limits), Settings::default());
    if limits.follows_memory_limit {
        own.memory_limit = default.memory_limit.max(now.memory_limit);
    }
    if limits.follows_item_len_max {
        own.item_len_max = default.item_len_max.max(now.item_len_max).min(own.memory_limit / 2);
    }
    own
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
    // The reverse is accepted, because a reserve on the new shard takes nothing away.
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

    #[test]
    fn an_unset_limit_keeps_the_higher_one_of_the_cluster() {
        let (default, stored) = (Settings::default(), started(256, true, 4 << 20));
        let unset = |settings: Settings, follows_memory_limit| pb::Limits {
            follows_memory_limit,
            follows_item_len_max: true,
            ..settings.into()
        };
        assert_eq!(following(unset(default, true), stored), stored);
        assert_eq!(following(unset(stored, true), started(8, true, 1024)), default);
        assert_eq!(
            following(unset(started(2, true, 1 << 20), false), stored),
            started(2, true, 1 << 20)
        );
        assert_eq!(following(default.into(), stored), default);
    }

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
