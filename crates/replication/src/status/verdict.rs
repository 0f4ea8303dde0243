//! The one-line summary of the cluster's health, with advice if the operator has to act.

use std::net::IpAddr;

use consensus::raft::quorum::majority;
use transport::peer::member::Member;

use crate::members::Members;
use crate::members::plan::tolerance;
use crate::status::heard::{Heard, MemberStatus};

pub(super) fn verdict(
    answers: &[MemberStatus],
    here: &Members,
    quorum: bool,
    can_lose: usize,
) -> String {
    if quorum { with_quorum(answers, here, can_lose) } else { without_quorum(answers, here) }
}

fn with_quorum(answers: &[MemberStatus], here: &Members, can_lose: usize) -> String {
    let voters = answers.iter().filter(|answer| answer.voter).count();
    let is_full = |answer: &MemberStatus| answer.reply().is_some_and(|said| said.short_of_space);
    let full = names(answers, |it| is_full(it) || it.reply().is_some_and(|it| it.snapshot_blocked));
    let full_voters = answers.iter().filter(|answer| answer.voter && is_full(answer)).count();
    // The leader refuses writes already, or is about to.
    let closed =
        here.replica.signals.disk_space.is_closed() || voters - full_voters < majority(voters);
    if closed {
        return format!("READ ONLY: no space on the disks of {full}, writes are refused");
    }
    let tolerance = tolerance(can_lose);
    let down = names(answers, |answer| !answer.is_alive());
    let idle = names(answers, |answer| answer.reply().is_some_and(|said| !said.serving));
    let unreachable = names(answers, MemberStatus::is_alive_but_unreachable);
    let slow = names(answers, |answer| matches!(answer.slowness(), Some((_, true))));
    if !down.is_empty() {
        format!("DEGRADED: {down} {} down; {tolerance}", is_or_are(&down))
    } else if !full.is_empty() {
        format!("DEGRADED: no space on the disk of {full}")
    } else if !idle.is_empty() {
        let does = if idle.contains(", ") { "do" } else { "does" };
        format!("DEGRADED: {idle} {does} not serve clients; {tolerance}")
    } else if !unreachable.is_empty() {
        format!("DEGRADED: {} cannot reach {unreachable}; {tolerance}", here.identity().me().name)
    } else if !slow.is_empty() {
        format!("DEGRADED: {slow} {} slow; {tolerance}", is_or_are(&slow))
    } else if voters == 1 {
        format!("OK: 1 voter, {tolerance}")
    } else {
        format!("OK: {voters} voters, {tolerance}")
    }
}

fn without_quorum(answers: &[MemberStatus], here: &Members) -> String {
    let me = here.identity().me().name;
    let waiting = here.waiting.reason();
    if !waiting.is_empty() {
        return format!("NO QUORUM: {me} is waiting {waiting}");
    }
    let down = names(answers, |answer| answer.reply().is_none());
    if down.is_empty() {
        return "NO QUORUM: no leader is elected yet".to_owned();
    }
    let voters = answers.iter().filter(|answer| answer.voter);
    // Only voters count, because a learner that was still joining has no state to recover from.
    let left = voters.clone().filter(|answer| answer.reply().is_some());
    let count = voters.clone().count();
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
    let Some(survivor) = left.max_by_key(|answer| answer.id == here.identity().id) else {
        return format!("NO QUORUM: {me} cannot reach {down}; reads and writes fail");
    };
    let recover = recover(survivor, here);
    let is_gone = |answer: &MemberStatus| answer.voter && matches!(answer.said, Heard::Replaced);
    if count - answers.iter().filter(|answer| is_gone(answer)).count() < majority(count) {
        let gone = names(answers, is_gone);
        let left = names(answers, |answer| answer.voter && answer.reply().is_some());
        return format!(
            "NO QUORUM: {gone} came back with empty memory, and only {left} still has items; to \
             continue with these: {recover}"
        );
    }
    format!(
        "NO QUORUM: {me} cannot reach {down}; reads and writes fail until enough nodes are back; \
         only if they are lost for good: {recover}"
    )
}

/// The command that recovers the cluster from `survivor`.
fn recover(survivor: &MemberStatus, here: &Members) -> String {
    let Member { name, admin, .. } = &survivor.member;
    let place = if survivor.id != here.identity().id && is_loopback(admin) {
        format!("on the machine of {name}: ")
    } else {
        String::new()
    };
    format!("{place}raftcached member recover --from {name} --cluster {admin}")
}

fn names(answers: &[MemberStatus], wanted: impl Fn(&MemberStatus) -> bool) -> String {
    let names = answers.iter().filter(|answer| wanted(answer));
    names.map(|answer| answer.member.name.as_str()).collect::<Vec<_>>().join(", ")
}

fn is_or_are(names: &str) -> &'static str {
    if names.contains(", ") { "are" } else { "is" }
}

fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}
