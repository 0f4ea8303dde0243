//! Users who request pages at random times (open loop). Each has a thread, a connection and a
//! session, as in a server with worker processes.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use cluster_tests::in_parallel;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rustls::{ClientConnection, StreamOwned};
use serde::Serialize;

use super::page::{Exchange, Page, Protocol, Session, Step};
use super::stores::{Port, Way};
use crate::interrupt;
use crate::summary::median;

/// A load of pages.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Crowd {
    pub(crate) page: Page,
    /// Pages per second.
    pub(crate) rate: u32,
    pub(crate) session_len: usize,
    /// Crowds with one seed arrive at the same times.
    pub(crate) seed: u64,
}

/// One page that has been served.
#[derive(Debug, Clone)]
pub(crate) struct View {
    pub(crate) arrived: Instant,
    /// Includes the wait for a free user.
    ms: f64,
    steps_ms: Vec<f64>,
}

#[derive(Debug, Clone, Serialize)]
pub(crate) struct Latency {
    pub(crate) count: usize,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) mean_ms: f64,
    /// The median of each step.
    pub(crate) steps_ms: Vec<f64>,
}

struct User<'a> {
    way: &'a Way,
    port: Port,
    session: Session,
    stream: Option<Box<dyn Stream>>,
}

trait Stream: Read + Write + Send {}
impl<T: Read + Write + Send> Stream for T {}

impl Crowd {
    /// Users with sessions of the median size of real applications.
    pub(crate) fn new(page: Page, rate: u32, seed: u32) -> Self {
        Self { page, rate, session_len: 700, seed: seed.into() }
    }

    /// Returns the pages that arrive while `event` runs, and its result. Others arrive before and
    /// afterwards, so that all of them meet a steady load.
    ///
    /// # Errors
    ///
    /// If any reply is an error, a miss or stale.
    pub(crate) fn during<T>(
        self,
        way: &Way,
        event: impl FnOnce() -> Result<T>,
    ) -> Result<(Vec<View>, T)> {
        let users = in_parallel(USERS, |number| User::log_in(way, number, self))?;
        let arrivals = Mutex::new((Instant::now(), StdRng::seed_from_u64(self.seed)));
        let is_over = AtomicBool::new(false);
        let next_arrival = || {
            let mut arrivals = arrivals.lock().unwrap_or_else(PoisonError::into_inner);
            let (last, rng) = &mut *arrivals;
            let gap = -(1.0 - rng.random::<f64>()).ln() / f64::from(self.rate);
            *last += Duration::from_secs_f64(gap);
            (!is_over.load(Ordering::Relaxed)).then_some(*last)
        };
        thread::scope(|scope| {
            let start = |mut user: User<'_>| {
                let arrivals = std::iter::from_fn(&next_arrival);
                way.hosts.at(user.port.host, || {
                    arrivals.map(|due| user.view(self.page, due)).collect::<Result<Vec<_>>>()
                })
            };
            let threads: Vec<_> =
                users.into_iter().map(|user| scope.spawn(move || start(user))).collect();
            thread::sleep(WARM_UP);
            let begun = Instant::now();
            let result = event();
            let measured = begun..Instant::now();
            is_over.store(true, Ordering::Relaxed);
            let mut views = Vec::new();
            for thread in threads {
                views.extend(thread.join().map_err(|_| anyhow!("a user has panicked"))??);
            }
            views.retain(|view| measured.contains(&view.arrived));
            views.sort_by_key(|view| view.arrived);
            Ok((views, result?))
        })
    }

    pub(crate) fn measure(self, way: &Way, length: Duration) -> Result<Latency> {
        Ok(Latency::of(&self.during(way, || interrupt::sleep(length))?.0))
    }
}

impl<'a> User<'a> {
    fn log_in(way: &'a Way, number: usize, crowd: Crowd) -> Result<Self> {
        let port = way.ports_for(crowd.page).cycle().nth(number).context("no port for the page")?;
        let mut user = Self { way, port, session: Session::new(crowd.session_len), stream: None };
        // On an idle Valkey, `WAITAOF` takes up to a second.
        let protocol =
            if port.protocol == Protocol::Text { port.protocol } else { Protocol::Redis };
        way.hosts.at(port.host, || user.connect())?;
        crowd.page.login().try_for_each(|step| user.ask(step, protocol))?;
        Ok(user)
    }

    fn view(&mut self, page: Page, due: Instant) -> Result<View> {
        let reconnects = page.steps.contains(&Step::Connect) && !self.way.is_pooled;
        if reconnects {
            self.stream = None;
        }
        // The store is charged for a user that is late, but not for a timer that is.
        let arrived = due.checked_duration_since(Instant::now()).map_or(due, |wait| {
            thread::sleep(wait);
            Instant::now()
        });
        let mut steps_ms = Vec::with_capacity(page.steps.len());
        for step in page.steps {
            let begun = Instant::now();
            if *step != Step::Connect {
                self.ask(*step, self.port.protocol)?;
            } else if reconnects {
                self.connect()?;
            }
            steps_ms.push(begun.elapsed().as_secs_f64() * 1e3);
        }
        Ok(View { arrived, ms: arrived.elapsed().as_secs_f64() * 1e3, steps_ms })
    }

    fn connect(&mut self) -> Result<()> {
        let socket = TcpStream::connect(self.port.address).context("connecting")?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(PATIENCE))?;
        self.stream = Some(match &self.way.tls {
            None => Box::new(socket),
            Some(config) => {
                let tls = ClientConnection::new(Arc::clone(config), self.port.address.ip().into())?;
                Box::new(StreamOwned::new(tls, socket))
            }
        });
        Ok(())
    }

    fn ask(&mut self, step: Step, protocol: Protocol) -> Result<()> {
        let exchange = self.session.exchange(step, protocol);
        let Exchange { request, replies } = exchange.context("the protocol lacks a command")?;
        let stream = self.stream.as_mut().context("no connection")?;
        stream.write_all(&request)?;
        let (mut reply, mut buffer) = (Vec::new(), [0; 4096]);
        while !replies.contains(&reply) {
            let len = stream.read(&mut buffer).with_context(|| format!("{step:?}"))?;
            reply.extend_from_slice(buffer.get(..len).unwrap_or_default());
            let may_be_right = len != 0 && replies.iter().any(|right| right.starts_with(&reply));
            ensure!(may_be_right, "{step:?} got \"{:.120}\"", reply.escape_ascii().to_string());
        }
        Ok(())
    }
}

impl Latency {
    pub(crate) fn of(views: &[View]) -> Self {
        let mut all: Vec<_> = views.iter().map(|view| view.ms).collect();
        all.sort_by(f64::total_cmp);
        let count = all.len();
        let [p50_ms, p99_ms] =
            [50, 99].map(|percent| all.get(count * percent / 100).copied().unwrap_or(f64::NAN));
        let step =
            |at| median(views.iter().filter_map(|it| it.steps_ms.get(at).copied()).collect());
        let steps_ms = (0..views.first().map_or(0, |it| it.steps_ms.len())).map(step).collect();
        Self { count, p50_ms, p99_ms, mean_ms: all.iter().sum::<f64>() / count as f64, steps_ms }
    }
}

/// Enough for 300 pages a second that take a quarter of a second each.
const USERS: usize = 120;
const WARM_UP: Duration = Duration::from_millis(250);
const PATIENCE: Duration = Duration::from_secs(30);
