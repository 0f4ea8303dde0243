//! The one ranking of the voters that could lead next. No clock, no I/O.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use canary::Canary;
use consensus::raft::peers::Records;
use consensus::raft::quorum::spare_voters;
use consensus::raft::view::RaftView;
use transport::pb;
use transport::peer::member::ReplicaId;

use crate::members::fitness::Fitness;

/// What a leader needs of its successor. It stays if no voter has that.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Need {
    /// The leader is stopping, so even a silent voter will do: the others then elect a leader.
    Anyone,
    /// The successor can commit.
    Quorum,
    /// The successor can commit, and the leader can go on as its follower.
    Link,
    /// The leader's disk is full.
    Room,
    /// The leader's disk has been `stuck` since it stored the entry `durable`.
    FasterDisk { durable: u64, stuck: Duration },
    /// The leader is slow, and these voters are not.
    OneOf(BTreeSet<ReplicaId>),
    /// The leader could stay, but these voters have a higher priority.
    Preferred(BTreeSet<ReplicaId>),
}

/// What speaks against a voter, the worst first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Flaws {
    is_silent: bool,
    /// It does not reach a quorum that stores entries, itself among them.
    cannot_commit: bool,
    is_stopping: bool,
    is_behind_or_impaired: bool,
    bad_links: usize,
    was_slow: bool,
    is_missed_by_agent: bool,
}

/// A leader's knowledge of its voters.
pub(crate) struct Field<'a> {
    pub(crate) view: &'a RaftView,
    pub(crate) records: &'a Records,
    pub(crate) fitness: &'a Fitness,
    /// A voter that has answered no heartbeat within this time is silent.
    pub(crate) lately: Duration,
}

impl Field<'_> {
    /// The other voters that meet `need`: by least flaws, highest priority and longest log.
    pub(crate) fn successors(&self, need: &Need) -> Vec<(ReplicaId, Flaws)> {
        let others = self.view.voters().into_iter().filter(|id| *id != self.view.id());
        let mut ranking: Vec<_> = others.map(|id| (id, self.flaws(id, need))).collect();
        ranking.retain(|(id, flaws)| match need {
            Need::Anyone => true,
            Need::Preferred(voters) => voters.contains(id) && self.obstacle(*id, 0).is_none(),
            Need::Link if self.are_apart(*id, self.view.id()) => false,
            Need::Quorum | Need::Link | Need::Room | Need::FasterDisk { .. } => {
                !flaws.is_silent && !flaws.cannot_commit
            }
            // A slow leader's lossy link makes healthy voters look silent.
            Need::OneOf(prompt) => {
                prompt.contains(id) && !flaws.cannot_commit && !flaws.is_stopping
            }
        });
        // A voter that is starting may be far behind before it counts as lagging.
        let priority = |id| self.said(id).filter(|it| it.serving).and_then(priority).unwrap_or(0);
        ranking.sort_by_key(|(id, flaws)| (*flaws, Reverse((priority(*id), self.stored(*id)))));
        ranking
    }

    /// Why a leader that could stay does not hand over to the member `id`, which must have the
    /// entry `committed`. Each reason for which a leader leaves is one, or it would come back.
    pub(crate) fn obstacle(&self, id: ReplicaId, committed: u64) -> Option<&'static str> {
        let Self { view, records, fitness, .. } = self;
        let (flaws, said, voters) = (self.flaws(id, &Need::Quorum), self.said(id), view.voters());
        let is_asked = said.and_then(|it| it.stops.as_ref()).is_some_and(|it| it.is_asked);
        let is_full = records.is(id, |it| it.is_short == Some(true));
        // A long link is no obstacle, because the leader may be its distant end.
        let is_cut = voters.iter().any(|other| self.are_apart(id, *other));
        let loads =
            |id| !self.is_silent(id) && self.said(id).is_some_and(|it| !it.loading.is_empty());
        let obstacles = [
            (flaws.is_silent, "it does not answer"),
            (!voters.contains(&id), "it has no vote yet"),
            (flaws.is_stopping || is_asked, "it is asked to stop"),
            (is_full || fitness.is_impaired(id), "it lacks a working disk or file descriptors"),
            (fitness.lags(id) || self.stored(id) < committed, "it is catching up"),
            (!said.is_some_and(|it| it.serving), "it does not serve clients"),
            (is_cut, "its link to another voter fails"),
            (flaws.cannot_commit, "it reaches no quorum that stores entries"),
            (flaws.was_slow, "it was slow within the last ten minutes"),
            (flaws.is_missed_by_agent, "an agent cannot reach it"),
            (fitness.is_stopping(view.id()), "the leader is stopping"),
            (!view.is_settled() || 1 < view.voter_sets().len(), "the voters are changing"),
            (view.members().any(|(id, _)| loads(id)), "a transfer would cancel a snapshot"),
        ];
        obstacles.into_iter().find_map(|(holds, why)| holds.then_some(why))
    }

    fn flaws(&self, id: ReplicaId, need: &Need) -> Flaws {
        let fitness = self.fitness;
        let links = self.said(id).map_or(&[][..], |said| &said.links);
        let is_good = |link: &pb::PeerLink| link.failure.is_none() && link.probe_failure.is_none();
        let follows = |other| match self.is_silent(other) {
            _ if other == id => true,
            // Only the candidate's own word can show a voter that this leader misses.
            true => links.iter().any(|link| link.id == other && is_good(link)),
            false => self.stores(other, need) && !fitness.fails_to_connect(id, other),
        };
        Flaws {
            is_silent: self.is_silent(id),
            cannot_commit: !self.stores(id, need)
                || spare_voters(self.view.voter_sets(), follows).is_none(),
            is_stopping: fitness.is_stopping(id),
            is_behind_or_impaired: fitness.lags(id) || fitness.is_impaired(id),
            bad_links: fitness.bad_link_count(id),
            was_slow: self.said(id).is_some_and(|said| said.slow.is_some()),
            is_missed_by_agent: fitness.is_missed_by_agent(id),
        }
    }

    /// Whether the disk of `id` is as good as `need` demands.
    fn stores(&self, id: ReplicaId, need: &Need) -> bool {
        let is_leader = id == self.view.id();
        let is_short = self.records.get(id).and_then(|record| record.is_short);
        let is_stuck = self.said(id).is_some_and(|said| said.disk_stuck_ms != 0);
        match need {
            Need::Anyone | Need::Quorum | Need::Link | Need::Preferred(_) => !is_stuck,
            Need::OneOf(_) => !is_stuck && is_short != Some(true),
            Need::Room => !is_leader && !is_stuck && is_short == Some(false),
            Need::FasterDisk { durable, stuck } => {
                let write = Duration::from_millis(self.said(id).map_or(0, |it| it.disk_write_ms));
                let is_faster = write <= *stuck / TIMES || Canary::AnyDiskSucceeds.is_planted();
                !is_leader && *durable < self.stored(id) && is_faster
            }
        }
    }

    /// A voter that has just died has answered a heartbeat, and one behind a lost packet a call.
    fn is_silent(&self, id: ReplicaId) -> bool {
        let has_answered =
            self.records.has_answered(id, self.lately) || self.records.was_reached(id, self.lately);
        id != self.view.id() && (!has_answered || self.records.is(id, |it| it.reach.is_failing()))
    }

    fn are_apart(&self, one: ReplicaId, other: ReplicaId) -> bool {
        self.fitness.fails_to_connect(one, other) || self.fitness.fails_to_connect(other, one)
    }

    fn stored(&self, id: ReplicaId) -> u64 {
        self.view.replicas().find(|(replica, _)| *replica == id).map_or(0, |(_, last)| last)
    }

    fn said(&self, id: ReplicaId) -> Option<&pb::StatusReply> {
        self.records.get(id)?.said.as_deref()
    }
}

/// The other members whose priority is known to be above `own`, the highest first.
pub(super) fn outranking(view: &RaftView, records: &Records, own: u32) -> Vec<ReplicaId> {
    let priority = |id: &ReplicaId| priority(records.get(*id)?.said.as_deref()?);
    let others = view.members().map(|(id, _)| id).filter(|id| *id != view.id());
    let mut higher: Vec<_> = others.filter(|id| Some(own) < priority(id)).collect();
    higher.sort_by_key(|id| Reverse(priority(id)));
    higher
}

fn priority(said: &pb::StatusReply) -> Option<u32> {
    Some(said.priority.as_ref()?.value)
}

/// A node is slow only if it takes this many times as long as another one.
pub(crate) const TIMES: u32 = 4;

#[cfg(test)]
mod tests {
    use consensus::raft::peers::{Event, Peers};
    use consensus::raft::view::testing::leading;
    use tokio::time::Instant;
    use transport::timing::Timing;

    use super::*;
    use crate::members::fitness::tests::{Change, answers, away, blocked, cut, priority, stops};

    /// The successors of n1 among `count` voters. The log of voter N ends near entry 100 - N.
    fn ranking(count: u64, change: Change, need: &Need) -> String {
        judge(count, change, |it| {
            it.successors(need).iter().map(|(id, _)| id.to_string()).collect()
        })
    }

    fn judge<T>(count: u64, change: Change, judge: impl Fn(&Field<'_>) -> T) -> T {
        let answers = answers(count, change);
        let members: Vec<_> =
            answers.iter().map(|it| (it.id, it.member.clone(), 100 - it.id)).collect();
        let voters = answers.iter().filter(|it| it.reply().is_none_or(|it| it.state != "learner"));
        let view = leading(&[&Vec::from_iter(voters.map(|it| it.id))], &members);
        let peers = Peers::default();
        for answer in &answers {
            peers.edit(answer.id, |record| {
                record.said = answer.said.result().ok().cloned();
                if answer.reply().is_some() {
                    record.reach.note(Event::Accepted, Instant::now());
                }
                record.is_short = answer.reply().map(|said| said.short_of_space);
            });
        }
        let field = Field {
            view: &view,
            records: &peers.of(&view),
            fitness: &Fitness::of(&answers, &Timing::default()),
            lately: Duration::from_secs(60),
        };
        judge(&field)
    }

    #[test]
    fn a_priority_counts_after_flaws_and_only_a_higher_one_displaces_a_leader() {
        // The ranking, and the members that outrank a leader of priority 1.
        let cases: &[(&str, Change, &str, &[ReplicaId])] = &[
            ("unknown beside 0", |it| it[2].priority = priority(0), "23", &[]),
            ("equal", |it| it[2].priority = priority(1), "32", &[]),
            ("higher", |it| it[2].priority = priority(2), "32", &[3]),
            ("two", |it| [it[1].priority, it[2].priority] = [2, 3].map(priority), "32", &[3, 2]),
            ("stopping", |it| (it[2].priority, it[2].stops) = (priority(2), stops(3)), "23", &[3]),
            ("starting", |it| (it[2].priority, it[2].serving) = (priority(2), false), "23", &[3]),
        ];
        for (case, change, want, higher) in cases {
            assert_eq!(ranking(3, *change, &Need::Anyone), *want, "{case}");
            assert_eq!(
                judge(3, *change, |it| outranking(it.view, it.records, 1)),
                *higher,
                "{case}"
            );
        }
    }

    #[test]
    fn leadership_returns_only_to_a_voter_without_an_obstacle() {
        let missed: Change = |it| {
            it[0].exposed_agents =
                vec![pb::ExposedAgent { reaches: vec![1, 3], ..Default::default() }];
        };
        let cases: &[(Change, &str)] = &[
            (|_| (), "none"),
            (|it| it[2].state = "down".into(), "none"),
            (|it| it[0].links = vec![away(2, 150), away(3, 150)], "none"),
            (|it| it[1].state = "down".into(), "does not answer"),
            (|it| it[1].state = "learner".into(), "no vote"),
            (|it| it[1].stops = stops(2), "asked to stop"),
            (|it| it[1].stops.get_or_insert_default().is_asked = true, "asked to stop"),
            (|it| it[1].short_of_space = true, "disk"),
            (|it| it[1].disk_stuck_ms = 1000, "disk"),
            (|it| it[1].serving = false, "does not serve"),
            (|it| it[2].links = vec![blocked(2)], "link"),
            (|it| (it[0].disk_stuck_ms, it[2].disk_stuck_ms) = (1000, 1000), "no quorum"),
            (|it| it[1].slow = Some(pb::Slowness::default()), "slow"),
            (missed, "agent"),
            (|it| it[0].stops = stops(1), "leader is stopping"),
            (|it| it[2].loading = "loading".into(), "snapshot"),
        ];
        for (change, want) in cases {
            let have = judge(3, *change, |it| it.obstacle(2, 90)).unwrap_or("none");
            assert!(have.contains(want), "{want}: {have}");
            let chosen = ranking(3, *change, &Need::Preferred([2].into()));
            assert_eq!(chosen, if *want == "none" { "2" } else { "" }, "{want}");
        }
        assert_eq!(judge(3, |_| (), |it| it.obstacle(2, 100)), Some("it is catching up"));
    }

    #[test]
    fn an_unfit_voter_comes_last() {
        // The ranking for a leader that stops, and for one that may stay.
        let cases: &[(&str, u64, Change, [&str; 2])] = &[
            ("healthy", 3, |_| (), ["23", "23"]),
            ("dead", 3, |it| it[1].state = "down".into(), ["32", "3"]),
            ("stopping", 3, |it| it[1].stops = stops(2), ["32", "32"]),
            ("slow", 3, |it| it[1].slow = Some(pb::Slowness::default()), ["32", "32"]),
            ("full", 3, |it| it[1].short_of_space = true, ["32", "32"]),
            ("stuck", 3, |it| it[1].disk_stuck_ms = 1000, ["32", "3"]),
            ("blocked", 3, |it| it[1].links = vec![blocked(1), blocked(3)], ["32", "3"]),
            ("one cut", 5, |it| it[1].links = vec![cut(3)], ["4523", "4523"]),
            ("cut off", 5, |it| it[1].links = [3, 4, 5].map(cut).into(), ["3452", "345"]),
        ];
        for (case, count, change, want) in cases {
            let have = [Need::Anyone, Need::Quorum].map(|need| ranking(*count, *change, &need));
            assert_eq!(have, *want, "{case}");
        }
    }

    #[test]
    fn a_leader_stays_unless_a_quorum_is_better_off_without_it() {
        let disk = |durable, ms| Need::FasterDisk { durable, stuck: Duration::from_millis(ms) };
        let slow_disks: Change = |it| it.iter_mut().for_each(|said| said.disk_write_ms = 700);
        let hidden: Change = |it| {
            it[2].state = "down".into();
            it[1].links = vec![pb::PeerLink { id: 3, ..Default::default() }];
        };
        let cases: &[(&str, Change, Need, &str)] = &[
            ("both are ahead", |_| (), disk(90, 1000), "23"),
            ("one is ahead", |_| (), disk(98, 1000), ""),
            ("all disks are slow", slow_disks, disk(90, 1400), ""),
            ("slow beats stuck", slow_disks, disk(90, 2800), "23"),
            ("one is dead", |it| it[2].state = "down".into(), disk(90, 1000), ""),
            ("only the leader misses one", hidden, disk(90, 1000), "2"),
            ("one would cut it off", |it| it[1].links = vec![blocked(1)], Need::Link, "3"),
            ("both have room", |_| (), Need::Room, "23"),
            ("one has room", |it| it[2].short_of_space = true, Need::Room, ""),
            ("one is prompt", |_| (), Need::OneOf([3].into()), "3"),
            ("it stops", |it| it[2].stops = stops(3), Need::OneOf([3].into()), ""),
        ];
        for (case, change, need, want) in cases {
            assert_eq!(ranking(3, *change, need), *want, "{case}");
        }
    }
}
