//! A node for which its cluster has no vote asks again, and refers its own callers to the members.
//!
//! It passes on only what members have told it lately, and never the word of another standby. So
//! standbys cannot keep the memory of a dead cluster alive.
//!
//! Because it only refers, no version counts it as a member or a founder.

use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::link::Dialer;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tonic::{Code, Status};
use transport::pb;
use transport::peer::channels::Channels;

use crate::members::Members;
use crate::members::invitation::Invitation;
use crate::members::standbys::REMEMBERED;

/// This node as a standby.
#[derive(Default)]
pub(crate) struct Standby {
    /// The peer addresses at which members were last; empty if this node was never turned away.
    known: watch::Sender<BTreeSet<String>>,
    is_waiting: AtomicBool,
    last: Mutex<Option<Round>>,
    /// A standby calls as an agent, because it has no cluster for an envelope.
    channels: OnceLock<Channels>,
}

/// A round of calls that members have answered.
#[derive(Clone)]
struct Round {
    at: Instant,
    answered: Vec<String>,
    newest: pb::StatusReply,
}

impl Standby {
    /// Makes this node wait for a vote in the cluster that has members at `addresses`.
    pub(crate) fn begin(&self, addresses: impl IntoIterator<Item = String>) {
        self.known.send_modify(|known| known.extend(addresses));
        self.is_waiting.store(self.has_begun(), Ordering::Relaxed);
    }

    /// Whether this node has been turned away. It forms no cluster then, because its own may live.
    pub(crate) fn has_begun(&self) -> bool {
        !self.known.borrow().is_empty()
    }

    /// Resolves once this node has been turned away.
    pub(crate) async fn begun(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.known.subscribe().wait_for(|known| !known.is_empty()).await;
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.is_waiting.load(Ordering::Relaxed)
    }

    pub(crate) fn known(&self) -> BTreeSet<String> {
        self.known.borrow().clone()
    }

    fn recent(&self) -> Option<Round> {
        self.last.lock().clone().filter(|round| round.at.elapsed() < REMEMBERED)
    }

    /// Refuses a `Hello` while this node waits, and names the members.
    pub(crate) fn refer(&self) -> Result<(), Status> {
        if !self.is_waiting() {
            return Ok(());
        }
        let members = self.recent().map(|round| round.answered.join("\n")).unwrap_or_default();
        Err(Status::with_details(Code::Unavailable, "it is a standby", members.into()))
    }
}

/// The addresses in a refusal of [`Standby::refer`].
pub(super) fn referred_to(refusal: &Status) -> impl Iterator<Item = String> {
    str::from_utf8(refusal.details()).unwrap_or_default().lines().map(str::to_owned)
}

impl Members {
    /// Whether an entry of this node's `--join` stands for this node alone.
    pub(crate) fn is_named(&self) -> bool {
        self.waiting.is_named.load(Ordering::Relaxed)
    }

    /// As [`pb::StatusReply::yields`].
    pub(crate) fn yields(&self) -> bool {
        self.standby.has_begun() && !self.is_named() && !self.identity().on_disk
    }

    /// The status for an agent while this node is no member: that of a member, under this node's
    /// name. Agents of all versions then find the members, and this node is not among them.
    pub(crate) fn referral(&self) -> Option<pb::StatusReply> {
        let newest = self.standby.recent().filter(|_| !self.is_member())?.newest;
        let member = pb::Member { cluster: cluster_of(&newest), ..(&self.identity().me()).into() };
        Some(pb::StatusReply {
            id: self.identity().id,
            member: Some(member),
            state: STATE.to_owned(),
            serving: false,
            // No agent may take this node for a way to the leader.
            lacks_quorum: true,
            calls_standby_up: false,
            ..newest
        })
    }

    /// Calls every member once a second, because each may have to wait for a successor. That goes
    /// on while this node copies the items, until it knows the members itself. Never resolves.
    pub(crate) async fn keep_asking_for_vote(&self, join: &[String]) -> std::convert::Infallible {
        self.standby.begun().await;
        loop {
            let next_at = Instant::now() + ASK_EVERY;
            let known = self.standby.known();
            if let Some(leader) = self.ask_for_vote(join).await
                && self.standby.is_waiting.swap(false, Ordering::Relaxed)
            {
                tracing::info!("a vote is free: copying the items");
                self.waiting.invite(Invitation { join: leader, ..Invitation::default() });
            }
            // New members hear of this node at once.
            let has_news = !self.standby.known().is_subset(&known);
            sleep_until(if has_news { Instant::now() + ASK_EVERY / 100 } else { next_at }).await;
        }
    }

    /// Returns the leader's peer address, if a vote is free for this node.
    async fn ask_for_vote(&self, join: &[String]) -> Option<String> {
        let known = self.standby.known();
        let cluster = self.standby.last.lock().as_ref().map(|round| cluster_of(&round.newest));
        let mut replies = self.call_as_standby(&known).await;
        replies
            .retain(|(_, it)| it.state != STATE && cluster.is_none_or(|own| own == cluster_of(it)));
        if replies.is_empty() {
            let found = join_all(join.iter().map(|entry| self.ask_entry(entry, cluster))).await;
            let found = found.concat();
            let named = found.iter().flat_map(|(at, reply)| peers_in(reply).chain([at.clone()]));
            replies = self.call_as_standby(&named.collect()).await;
            let is_found = |cluster| found.iter().any(|(_, it)| cluster_of(it) == cluster);
            replies.retain(|(_, reply)| reply.state != STATE && is_found(cluster_of(reply)));
        }
        let (_, newest) = replies.iter().max_by_key(|(_, reply)| (reply.term, reply.commit))?;
        let members: BTreeSet<_> = peers_in(newest).collect();
        known.difference(&members).for_each(|left| self.standby_channels().forget(left, None));
        self.standby.known.send_replace(members);
        let answered = replies.iter().map(|(address, _)| address.clone()).collect();
        let round = Round { at: Instant::now(), answered, newest: newest.clone() };
        *self.standby.last.lock() = Some(round);
        replies.into_iter().find(|(_, reply)| reply.calls_standby_up).map(|(leader, _)| leader)
    }

    /// Calls the machines of an entry of `--join`. An address that DNS no longer lists may have passed
    /// to another installation, so only the `known` cluster or its successor counts there.
    async fn ask_entry(&self, entry: &str, known: Option<u64>) -> Vec<(String, pb::StatusReply)> {
        let mut found =
            self.call_as_standby(&self.resolve(entry).await.into_iter().collect()).await;
        if let Some(known) = known.filter(|_| self.replica.channels.net.is_stale(entry)) {
            found.retain(|(_, reply)| {
                let mut members = reply.members.iter().filter_map(|it| it.member.as_ref());
                members.any(|it| [it.cluster, it.succeeds].contains(&known))
            });
        }
        found
    }

    /// Tells the members that this standby is stopping, so that none waits for it.
    pub(crate) async fn withdraw_standby(&self) {
        self.call_as_standby(&self.standby.known()).await;
    }

    /// The replies that name members, each with its address.
    async fn call_as_standby(&self, at: &BTreeSet<String>) -> Vec<(String, pb::StatusReply)> {
        let call = async |address: &String| {
            let request = pb::StatusRequest {
                standby: self.identity().me().name,
                standby_is_named: self.is_named(),
                standby_stops: self.stops.is_stopping(),
                ..Default::default()
            };
            let limit = self.replica.timing.call();
            let reply =
                self.standby_channels().status_at(address, None, request, limit).await.ok()?;
            (cluster_of(&reply) != 0 && peers_in(&reply).count() != 0)
                .then(|| (address.clone(), reply))
        };
        join_all(at.iter().map(call)).await.into_iter().flatten().collect()
    }

    fn standby_channels(&self) -> &Channels {
        self.standby.channels.get_or_init(|| Dialer::of_node(&self.replica.channels).channels())
    }
}

fn cluster_of(reply: &pb::StatusReply) -> u64 {
    reply.member.as_ref().map_or(0, |member| member.cluster)
}

fn peers_in(reply: &pb::StatusReply) -> impl Iterator<Item = String> {
    reply.members.iter().filter_map(|of| Some(of.member.as_ref()?.peer.clone()))
}

/// The `state` in the status of a standby.
const STATE: &str = "standby";
const ASK_EVERY: Duration = Duration::from_secs(1);
