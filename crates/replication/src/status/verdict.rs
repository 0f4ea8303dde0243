//! The one-line summary of the cluster's health, with advice if the operator has to act.

use consensus::raft::quorum::majority;
use serde::{Deserialize, Serialize};
use transport::pb;
use transport::peer::member::{Member, ReplicaId};

use crate::members::fitness::Fitness;
use crate::members::heard::{Heard, MemberStatus};
use crate::members::lost_quorum::recover;
use crate::members::plan::tolerance;
use crate::status::ClusterStatus;
use crate::words::command_on;

/// The kinds of verdicts, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Nothing needs attention.
    Ok,
    /// Clients are served, but something needs attention.
    Degraded,
    /// Writes are refused.
    ReadOnly,
    /// Another shard does not serve its keys.
    Failing,
    /// This cluster has no quorum.
    NoQuorum,
}

impl ClusterStatus {
    /// The kind of the verdict. A status that no node has given counts as degraded.
    pub fn severity(&self) -> Severity {
        self.severity.unwrap_or(Severity::Degraded)
    }
}

/// What the node that gives the verdict knows by itself.
#[derive(Debug, Default)]
pub(super) struct Here {
    pub(super) id: ReplicaId,
    pub(super) me: Member,
    /// The members that had no data directory when they last replied.
    pub(super) diskless: Vec<ReplicaId>,
    /// Whether the leader refuses writes for lack of space.
    pub(super) is_read_only: bool,
    /// Why the node has no cluster yet, in words that follow "waiting"; or nothing.
    pub(super) waiting: String,
    /// Whether the node has been admitted, and its log names no member yet.
    pub(super) lacks_members: bool,
}

/// `quorum` has the fitness of the voters and the tolerated failures, if there is a quorum.
pub(super) fn verdict(
    answers: &[MemberStatus],
    here: &Here,
    quorum: Option<(&Fitness, usize)>,
) -> (Severity, String) {
    match quorum {
        Some((fitness, can_lose)) => with_quorum(answers, here, fitness, can_lose),
        None => (Severity::NoQuorum, without_quorum(answers, here)),
    }
}

fn with_quorum(
    answers: &[MemberStatus],
    here: &Here,
    fitness: &Fitness,
    can_lose: usize,
) -> (Severity, String) {
    let voters = answers.iter().filter(|answer| answer.voter).count();
    let is_full = |answer: &MemberStatus| answer.reply().is_some_and(|said| said.short_of_space);
    let full = names(answers, MemberStatus::lacks_space);
    let full_voters = answers.iter().filter(|answer| answer.voter && is_full(answer)).count();
    // The leader refuses writes already, or is about to.
    let closed = here.is_read_only || voters - full_voters < majority(voters);
    if closed {
        let text = format!("READ ONLY: no space on the disks of {full}, writes are refused");
        return (Severity::ReadOnly, text);
    }
    let tolerance = tolerance(can_lose);
    let down = names(answers, |answer| !answer.is_alive());
    let idle = names(answers, |answer| answer.reply().is_some_and(|said| !said.serving));
    let unreachable = names(answers, MemberStatus::is_alive_but_unreachable);
    let slow = names(answers, |answer| matches!(answer.slowness(), Some((_, true))));
    let fault = if !down.is_empty() {
        format!("{down} {} down", is_or_are(&down))
    } else if !full.is_empty() {
        format!("no space on the disk of {full}")
    } else if let Some(fault) = fitness.faults().next() {
        fault
    } else if !idle.is_empty() {
        format!("{idle} {} not serve clients", if idle.contains(", ") { "do" } else { "does" })
    } else if !unreachable.is_empty() {
        format!("{} cannot reach {unreachable}", here.me.name)
    } else if !slow.is_empty() {
        format!("{slow} {} slow", is_or_are(&slow))
    } else {
        let plural = if voters == 1 { "" } else { "s" };
        return (Severity::Ok, format!("OK: {voters} voter{plural}, {tolerance}"));
    };
    (Severity::Degraded, format!("DEGRADED: {fault}; {tolerance}"))
}

fn without_quorum(answers: &[MemberStatus], here: &Here) -> String {
    let Here { me: Member { name: me, .. }, waiting, .. } = here;
    if !waiting.is_empty() {
        return format!("NO QUORUM: {me} is waiting {waiting}");
    }
    if here.lacks_members {
        return format!("NO QUORUM: {me} is joining and knows no member yet; the others may serve");
    }
    let down = names(answers, |answer| answer.reply().is_none());
    if down.is_empty() {
        return "NO QUORUM: no leader is elected yet".to_owned();
    }
    let voters = answers.iter().filter(|answer| answer.voter);
    // Only voters count, because a learner that was still joining has no state to recover from.
    let left = voters.clone().filter(|answer| answer.reply().is_some());
    let count = voters.clone().count();
    let is_followed = |leader: &MemberStatus| {
        let follows = |said: &pb::StatusReply| said.leader == leader.id && !said.lacks_quorum;
        let others = left.clone().filter(|answer| answer.id != here.id);
        leader.reply().is_none() && others.filter_map(MemberStatus::reply).any(follows)
    };
    let leader = names(answers, is_followed);
    if !leader.is_empty() {
        return format!(
            "NO QUORUM: {me} cannot reach the leader {leader}, which others still follow; they may \
             serve"
        );
    }
    // A quorum is alive and its leader has just died, so no recovery is needed.
    if majority(count) <= left.clone().count() {
        let is = is_or_are(&down);
        return format!(
            "NO QUORUM: {down} {is} down, and the others have not elected a leader yet"
        );
    }
    let starting = names(answers, |answer| matches!(answer.said, Heard::Starting(_)));
    if !starting.is_empty() {
        return format!("NO QUORUM: {starting} {} starting", is_or_are(&starting));
    }
    let alive = names(answers, |answer| answer.voter && answer.is_alive_but_unreachable());
    if !alive.is_empty() {
        let is = is_or_are(&alive);
        return format!(
            "NO QUORUM: {me} cannot reach {down}; {alive} {is} alive: first repair the connection from \
             {me}"
        );
    }
    let foreign = names(answers, |answer| answer.voter && answer.fails_tls());
    if !foreign.is_empty() {
        return format!(
            "NO QUORUM: {me} cannot reach {down}; TLS with {foreign} fails: first check the \
             secrets or certificates"
        );
    }
    match left.max_by_key(|answer| answer.id == here.id) {
        Some(survivor) => with_recovery(answers, here, survivor),
        None => format!("NO QUORUM: {me} cannot reach {down}; reads and writes fail"),
    }
}

/// The verdict when a majority may be lost. It says when to recover the cluster from `survivor`.
fn with_recovery(answers: &[MemberStatus], here: &Here, survivor: &MemberStatus) -> String {
    let (me, down) = (&here.me.name, names(answers, |answer| answer.reply().is_none()));
    let count = answers.iter().filter(|answer| answer.voter).count();
    let recover = command_on(&survivor.member, &recover(&survivor.member));
    let is_gone = |answer: &MemberStatus| answer.voter && matches!(answer.said, Heard::Replaced);
    if count - answers.iter().filter(|answer| is_gone(answer)).count() < majority(count) {
        let gone = names(answers, is_gone);
        let left = names(answers, |answer| answer.voter && answer.reply().is_some());
        return format!(
            "NO QUORUM: {gone} came back with empty memory, and only {left} still has items; to \
             continue with these, run {recover}"
        );
    }
    let forgets =
        |it: &MemberStatus| it.voter && it.reply().is_none() && here.diskless.contains(&it.id);
    if count - answers.iter().filter(|answer| forgets(answer)).count() < majority(count) {
        return format!(
            "NO QUORUM: {me} cannot reach {down}; without data directories, a restart of {} does \
             not restore the quorum; only if their processes have ended, run {recover}",
            names(answers, forgets)
        );
    }
    format!(
        "NO QUORUM: {me} cannot reach {down}; reads and writes fail until enough nodes are back; \
         only if they are lost for good, run {recover}"
    )
}

pub(super) fn names(answers: &[MemberStatus], wanted: impl Fn(&MemberStatus) -> bool) -> String {
    let names = answers.iter().filter(|answer| wanted(answer));
    names.map(|answer| answer.member.name.as_str()).collect::<Vec<_>>().join(", ")
}

fn is_or_are(names: &str) -> &'static str {
    if names.contains(", ") { "are" } else { "is" }
}

#[cfg(test)]
pub(super) mod tests {
    use transport::timing::Timing;

    use super::*;
    use crate::members::fitness::tests::{Change, answers, blocked, stops};

    pub(in crate::status) fn here() -> Here {
        let me = Member { name: "n1".to_owned(), admin: "a:1".to_owned(), ..Member::default() };
        Here { id: 1, me, ..Here::default() }
    }

    #[test]
    fn the_verdict_names_the_worst_fault() {
        let cases: &[(Change, bool, &str)] = &[
            (|_| (), true, "OK: 3 voters, tolerates 1 failure"),
            (|it| it[2].serving = false, true, "DEGRADED: n3 does not serve clients; tolerates 1"),
            (|it| it[2].stops = stops(3), true, "DEGRADED: n3 is stopping; tolerates no failure"),
            (
                |it| it[1].links = vec![blocked(3)],
                true,
                "DEGRADED: n2 cannot open a new connection",
            ),
            (|it| it[2].state = "down".into(), true, "DEGRADED: n3 is down; tolerates no failure"),
            (|it| it[1..].iter_mut().for_each(|it| it.short_of_space = true), true, "READ ONLY"),
            (|_| (), false, "NO QUORUM: no leader is elected yet"),
            (|it| it[2].state = "down".into(), false, "NO QUORUM: n3 is down, and the others have"),
            (
                |it| it[1..].iter_mut().for_each(|it| it.state = "down".into()),
                false,
                "NO QUORUM: n2, n3 came back with empty memory",
            ),
        ];
        let here = here();
        for (change, has_quorum, want) in cases {
            let answers = answers(3, *change);
            let fitness = Fitness::of(&answers, &Timing::default());
            let quorum = has_quorum.then(|| (&fitness, fitness.can_lose(&[[1, 2, 3].into()])));
            let (severity, verdict) = verdict(&answers, &here, quorum);
            assert!(verdict.starts_with(want), "{verdict}");
            let word = want.split(':').next().unwrap().replace(' ', "");
            assert_eq!(format!("{severity:?}").to_uppercase(), word);
        }
    }
}
