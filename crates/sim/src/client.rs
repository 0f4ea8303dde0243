//! A simulated client: sends pipelines, records the replies, and changes node after a failure.

mod codec;
mod connection;
mod locks;
mod mixed;
mod probe;
mod redis;
mod workload;

use std::sync::LazyLock;

use oracle::{Input, Operation, Output};

use self::codec::{EVERY_KEY, Reply, Request};
use self::connection::{Connection, EndpointRun, Sent, send_and_close};
pub(crate) use self::locks::Lockers;
pub(crate) use self::probe::Probe;
use self::workload::Workload;
use crate::cluster::{Cluster, Port, TICK_US};
use crate::network::HostId;
use crate::rng::Draw;
use crate::scenario::{Drill, Setup};

/// A client with one connection at a time.
pub struct Client {
    id: u32,
    draw: Draw,
    workload: Workload,
    /// Whether the client sends all requests to the agent instead of a node.
    has_agent: bool,
    connection: Option<Connection>,
    /// Whether the client picks an endpoint anew when it has all replies.
    reconnects: bool,
    idle_until_us: u64,
    /// Operations for which the endpoint replied that the outcome is unknown.
    unsettled: Vec<(EndpointRun, Operation)>,
}

/// Reads a list of keys through one endpoint, and nothing else.
pub struct Reader {
    at: HostId,
    keys: Vec<String>,
    connection: Option<Connection>,
}

/// Whether and how clients send new requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Asking {
    /// Clients only wait for outstanding replies.
    Nothing,
    /// Clients pause between requests.
    Calmly,
    /// Clients send requests for a few keys, without a pause.
    InAHurry,
    /// The first client sends one `flush_all`; all other requests are reads.
    AfterFlush,
    /// Clients only delete, so that nothing hides an item that comes back.
    Deleting,
}

impl Client {
    /// Creates a client whose requests follow from `id` and the seed of `setup`.
    pub fn new(id: u32, setup: &Setup) -> Self {
        Self {
            id,
            draw: Draw::new(setup.seed, 0x00c1_1e00 + u64::from(id)),
            workload: Workload::new(id, setup),
            has_agent: setup.agent && (setup.only_agent || id % 2 == 1),
            connection: None,
            reconnects: false,
            idle_until_us: 0,
            unsettled: Vec::new(),
        }
    }

    /// Whether the client waits for a reply.
    pub fn is_waiting(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| !connection.in_flight.is_empty())
    }

    /// Collects the replies of the last tick, and sends requests if `asking` allows. Finished
    /// operations go to `history`.
    ///
    /// # Errors
    ///
    /// Describes a reply that is malformed, out of order, late, or an error without a cause.
    pub fn run(
        &mut self,
        cluster: &Cluster,
        asking: Asking,
        history: &mut Vec<Operation>,
    ) -> Result<(), String> {
        if self.is_waiting() {
            self.collect(cluster, history)?;
        }
        self.workload.has_flushed &= asking == Asking::AfterFlush;
        let may_send = !self.is_waiting() || cluster.setup.drill == Some(Drill::Backlog);
        // A frozen agent would add an unknown outcome with each tick, too many for the oracle.
        let is_stuck = self.has_agent && cluster.paused_us(cluster.setup.nodes).is_some();
        let is_due = asking == Asking::InAHurry && !is_stuck || self.idle_until_us < cluster.now_us;
        if asking != Asking::Nothing && may_send && is_due {
            self.send(cluster, asking);
        }
        Ok(())
    }

    /// Adds the unsettled operations to the history, at the end of a run.
    pub fn finish(&mut self, history: &mut Vec<Operation>) {
        self.unsettled.drain(..).for_each(|(_, operation)| note(operation, history));
    }

    fn collect(&mut self, cluster: &Cluster, history: &mut Vec<Operation>) -> Result<(), String> {
        let Some(mut connection) = self.connection.take() else { return Ok(()) };
        let must_succeed = cluster.setup.is_healthy();
        while let Some((sent, reply)) = connection.receive()? {
            if must_succeed && !matches!(reply, Reply::Answered(_)) {
                let at_us = cluster.now_us;
                return Err(format!(
                    "a healthy cluster replies {reply:?} at {at_us} us to {sent:?}"
                ));
            }
            if matches!(reply, Reply::Answered(_)) {
                connection.succeeded_us = cluster.now_us;
            }
            self.record(cluster, connection.endpoint, sent, reply, history);
        }
        if let Some(oldest) = connection.in_flight.front() {
            check_deadline(cluster, &connection, oldest)?;
            let frozen_us = cluster.paused_us(connection.endpoint.0);
            let is_void = frozen_us.is_some_and(|us| us + void_after_us(cluster) <= cluster.now_us);
            if is_void || connection.is_closed || oldest.call_us + PATIENCE_US <= cluster.now_us {
                if must_succeed {
                    return Err(format!("a healthy cluster does not reply to {oldest:?}"));
                }
                let lost = connection.in_flight.into_iter().flat_map(|it| it.operations(self.id));
                // The endpoint must not run these requests when it resumes.
                let return_us = is_void.then_some(cluster.now_us);
                lost.for_each(|operation| note(Operation { return_us, ..operation }, history));
                self.idle_until_us = cluster.now_us + if is_void { GRACE_US } else { 0 };
                return Ok(());
            }
        }
        self.connection = Some(connection);
        Ok(())
    }

    fn record(
        &mut self,
        cluster: &Cluster,
        endpoint: EndpointRun,
        sent: Sent,
        reply: Reply,
        history: &mut Vec<Operation>,
    ) {
        // The reply came at some moment of the last tick, so record the end of that tick.
        let now_us = cluster.now_us - 1;
        // Each request of a pipeline adds a pause, so that pipelines do not raise the load.
        self.idle_until_us = self.idle_until_us.max(now_us) + self.draw.between(0, IDLE_MAX_US);
        self.reconnects |= !matches!(reply, Reply::Answered(_)) || self.draw.once_in(20);
        let operations = sent.operations(self.id);
        match reply {
            Reply::Answered(outputs) => {
                for (operation, output) in operations.zip(outputs) {
                    // With several clusters, a reply says nothing about the other keys.
                    let key = cluster.setup.moves.map(|_| operation.key.as_str());
                    self.settle(endpoint, key, now_us, history);
                    if let Output::Value { cas: Some(cas), .. } = &output {
                        self.workload.tokens.insert(operation.key.clone(), *cas);
                    }
                    note(Operation { output, return_us: Some(now_us), ..operation }, history);
                }
            }
            // A quorum stays connected, so a write that has timed out must not run much later.
            Reply::Unknown if cluster.setup.drill == Some(Drill::Backlog) => {
                let return_us = Some(now_us + GRACE_US);
                history.extend(operations.map(|operation| Operation { return_us, ..operation }));
            }
            Reply::Unknown => self.unsettled.extend(operations.map(|it| (endpoint, it))),
            // The history lacks the request, so the oracle cannot explain any effect of it.
            Reply::NotDone(_) => {}
        }
    }

    /// Gives unsettled operations a return time. Once an endpoint has replied to a later request,
    /// its earlier writes with unknown outcome have taken effect, or never will.
    fn settle(
        &mut self,
        endpoint: EndpointRun,
        key: Option<&str>,
        now_us: u64,
        history: &mut Vec<Operation>,
    ) {
        let is_settled = |(of, earlier): &mut (EndpointRun, Operation)| {
            *of == endpoint && key.is_none_or(|key| earlier.key == key)
        };
        for (_, operation) in self.unsettled.extract_if(.., is_settled) {
            note(Operation { return_us: Some(now_us), ..operation }, history);
        }
    }

    fn send(&mut self, cluster: &Cluster, asking: Asking) {
        let is_usable = |&Connection { endpoint: (host, starts), .. }: &Connection| {
            !self.reconnects
                && cluster.starts(host) == starts
                && cluster.hosts.get(host).is_none_or(|host| host.paused_us.is_none())
        };
        if !self.is_waiting() && !self.connection.as_ref().is_some_and(is_usable) {
            let host = if cluster.setup.is_healthy() {
                cluster.under_test
            } else if self.has_agent {
                Some(cluster.setup.nodes)
            } else {
                let nodes = cluster.hosts.iter().filter(|it| it.paused_us.is_none());
                let nodes = nodes.filter(|it| it.is_serving() || it.has_agent());
                self.draw.pick(&nodes.map(|host| host.id).collect::<Vec<_>>())
            };
            let port = if self.workload.is_redis { Port::Redis } else { Port::Memcached };
            let open =
                |host| Connection::open_at(cluster, (host, port), self.draw.between(20, 300));
            self.connection = host.and_then(open);
            self.reconnects = false;
        }
        let Some(connection) = &mut self.connection else { return };
        let requests = self.workload.pipeline(&cluster.setup, asking, connection.fraction_ms);
        connection.send(requests, cluster.now_us);
        self.idle_until_us = cluster.now_us;
        if cluster.setup.drill == Some(Drill::Backlog) {
            self.idle_until_us += self.draw.between(TICK_US, BACKLOG_PAUSE_MAX_US);
        }
    }
}

/// How long an endpoint must be frozen until all of its requests are void: the operation budget,
/// and more than the time that a process may take to notice a standstill.
fn void_after_us(cluster: &Cluster) -> u64 {
    u64::try_from(cluster.setup.timing().budget.as_micros()).unwrap_or(u64::MAX) + 1_100_000
}

/// Checks that a request has not waited for much longer than the operation budget. Time behind a
/// request that succeeds is free, as it is in a long pipeline.
fn check_deadline(cluster: &Cluster, connection: &Connection, sent: &Sent) -> Result<(), String> {
    let waited_us = cluster.now_us - sent.call_us.max(connection.succeeded_us);
    if cluster.setup.drill == Some(Drill::Backlog)
        && cluster.setup.timing().budget.as_micros() < waited_us.saturating_sub(GRACE_US).into()
    {
        return Err(format!(
            "n{} has no reply after {} ms to {sent:?}",
            connection.endpoint.0 + 1,
            waited_us / 1000
        ));
    }
    Ok(())
}

impl Reader {
    /// A client that reads `keys` through the endpoint on `at`.
    pub fn new(at: HostId, keys: &[String]) -> Self {
        Self { at, keys: keys.to_vec(), connection: None }
    }

    /// Whether all keys have been read.
    pub fn is_done(&self) -> bool {
        self.keys.is_empty()
    }

    /// Sends a `get` of all keys, or collects its reply. A failed read is retried.
    ///
    /// # Errors
    ///
    /// Describes a malformed reply.
    pub fn run(&mut self, cluster: &Cluster, history: &mut Vec<Operation>) -> Result<(), String> {
        if self.connection.is_none() && !self.is_done() {
            self.connection = Connection::open(cluster, self.at, 0);
        }
        let Some(connection) = &mut self.connection else { return Ok(()) };
        if connection.in_flight.is_empty() {
            let request = Request { keys: self.keys.clone(), input: Input::Get, opaque: None };
            connection.send(vec![request], cluster.now_us);
        }
        if let Some((sent, Reply::Answered(outputs))) = connection.receive()? {
            let id = u32::MAX - u32::try_from(cluster.network.global(self.at)).unwrap_or(0);
            let (return_us, reads) = (Some(cluster.now_us - 1), sent.operations(id).zip(outputs));
            history.extend(reads.map(|(read, output)| Operation { output, return_us, ..read }));
            self.keys.clear();
        }
        if connection.is_closed || self.is_done() {
            self.connection = None;
        }
        Ok(())
    }
}

/// Fetches and touches one large value hundreds of times at once, to check that no node allocates a
/// copy for each request. The value then expires, because it makes every snapshot slow.
pub fn fetch_together(cluster: &Cluster, host: HostId) {
    static REQUESTS: LazyLock<String> = LazyLock::new(|| {
        let (value, keys) = ("x".repeat(FETCHED_LEN), " fetched".repeat(FETCHED));
        format!("set fetched 0 0 {FETCHED_LEN} noreply\r\n{value}\r\ngat 1{keys}\r\n")
    });
    send_and_close(cluster, host, &REQUESTS);
}

/// Stores many small items, so that a flush takes some time.
pub fn fill(cluster: &Cluster, host: HostId) {
    static REQUESTS: LazyLock<String> = LazyLock::new(|| {
        (0..FILLED).map(|number| format!("set small{number} 0 0 0 noreply\r\n\r\n")).collect()
    });
    send_and_close(cluster, host, &REQUESTS);
}

/// Stores [`IMPORTED_LEN`] bytes that cannot be compressed.
pub fn import(cluster: &Cluster, host: HostId) {
    static REQUESTS: LazyLock<String> = LazyLock::new(|| {
        let (mut draw, mut requests) = (Draw::new(0, 0), String::new());
        for number in 0..IMPORTED_LEN / PAGE_LEN {
            let value: String =
                (0..PAGE_LEN / 16).map(|_| format!("{:016x}", draw.bits())).collect();
            requests += &format!("set page{number} 0 0 {PAGE_LEN} noreply\r\n{value}\r\n");
        }
        requests
    });
    send_and_close(cluster, host, &REQUESTS);
}

/// The keys that the oracle judges, of both protocols.
pub fn keys() -> impl Iterator<Item = String> {
    workload::keys().chain(redis::keys()).chain(mixed::keys())
}

/// Adds an operation to the history; a `flush_all` once for each key.
fn note(operation: Operation, history: &mut Vec<Operation>) {
    if operation.key != EVERY_KEY {
        return history.push(operation);
    }
    history.extend(workload::keys().map(|key| Operation { key, ..operation.clone() }));
}

/// More than the log in memory keeps.
pub const IMPORTED_LEN: u64 = 8_000_000;
const PAGE_LEN: u64 = 100_000;
const FILLED: u32 = 3000;
const FETCHED: usize = 250;
const FETCHED_LEN: usize = 100_000;

/// The client's timeout, longer than the operation budget of any node.
const PATIENCE_US: u64 = 12_000_000;
/// The longest pause between a reply and the next request.
const IDLE_MAX_US: u64 = 60_000;
/// The longest pause between two pipelines of a client that does not wait for replies.
const BACKLOG_PAUSE_MAX_US: u64 = 800_000;
/// How far a reply may exceed the operation budget, and a write the error that it got.
const GRACE_US: u64 = 500_000;
