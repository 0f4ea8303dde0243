//! All that an endpoint sends to one cluster, decided without I/O: events and the time go in, and
//! actions and the next deadlines come out. One task drives it (`driver`).
//!
//! ```text
//!  Batcher ──▶ Batches ───┐                 ┌──▶ leader, or a follower that passes them on
//!  Barrier ──▶ Barriers ──┼─▶ Outside ──────┼──▶ leader
//!  Fetcher ──▶ Reads ─────┤   nodes,        ├──▶ leader, or another replica
//!              Lookout ───┘   backoff, time └──▶ all nodes: members, leader, map of the keys
//! ```
//!
//! A node hears of its leader from raft, and reads behind barriers. An agent, or a node that calls
//! another shard, has a `Lookout` and fetches items.
//!
//! Source: the division of quinn-proto.

mod backoff;
mod barriers;
pub mod driver;
pub(crate) mod health;
mod line;
pub(crate) mod lookout;
mod nodes;
mod outside;
mod reads;
mod timers;
pub mod view;
mod writes;

use std::sync::Arc;
use std::time::Duration;

use engine::Origin;
use tokio::time::Instant;
use transport::forward::copy::OwnCopy;
use transport::forward::message::{Reply, Request};
use transport::forward::stream::{Greeting, Route};
use transport::pb;
use transport::peer::identity::Identity;
use transport::peer::leader::Leader;
use transport::peer::member::{Peer, ReplicaId};
use transport::peer::probe::Probed;
use transport::timing::Timing;

use self::barriers::Barriers;
use self::lookout::Lookout;
use self::lookout::probes::AskedBy;
use self::nodes::Contact;
use self::outside::Outside;
use self::reads::Reads;
use self::writes::Batches;
use crate::read::barrier::Barrier;
use crate::read::fetcher::Fetcher;
use crate::write::batcher::Batcher;

/// The state of an endpoint's traffic to one cluster.
pub struct Dispatcher {
    outside: Outside,
    writes: Batches,
    role: Role,
}

enum Role {
    /// Only writes, to a leader that is told.
    Once,
    Member(Barriers),
    Guest(Box<Lookout>, Box<Reads>),
}

/// Names a stream. No name is used twice, so the events of a closed stream have no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StreamId(u64);

/// Something that has happened.
#[derive(Debug)]
pub(crate) enum Event {
    /// Raft, or the caller, names the leader.
    Leader(Leader),
    /// Requests may go to the cluster with this id; 0: to none.
    Allow(u64),
    /// The nodes are to be asked again.
    Doubt,
    /// An agent's report about itself has changed.
    Report(String),
    /// The status of a node, or why there is none; and whether DNS has confirmed its address first.
    Polled(Contact, Result<Box<pb::StatusReply>, String>, bool),
    /// For each replica: the result of a call on a new connection.
    Probed(Vec<(ReplicaId, Probed)>, AskedBy),
    Stream(StreamId, StreamEvent),
}

#[derive(Debug)]
pub(crate) enum StreamEvent {
    Opened(Greeting),
    Reply(Reply),
    Found(pb::ReadReply),
    /// The stream has ended, or could not be opened.
    Broken,
}

/// The purpose and destination of a new stream.
#[derive(Debug, Clone)]
pub(crate) enum Opening {
    Forward(Route),
    Read(Arc<Peer>),
}

/// Something that the driver is to do.
#[derive(Debug)]
pub(crate) enum Action {
    Open(StreamId, Opening),
    Forward(StreamId, Request),
    Read(StreamId, pb::ReadRequest),
    Close(StreamId),
    /// Calls a node for its status. With `confirms`, first asks DNS whether the address is current.
    Poll {
        contact: Contact,
        request: Box<pb::StatusRequest>,
        /// The timeouts on an open connection, and on a new one.
        limits: [Duration; 2],
        confirms: bool,
    },
    /// Calls each of these nodes on a new connection, with this timeout.
    Probe(Vec<Peer>, AskedBy, Duration),
    /// Closes the connection for polls.
    Forget(Contact),
    /// Finds the verdict of a batch in this node's own copy, as a reply on the stream.
    Find {
        stream: StreamId,
        index: u64,
        origin: Origin,
        seq: u64,
        /// The limit that the leader has named in its reply.
        write_rate: u32,
    },
}

impl Dispatcher {
    /// For a node's own cluster.
    pub fn of_member(
        identity: Arc<Identity>,
        timing: Timing,
        (batcher, barrier): (Arc<Batcher>, Arc<Barrier>),
        copy: Arc<dyn OwnCopy>,
        now: Instant,
    ) -> Self {
        let writes = Batches::new(batcher, &identity, Some(Arc::clone(&copy)), now);
        let role = Role::Member(Barriers::new(barrier, copy));
        Self { outside: Outside::new(identity, timing, now), writes, role }
    }

    /// For a cluster of which this endpoint has no copy: the leader sends all outcomes.
    pub(crate) fn of_guest(
        identity: Arc<Identity>,
        timing: Timing,
        (batcher, fetcher): (Arc<Batcher>, Arc<Fetcher>),
        lookout: Lookout,
        now: Instant,
    ) -> Self {
        let role = Role::Guest(Box::new(lookout), Box::new(Reads::new(fetcher, timing.budget)));
        Self { role, ..Self::of_writer(identity, timing, batcher, now) }
    }

    /// For writes alone, to the leader of [`Event::Leader`].
    pub(crate) fn of_writer(
        identity: Arc<Identity>,
        timing: Timing,
        batcher: Arc<Batcher>,
        now: Instant,
    ) -> Self {
        let writes = Batches::new(batcher, &identity, None, now);
        Self { outside: Outside::new(identity, timing, now), writes, role: Role::Once }
    }

    /// Takes an event. [`Dispatcher::advance`] must follow.
    fn handle(&mut self, event: Event, now: Instant) {
        let Self { outside, writes, role } = self;
        outside.now = now;
        match (event, role) {
            (Event::Leader(leader), _) => outside.nodes.follow(leader),
            (
                Event::Stream(stream, StreamEvent::Reply(Reply::Probe(probe))),
                Role::Guest(lookout, _),
            ) => {
                lookout.probe_now(stream, probe, outside);
            }
            (Event::Stream(stream, event), role) => {
                if !outside.note(stream, &event) {
                    return;
                }
                match role {
                    _ if writes.line.is(stream) => writes.handle(event, outside),
                    Role::Member(barriers) => barriers.handle(event, outside),
                    Role::Guest(_, reads) => reads.handle(stream, event, outside),
                    Role::Once => {}
                }
            }
            (Event::Allow(cluster), Role::Guest(lookout, _)) => lookout.allow(cluster, outside),
            (Event::Doubt, Role::Guest(..)) => outside.nodes.doubt(),
            (Event::Report(report), Role::Guest(lookout, _)) => lookout.report(report, outside),
            (Event::Polled(contact, reply, is_confirmed), Role::Guest(lookout, _)) => {
                lookout.hear(&contact, reply, is_confirmed, outside);
            }
            (Event::Probed(results, asked_by), Role::Guest(lookout, _)) => {
                lookout.note_probes(&results, asked_by, outside);
            }
            // Only a guest polls nodes.
            (_, Role::Once | Role::Member(_)) => {}
        }
    }

    /// Does all that is due at `now`, takes new requests from the queues, and sets the timers.
    fn advance(&mut self, now: Instant) {
        let Self { outside, writes, role } = self;
        outside.now = now;
        outside.timers.clear();
        let writes_wait = !writes.is_idle();
        match role {
            Role::Once => {}
            Role::Member(barriers) => barriers.advance(outside),
            Role::Guest(lookout, reads) => {
                lookout.note_silence(writes.waiting_since(), outside);
                reads.advance(outside);
            }
        }
        writes.advance(writes_wait, outside);
        if let Role::Guest(lookout, reads) = role {
            let since = writes.waiting_since().into_iter().chain(reads.waiting_since()).min();
            lookout.advance(since, writes_wait || since.is_some(), writes.line.relay(), outside);
        }
    }
}

#[cfg(test)]
mod tests;
