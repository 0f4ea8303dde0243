//! The event loop of a crowd. It has timers of its own, because tokio's would make all pages of
//! one millisecond arrive together.

use std::collections::{BTreeMap, BTreeSet, VecDeque, btree_map};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::errno::Errno;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags};
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::connection::Connection;
use super::{Crowd, View};
use crate::pages::page::{Session, Step};
use crate::pages::stores::{Port, Way};

pub(super) struct Visits<'a> {
    crowd: Crowd,
    way: &'a Way,
    users: Vec<User>,
    idle: VecDeque<usize>,
    /// The users whose pages work, by the end of that work.
    working: BTreeSet<(Instant, usize)>,
    connections: BTreeMap<usize, Connection>,
    /// The connections that may have output to send.
    unflushed: BTreeSet<usize>,
    epoll: Epoll,
    timer: TimerFd,
    views: Vec<View>,
}

struct User {
    port: Port,
    connection: usize,
    session: Session,
    // The current page.
    steps: VecDeque<Step>,
    work: Duration,
    arrived: Instant,
    /// The time that the store has cost up to `since`.
    spent: Duration,
    since: Instant,
}

impl<'a> Visits<'a> {
    /// Stores the session of each user.
    pub(super) fn log_in(crowd: Crowd, way: &'a Way) -> Result<Self> {
        let user = |number: usize| {
            let connection = crowd.shared.map_or(number, |count| number % count);
            let port = way.ports_for(crowd.page).cycle().nth(connection);
            Ok(User {
                port: port.context("no port for the page")?,
                connection,
                session: Session::new(crowd.session_len),
                steps: crowd.page.login().collect(),
                work: Duration::ZERO,
                arrived: Instant::now(),
                spent: Duration::ZERO,
                since: Instant::now(),
            })
        };
        let users = (0..crowd.user_count()).map(user).collect::<Result<_>>()?;
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        let timer = TimerFd::new(ClockId::CLOCK_MONOTONIC, TimerFlags::TFD_CLOEXEC)?;
        epoll.add(&timer, EpollEvent::new(EpollFlags::EPOLLIN | EpollFlags::EPOLLET, TIMER))?;
        let (idle, working, connections, unflushed, views) = Default::default();
        let mut visits =
            Self { crowd, way, users, idle, working, connections, unflushed, epoll, timer, views };
        (0..crowd.user_count()).try_for_each(|number| visits.advance(number))?;
        visits.drain()?;
        Ok(visits)
    }

    /// Lets pages arrive until `is_over` is set, and serves all of them.
    pub(super) fn run(mut self, is_over: &AtomicBool) -> Result<Vec<View>> {
        let mut rng = StdRng::seed_from_u64(self.crowd.seed);
        let (mut due, mut backlog) = (Instant::now(), VecDeque::new());
        loop {
            let is_open = !is_over.load(Ordering::Relaxed);
            while is_open && due <= Instant::now() {
                backlog.push_back((woken(due), self.crowd.work_max.mul_f64(rng.random())));
                let gap = -(1.0 - rng.random::<f64>()).ln() / f64::from(self.crowd.rate);
                due += Duration::from_secs_f64(gap);
            }
            for (arrived, work) in backlog.drain(..backlog.len().min(self.idle.len())) {
                self.begin(arrived, work)?;
            }
            if !is_open && backlog.is_empty() {
                return self.drain();
            }
            self.turn(is_open.then_some(due))?;
        }
    }

    fn drain(&mut self) -> Result<Vec<View>> {
        while self.idle.len() < self.users.len() {
            self.turn(None)?;
        }
        Ok(std::mem::take(&mut self.views))
    }

    fn begin(&mut self, arrived: Instant, work: Duration) -> Result<()> {
        let number = self.idle.pop_front().context("no idle user")?;
        let user = self.users.get_mut(number).context("no such user")?;
        user.steps.extend(self.crowd.page.steps);
        (user.arrived, user.work, user.since) = (arrived, work, Instant::now());
        user.spent = user.since - arrived;
        self.advance(number)
    }

    /// Sends all requests, waits for an event or the next `arrival`, and handles what is ready.
    fn turn(&mut self, arrival: Option<Instant>) -> Result<()> {
        while let Some(number) = self.unflushed.pop_first() {
            self.connections.get_mut(&number).map_or(Ok(()), Connection::flush)?;
        }
        if let Some(due) = self.working.first().map(|it| it.0).into_iter().chain(arrival).min() {
            // Zero would disarm the timer.
            let wait = (due - Instant::now()).max(Duration::from_nanos(1));
            self.timer.set(Expiration::OneShot(wait.into()), TimerSetTimeFlags::empty())?;
        }
        let mut events = [EpollEvent::empty(); 128];
        let count = match self.epoll.wait(&mut events, PATIENCE_MS) {
            Err(Errno::EINTR) => return Ok(()),
            count => count?,
        };
        ensure!(count != 0, "no reply has come for {PATIENCE_MS} ms");
        for event in events.iter().take(count).filter(|event| event.data() != TIMER) {
            self.receive(usize::try_from(event.data())?)?;
        }
        while let Some(&(due, number)) = self.working.first().filter(|it| it.0 <= Instant::now()) {
            self.working.pop_first();
            self.users.get_mut(number).context("no such user")?.since = woken(due);
            self.advance(number)?;
        }
        Ok(())
    }

    fn receive(&mut self, number: usize) -> Result<()> {
        let connection = self.connections.get_mut(&number).context("no such connection")?;
        self.unflushed.insert(number);
        connection.fill()?;
        let (mut rest, mut served) = (&connection.input[..], Vec::new());
        while let Some(user) = connection.waiting.front().and_then(|it| self.users.get_mut(*it)) {
            let Some(spent) = user.session.accept(&mut rest, user.since.elapsed())? else { break };
            (user.spent, user.since) = (user.spent + spent, Instant::now());
            served.extend(connection.waiting.pop_front());
        }
        connection.input.drain(..connection.input.len() - rest.len());
        served.into_iter().try_for_each(|user| self.advance(user))
    }

    /// Begins the next step of a user's page, or ends the page.
    fn advance(&mut self, number: usize) -> Result<()> {
        let user = self.users.get_mut(number).context("no such user")?;
        let Some(step) = user.steps.pop_front() else {
            if self.crowd.page.reconnects && !self.way.is_pooled {
                self.connections.remove(&user.connection);
            }
            self.views.push(View { arrived: user.arrived, ms: user.spent.as_secs_f64() * 1e3 });
            self.idle.push_back(number);
            return Ok(());
        };
        if step == Step::Work {
            self.working.insert((user.since + user.work, number));
            return Ok(());
        }
        let connection = match self.connections.entry(user.connection) {
            btree_map::Entry::Occupied(entry) => entry.into_mut(),
            btree_map::Entry::Vacant(entry) => {
                let new = Connection::open(&self.way.hosts, user.port)?;
                let flags = EpollFlags::EPOLLIN | EpollFlags::EPOLLOUT | EpollFlags::EPOLLET;
                self.epoll.add(&new.socket, EpollEvent::new(flags, user.connection as u64))?;
                entry.insert(new)
            }
        };
        connection.output.extend(user.session.request(step, user.port.protocol, user.work)?);
        connection.waiting.push_back(number);
        self.unflushed.insert(user.connection);
        Ok(())
    }
}

/// The time from which the store is charged after a timer. The usual lateness of a timer is free,
/// but more counts, so that a saturated machine cannot hide its backlog.
fn woken(due: Instant) -> Instant {
    Instant::now().min(due + TIMER_SLACK)
}

const TIMER: u64 = u64::MAX;
const TIMER_SLACK: Duration = Duration::from_millis(1);
const PATIENCE_MS: u16 = 30_000;
