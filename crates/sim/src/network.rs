//! The network between hosts: connections as TCP makes them, over links that can be cut, slow or
//! lossy.
//!
//! ```text
//!   connect ──Syn──▶ listener? ──▶ accept        one queue for each direction of a connection:
//!           ◀─Ack──  or Reset                    what is sent arrives once, whole and in order, or
//!   write ──Data──▶  buffer ──▶ read             is tried again until the way is free
//! ```
//!
//! A cut link loses no data, because TCP retransmits with exponential backoff until the cut is
//! healed. Packet loss is modelled as delay. Reordering and duplicates therefore come only from the
//! nodes: several connections between two hosts, and requests retried on a new connection.
//!
//! Each host has a bandwidth in each direction, which its connections share equally. A writer
//! blocks when the socket buffers are full.

mod bandwidth;
mod handshakes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::{Buf, Bytes, BytesMut};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use self::bandwidth::Bandwidth;
use self::handshakes::Handshakes;

/// A host by its number, from 0.
pub type HostId = usize;

/// All links and connections. A clone is the same network.
#[derive(Clone)]
pub struct Network {
    pub(crate) state: Arc<Mutex<State>>,
    /// The hosts that this handle numbers from 0: all of them, or those of one cluster.
    pub(crate) hosts: Range<HostId>,
    /// Whether each host has a name, which it keeps when it moves.
    pub(crate) has_names: bool,
}

pub(crate) struct State {
    rng: StdRng,
    now_us: u64,
    hosts: Vec<Host>,
    /// Indexed by number; `None` when the connection is over.
    connections: Vec<Option<Box<Connection>>>,
    /// The ends to which packets are in flight.
    busy: Vec<EndId>,
    deliveries: u64,
    cuts: BTreeSet<(HostId, HostId)>,
    /// The links that drop only the first packet of a connection.
    blocks: BTreeSet<(HostId, HostId)>,
    /// The addresses that have passed to a stranger, with its host.
    pub(crate) passed: BTreeMap<String, HostId>,
    link_quality: LinkQuality,
    /// The CPU time that a node needs for each connection of an agent.
    handshake_us: u64,
    /// A hash of the time, length and receiver of all delivered data, equal for equal runs.
    digest: u64,
}

/// How good the links are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkQuality {
    /// Microseconds from host to host, at least and at most.
    pub latency_us: (u64, u64),
    /// Packets that are lost and sent again, of a thousand.
    pub loss_per_mille: u32,
}

#[derive(Default)]
struct Host {
    powered: bool,
    upstream: Bandwidth,
    downstream: Bandwidth,
    /// What this host's link adds to [`LinkQuality`], in each direction.
    delay_us: u64,
    loss_per_mille: u32,
    /// The bytes that have arrived from this host.
    sent: u64,
    /// The number of the host's current address.
    place: u32,
    /// Connections to accept; `None` if no process listens.
    backlog: Option<VecDeque<usize>>,
    acceptor: Option<Waker>,
    handshakes: Handshakes,
}

struct Connection {
    /// The connecting end and the accepting end.
    ends: [End; 2],
    /// `ways[i]` holds the packets in flight to `ends[i]`.
    ways: [Direction; 2],
    opened: Opened,
    connector: Option<Waker>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Opened {
    Pending,
    Refused,
    Open,
}

struct End {
    host: HostId,
    /// Whether a process has this end open.
    held: bool,
    awaits_handshake: bool,
    received: BytesMut,
    finished: bool,
    reset: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

#[derive(Default)]
struct Direction {
    packets: VecDeque<(Arrival, Packet)>,
    /// Bytes in `packets`.
    len: usize,
    /// How often delivery of the first packet has failed.
    tries: u32,
    /// The value of [`State::deliveries`] at the last delivery.
    served: u64,
    /// Whether the receiving end is in [`State::busy`].
    is_busy: bool,
}

enum Packet {
    Syn,
    Ack,
    Data(Bytes),
    Fin,
    Reset,
}

/// One of the two ends of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EndId {
    connection: usize,
    /// 0 for the connecting end, 1 for the accepting end.
    side: usize,
}

impl Network {
    /// `hosts` hosts without power, on perfect links.
    pub fn new(seed: u64, hosts: usize) -> Self {
        let state = State {
            rng: StdRng::seed_from_u64(seed),
            now_us: 0,
            hosts: (0..hosts).map(|_| Host::default()).collect(),
            connections: Vec::new(),
            busy: Vec::new(),
            deliveries: 0,
            cuts: BTreeSet::new(),
            blocks: BTreeSet::new(),
            passed: BTreeMap::new(),
            link_quality: LinkQuality { latency_us: (1000, 1000), loss_per_mille: 0 },
            handshake_us: 0,
            digest: 0,
        };
        Self { state: Arc::new(Mutex::new(state)), hosts: 0..hosts, has_names: false }
    }

    /// A handle for the hosts of one cluster.
    #[must_use]
    pub fn of_hosts(&self, hosts: Range<HostId>) -> Self {
        Self { hosts, ..self.clone() }
    }

    /// The number of a host in the whole network.
    pub fn global(&self, host: HostId) -> HostId {
        self.hosts.start + host
    }

    /// How many hosts there are.
    pub fn hosts(&self) -> usize {
        self.hosts.len()
    }

    /// Changes all links.
    pub fn set_link_quality(&self, link_quality: LinkQuality) {
        self.state.lock().link_quality = link_quality;
    }

    /// The quality of all links.
    pub fn link_quality(&self) -> LinkQuality {
        self.state.lock().link_quality
    }

    /// Limits each direction of a host's link to `mbit` Mbit/s; 0 for no limit.
    pub fn set_bandwidth(&self, host: HostId, mbit: usize) {
        let mut state = self.state.lock();
        let host = state.host(self.global(host));
        (host.upstream, host.downstream) = (Bandwidth::new(mbit), Bandwidth::new(mbit));
    }

    /// Adds a delay and a packet loss to each direction of a host's link.
    pub fn impair(&self, host: HostId, delay_us: u64, loss_per_mille: u32) {
        let mut state = self.state.lock();
        let host = state.host(self.global(host));
        (host.delay_us, host.loss_per_mille) = (delay_us, loss_per_mille);
    }

    /// The bytes that a host has written, and that have not arrived yet.
    pub fn in_flight(&self, host: HostId) -> usize {
        let (state, host) = (&mut *self.state.lock(), self.global(host));
        let busy = state.busy.clone();
        let len = |to: EndId| {
            state.end(to.other()).filter(|end| end.host == host)?;
            Some(state.way(to)?.len)
        };
        busy.into_iter().filter_map(len).sum()
    }

    /// The bytes that a host has sent so far.
    pub fn sent(&self, host: HostId) -> u64 {
        self.state.lock().host(self.global(host)).sent
    }

    /// Cuts the link from one host to another, in that direction only.
    pub fn cut(&self, from: HostId, to: HostId) {
        self.state.lock().cuts.insert((self.global(from), self.global(to)));
    }

    /// Whether the link from one host to another is cut.
    pub fn is_cut(&self, from: HostId, to: HostId) -> bool {
        self.state.lock().cuts.contains(&(self.global(from), self.global(to)))
    }

    /// Keeps one host from opening connections to another. Those that are open go on.
    pub fn block(&self, from: HostId, to: HostId) {
        self.state.lock().blocks.insert((self.global(from), self.global(to)));
    }

    /// Whether [`Network::block`] is in force.
    pub fn is_blocked(&self, from: HostId, to: HostId) -> bool {
        self.state.lock().blocks.contains(&(self.global(from), self.global(to)))
    }

    /// Ends the cuts and blocks among `hosts`, and no others.
    pub fn heal_among(&self, hosts: &[HostId]) {
        let is_among = |host: &HostId| hosts.iter().any(|it| self.global(*it) == *host);
        let State { cuts, blocks, .. } = &mut *self.state.lock();
        for links in [cuts, blocks] {
            links.retain(|(from, to)| !is_among(from) || !is_among(to));
        }
    }

    /// Ends the cuts between clusters, each of which has so many hosts.
    pub fn heal_between(&self, hosts: usize) {
        self.state.lock().cuts.retain(|(from, to)| from / hosts == to / hosts);
    }

    /// Whether a process listens on `host`.
    pub fn listens(&self, host: HostId) -> bool {
        self.state.lock().host(self.global(host)).backlog.is_some()
    }

    /// Ends all cuts and blocks between the hosts of this handle.
    pub fn heal(&self) {
        self.heal_among(&Vec::from_iter(0..self.hosts()));
    }

    /// Powers a host on. Its kernel resets new connections until a process listens.
    pub fn power_on(&self, host: HostId) {
        self.state.lock().host(self.global(host)).powered = true;
    }

    /// Moves a host to its address number `place`.
    pub fn move_host(&self, host: HostId, place: u32) {
        self.state.lock().host(self.global(host)).place = place;
    }

    /// Moves the host `from` to its next address, and gives the old one to the host `to`.
    pub fn pass_address(&self, from: HostId, to: HostId) {
        let address = self.numeric_address(self.global(from));
        let mut state = self.state.lock();
        state.passed.insert(address, self.global(to));
        state.host(self.global(from)).place += 1;
    }

    /// Resets the connections of a host whose process has died. With `power`, the host falls silent
    /// instead.
    pub fn crash(&self, host: HostId, power: bool) {
        let mut state = self.state.lock();
        let host = self.global(host);
        state.host(host).powered = !power;
        state.host(host).backlog = None;
        state.host(host).acceptor = None;
        for id in 0..state.connections.len() {
            for side in [0, 1] {
                let end = EndId { connection: id, side };
                if state.end(end).is_some_and(|end| end.host == host && end.held) {
                    state.let_go(end, if power { None } else { Some(Packet::Reset) });
                }
            }
        }
    }

    /// Delivers the packets that are due by `now_us`.
    pub fn advance(&self, now_us: u64) {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.now_us, now_us) == now_us {
            // Another cluster has advanced the network in this tick.
            return;
        }
        for host in &mut state.hosts {
            host.upstream.refill();
            host.downstream.refill();
        }
        let mut due = Vec::new();
        let State { busy, connections, .. } = &mut *state;
        busy.retain(|to| {
            let Some(slot) = connections.get_mut(to.connection) else { return false };
            slot.take_if(|connection| connection.is_over());
            let Some(way) = slot.as_mut().and_then(|it| it.ways.get_mut(to.side)) else {
                return false;
            };
            if way.packets.front().is_some_and(|(arrival, _)| arrival.at <= now_us) {
                due.push((way.served, *to));
            }
            way.is_busy = !way.packets.is_empty();
            way.is_busy
        });
        // Connections take turns, and the one that has waited longest begins.
        due.sort_by_key(|(served, _)| *served);
        let mut wakers = Vec::new();
        while !due.is_empty() {
            due.retain(|(_, to)| state.take_turn(*to, &mut wakers));
        }
        (0..state.hosts.len()).for_each(|host| state.advance_handshakes(host, &mut wakers));
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// A digest of all that has arrived so far.
    pub fn digest(&self) -> u64 {
        self.state.lock().digest
    }
}

impl Connection {
    fn is_over(&self) -> bool {
        self.ends.iter().all(|end| !end.held) && self.ways.iter().all(|way| way.packets.is_empty())
    }
}

impl State {
    #[expect(clippy::indexing_slicing, reason = "a wrong number is a bug of the simulation: panic")]
    fn host(&mut self, host: HostId) -> &mut Host {
        &mut self.hosts[host]
    }

    fn connection(&mut self, id: EndId) -> Option<&mut Connection> {
        self.connections.get_mut(id.connection)?.as_deref_mut()
    }

    fn end(&mut self, id: EndId) -> Option<&mut End> {
        self.connection(id)?.ends.get_mut(id.side)
    }

    /// The queue of packets in flight to the end `id`.
    fn way(&mut self, id: EndId) -> Option<&mut Direction> {
        self.connection(id)?.ways.get_mut(id.side)
    }

    fn note(&mut self, what: u64) {
        let mixed = (self.digest ^ what).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.digest = mixed ^ (mixed >> 29);
    }

    /// The present rate of loss between the ends of a connection.
    fn loss_per_mille(&mut self, to: EndId) -> u32 {
        let hosts = [to, to.other()].map(|end| self.end(end).map_or(0, |end| end.host));
        let [one, other] = hosts.map(|host| self.host(host).loss_per_mille);
        self.link_quality.loss_per_mille + one + other
    }

    /// Queues a packet for the end `to`, with random latency and retransmissions.
    fn send(&mut self, to: EndId, packet: Packet) {
        let ((least, most), loss_per_mille) =
            (self.link_quality.latency_us, self.loss_per_mille(to));
        let mut at = self.now_us + self.rng.random_range(least..=most.max(least));
        for end in [to, to.other()] {
            let host = self.end(end).map_or(0, |end| end.host);
            at += self.host(host).delay_us;
        }
        let mut lost = 0;
        while lost < LOSSES_MAX && self.rng.random_range(0..1000) < loss_per_mille {
            lost += 1;
        }
        let Some(way) = self.way(to) else { return };
        if let Packet::Data(bytes) = &packet {
            way.len += bytes.len();
        }
        way.packets.push_back((Arrival { at, losses: 0..lost }, packet));
        if !std::mem::replace(&mut way.is_busy, true) {
            self.busy.push(to);
        }
    }

    /// Delivers the bytes of one turn to `to`, and returns whether more may be due. A turn spans
    /// packets, because a full socket accepts only small writes, which TCP would coalesce.
    fn take_turn(&mut self, to: EndId, wakers: &mut Vec<Waker>) -> bool {
        let [from, at] = [to.other(), to].map(|end| self.end(end).map_or(0, |end| end.host));
        let mut room = self.host(from).upstream.turn_len().min(self.host(at).downstream.turn_len());
        while self.deliver_next(to, &mut room, wakers) {
            if room == 0 {
                return true;
            }
        }
        false
    }

    /// Delivers the next packet for `to`, or the part that fits `room`, if it is due and the link
    /// works; `false` otherwise.
    fn deliver_next(&mut self, to: EndId, room: &mut usize, wakers: &mut Vec<Waker>) -> bool {
        let (now, is_lossy) = (self.now_us, self.loss_per_mille(to) != 0);
        let next = self.way(to).and_then(|way| way.packets.front_mut());
        let is_first = matches!(next, Some((_, Packet::Syn)));
        if !next.is_some_and(|(arrival, _)| arrival.is_due(now, is_lossy)) {
            return false;
        }
        let other = to.other();
        let from = self.end(other).map_or(0, |end| end.host);
        let at = self.end(to).map_or(0, |end| end.host);
        let is_blocked = is_first && self.blocks.contains(&(from, at));
        if is_blocked || self.cuts.contains(&(from, at)) || !self.host(at).powered {
            let jitter = self.rng.random_range(0..RETRY_US / 4);
            if let Some(way) = self.way(to) {
                let pause = (RETRY_US << way.tries.min(TRIES_COUNTED)) + jitter;
                way.tries += 1;
                if let Some((arrival, _)) = way.packets.front_mut() {
                    arrival.at = now + pause;
                }
            }
            return false;
        }
        self.deliveries += 1;
        let served = self.deliveries;
        let Some(way) = self.way(to).filter(|_| *room != 0) else { return false };
        (way.tries, way.served) = (0, served);
        let packet = match way.packets.front_mut() {
            Some((_, Packet::Data(bytes))) if *room < bytes.len() => {
                Some(Packet::Data(bytes.split_to(*room)))
            }
            _ => way.packets.pop_front().map(|(_, packet)| packet),
        };
        let Some(packet) = packet else { return false };
        if let Packet::Data(bytes) = &packet {
            way.len -= bytes.len();
            *room -= bytes.len();
            self.host(from).upstream.spend(bytes.len());
            self.host(from).sent += bytes.len() as u64;
            self.host(at).downstream.spend(bytes.len());
            self.note(now ^ ((to.connection as u64) << 32) ^ ((to.side as u64) << 63));
            self.note(bytes.len() as u64);
            wakers.extend(self.end(other).and_then(|end| end.writer.take()));
        }
        self.arrive(to, packet, wakers);
        true
    }

    fn arrive(&mut self, to: EndId, packet: Packet, wakers: &mut Vec<Waker>) {
        match packet {
            Packet::Syn => self.arrive_syn(to, wakers),
            Packet::Ack => {
                self.set_opened(to, Opened::Open, wakers);
                // The caller may have given up meanwhile.
                if self.end(to).is_some_and(|end| !end.held) {
                    self.send(to.other(), Packet::Reset);
                }
            }
            Packet::Data(bytes) => match self.end(to) {
                Some(end) if end.held => {
                    end.received.extend_from_slice(&bytes);
                    wakers.extend(end.reader.take());
                }
                Some(_) | None => self.send(to.other(), Packet::Reset),
            },
            Packet::Fin => {
                if let Some(end) = self.end(to) {
                    end.finished = true;
                    wakers.extend(end.reader.take());
                }
            }
            Packet::Reset => {
                self.set_opened(to, Opened::Refused, wakers);
                if let Some(end) = self.end(to) {
                    end.reset = true;
                    wakers.extend(end.reader.take());
                    wakers.extend(end.writer.take());
                }
            }
        }
    }

    fn arrive_syn(&mut self, to: EndId, wakers: &mut Vec<Waker>) {
        let host = self.end(to).map_or(0, |end| end.host);
        let host = self.host(host);
        let Some(backlog) = &mut host.backlog else {
            return self.send(to.other(), Packet::Reset);
        };
        backlog.push_back(to.connection);
        wakers.extend(host.acceptor.take());
        if let Some(end) = self.end(to) {
            end.held = true;
        }
        self.queue_handshake(to);
        self.send(to.other(), Packet::Ack);
    }

    fn set_opened(&mut self, to: EndId, opened: Opened, wakers: &mut Vec<Waker>) {
        if let Some(connection) = self.connection(to)
            && to.side == 0
            && connection.opened == Opened::Pending
        {
            connection.opened = opened;
            wakers.extend(connection.connector.take());
        }
    }

    /// Begins to connect.
    pub(crate) fn connect(&mut self, from: HostId, to: HostId) -> EndId {
        let id = self.connections.len();
        let end = |host, held| End {
            host,
            held,
            awaits_handshake: false,
            received: BytesMut::new(),
            finished: false,
            reset: false,
            reader: None,
            writer: None,
        };
        let connection = Connection {
            ends: [end(from, true), end(to, false)],
            ways: Default::default(),
            opened: Opened::Pending,
            connector: None,
        };
        self.connections.push(Some(Box::new(connection)));
        self.send(EndId { connection: id, side: 1 }, Packet::Syn);
        EndId { connection: id, side: 0 }
    }

    pub(crate) fn poll_opened(&mut self, id: EndId, cx: &Context<'_>) -> Poll<io::Result<()>> {
        match self.connection(id) {
            Some(connection) => match connection.opened {
                Opened::Open => Poll::Ready(Ok(())),
                Opened::Refused => Poll::Ready(Err(io::ErrorKind::ConnectionRefused.into())),
                Opened::Pending => {
                    connection.connector = Some(cx.waker().clone());
                    Poll::Pending
                }
            },
            None => Poll::Ready(Err(io::ErrorKind::ConnectionRefused.into())),
        }
    }

    pub(crate) fn place(&mut self, host: HostId) -> u32 {
        self.host(host).place
    }

    pub(crate) fn listen(&mut self, host: HostId) {
        self.host(host).backlog.get_or_insert_default();
    }

    pub(crate) fn poll_accept(&mut self, host: HostId, cx: &Context<'_>) -> Poll<EndId> {
        let host = self.host(host);
        match host.backlog.as_mut().and_then(VecDeque::pop_front) {
            Some(connection) => Poll::Ready(EndId { connection, side: 1 }),
            None => {
                host.acceptor = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    /// Moves received bytes into `buffer`; no bytes mean the end of the stream.
    pub(crate) fn poll_read(
        &mut self,
        id: EndId,
        cx: &Context<'_>,
        buffer: &mut tokio::io::ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Some(end) = self.end(id) else {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        };
        if end.awaits_handshake {
            end.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        if !end.received.is_empty() {
            let len = end.received.len().min(buffer.remaining());
            buffer.put_slice(end.received.get(..len).unwrap_or_default());
            end.received.advance(len);
            if let Some(writer) = self.end(id.other()).and_then(|end| end.writer.take()) {
                writer.wake();
            }
            return Poll::Ready(Ok(()));
        }
        if end.reset {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        if end.finished {
            return Poll::Ready(Ok(()));
        }
        end.reader = Some(cx.waker().clone());
        Poll::Pending
    }

    pub(crate) fn poll_write(
        &mut self,
        id: EndId,
        cx: &Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let unread = self.end(id.other()).map_or(0, |end| end.received.len());
        let under_way = unread + self.way(id.other()).map_or(0, |way| way.len);
        let Some(end) = self.end(id) else {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        };
        if end.reset {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if WINDOW_LEN <= under_way {
            end.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let len = bytes.len().min(WINDOW_LEN - under_way);
        let sent = Bytes::copy_from_slice(bytes.get(..len).unwrap_or_default());
        self.send(id.other(), Packet::Data(sent));
        Poll::Ready(Ok(len))
    }

    /// Shuts down the writing half of an end.
    pub(crate) fn finish(&mut self, id: EndId) {
        self.send(id.other(), Packet::Fin);
    }

    /// Closes an end.
    pub(crate) fn drop_end(&mut self, id: EndId) {
        let Some(end) = self.end(id) else { return };
        if end.held {
            // A kernel sends a reset if a socket is closed with unread bytes.
            let rude = !end.received.is_empty();
            self.let_go(id, Some(if rude { Packet::Reset } else { Packet::Fin }));
        }
    }

    /// Closes an end that a task may still use.
    pub(crate) fn abort(&mut self, id: EndId) {
        self.drop_end(id);
        self.end(id).into_iter().for_each(|end| end.reset = true);
    }

    fn let_go(&mut self, id: EndId, last: Option<Packet>) {
        if let Some(end) = self.end(id) {
            end.held = false;
            end.reader = None;
            end.writer = None;
            end.received.clear();
        }
        // A writer that waits for this end to read would never learn that the end is gone.
        if let Some(writer) = self.end(id.other()).and_then(|end| end.writer.take()) {
            writer.wake();
        }
        if let Some(last) = last {
            if matches!(last, Packet::Reset)
                && let Some(way) = self.way(id.other())
            {
                way.packets.clear();
                way.len = 0;
            }
            self.send(id.other(), last);
        }
    }
}

impl EndId {
    fn other(self) -> Self {
        Self { connection: self.connection, side: 1 - self.side }
    }
}

/// When the next transmission of a packet would arrive.
struct Arrival {
    at: u64,
    /// The numbers of the transmissions that are lost, if the link is still lossy then.
    losses: Range<u32>,
}

impl Arrival {
    fn is_due(&mut self, now: u64, is_lossy: bool) -> bool {
        while is_lossy
            && self.at <= now
            && let Some(number) = self.losses.next()
        {
            self.at += RETRY_US << number;
        }
        self.at <= now
    }
}

/// Linux's minimum retransmission timeout.
const RETRY_US: u64 = 200_000;
/// How often the retransmission timeout doubles. A packet may thus arrive seconds after its link is
/// healed, on a connection that the sender has abandoned.
const TRIES_COUNTED: u32 = 4;
const LOSSES_MAX: u32 = 4;
/// The most bytes in one direction that are written and not yet read.
pub(crate) const WINDOW_LEN: usize = 256 * 1024;
