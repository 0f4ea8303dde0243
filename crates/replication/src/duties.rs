//! Work that a node does all the time, without a request.
//!
//! ```text
//!                       ┌─▶ lease, right to stand for election, disk space    each time
//!   view of the group ──┤
//!                       └─▶ due: other voters, another leader                 one after the other
//! ```
//!
//! The log's length, cluster time, the roll call, and failed and slow leaders have tasks of their
//! own, because they wait for peers or for the log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use canary::Canary;
use consensus::raft::disk_space::is_writable;
use consensus::raft::membership::Change;
use consensus::raft::replica::Replica;
use consensus::raft::view::RaftView;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;
use transport::pb;
use transport::peer::member::{Peer, ReplicaId};

use crate::members::Members;
use crate::members::successor::Need;

pub(crate) mod due;
pub(crate) mod failure_detector;
pub(crate) mod lease;
pub(crate) mod looks;
pub(crate) mod raise;
pub(crate) mod report_uses;
pub(crate) mod roll_call;
mod settings;
pub(crate) mod slow_nodes;
pub(crate) mod tick;
pub(crate) mod trim_log;
pub(crate) mod verify_clock;

use due::{Duty, due, due_removal};
use looks::Looks;

/// The task that maintains the lease, the disk space flags and the set of voters.
pub(crate) struct Duties {
    pub(crate) members: Arc<Members>,
    pub(crate) looks: Looks,
}

impl Duties {
    /// Runs for as long as the node does.
    pub(crate) async fn run(self) {
        let Replica { contact, leading, patience, timing, vitals, .. } = &*self.members.replica;
        let (mut look_at, mut pause_until) = (Instant::now(), Instant::now());
        let (mut looks, mut followed_at) = (0_u32, Instant::now());
        let mut was_heard = false;
        let mut alarm = self.members.replica.channels.alarm();
        let mut under_way: Option<BoxFuture<'static, Duration>> = None;
        loop {
            tokio::select! {
                biased;
                () = alarm.wait(look_at) => {}
                // The thread is awake already. So the timer of a follower rings only if no
                // heartbeat comes.
                () = contact.heartbeat.notified() => {}
                () = leading.quiet.ended() => {}
                pause = finished(&mut under_way) => {
                    under_way = None;
                    pause_until = Instant::now() + pause;
                    continue;
                }
            }
            let now = Instant::now();
            let late = now.saturating_duration_since(look_at);
            patience.delay(late);
            vitals.note(late);
            let view = self.members.replica.view();
            looks = looks.saturating_add(1);
            let is_due = leading.quiet.interval().is_some() || LOOKS_PER_HEARTBEAT <= looks;
            let followed =
                if view.leads() { self.members.replica.followed_at(&view, now) } else { Some(now) };
            followed_at = followed.map_or(followed_at, |at| at.max(followed_at));
            if self.keep_leading(&view, is_due, followed_at).await {
                looks = 0;
            }
            let is_heard = !view.leads() && now < contact.heard() + timing.lease;
            if std::mem::replace(&mut was_heard, is_heard) && !is_heard {
                failure_detector::prepare_election(&self.members.replica, &view);
            }
            self.members.replica.allow_elections(self.may_stand(&view));
            let proof = lease::renew(&self.members.replica, &view, now);
            if let (Some(at), Some(leader)) = (proof, view.leader().and_then(|id| view.member(id)))
            {
                self.members.interruptions.note(&leader.name, at, timing.leader_gone());
            }
            leading.catch_ups.watch_commits(&view);
            leading.catch_ups.pace_writers(&view, self.members.replica.log.appended());
            self.looks.notify();
            look_at = self.next_look(&view, now);
            let due = self.check_disks(&view);
            if under_way.is_none() && pause_until <= now {
                under_way = due.map(|due| perform(Arc::clone(&self.members), view, due).boxed());
            }
        }
    }

    /// The latest time at which the loop must run again.
    fn next_look(&self, view: &RaftView, now: Instant) -> Instant {
        let Replica { leading, timing, .. } = &*self.members.replica;
        if view.leads() {
            // A lease ends between two heartbeats unless it is renewed in time.
            return now
                + leading.quiet.interval().unwrap_or(timing.heartbeat / LOOKS_PER_HEARTBEAT);
        }
        let overdue = self.members.replica.overdue();
        if now < overdue { overdue } else { now + timing.heartbeat }
    }

    /// Whether raft's timer may begin an election: not before the leader's next heartbeat is
    /// overdue, and not while this node is patient with a late leader.
    fn may_stand(&self, view: &RaftView) -> bool {
        let replica = &self.members.replica;
        let Replica { contact, patience, vitals, timing, .. } = &**replica;
        // A node that has been slow lets the timers of the others run out first.
        let handicap = if vitals.was_slow() { timing.lease * 3 } else { Duration::ZERO };
        !view.leads()
            && !self.members.standby.is_waiting()
            && replica.overdue() <= Instant::now()
            && patience.limit() + handicap <= contact.heard().elapsed()
    }

    /// Sends the heartbeat of a leader if it is due and needed, and returns whether it has.
    async fn keep_leading(&self, view: &RaftView, is_due: bool, followed_at: Instant) -> bool {
        let replica = &self.members.replica;
        let is_silent = view.leads() && self.is_silent(view, followed_at);
        replica.set_silent(is_silent);
        if !view.leads() || !is_due {
            return false;
        }
        replica.set_pace(view);
        if replica.are_all_in_touch(view, replica.timing.heartbeat / LOOKS_PER_HEARTBEAT) {
            return false;
        }
        // Sending fails only when raft has stopped, which `watch_life` notices.
        let _ = replica.send_heartbeat().await;
        true
    }

    /// Whether this leader suspends its heartbeats after a long time without a quorum. Followers
    /// that hear heartbeats vote for no other candidate, although they may form a quorum with other
    /// nodes. This leader's log may be the longest, so heartbeats resume periodically, and after a
    /// partition until its stuck connections have been replaced.
    ///
    /// `followed_at` is the leader's election, or the last heartbeat that a quorum has accepted. A
    /// leader that is followed goes on although it cannot commit yet, because each election would
    /// cancel the snapshot for which it waits.
    fn is_silent(&self, view: &RaftView, followed_at: Instant) -> bool {
        let Replica { contact, timing, peers, .. } = &*self.members.replica;
        if Canary::LeaderNeverSilent.is_planted() {
            return false;
        }
        let alone = contact.without_quorum().min(followed_at.elapsed());
        let Some(lost) = alone.checked_sub(timing.quorum_lost()) else { return false };
        let call = timing.heartbeat * CALL_HEARTBEATS;
        // The silence must outlast the longest time for which followers wait for a late leader.
        let silence = self.members.replica.longest_patience(view) + timing.quorum_lost();
        lost.as_millis() % (silence + call).as_millis() < silence.as_millis()
            && !peers.of(view).has_regained_quorum(view, timing.stalled())
    }

    /// Publishes whether this node's disk has room. On a leader, also notes which entries the members
    /// have and whether the cluster accepts writes, and returns the next duty.
    fn check_disks(&self, view: &RaftView) -> Option<Duty> {
        let Replica { disk_space, log, peers, timing, .. } = &*self.members.replica;
        let is_short = log.is_short();
        disk_space.set_short(is_short);
        if !view.leads() {
            return None;
        }
        peers.read_logs(view, timing.disk_stuck());
        let (records, lately) = (peers.of(view), timing.alive_within());
        let is_full = |id| if id == view.id() { Some(is_short) } else { records.get(id)?.is_short };
        let is_dead = |id| records.is_silent_for(id, timing.voter_gone());
        let takes_writes = |set| is_writable(set, disk_space.is_closed(), is_full, is_dead);
        disk_space.close(!view.voter_sets().iter().all(takes_writes));
        let preferred = self.members.due_preferred(view, &records);
        let trouble = match self.members.replica.disk_stuck() {
            Some(stuck) => Some((Need::FasterDisk { durable: log.durable(), stuck }, "disk stuck")),
            None => is_short.then_some((Need::Room, "disk full")),
        };
        if let Some((need, why)) = trouble
            && self.members.likely_successor(&need).is_some()
        {
            return Some(Duty::Transfer { need, why });
        }
        due(view, &records, lately)
            .or_else(|| {
                due_removal(view, &self.members.seats_by(view, &records), self.members.voters_max())
            })
            .or(preferred.map(Duty::Prefer))
    }
}

async fn finished(under_way: &mut Option<BoxFuture<'static, Duration>>) -> Duration {
    match under_way {
        Some(work) => work.await,
        None => std::future::pending().await,
    }
}

/// Carries out a duty, and returns the pause before the next duty.
async fn perform(members: Arc<Members>, view: RaftView, due: Duty) -> Duration {
    match due {
        Duty::Voters(voters) => change_voters(&members, &view, voters).await,
        Duty::WithoutDead(left) => {
            let is_dead = |id| view.voters().contains(&id) && !left.contains(&id);
            let dead: Vec<_> = view.members().filter(|(id, _)| is_dead(*id)).collect();
            let names: Vec<_> = dead.iter().map(|(_, member)| member.name.as_str()).collect();
            tracing::warn!(
                "{} silent for too long, and without a data directory: the others go on as {} voters",
                names.join(" and "),
                left.len()
            );
            if has_changed(&members, &view, Change::WithoutSilent(left)).await {
                dead.into_iter().for_each(|(_, member)| members.absent.leave(member.clone()));
            }
            CHANGE_PAUSE
        }
        Duty::WithoutLearner(id) => {
            let name = view.member(id).map_or("?", |member| &member.name);
            tracing::warn!("{name} has fallen silent while it joined: it is removed");
            has_changed(&members, &view, Change::TurnAway(id)).await;
            CHANGE_PAUSE
        }
        Duty::Prefer(voters) => {
            members.return_leadership(view.term(), voters).await;
            Duration::ZERO
        }
        Duty::Transfer { need, why } => {
            let Ok(successor) = members.choose_successor(&need).await else {
                return TRANSFER_PAUSE;
            };
            tracing::info!("transferring leadership to {}: {why}", successor.member.name);
            match members.transfer(successor).await {
                Ok(_) => Duration::ZERO,
                Err(error) => {
                    tracing::warn!(%error, "cannot transfer leadership; retrying");
                    TRANSFER_PAUSE
                }
            }
        }
    }
}

/// Makes `voters` the voters. A learner that would be an additional voter takes the vote of a dead
/// one instead, so that the cluster tolerates the next failure as soon as the learner is ready.
async fn change_voters(
    members: &Members,
    view: &RaftView,
    mut voters: BTreeSet<ReplicaId>,
) -> Duration {
    let present = view.voters();
    let mut dead = None;
    if let Some(learner) = voters.difference(&present).next().copied() {
        let member = view.member(learner).cloned().unwrap_or_default();
        let put_off = |why: &str| {
            tracing::info!(target: "details", learner = member.name, "promotion put off: {why}");
        };
        let mut seats = None;
        if present.len() < voters.len() {
            seats = Some(members.probe_seats(view).await.voters());
        }
        // Promoting a learner that has just died could cost the quorum, and leave no leader to undo
        // the change.
        let peer = Peer { id: learner, member: member.clone() };
        let heard = members.ask(&peer, pb::StatusRequest::default()).await;
        let Some(said) = heard.result().ok().filter(|said| !said.leaves) else {
            put_off("it does not answer, or is stopping");
            return VOTE_PAUSE;
        };
        if let Some(seats) = seats {
            if seats.are_in_doubt() {
                put_off("a silent voter may be dead or may come back");
                return CHANGE_PAUSE;
            }
            dead = seats.dead().next().map(|seat| seat.id);
            let is_named = said.is_named == Some(true);
            if dead.is_none() && seats.free_for(is_named, members.voters_max()) == 0 {
                put_off("the voter whose place it was to take has come back");
                has_changed(members, view, Change::TurnAway(learner)).await;
                return CHANGE_PAUSE;
            }
        }
    }
    voters.retain(|id| Some(*id) != dead);
    let names = voters.iter().map(|id| view.member(*id).map_or("?", |member| &member.name));
    tracing::info!("the voters will be {}", names.collect::<Vec<_>>().join(", "));
    let change = if dead.is_some() { Change::WithoutSilent } else { Change::Voters };
    if !has_changed(members, view, change(voters)).await {
        return CHANGE_PAUSE;
    }
    if let Some(dead) = dead.and_then(|id| view.member(id)) {
        tracing::warn!(
            "{} is silent and has no data directory: a new node has its vote",
            dead.name
        );
    }
    Duration::ZERO
}

async fn has_changed(members: &Members, view: &RaftView, change: Change) -> bool {
    let changed = members.replica.change_members(view.membership_id(), change).await;
    if let Err(error) = &changed {
        // Without a quorum, each attempt fails, and the log already has a message about the quorum.
        tracing::info!(target: "details", %error, "membership change failed; retrying");
    }
    changed.is_ok()
}

/// How often a leader looks at its lease for each heartbeat.
const LOOKS_PER_HEARTBEAT: u32 = 2;
/// A leader without a quorum sends heartbeats for this many intervals between two silences.
const CALL_HEARTBEATS: u32 = 3;
const TRANSFER_PAUSE: Duration = Duration::from_millis(200);
const CHANGE_PAUSE: Duration = Duration::from_millis(100);
const VOTE_PAUSE: Duration = Duration::from_millis(20);
