//! Pages that take a held lock, read their session, and save it on the condition of its cas unique.
//!
//! Two pages never have the lock together, so no save finds the session changed. That holds unless a
//! page could not write for most of the lease, or a save has an unknown outcome. In a healed
//! cluster, the lock of a page that is killed passes on at once.

use bytes::BytesMut;
use futures_util::FutureExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

use super::connection::{EndpointRun, SOCKET_LEN};
use crate::cluster::{Cluster, Port};
use crate::rng::Draw;
use crate::scenario::Setup;

/// The workers that serve one user.
pub(crate) struct Lockers {
    workers: [Option<Page>; 3],
    shared: Shared,
}

/// What the pages know of each other.
struct Shared {
    draw: Draw,
    /// Whether the next page outlasts the lease.
    wants_long_page: bool,
    /// Whether a page without the lock may still save. Any later save ends that.
    is_in_doubt: bool,
    /// When and where the last page was killed, until the next one has the lock.
    killed: Option<(u64, EndpointRun)>,
    /// Since when the cluster is healed. All pages are killed from then on.
    healed_us: Option<u64>,
    /// Whether a lock has passed on from a page that was killed in the healed cluster.
    has_passed_on: bool,
}

struct Page {
    socket: Socket,
    stage: Stage,
    fate: Fate,
    /// The cas uniques of the lock and of the session.
    cas: (String, String),
    /// When the last write on the lock's key that succeeded was sent.
    confirmed_us: u64,
    /// Whether the lease may have run out.
    has_lapsed: bool,
    /// Whether another page may have saved since this one has had the lock.
    is_in_doubt: bool,
    works_until_us: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Locking,
    Reading,
    Working,
    /// The page finds out whether renewals get through, by a delete with a wrong cas unique.
    Probing,
    AwaitingClose,
    Saving,
    Unlocking,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Unlocks,
    /// The page sends its save, and closes without reading a reply.
    IsKilled,
    /// The endpoint closes the connection, and the page goes on with another.
    IsCutOff,
    HasReconnected,
}

/// A connection with at most one request in flight, whose reply is a line.
struct Socket {
    endpoint: EndpointRun,
    stream: DuplexStream,
    received: BytesMut,
    sent_us: u64,
}

impl Lockers {
    pub(crate) fn new(setup: &Setup) -> Self {
        let mut draw = Draw::new(setup.seed, 0x6c6b);
        let shared = Shared {
            wants_long_page: draw.once_in(6),
            draw,
            is_in_doubt: false,
            killed: None,
            healed_us: None,
            has_passed_on: false,
        };
        Self { workers: Default::default(), shared }
    }

    /// Begins the check that a lock passes on. Returns whether it has succeeded.
    pub(crate) fn has_passed_on(&mut self, now_us: u64) -> bool {
        self.shared.healed_us.get_or_insert(now_us);
        self.shared.has_passed_on
    }

    /// Whether no page runs.
    pub(crate) fn is_idle(&self) -> bool {
        self.workers.iter().all(Option::is_none)
    }

    /// Runs the pages for one tick, and begins new ones if `asks` is set. An error is a violation.
    pub(crate) fn run(&mut self, cluster: &Cluster, asks: bool) -> Result<(), String> {
        let is_awaited = self.shared.killed.is_some() && cluster.setup.has_slow_saves();
        let pause_ticks = if is_awaited { WAITER_PAUSE_TICKS } else { PAUSE_TICKS };
        for worker in &mut self.workers {
            *worker = match worker.take() {
                Some(page) => page.run(cluster, &mut self.shared)?,
                None if asks && self.shared.draw.once_in(pause_ticks) => {
                    Page::begin(cluster, &mut self.shared)
                }
                None => None,
            };
        }
        let holders = self.workers.iter().flatten().filter(|it| it.holds() && !it.has_lapsed);
        if 1 < holders.count() {
            return Err(format!("two pages have the lock at {} ms", cluster.now_ms()));
        }
        Ok(())
    }
}

impl Page {
    fn begin(cluster: &Cluster, shared: &mut Shared) -> Option<Self> {
        let mut socket = Socket::open(cluster, &mut shared.draw)?;
        let token = shared.draw.bits();
        socket.send(cluster, &format!("ms lock 16 ME T12 c Lhold\r\n{token:016x}\r\n"));
        let fates = [Fate::Unlocks, Fate::IsKilled, Fate::IsKilled, Fate::IsCutOff];
        let fate = shared.draw.pick(&fates).filter(|_| shared.healed_us.is_none());
        Some(Self {
            socket,
            stage: Stage::Locking,
            fate: fate.unwrap_or(Fate::IsKilled),
            cas: Default::default(),
            confirmed_us: cluster.now_us,
            has_lapsed: false,
            is_in_doubt: false,
            works_until_us: 0,
        })
    }

    fn holds(&self) -> bool {
        !matches!(self.stage, Stage::Locking | Stage::Unlocking)
    }

    /// Returns the page unless it has ended, which closes its connection.
    fn run(mut self, cluster: &Cluster, shared: &mut Shared) -> Result<Option<Self>, String> {
        self.has_lapsed |= self.confirmed_us + CERTAIN_US < cluster.now_us;
        if self.holds() {
            shared.is_in_doubt |= self.has_lapsed;
            self.is_in_doubt |= shared.is_in_doubt;
        }
        if self.stage == Stage::Working {
            return Ok(self.work(cluster, shared));
        }
        let Some(reply) = self.socket.receive(cluster) else { return Ok(Some(self)) };
        let words: Vec<_> = reply.split(' ').collect();
        match (self.stage, &words[..]) {
            (Stage::Locking, ["HD", cas, "L"]) => {
                self.cas.0 = cas.to_uppercase();
                shared.note_lock(cluster)?;
                self.ask(cluster, Stage::Reading, "mg locked c N0\r\n");
            }
            (Stage::Reading, ["HD", cas, ..]) => {
                self.cas.1 = cas.to_uppercase();
                let is_long = self.fate == Fate::Unlocks && shared.wants_long_page;
                shared.wants_long_page &= !is_long;
                let work_us = if is_long { LONG_PAGE_US } else { shared.draw.between(0, 150_000) };
                (self.stage, self.works_until_us) = (Stage::Working, cluster.now_us + work_us);
                if self.fate == Fate::IsCutOff {
                    self.ask(cluster, Stage::AwaitingClose, &"x".repeat(LINE_TOO_LONG));
                }
            }
            (Stage::AwaitingClose, [CLOSED]) => {
                let Some(socket) = Socket::open(cluster, &mut shared.draw) else { return Ok(None) };
                (self.socket, self.stage, self.fate) =
                    (socket, Stage::Working, Fate::HasReconnected);
                self.works_until_us += cluster.now_us - self.confirmed_us + 200_000;
            }
            (Stage::AwaitingClose, ["CLIENT_ERROR" | "ERROR", ..]) => {}
            (Stage::Probing, ["EX"]) => {
                (self.stage, self.confirmed_us) = (Stage::Working, self.socket.sent_us);
            }
            (Stage::Saving, ["HD"]) => {
                shared.is_in_doubt = false;
                self.ask(cluster, Stage::Unlocking, &format!("md lock {}\r\n", self.cas.0));
            }
            (Stage::Probing, ["NF"]) if !self.has_lapsed => {
                return Err(format!("a running page has lost its lock at {} ms", cluster.now_ms()));
            }
            (Stage::Saving, ["EX" | "NF"]) if !self.is_in_doubt => {
                return Err(format!(
                    "a session has changed under its lock at {} ms",
                    cluster.now_ms()
                ));
            }
            (Stage::Locking, ["NS", ..])
            | (Stage::Probing | Stage::Saving | Stage::Unlocking, ["HD" | "EX" | "NF"]) => {
                return Ok(None);
            }
            (_, [CLOSED | SILENT] | ["SERVER_ERROR", ..]) => {
                shared.is_in_doubt |= self.stage == Stage::Saving;
                return Ok(None);
            }
            (stage, _) => return Err(format!("`{reply}` is no reply to a page that is {stage:?}")),
        }
        Ok(Some(self))
    }

    fn work(mut self, cluster: &Cluster, shared: &mut Shared) -> Option<Self> {
        if cluster.now_us < self.works_until_us {
            // Nobody renews the lock of a page that has reconnected.
            let is_due = self.confirmed_us + PROBE_EVERY_US < cluster.now_us;
            if is_due && self.fate != Fate::HasReconnected {
                self.ask(cluster, Stage::Probing, &format!("md lock C{}\r\n", u64::MAX));
            }
            return Some(self);
        }
        let is_slow = self.fate == Fate::IsKilled && cluster.setup.has_slow_saves();
        let large_len = if is_slow { SLOW_SESSION_LEN } else { LARGE_SESSION_LEN };
        let len = if shared.draw.once_in(3) { large_len } else { 10 };
        let save = format!("ms locked {len} {}\r\n{}\r\n", self.cas.1, "s".repeat(len));
        if self.fate != Fate::IsKilled {
            self.ask(cluster, Stage::Saving, &save);
            return Some(self);
        }
        // The endpoint fails to send the reply to `mn` while a small save is in flight. It would fail
        // before it has read a large one.
        let first = if len < LARGE_SESSION_LEN { "mn\r\n" } else { "" };
        self.socket.send(cluster, &format!("{first}{save}"));
        shared.is_in_doubt |= shared.killed.is_some();
        shared.killed = Some((cluster.now_us, self.socket.endpoint));
        None
    }

    fn ask(&mut self, cluster: &Cluster, stage: Stage, request: &str) {
        self.stage = stage;
        self.socket.send(cluster, request);
    }
}

impl Shared {
    /// Notes that a page has got the lock.
    fn note_lock(&mut self, cluster: &Cluster) -> Result<(), String> {
        let Some((killed_us, (host, starts))) = self.killed.take() else { return Ok(()) };
        let waited_us = cluster.now_us - killed_us;
        // The save of the killed page has had an outcome, unless it timed out or its node stopped.
        let is_late = cluster.setup.timing().budget.as_micros() / 2 < waited_us.into();
        let serves = cluster.hosts.get(host).is_none_or(|host| host.is_serving());
        self.is_in_doubt |= is_late || !serves || cluster.starts(host) != starts;
        if self.healed_us.is_some_and(|healed_us| healed_us < killed_us) {
            if CERTAIN_US < waited_us {
                return Err(format!("a killed page has kept its lock for {} ms", waited_us / 1000));
            }
            self.has_passed_on = true;
        }
        Ok(())
    }
}

impl Socket {
    /// Connects to the agent, or to a node that serves.
    fn open(cluster: &Cluster, draw: &mut Draw) -> Option<Self> {
        let nodes = cluster.hosts.iter().filter(|it| it.is_serving() && !cluster.is_away(it.id));
        let agent = cluster.setup.agent.then_some(cluster.setup.nodes);
        let hosts = nodes.map(|host| host.id).chain(agent);
        let host =
            draw.pick(&Vec::from_iter(hosts.filter(|it| cluster.paused_us(*it).is_none())))?;
        let stream = cluster.connect((host, Port::Memcached), SOCKET_LEN, cluster.wall_ms(host))?;
        let endpoint = (host, cluster.starts(host));
        Some(Self { endpoint, stream, received: BytesMut::new(), sent_us: 0 })
    }

    /// A connection that is closed shows at the next [`Socket::receive`].
    fn send(&mut self, cluster: &Cluster, request: &str) {
        self.sent_us = cluster.now_us;
        self.stream.write_all(request.as_bytes()).now_or_never();
    }

    /// The next line, [`CLOSED`] or [`SILENT`].
    fn receive(&mut self, cluster: &Cluster) -> Option<String> {
        let read = self.stream.read_buf(&mut self.received).now_or_never();
        if let Some(end) = self.received.iter().position(|byte| *byte == b'\n') {
            return Some(
                self.received.split_to(end + 1).trim_ascii_end().escape_ascii().to_string(),
            );
        }
        if read.is_some_and(|len| len.unwrap_or(0) == 0) {
            return Some(CLOSED.to_owned());
        }
        (self.sent_us + CERTAIN_US < cluster.now_us).then(|| SILENT.to_owned())
    }
}

const CLOSED: &str = "closed";
const SILENT: &str = "silent";
/// A lease lasts 8 s after renewals fail. The rest is for clocks that jump, and for the probes.
const CERTAIN_US: u64 = 5_000_000;
const PROBE_EVERY_US: u64 = 500_000;
const LONG_PAGE_US: u64 = 12_000_000;
/// The mean pause of a worker between two attempts.
const PAUSE_TICKS: u64 = 60;
const WAITER_PAUSE_TICKS: u64 = 4;
/// On a narrow link, the next page can lock and read before a write of this length has arrived.
const SLOW_SESSION_LEN: usize = 250_000;
/// A write of this length travels beside the small ones, which can overtake it.
const LARGE_SESSION_LEN: usize = 40_000;
const LINE_TOO_LONG: usize = 20_000;
