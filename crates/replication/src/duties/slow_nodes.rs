//! Finds voters that are much slower than the others, and moves leadership away from them.
//!
//! ```text
//!   symptoms ──▶ check: all voters measure ──▶ decide ──▶ tell each slow node
//!                                                 └─▶ trial of a successor ──▶ transfer
//! ```
//!
//! A healthy cluster has no symptoms, and sends no message for this. The transfer is the one that
//! operators use, so a wrong judgement costs a pause of some milliseconds, and never safety.
//!
//! Symptoms are replies, timers or syncs that are often 5 ms late. The successor must get twice the
//! CPU time that the leader uses, or send 1.5 times its traffic, so a leader that uses over half a
//! core is never replaced for lack of CPU time. Repeated step-downs back off, from 10 s to an hour.
//!
//! For ten minutes, a slow node is the last choice in a transfer and campaigns later than others.
//! It still wins if it alone has the whole log.

mod decide;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use canary::Canary;
use consensus::raft::check::PADDING_LEN_MAX;
use consensus::raft::quorum::majority;
use consensus::raft::replica::Replica;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use transport::env::cpu::CpuMeter;
use transport::pb;
use transport::pb::check_request::What;
use transport::pb::slowness::Cause;
use transport::peer::member::{Peer, ReplicaId};
use transport::timing::micros;

use self::decide::{Decision, Strikes, decide};
use crate::duties::looks::Looks;
use crate::members::Members;
use crate::members::backoff::{Backoff, REST_MIN};
use crate::members::successor::Need;

/// The task of a leader that checks the voters.
pub(crate) struct SlowNodes {
    members: Arc<Members>,
    looks: Looks,
    /// No trial or transfer begins before this time.
    rests_until: Instant,
    backoff: Backoff,
}

/// What the leader has got done during a check.
#[derive(Debug, Clone, Copy)]
struct Load {
    cpu_percent: u32,
    bytes_per_second: u64,
}

impl SlowNodes {
    pub(crate) fn new(members: Arc<Members>, looks: Looks) -> Self {
        Self { members, looks, rests_until: Instant::now(), backoff: Backoff::new(REST_MIN) }
    }

    /// Runs until raft stops.
    pub(crate) async fn run(mut self) {
        let replica = Arc::clone(&self.members.replica);
        while replica.wait_until(|view| view.leads()).await {
            let mut strikes = Strikes::new();
            while replica.view().leads() {
                if strikes.is_empty() && !has_symptoms(&replica, &self.looks).await {
                    continue;
                }
                let Decision { strikes: next, is_settled, .. } = self.check(&strikes).await;
                strikes = next;
                if is_settled {
                    // Without a suspect, the watch for symptoms is part of the pause.
                    let watch = replica.timing.check() * u32::from(strikes.is_empty());
                    sleep(PAUSE_BETWEEN_CHECKS.saturating_sub(watch)).await;
                }
            }
        }
    }

    /// Measures the voters, and acts on the decision, which is returned.
    async fn check(&mut self, strikes: &Strikes) -> Decision {
        let replica = Arc::clone(&self.members.replica);
        let (view, peers) = (replica.view(), examinees(&replica));
        let (vitals, load) = measure(&replica, &peers).await;
        let rules = decide::Rules {
            leader: view.id(),
            voters: view.voters(),
            asked: peers.iter().map(|peer| peer.id).chain([view.id()]).collect(),
            noticeable_us: micros(replica.timing.noticeable()),
        };
        let decision = decide(strikes, &vitals, &rules);
        let peer = |id| peers.iter().find(|peer| peer.id == id);
        let tell = |(id, finding): (&ReplicaId, &pb::Slowness)| {
            Some(replica.channels.check(
                peer(*id)?,
                Some(What::Slow(*finding)),
                replica.timing.check(),
            ))
        };
        join_all(decision.slow.iter().filter_map(tell)).await;
        let need = Need::OneOf(decision.prompt.clone());
        if let Some(finding) = decision.slow.get(&view.id())
            && let Some(successor) = self.members.likely_successor(&need).and_then(peer)
        {
            self.leave(*finding, successor, load).await;
        }
        decision
    }

    /// Transfers leadership to `successor`, unless this node is only slow because it is busy.
    async fn leave(&mut self, finding: pb::Slowness, successor: &Peer, load: Load) {
        let replica = Arc::clone(&self.members.replica);
        if Instant::now() < self.rests_until || Canary::SlowLeaderStays.is_planted() {
            return;
        }
        let name = &successor.member.name;
        if !could_do_better(&replica, successor, finding.cause(), load).await {
            tracing::info!(target: "details", "{finding}, but {name} could not carry more");
            self.rests_until = Instant::now() + REST_AFTER_TRIAL;
            return;
        }
        let view = replica.view();
        if !view.leads() || !view.is_settled() || view.voter_sets().len() != 1 {
            return;
        }
        replica.check(view.id(), Some(What::Slow(finding))).await;
        // While the quorum needs this disk, an election would wait for it several times, in vain.
        if finding.cause() == Cause::Disk
            && examinees(&replica).len() < majority(view.voters().len())
        {
            return;
        }
        tracing::warn!("transferring leadership to {name}: this node is slow");
        let moved = self.members.move_leader(name).await;
        if let Err(error) = &moved {
            tracing::warn!(%error, "cannot transfer leadership");
        }
        let rest = self.backoff.note_transfer(Instant::now());
        // A lossy link can spoil the transfer, too. The next check may repeat it, but only once.
        if moved.is_ok() || rest != REST_MIN {
            self.rests_until = Instant::now() + rest;
        }
    }
}

/// Watches replies, timers and the own disk for a while.
async fn has_symptoms(replica: &Replica, looks: &Looks) -> bool {
    let (vitals, writes) = (&replica.vitals, replica.log.writes());
    vitals.take_symptoms();
    looks.from(Instant::now() + replica.timing.check()).await;
    let is_disk_slow = replica.log.writes().mean_since(&writes) >= Some(replica.timing.heartbeat);
    (is_disk_slow || SYMPTOMS_MIN <= vitals.take_symptoms()) && replica.view().leads()
}

/// The other voters, but for those that are silent or catching up.
fn examinees(replica: &Replica) -> Vec<Peer> {
    let mut peers = replica.other_voters();
    peers.retain(|peer| {
        let record = replica.peers.get(peer.id);
        record.answered_within(replica.timing.voter_gone()) && !record.is_catching_up()
    });
    peers
}

/// The vitals of this node, and of the `peers` that answer.
async fn measure(replica: &Replica, peers: &[Peer]) -> (BTreeMap<ReplicaId, pb::Vitals>, Load) {
    let (id, net, length) =
        (replica.channels.identity.id, &replica.channels.net, replica.timing.check());
    let (cpu, sent, begun) = (CpuMeter::new(&replica.offload), net.sent(), Instant::now());
    let what = || Some(What::MeasureMs(millis(length)));
    let ask = async |peer: &Peer| {
        Some((peer.id, replica.channels.check(peer, what(), 2 * length).await.ok()?.vitals?))
    };
    let (own, theirs) = tokio::join!(replica.check(id, what()), join_all(peers.iter().map(ask)));
    let bytes_per_second = (net.sent() - sent) * 1000 / u64::from(millis(begun.elapsed()).max(1));
    let vitals = theirs.into_iter().flatten().chain(own.vitals.map(|own| (id, own)));
    (vitals.collect(), Load { cpu_percent: cpu.percent(), bytes_per_second })
}

/// Whether `successor` proves that it has much more of what this leader lacks. A leader that has
/// filled its link or its CPUs looks slow too, and so would the next one. All disks have one load.
async fn could_do_better(replica: &Replica, successor: &Peer, cause: Cause, load: Load) -> bool {
    let length = replica.timing.check();
    let ask = async |what| replica.channels.check(successor, Some(what), 3 * length).await;
    match cause {
        _ if Canary::BusyLeaderLeaves.is_planted() => true,
        Cause::Disk => true,
        Cause::Cpu => {
            // One thread cannot prove more than one CPU.
            let wanted = 2 * load.cpu_percent;
            wanted <= 100
                && ask(What::SpinMs(millis(length / 2)))
                    .await
                    .is_ok_and(|it| wanted <= it.cpu_percent)
        }
        Cause::Link => {
            let len = u32::try_from(load.bytes_per_second / 5).unwrap_or(u32::MAX);
            let proof = ask(What::SendLen(len.clamp(PADDING_LEN_MAX / 64, PADDING_LEN_MAX))).await;
            proof.is_ok_and(|it| load.bytes_per_second * 3 / 2 < it.bytes_per_second)
        }
    }
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

/// Late replies and timers within the length of a check.
const SYMPTOMS_MIN: u32 = 3;
const PAUSE_BETWEEN_CHECKS: Duration = Duration::from_secs(2);
const REST_AFTER_TRIAL: Duration = Duration::from_secs(20);
