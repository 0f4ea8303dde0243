//! Keeps all connections busy.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use nix::errno::Errno;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};

use crate::connection::Connection;
use crate::items::Items;
use crate::tally::Tally;
use crate::{Dialect, Operation, Random, Work};

/// The open connections to one server, or to several that hold the same items.
#[derive(Debug)]
pub struct Load {
    epoll: Epoll,
    /// Fires when the next request is due.
    timer: TimerFd,
    addresses: Vec<SocketAddr>,
    connections: Vec<Connection>,
    work: Work,
}

/// When requests are due.
#[derive(Debug)]
struct Schedule {
    /// When the next request is due, at a fixed rate.
    due: Instant,
    end: Instant,
    /// Time between two writes. With `None`, a connection sends as soon as it has all replies.
    period: Option<Duration>,
    /// Draws the gaps between random arrivals, of which `period` is the mean.
    random: Option<Random>,
}

impl Schedule {
    /// If a request is due, advances the schedule and returns the time at which it was due.
    fn take(&mut self, now: Instant) -> Option<Instant> {
        let due = self.next(now)?;
        (due <= now).then(|| {
            let gap = self.random.as_mut().map_or(1.0, Random::gap);
            self.due = due + self.period.unwrap_or_default().mul_f64(gap);
            due
        })
    }

    /// When the next request is due; none after the last one.
    fn next(&self, now: Instant) -> Option<Instant> {
        // A request that could not be sent in time waits, and its latency counts from when it was
        // due.
        let due = if self.period.is_some() { self.due } else { now };
        let is_hopeless = self.end + LATE_MAX < now;
        (due < self.end && !is_hopeless).then_some(due)
    }
}

impl Load {
    /// Opens the connections of `work`, to each address in turn.
    ///
    /// # Errors
    ///
    /// If a connection cannot be opened.
    pub fn connect(addresses: &[SocketAddr], work: Work) -> anyhow::Result<Self> {
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC).context("creating an epoll set")?;
        let flags = TimerFlags::TFD_CLOEXEC | TimerFlags::TFD_NONBLOCK;
        let timer = TimerFd::new(ClockId::CLOCK_MONOTONIC, flags).context("creating a timer")?;
        epoll
            .add(&timer, EpollEvent::new(EpollFlags::EPOLLIN, TIMER))
            .context("watching a timer")?;
        let mut connections = Vec::new();
        for (number, address) in (0..work.connections).zip(addresses.iter().cycle()) {
            let connection = Connection::open(*address, number)?;
            watch(&epoll, &connection, number)?;
            connections.push(connection);
        }
        Ok(Self { epoll, timer, addresses: addresses.to_vec(), connections, work })
    }

    /// Sends requests for `duration`, then waits for the last replies.
    ///
    /// No request is pending on return, so CPU clocks read around the call cover whole requests.
    /// The callback `look` gets the totals several times a second, and can end the run with an
    /// error.
    ///
    /// # Errors
    ///
    /// If `look` fails. With [`Work::is_strict`], also on a wrong reply, a closed connection, or
    /// ten seconds without a reply.
    pub fn run(
        &mut self,
        items: &mut Items,
        duration: Duration,
        look: &mut dyn FnMut(&Tally) -> anyhow::Result<()>,
    ) -> anyhow::Result<Tally> {
        let mut seen = Tally::new()?;
        let start = Instant::now();
        #[expect(clippy::cast_precision_loss, reason = "a few requests")]
        let period =
            self.work.rate.map(|rate| Duration::from_secs_f64(self.work.depth as f64 / rate));
        let random = self.work.then.map(|_| Random(0));
        let mut schedule = Schedule { due: start, end: start + duration, period, random };
        let mut idle: VecDeque<usize> = (0..self.connections.len()).collect();
        let (mut right_at, mut look_at) = (start, start + LOOK_EVERY);
        let mut events = [EpollEvent::empty(); EVENT_COUNT_MAX];
        // The first requests leave even if this thread is preempted for the whole duration.
        let mut now = start;
        loop {
            while let Some(number) = idle.front().copied()
                && let Some(due) = schedule.take(now)
            {
                idle.pop_front();
                self.ask(number, items, due)?;
            }
            match schedule.next(now) {
                None if idle.len() == self.connections.len() => {
                    seen.elapsed = start.elapsed();
                    return Ok(seen);
                }
                Some(due) if !idle.is_empty() => self.ring_at(due)?,
                Some(_) | None => {}
            }
            let ready_count = match self.epoll.wait(&mut events, EpollTimeout::from(WAIT_MS)) {
                Err(Errno::EINTR) => 0,
                ready_count => ready_count.context("waiting for replies")?,
            };
            let replies = seen.replies();
            for event in events.iter().take(ready_count) {
                if event.data() == TIMER {
                    // Clear the expired timer; `ring_at` sets it again when needed.
                    let _ = self.timer.wait();
                    continue;
                }
                let number = usize::try_from(event.data()).unwrap_or_default();
                if self.receive(number, items, &mut seen)? {
                    match schedule.take(Instant::now()) {
                        Some(due) => self.ask(number, items, due)?,
                        None => idle.push_back(number),
                    }
                }
            }
            now = Instant::now();
            if replies < seen.replies() {
                seen.gap = seen.gap.max(now - right_at);
                right_at = now;
            }
            if look_at <= now {
                look_at = now + LOOK_EVERY;
                seen.elapsed = start.elapsed();
                look(&seen)?;
                idle.extend(self.drop_silent(now, &mut seen)?);
                now = Instant::now();
            }
        }
    }

    /// Sends the next requests on a connection.
    fn ask(&mut self, number: usize, items: &mut Items, due: Instant) -> anyhow::Result<()> {
        let connection = self.connections.get_mut(number).context("no such connection")?;
        // A run that is not strict notices a failed send when it next reads the connection.
        connection.ask(items, &self.work, due).or_else(|error| match self.work.is_strict {
            true => Err(error),
            false => Ok(()),
        })
    }

    /// Reads from a connection, and returns whether the connection has just become idle.
    fn receive(
        &mut self,
        number: usize,
        items: &mut Items,
        seen: &mut Tally,
    ) -> anyhow::Result<bool> {
        let connection = self.connections.get_mut(number).context("no such connection")?;
        // The server may hang up at any time.
        let was_idle = connection.is_idle();
        match connection.receive(items, seen, self.work.is_strict) {
            Ok(()) => Ok(!was_idle && connection.is_idle()),
            Err(error) if self.work.is_strict => Err(error),
            Err(_) => self.replace(number, seen).map(|()| !was_idle),
        }
    }

    /// Counts the pending requests as errors, and reconnects to the next address that accepts.
    fn replace(&mut self, number: usize, seen: &mut Tally) -> anyhow::Result<()> {
        let connection = self.connections.get_mut(number).context("no such connection")?;
        seen.counts.errors += connection.waiting();
        let last = self.addresses.iter().position(|address| *address == connection.address);
        let first = last.map_or(0, |last| last + 1);
        let mut next = self.addresses.iter().cycle().skip(first).take(self.addresses.len());
        if next.any(|address| connection.reopen(*address).is_ok()) {
            return watch(&self.epoll, connection, number);
        }
        // The server is down. The next request fails on the old connection, and leads here again.
        std::thread::sleep(RETRY_AFTER);
        Ok(())
    }

    /// Replaces the connections whose server is silent, and returns their numbers.
    fn drop_silent(&mut self, now: Instant, seen: &mut Tally) -> anyhow::Result<Vec<usize>> {
        let is_silent = |connection: &Connection| {
            !connection.is_idle() && STALL < now.saturating_duration_since(connection.active_at)
        };
        let silent = (0..).zip(&self.connections).filter(|(_, connection)| is_silent(connection));
        let silent: Vec<usize> = silent.map(|(number, _)| number).collect();
        ensure!(silent.is_empty() || !self.work.is_strict, "no reply for {STALL:?}");
        for number in &silent {
            self.replace(*number, seen)?;
        }
        Ok(silent)
    }

    fn ring_at(&self, due: Instant) -> anyhow::Result<()> {
        // Zero would switch the timer off.
        let wait = due.saturating_duration_since(Instant::now()).max(Duration::from_nanos(1));
        let ring = Expiration::OneShot(TimeSpec::from_duration(wait));
        self.timer.set(ring, TimerSetTimeFlags::empty()).context("setting a timer")
    }
}

/// Sends one request for each of `items` in order.
///
/// Fills a server with sets, or proves with gets that it holds what it has acknowledged.
///
/// # Errors
///
/// If the connection or the callback `look` fails; with `is_strict`, also on a wrong reply.
pub fn visit(
    address: SocketAddr,
    items: &mut Items,
    operation: Operation,
    is_strict: bool,
    look: &mut dyn FnMut(usize) -> anyhow::Result<()>,
) -> anyhow::Result<Tally> {
    // Valkey 9 stops answering a long pipeline that has a `WAIT` in it.
    let waits = (items.dialect, operation) == (Dialect::Redis, Operation::Set);
    let most = if waits { 1 } else { VISIT_DEPTH };
    let (start, mut seen) = (Instant::now(), Tally::new()?);
    let mut connection = Connection::open(address, 0)?;
    let depth = (VISIT_BYTES / items.shape.value_len.end()).clamp(1, most);
    for first in (0..items.count()).step_by(depth) {
        for index in first..items.count().min(first + depth) {
            connection.push(items, operation, index, Instant::now());
        }
        connection.flush()?;
        while !connection.is_idle() {
            connection.receive(items, &mut seen, is_strict)?;
        }
        look(items.count().min(first + depth) - first)?;
    }
    seen.elapsed = start.elapsed();
    Ok(seen)
}

fn watch(epoll: &Epoll, connection: &Connection, number: usize) -> anyhow::Result<()> {
    let event = EpollEvent::new(EpollFlags::EPOLLIN, number as u64);
    epoll.add(&connection.stream.socket, event).context("watching a connection")
}

/// The epoll token of the timer. The token of a connection is its number.
const TIMER: u64 = u64::MAX;
/// A connection without a reply for this long counts as failed. A node's operation budget is 2 s.
const STALL: Duration = Duration::from_secs(10);
/// Overdue requests are still sent for this long after the end of a run.
const LATE_MAX: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_millis(10);
const LOOK_EVERY: Duration = Duration::from_millis(100);
const WAIT_MS: u16 = 100;
const EVENT_COUNT_MAX: usize = 64;
/// Requests per write when every item is visited.
const VISIT_DEPTH: usize = 100;
const VISIT_BYTES: usize = 1024 * 1024;

#[cfg(test)]
mod tests;
