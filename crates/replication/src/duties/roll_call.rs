//! The one loop that polls other members, and acts on their answers.
//!
//! Every node runs it, because each may lead later, and because a link between two followers must
//! work before the leader fails. A healthy cluster makes one call per second and pair of nodes,
//! and every five seconds another on a new connection.
//!
//! Errands run beside each other, so that a peer or a name server that hangs delays only one.
//!
//! A status carries the sender's records, so a new leader knows the storage of voters that died
//! before it joined. A bad link is tried again before it counts, because a node may just have come
//! back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use client::write::writer::Writer;
use consensus::raft::replica::Replica;
use consensus::raft::view::RaftView;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::time::{Instant, sleep};
use transport::env::fatal::Fatal;

use crate::duties::looks::Looks;
use crate::duties::raise::raise_if_due;
use crate::duties::settings::keep_settings;
use crate::facts::NodeFacts;
use crate::members::heard::MemberStatus;

/// The task, with what its errands remember.
pub(crate) struct RollCall {
    facts: Arc<NodeFacts>,
    writer: Arc<Writer>,
    /// Further addresses at which members may be.
    join: Vec<String>,
    on_answers: OnAnswers,
    removed_since: OnceLock<Instant>,
}

/// Gets the answers of each round, after this node has acted on them.
pub(crate) type OnAnswers = Box<dyn Fn(&[MemberStatus]) + Send + Sync>;

/// One round of calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Errand {
    AskStatus,
    CallBack,
    AskForRemoval,
    AnnounceAddresses,
    SeekMoved,
    Probe,
}

/// The facts that decide which errands are needed.
#[derive(Debug, Clone, Copy, Default)]
struct Situation {
    leads: bool,
    /// This leader's disk is stuck or full.
    needs_heir: bool,
    /// A member does not answer this leader, or this node has no leader.
    has_silent: bool,
    misses_former: bool,
    /// This node has been a member, and hears nothing.
    is_out_of_touch: bool,
    is_isolated: bool,
    /// The log lacks addresses that this node has to report, or to write as the leader.
    has_moved: bool,
}

impl Errand {
    const ALL: [Self; 6] = [
        Self::AskStatus,
        Self::CallBack,
        Self::AskForRemoval,
        Self::AnnounceAddresses,
        Self::SeekMoved,
        Self::Probe,
    ];

    /// The time between the beginnings of two rounds; `None` if none is needed.
    fn period(self, now: Situation) -> Option<Duration> {
        match self {
            Self::AskStatus => Some(if now.needs_heir && now.has_silent { OFTEN } else { SELDOM }),
            Self::CallBack => (now.has_silent || now.misses_former).then_some(OFTEN),
            // In a long outage, name servers are spared.
            Self::AskForRemoval => {
                now.is_out_of_touch.then_some(if now.is_isolated { SELDOM } else { OFTEN })
            }
            Self::AnnounceAddresses if now.has_moved => Some(OFTEN),
            // A node that lags behind may not know its addresses in the log.
            Self::AnnounceAddresses => (now.is_out_of_touch && !now.leads).then_some(SELDOM),
            Self::SeekMoved => (now.leads && now.has_silent).then_some(SELDOM),
            Self::Probe => Some(PROBE_EVERY),
        }
    }
}

impl RollCall {
    pub(crate) fn new(
        facts: Arc<NodeFacts>,
        writer: Arc<Writer>,
        join: Vec<String>,
        on_answers: OnAnswers,
    ) -> Self {
        Self { facts, writer, join, on_answers, removed_since: OnceLock::new() }
    }

    /// Runs until raft stops.
    pub(crate) async fn run(self, looks: Looks) {
        let replica = &self.facts.members.replica;
        let (mut changes, mut was_member) = (replica.watch_members(), false);
        let (mut begun, mut under_way) = (BTreeMap::new(), BTreeSet::new());
        let (mut errands, mut look_at) = (FuturesUnordered::new(), Instant::now());
        loop {
            let (view, now) = (replica.view(), Instant::now());
            was_member |= view.member(view.id()).is_some();
            let situation = self.situation(&view, was_member);
            for errand in Errand::ALL {
                let is_due = |period| begun.get(&errand).is_none_or(|at| *at + period <= now);
                if errand.period(situation).is_some_and(is_due) && under_way.insert(errand) {
                    begun.insert(errand, now);
                    errands.push(self.perform(errand, view.clone()).boxed());
                }
            }
            if look_at <= now {
                look_at = now + OFTEN;
            }
            tokio::select! {
                biased;
                Some(errand) = errands.next() => drop(under_way.remove(&errand)),
                // A new member is asked at once, because it may be the next one to die.
                changed = changes.changed() => if changed.is_ok() { hurry(&mut begun) } else { return },
                () = replica.peers.moved() => hurry(&mut begun),
                () = looks.from(look_at) => {}
            }
        }
    }

    fn situation(&self, view: &RaftView, was_member: bool) -> Situation {
        let (members, replica) = (&self.facts.members, &self.facts.members.replica);
        Situation {
            leads: view.leads(),
            needs_heir: replica.needs_heir(),
            has_silent: !members.silent(view).is_empty(),
            misses_former: !replica.peers.missed().is_empty(),
            is_out_of_touch: was_member && members.is_out_of_touch(),
            is_isolated: replica.is_isolated(),
            has_moved: members.moved(view).keys().any(|id| view.leads() || *id == view.id()),
        }
    }

    async fn perform(&self, errand: Errand, view: RaftView) -> Errand {
        let members = &self.facts.members;
        match errand {
            Errand::AskStatus => {
                while let Some(pause) = self.ask_status().await {
                    sleep(pause).await;
                }
            }
            Errand::CallBack => members.call_back(&view).await,
            Errand::AskForRemoval => members.check_removal(&self.join, &self.removed_since).await,
            Errand::AnnounceAddresses => members.announce_addresses(&view, &self.join).await,
            Errand::SeekMoved => members.seek_moved(&view, &self.join).await,
            Errand::Probe => members.probe_voters(|record| !record.reach.is_failing()).await,
        }
        errand
    }

    /// Returns the time after which to ask again, if that is soon.
    async fn ask_status(&self) -> Option<Duration> {
        let (facts, replica) = (&*self.facts, &self.facts.members.replica);
        let Replica { channels, patience, peers, timing, .. } = &**replica;
        facts.lacks_descriptors.store(!channels.net.has_descriptors(), Ordering::Relaxed);
        let answers = facts.ask_members().await;
        let voters =
            answers.iter().filter(|answer| answer.voter && answer.id != channels.identity.id);
        let round_trip = voters.filter_map(|voter| peers.get(voter.id).reach.round_trip()).max();
        patience.set_round_trip(round_trip.unwrap_or_default().min(timing.round_trip_max()));
        compare_copies(facts, &answers);
        let clients = answers.iter().filter_map(|it| Some((it.id, it.reply()?.clients?)));
        let requests =
            clients.map(|(id, it)| (id, it.gets.saturating_add(it.sets).saturating_add(it.others)));
        facts.agents.count_traffic(requests);
        // A replica that has not caught up may have an older state version than its cluster.
        if facts.readiness.has_begun() {
            raise_if_due(facts, &self.writer, &answers).await;
        }
        let pause = keep_settings(facts, &self.writer, &answers).await;
        (self.on_answers)(&answers);
        pause
    }
}

/// Makes the errands due, but for the probes, whose handshakes would compete with a failover.
fn hurry(begun: &mut BTreeMap<Errand, Instant>) {
    begun.retain(|errand, _| *errand == Errand::Probe);
}

/// Ends this node if its items are not those of its cluster.
fn compare_copies(facts: &NodeFacts, answers: &[MemberStatus]) {
    if let Some(index) = facts.differs(answers).filter(|_| facts.readiness.is_serving()) {
        let why = format!("its items differ from those of the others after log entry {index}");
        facts.members.replica.fatal.raise(Fatal::Strayed(why));
    }
}

/// With the timeout of a call, this is less than a restarted node listens for its cluster.
const OFTEN: Duration = Duration::from_millis(100);
const SELDOM: Duration = Duration::from_secs(1);
const PROBE_EVERY: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_trouble_causes_more_than_one_call_per_second() {
        let calm = Situation::default();
        let lost = Situation { has_silent: true, is_out_of_touch: true, ..calm };
        // The period of each of `Errand::ALL`, in milliseconds; 0: not needed.
        let cases = [
            (calm, [1000, 0, 0, 0, 0, 5000]),
            (Situation { misses_former: true, ..calm }, [1000, 100, 0, 0, 0, 5000]),
            (Situation { has_moved: true, ..calm }, [1000, 0, 0, 100, 0, 5000]),
            (Situation { needs_heir: true, ..calm }, [1000, 0, 0, 0, 0, 5000]),
            (Situation { needs_heir: true, has_silent: true, ..calm }, [100, 100, 0, 0, 0, 5000]),
            (lost, [1000, 100, 100, 1000, 0, 5000]),
            (Situation { is_isolated: true, ..lost }, [1000, 100, 1000, 1000, 0, 5000]),
            (Situation { leads: true, ..lost }, [1000, 100, 100, 0, 1000, 5000]),
            (Situation { leads: true, ..calm }, [1000, 0, 0, 0, 0, 5000]),
        ];
        for (situation, want) in cases {
            let periods =
                Errand::ALL.map(|it| it.period(situation).unwrap_or_default().as_millis());
            assert_eq!(periods, want, "{situation:?}");
        }
    }
}
