//! A simulated client: sends requests, records the replies, and changes node after a failure.

use std::collections::BTreeMap;

use engine::{
    Arithmetic, CasUnique, Command, Delete, Direction, Expiry, MetaGet, Outcome, Store, StoreMode,
    Unavailable, UnixMillis,
};
use oracle::testing::requests;
use oracle::{Input, Operation, Output, Ttl};
use tokio::task::JoinHandle;

use crate::cluster::{Cluster, Dates};
use crate::endpoint::Endpoint;
use crate::network::HostId;
use crate::process::poll_task;
use crate::rng::Draw;
use crate::scenario::{Drill, Load, Setup};

/// A client with one request at a time.
pub struct Client {
    id: u32,
    draw: Draw,
    at: HostId,
    /// Whether the client sends all requests to the agent instead of a node.
    has_agent: bool,
    waiting: Option<PendingRequest>,
    idle_until_us: u64,
    /// A counter that makes each written value unique.
    written: u64,
    /// The cas unique that this client saw last for each key.
    tokens: BTreeMap<String, u64>,
    /// Operations for which the endpoint replied that the outcome is unknown.
    unsettled: Vec<(EndpointRun, Operation)>,
    load: Load,
    flushes: bool,
    hurries: bool,
    /// Whether the client has sent the `flush_all` of [`Asking::AfterFlush`].
    has_flushed: bool,
    /// Whether the client uses meta commands.
    meta: bool,
    drill: Option<Drill>,
    /// Whether the keys may be in different clusters.
    are_keys_apart: bool,
}

/// Reads a list of keys through one node, and nothing else.
pub struct Reader {
    at: HostId,
    keys: Vec<String>,
    waiting: Option<PendingRequest>,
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
}

/// One run of an endpoint's process: the host and its start count.
type EndpointRun = (HostId, u64);

/// A request in flight.
struct PendingRequest {
    asked: EndpointRun,
    /// One operation for each key of the request.
    operations: Vec<Operation>,
    task: JoinHandle<Vec<Reply>>,
}

/// The result of a request, as the client sees it.
enum Reply {
    Answered(Output),
    /// The request may or may not have taken effect.
    Unknown,
    /// The request has not taken effect, and never will.
    NotDone,
}

impl Client {
    /// Creates a client whose requests follow from `id` and the seed of `setup`.
    pub fn new(id: u32, setup: &Setup) -> Self {
        let &Setup { seed, load, flushes, agent, only_agent, .. } = setup;
        Self {
            id,
            draw: Draw::new(seed, 0x00c1_1e00 + u64::from(id)),
            at: 0,
            has_agent: agent && (only_agent || id % 2 == 1),
            waiting: None,
            idle_until_us: 0,
            written: 0,
            tokens: BTreeMap::new(),
            unsettled: Vec::new(),
            load,
            flushes,
            hurries: false,
            has_flushed: false,
            meta: Draw::new(seed, 0x6d65_0000 + u64::from(id)).once_in(3),
            drill: setup.drill,
            are_keys_apart: setup.moves.is_some(),
        }
    }

    /// A client that reads `keys` through the node on `at`.
    pub fn reader(at: HostId, keys: &[String]) -> Reader {
        Reader { at, keys: keys.to_vec(), waiting: None }
    }

    /// Whether the client waits for a reply.
    pub fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    /// Collects replies, and sends the next request if `asking` allows. Finished operations go to
    /// `history`.
    pub fn run(
        &mut self,
        cluster: &Cluster,
        now_us: u64,
        tick_us: u64,
        asking: Asking,
        history: &mut Vec<Operation>,
    ) {
        if let Some(mut waiting) = self.waiting.take() {
            let called = waiting.operations.first().map_or(0, |operation| operation.call_us);
            let replies = match poll_task(&mut waiting.task) {
                Some(replies) => replies.unwrap_or_default(),
                None if called + PATIENCE_US <= now_us => Vec::new(),
                None => {
                    self.waiting = Some(waiting);
                    return;
                }
            };
            // The replies came at some moment of the last tick, so record the end of that tick.
            self.take(waiting, replies, now_us + tick_us - 1, history);
        }
        self.hurries = asking == Asking::InAHurry;
        self.has_flushed &= asking == Asking::AfterFlush;
        if asking != Asking::Nothing && (self.hurries || self.idle_until_us <= now_us) {
            self.ask(cluster, now_us + tick_us, asking == Asking::AfterFlush);
        }
    }

    /// Adds the unsettled operations to the history, at the end of a run.
    pub fn finish(&mut self, history: &mut Vec<Operation>) {
        self.unsettled.drain(..).for_each(|(_, operation)| note(operation, history));
    }

    fn take(
        &mut self,
        waiting: PendingRequest,
        replies: Vec<Reply>,
        now_us: u64,
        history: &mut Vec<Operation>,
    ) {
        self.idle_until_us = now_us + self.draw.between(0, IDLE_MAX_US);
        let mut replies = replies.into_iter();
        let mut all_answered = true;
        for mut operation in waiting.operations {
            let Some(reply) = replies.next() else {
                // The endpoint has died, or the request has timed out.
                all_answered = false;
                note(operation, history);
                continue;
            };
            match reply {
                Reply::Answered(output) => {
                    self.settle(waiting.asked, &operation.key, now_us, history);
                    if let Output::Value { cas: Some(cas), .. } = &output {
                        self.tokens.insert(operation.key.clone(), *cas);
                    }
                    operation.output = output;
                    operation.return_us = Some(now_us);
                    note(operation, history);
                }
                Reply::Unknown => {
                    all_answered = false;
                    self.unsettled.push((waiting.asked, operation));
                }
                Reply::NotDone => all_answered = false,
            }
        }
        // Pick a node anew for the next request: after a failure, and now and then without one.
        if !all_answered || self.draw.once_in(20) {
            self.at = usize::MAX;
        }
    }

    /// Gives unsettled operations a return time. Once an endpoint has replied to a later request,
    /// its earlier writes with unknown outcome have taken effect, or never will.
    fn settle(&mut self, asked: EndpointRun, key: &str, now_us: u64, history: &mut Vec<Operation>) {
        let is_settled = |(of, earlier): &mut (EndpointRun, Operation)| {
            *of == asked && (!self.are_keys_apart || earlier.key == key)
        };
        for (_, mut operation) in self.unsettled.extract_if(.., is_settled) {
            operation.return_us = Some(now_us);
            note(operation, history);
        }
    }

    fn ask(&mut self, cluster: &Cluster, call_us: u64, rest: bool) {
        let serving = cluster.hosts.iter().filter(|host| !host.paused && host.is_serving());
        let mut serving: Vec<_> = serving.map(|host| host.id).collect();
        if self.has_agent {
            serving = vec![cluster.setup.nodes];
        }
        if !serving.contains(&self.at) {
            let Some(at) = self.draw.pick(&serving) else { return };
            self.at = at;
        }
        let (key, input) = if !rest {
            self.next_request()
        } else if self.id == 0 && !std::mem::replace(&mut self.has_flushed, true) {
            flush()
        } else {
            (format!("key{}", self.draw.between(0, 5)), Input::Get)
        };
        let mut requests = vec![(key.clone(), input.clone())];
        if matches!(input, Input::Get | Input::Gets) && !self.hurries {
            // One `get` may name several keys.
            let others = (0..6).map(|number| format!("key{number}")).filter(|other| *other != key);
            requests
                .extend(others.filter(|_| self.draw.once_in(4)).map(|key| (key, input.clone())));
        }
        let dates = cluster.dates(self.at);
        let work = |endpoint| perform(endpoint, requests.clone(), self.meta, dates);
        let Some(task) = cluster.ask(self.at, work) else { return };
        let operation = |(key, input)| Operation {
            client: self.id,
            key,
            call_us,
            return_us: None,
            input,
            output: Output::Unknown,
        };
        let operations = requests.into_iter().map(operation).collect();
        let asked = (self.at, cluster.hosts.get(self.at).map_or(0, |host| host.starts));
        self.waiting = Some(PendingRequest { asked, operations, task });
    }

    fn next_request(&mut self) -> (String, Input) {
        self.written += 1;
        let value = format!("v{}-{}", self.id, self.written);
        if self.load == Load::Flood {
            if self.draw.once_in(2) {
                // Reads protect items from eviction, on all replicas alike.
                let written = self.written - self.draw.between(0, self.written.min(30));
                return (format!("flood-{}-{written}", self.id), Input::Get);
            }
            let key = format!("flood-{}-{}", self.id, self.written);
            let value = format!("{value}-{}", "x".repeat(4000));
            return (key, Input::Set { value, ttl: Ttl::Never });
        }
        if self.flushes && self.draw.once_in(if self.hurries { 20 } else { 80 }) {
            return flush();
        }
        let may_write = match self.drill {
            // A write that cannot be done blocks its client, so most clients only read.
            Some(Drill::Heir | Drill::Transfer) => self.id < 2,
            Some(Drill::Removal | Drill::Power | Drill::LatePackets | Drill::PartialLinks)
            | Some(Drill::SlowDisks | Drill::WrongDates | Drill::Standstill | Drill::Disks)
            | Some(Drill::Stops | Drill::Recovery)
            | None => true,
        };
        if !may_write {
            return ("key0".to_owned(), Input::Get);
        }
        if self.hurries || self.drill == Some(Drill::LatePackets) {
            return self.hurry(value);
        }
        match self.draw.between(0, 9) {
            0..2 => {
                let key = format!("counter{}", self.draw.between(0, 1));
                (key, requests::count(&mut |bound| self.draw.between(0, bound - 1)))
            }
            2 => {
                let key = format!("text{}", self.draw.between(0, 1));
                let below = &mut |bound| self.draw.between(0, bound - 1);
                (key, requests::write_text(below, value))
            }
            _ => {
                let key = format!("key{}", self.draw.between(0, 5));
                // A large value exceeds the limit of the log in memory.
                let large = if self.draw.once_in(40) { LARGE_LEN } else { 0 };
                let input = self.use_key(&key, format!("{value}{}", "x".repeat(large)));
                (key, input)
            }
        }
    }

    /// Draws a request for one of two keys. `key1` expires soon unless a client touches it.
    fn hurry(&mut self, value: String) -> (String, Input) {
        if self.draw.once_in(2) {
            // Late packets are harmless unless there is a write in them.
            let writes = self.draw.once_in(3) || self.drill == Some(Drill::LatePackets);
            let input = if writes { Input::Set { value, ttl: Ttl::Never } } else { Input::Get };
            return ("key0".to_owned(), input);
        }
        let ttl = Ttl::Millis(self.draw.between(20, 300));
        let input = match self.draw.between(0, 9) {
            0 => Input::Set { value, ttl },
            1 | 2 => Input::Touch { ttl },
            _ => Input::Get,
        };
        ("key1".to_owned(), input)
    }

    fn use_key(&mut self, key: &str, value: String) -> Input {
        let ttl = match self.draw.between(0, 9) {
            0..5 => Ttl::Never,
            5 => Ttl::Past,
            _ => Ttl::Millis(self.draw.between(300, 4000)),
        };
        let token = self.tokens.get(key).copied();
        requests::use_key(&mut |bound| self.draw.between(0, bound - 1), value, ttl, token)
    }
}

fn flush() -> (String, Input) {
    (EVERY_KEY.to_owned(), Input::Set { value: String::new(), ttl: Ttl::Past })
}

impl Reader {
    /// Whether all keys have been read.
    pub fn is_done(&self) -> bool {
        self.keys.is_empty() && self.waiting.is_none()
    }

    /// Collects the last reply and reads the next key. Failed reads are retried.
    pub fn run(
        &mut self,
        cluster: &Cluster,
        now_us: u64,
        tick_us: u64,
        history: &mut Vec<Operation>,
    ) {
        if let Some(waiting) = &mut self.waiting {
            let Some(replies) = poll_task(&mut waiting.task) else { return };
            let Some(waiting) = self.waiting.take() else { return };
            let mut replies = replies.unwrap_or_default().into_iter();
            for mut operation in waiting.operations {
                if let Some(Reply::Answered(output)) = replies.next() {
                    operation.output = output;
                    operation.return_us = Some(now_us + tick_us - 1);
                    history.push(operation);
                } else {
                    self.keys.push(operation.key);
                }
            }
        }
        let Some(key) = self.keys.pop() else { return };
        let work = |endpoint| perform(endpoint, vec![(key.clone(), Input::Get)], false, None);
        let Some(task) = cluster.ask(self.at, work) else { return };
        let operation = Operation {
            client: u32::MAX,
            key,
            call_us: now_us + tick_us,
            return_us: None,
            input: Input::Get,
            output: Output::Unknown,
        };
        self.waiting =
            Some(PendingRequest { asked: (self.at, 0), operations: vec![operation], task });
    }
}

/// Executes a request as a connection does: reads under a lease or after a barrier, writes through
/// the log.
async fn perform(
    endpoint: Endpoint,
    requests: Vec<(String, Input)>,
    meta: bool,
    dates: Option<Dates>,
) -> Vec<Reply> {
    if let [(key, input)] = requests.as_slice()
        && !matches!(input, Input::Get | Input::Gets)
    {
        return vec![write(&endpoint, key, input, meta, dates).await];
    }
    let keys: Vec<_> = requests.iter().map(|(key, _)| key.as_str()).collect();
    match endpoint.read(&keys).await {
        Err(error) => requests.iter().map(|_| failed(error)).collect(),
        Ok(found) => {
            let read = requests.iter().zip(found).map(|((_, input), item)| {
                let shown = matches!(input, Input::Gets);
                Reply::Answered(item.map_or(Output::Miss, |item| value(&item, shown)))
            });
            read.collect()
        }
    }
}

async fn write(
    endpoint: &Endpoint,
    key: &str,
    input: &Input,
    meta: bool,
    dates: Option<Dates>,
) -> Reply {
    let flush = (key == EVERY_KEY).then_some(Command::FlushAll { after_ms: 0 });
    let command = flush.or_else(|| command(key.as_bytes(), input, dates));
    let Some(command) = command.map(|command| if meta { in_meta(command) } else { command }) else {
        return Reply::NotDone;
    };
    match endpoint.propose(&command).await.await {
        Ok(outcome) => answered(input, &outcome),
        Err(error) => failed(error),
    }
}

/// Fetches and touches one large value hundreds of times at once, to check that no node allocates a
/// copy for each request.
pub async fn fetch_together(endpoint: Endpoint) {
    let input = Input::Set { value: "x".repeat(FETCHED_LEN), ttl: Ttl::Never };
    let Some(store) = command(b"fetched", &input, None) else { return };
    let stored = endpoint.propose(&store).await;
    let fetch = Command::GetAndTouch { key: b"fetched", expiry: Expiry::Never };
    let mut fetched = vec![stored];
    for _ in 0..FETCHED {
        fetched.push(endpoint.propose(&fetch).await);
    }
    for proposal in fetched {
        let _ = proposal.await;
    }
}

/// Stores many small items, so that a flush takes some time. The replies are not checked.
pub async fn fill(endpoint: Endpoint) {
    for number in 0..FILLED {
        let key = format!("small{number}");
        let input = Input::Set { value: String::new(), ttl: Ttl::Never };
        let Some(command) = command(key.as_bytes(), &input, None) else { return };
        drop(endpoint.propose(&command).await);
    }
}

fn failed(error: Unavailable) -> Reply {
    match error {
        Unavailable::Draining
        | Unavailable::Elsewhere
        | Unavailable::OldServer
        | Unavailable::NoQuorum
        | Unavailable::NoSpace => Reply::NotDone,
        // An unknown outcome is never taken for a write that was not done.
        Unavailable::OutcomeUnknown => Reply::Unknown,
    }
}

fn answered(input: &Input, outcome: &Outcome) -> Reply {
    let reads = matches!(input, Input::Gat { .. });
    Reply::Answered(match outcome {
        Outcome::Stored(_) => Output::Stored,
        Outcome::Done if is_flush(input) => Output::Stored,
        Outcome::NotStored => Output::NotStored,
        Outcome::Exists => Output::Exists,
        Outcome::NotFound if reads => Output::Miss,
        // The text protocol replies `NOT_STORED` to an append or prepend that finds no item.
        Outcome::NotFound if matches!(input, Input::Append { .. } | Input::Prepend { .. }) => {
            Output::NotStored
        }
        Outcome::NotFound => Output::NotFound,
        Outcome::Deleted => Output::Deleted,
        Outcome::Touched { .. } => Output::Touched,
        Outcome::Value(item) => value(item, false),
        Outcome::Number { value, .. } => Output::Number(*value),
        Outcome::StoredLen { .. } => Output::Stored,
        Outcome::Meta(seen) => match input {
            Input::Touch { .. } => Output::Touched,
            Input::Delete => Output::Deleted,
            Input::Incr { .. } | Input::Decr { .. } => number(&seen.item),
            Input::Get
            | Input::Gets
            | Input::Gat { .. }
            | Input::Set { .. }
            | Input::Add { .. }
            | Input::Replace { .. }
            | Input::Append { .. }
            | Input::Prepend { .. }
            | Input::Cas { .. } => value(&seen.item, false),
        },
        Outcome::NonNumeric => Output::NotANumber,
        // The command was refused and has changed no item.
        Outcome::TooLarge | Outcome::OutOfMemory | Outcome::Done | Outcome::Elsewhere => {
            return Reply::NotDone;
        }
    })
}

/// Whether `input` is the form that a `flush_all` has in a history.
fn is_flush(input: &Input) -> bool {
    matches!(input, Input::Set { value, ttl: Ttl::Past } if value.is_empty())
}

/// Adds an operation to the history. A `flush_all` becomes, for each key, a `set` that expires at
/// once.
fn note(operation: Operation, history: &mut Vec<Operation>) {
    if operation.key != EVERY_KEY {
        return history.push(operation);
    }
    history.extend(keys().map(|key| Operation { key, ..operation.clone() }));
}

/// The keys of [`Load::Mixed`].
pub fn keys() -> impl Iterator<Item = String> {
    let names = [("counter", 2), ("text", 2), ("key", 6)].into_iter();
    names.flat_map(|(name, count)| (0..count).map(move |at| format!("{name}{at}")))
}

fn number(item: &engine::Item) -> Output {
    let text = String::from_utf8_lossy(item.value());
    text.trim().parse().map_or(Output::NotANumber, Output::Number)
}

fn value(item: &engine::Item, shown: bool) -> Output {
    let value = String::from_utf8_lossy(item.value()).into_owned();
    Output::Value { value, cas: shown.then(|| item.cas_unique().0) }
}

fn command<'a>(key: &'a [u8], input: &'a Input, dates: Option<Dates>) -> Option<Command<'a>> {
    let expiry = |ttl| expiry(ttl, dates);
    let store = |mode, value: &'a String, ttl: Ttl, cas| {
        let (expiry, value) = (expiry(ttl), value.as_bytes());
        Command::Store(Store { mode, key, expiry, value, cas, ..Store::default() })
    };
    let arithmetic = |direction, delta| {
        Command::Arithmetic(Arithmetic { direction, key, delta, ..Arithmetic::default() })
    };
    Some(match input {
        Input::Get | Input::Gets => return None,
        Input::Gat { ttl } => Command::GetAndTouch { key, expiry: expiry(*ttl) },
        Input::Set { value, ttl } => store(StoreMode::Set, value, *ttl, None),
        Input::Add { value, ttl } => store(StoreMode::Add, value, *ttl, None),
        Input::Replace { value, ttl } => store(StoreMode::Replace, value, *ttl, None),
        Input::Append { value } => store(StoreMode::Append, value, Ttl::Never, None),
        Input::Prepend { value } => store(StoreMode::Prepend, value, Ttl::Never, None),
        Input::Cas { value, ttl, token } => {
            store(StoreMode::Set, value, *ttl, Some(CasUnique(*token)))
        }
        Input::Delete => Command::Delete(Delete { key, ..Delete::default() }),
        Input::Touch { ttl } => Command::Touch { key, expiry: expiry(*ttl) },
        Input::Incr { by } => arithmetic(Direction::Increment, *by),
        Input::Decr { by } => arithmetic(Direction::Decrement, *by),
    })
}

/// Converts a classic command to the equivalent meta command.
fn in_meta(command: Command<'_>) -> Command<'_> {
    match command {
        Command::Store(store) => Command::Store(Store { meta: true, ..store }),
        Command::Delete(delete) => Command::Delete(Delete { meta: true, ..delete }),
        Command::Arithmetic(arithmetic) => {
            Command::Arithmetic(Arithmetic { meta: true, ..arithmetic })
        }
        Command::Touch { key, expiry } | Command::GetAndTouch { key, expiry } => {
            Command::MetaGet(MetaGet { key, touch: Some(expiry), ..MetaGet::default() })
        }
        other @ (Command::Configure(_)
        | Command::FlushAll { .. }
        | Command::AssignKeys(_)
        | Command::LimitMemory { .. }
        | Command::MetaGet(_)
        | Command::Map(_)
        | Command::Protect { .. }
        | Command::Tick) => other,
    }
}

/// Converts `ttl` to an expiry. With `dates`, the client sends an absolute time, which the endpoint
/// interprets by its own clock.
fn expiry(ttl: Ttl, dates: Option<Dates>) -> Expiry {
    if let (Ttl::Millis(ms), Some(Dates { client, endpoint })) = (ttl, dates) {
        return Expiry::At(UnixMillis(client + ms)).remaining(|| UnixMillis(endpoint));
    }
    match ttl {
        Ttl::Never => Expiry::Never,
        Ttl::Past => Expiry::Now,
        Ttl::Millis(ms) => Expiry::AfterMillis(ms),
    }
}

/// The pseudo key that marks an operation as a `flush_all`.
const EVERY_KEY: &str = "*";

const FILLED: u32 = 3000;
const LARGE_LEN: usize = 20_000;
const FETCHED: usize = 250;
const FETCHED_LEN: usize = 400_000;

/// The client's timeout, longer than the operation budget of any node.
const PATIENCE_US: u64 = 12_000_000;
/// The longest pause between a reply and the next request.
const IDLE_MAX_US: u64 = 60_000;
