//! Simulated users log in, click, idle and log out as the seed decides. Unread entries fill the
//! rest of the cache.
//!
//! Each user stays with one application. An application has one connection, repeats no request,
//! and reconnects only after a failed page.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::{Bed, RespValue, Rng, Site, in_parallel, wait_every};

use super::harm::{Harm, Kind};
use super::say;
use super::store::{Connection, Store, VALUE_LEN};

pub(crate) struct Users<'a> {
    bed: &'a Bed,
    applications: [Mutex<Application>; Site::APPLICATIONS],
    harm: Mutex<Harm>,
    /// The pages of active users so far, which are the clock of a run.
    page_count: AtomicUsize,
    entry_count: AtomicUsize,
}

struct Application {
    number: usize,
    store: Store,
    connection: Option<Connection>,
    rng: Rng,
    /// The session of each user who is logged in. The active users come first.
    sessions: Vec<Option<Session>>,
    /// The keys of the sessions whose logout was acknowledged.
    ended: Vec<String>,
    last_served: Instant,
    longest_pause: Duration,
}

struct Session {
    key: String,
    /// The acknowledged clicks. A failed page may have stored one more.
    clicks: u64,
}

impl<'a> Users<'a> {
    /// Logs all users in through the agents.
    pub(crate) fn arrive(bed: &'a Bed, seed: u64) -> Result<Self> {
        Self::arrive_at(Store::agent(), bed, 0, seed)
    }

    /// Fills the cache, and logs all users in.
    pub(super) fn arrive_at(
        store: Store,
        bed: &'a Bed,
        cache_mib: usize,
        seed: u64,
    ) -> Result<Self> {
        let mut rng = Rng::new(seed);
        let applications = std::array::from_fn(|number| {
            Mutex::new(Application {
                number,
                store,
                connection: None,
                rng: Rng::new(rng.bits()),
                sessions: (0..USERS).map(|_| None).collect(),
                ended: Vec::new(),
                last_served: Instant::now(),
                longest_pause: Duration::ZERO,
            })
        });
        let (harm, page_count, entry_count) = Default::default();
        let users = Self { bed, applications, harm, page_count, entry_count };
        users.write_entries(cache_mib)?;
        if let Connection::Redis(mut redis) = store.connect(bed, 0)? {
            // Redis orders items by whole seconds, and the sessions must be newer than the entries.
            redis.ask("SET second 1 PX 1200")?;
            wait_every(LOOK_EVERY, "the next second", PATIENCE, || {
                ensure!(redis.ask("GET second")? == RespValue::Nil, "the key has not expired");
                Ok(())
            })?;
        }
        users.visit_all()?;
        users.harm().check_none().context("before the test")?;
        Ok(users)
    }

    /// Runs `work` while the active users view pages, with `pace` between two pages of one
    /// application.
    pub(crate) fn click_during<T>(&self, pace: Duration, work: impl FnOnce() -> T) -> T {
        thread::scope(|scope| {
            let _stop_when_dropped = self.applications.each_ref().map(|application| {
                let (stop, stopped) = channel::<()>();
                scope.spawn(move || {
                    while stopped.recv_timeout(pace) == Err(RecvTimeoutError::Timeout) {
                        self.view_random_page(&mut lock(application));
                        self.page_count.fetch_add(1, Ordering::Relaxed);
                    }
                });
                stop
            });
            work()
        })
    }

    pub(crate) fn page_count(&self) -> usize {
        self.page_count.load(Ordering::Relaxed)
    }

    /// Waits until the active users have asked for `count` more pages, served or not.
    pub(crate) fn wait_pages(&self, count: usize) -> Result<()> {
        let first = self.page_count();
        (first..first + count).try_for_each(|page| {
            wait_every(LOOK_EVERY, "the next page", PATIENCE, || {
                ensure!(page < self.page_count(), "the applications hang");
                Ok(())
            })
        })
    }

    /// Waits until each application has served another page. Returns false, and notes the harm,
    /// if that does not happen.
    pub(crate) fn are_back(&self) -> bool {
        let began = Instant::now();
        let served = wait_every(LOOK_EVERY, "a served page", BACK_WITHIN, || {
            let is_served =
                |application: &Mutex<Application>| began < lock(application).last_served;
            ensure!(self.applications.iter().all(is_served), "all pages fail");
            Ok(())
        });
        served.map_err(|error| self.note(Kind::LastingOutage, began, error.to_string())).is_ok()
    }

    /// Plays a day: the cookies of ended sessions are tried, `mib` of cache entries arrive, and
    /// then all users come back, also the idle ones.
    pub(crate) fn pass_day(&self, mib: usize) -> Result<()> {
        for application in &self.applications {
            self.serve(&mut lock(application), |application, connection| {
                for key in &application.ended {
                    if connection.get(key)?.is_some() {
                        self.note_at(Kind::UndoneLogout, application.store);
                    }
                }
                Ok(())
            });
        }
        if let Err(error) = self.write_entries(mib) {
            self.note(Kind::FailedPage, Instant::now(), format!("{error:#}"));
        }
        self.visit_all()
    }

    /// Stops an application, runs `meanwhile` with its old store, and starts it with its agent.
    pub(super) fn switch_to_agent(
        &self,
        application: usize,
        meanwhile: impl FnOnce(Store) -> Result<()>,
    ) -> Result<()> {
        let mut application = lock(self.applications.get(application).context("no application")?);
        meanwhile(application.store)?;
        application.store = Store::agent();
        application.connection = None;
        application.last_served = Instant::now();
        Ok(())
    }

    pub(super) fn idle_sessions(&self) -> Vec<String> {
        let keys = self.applications.each_ref().map(|application| {
            let sessions = &lock(application).sessions;
            let idle = sessions.iter().skip(ACTIVE_USERS).flatten();
            idle.map(|session| session.key.clone()).collect::<Vec<_>>()
        });
        keys.concat()
    }

    pub(super) fn ended_sessions(&self) -> Vec<String> {
        self.applications.iter().flat_map(|application| lock(application).ended.clone()).collect()
    }

    /// Keeps the days of a long run short, each of which tries all ended sessions.
    pub(super) fn forget_old_logouts(&self) {
        for application in &self.applications {
            let ended = &mut lock(application).ended;
            ended.drain(..ended.len().saturating_sub(LOGOUTS_KEPT));
        }
    }

    pub(super) fn take_harm(&self) -> Harm {
        std::mem::take(&mut lock(&self.harm))
    }

    pub(crate) fn harm(&self) -> Harm {
        lock(&self.harm).clone()
    }

    /// The longest time between two served pages of one application since the last call. It
    /// includes the pace.
    pub(crate) fn take_longest_pause(&self) -> Duration {
        let take = |application: &Mutex<Application>| {
            let mut application = lock(application);
            std::mem::take(&mut application.longest_pause).max(application.last_served.elapsed())
        };
        self.applications.iter().map(take).max().unwrap_or_default()
    }

    /// Ends at the first failed page, because each page of an outage takes seconds.
    fn visit_all(&self) -> Result<()> {
        let visit = |number| {
            let application = self.applications.get(number).context("no application")?;
            Ok((0..USERS).all(|user| {
                self.serve(&mut lock(application), |application, connection| {
                    self.click(application, connection, user)
                })
            }))
        };
        in_parallel(Site::APPLICATIONS, visit).map(drop)
    }

    fn view_random_page(&self, application: &mut Application) {
        let (user, percentile) = (application.rng.index(ACTIVE_USERS), application.rng.below(100));
        self.serve(application, |application, connection| {
            self.click(application, connection, user)?;
            match percentile {
                0..10 => application.log_out(connection, user),
                10..20 => connection.set(&[&self.next_entry()], 0),
                _ => Ok(()),
            }
        });
    }

    /// Returns whether the page was served.
    fn serve(
        &self,
        application: &mut Application,
        page: impl FnOnce(&mut Application, &mut Connection) -> Result<()>,
    ) -> bool {
        let began = Instant::now();
        let connect = || application.store.connect(self.bed, application.number);
        let served =
            application.connection.take().map_or_else(connect, Ok).and_then(|mut connection| {
                page(application, &mut connection)?;
                application.connection = Some(connection);
                let pause =
                    std::mem::replace(&mut application.last_served, Instant::now()).elapsed();
                application.longest_pause = application.longest_pause.max(pause);
                Ok(())
            });
        served.map_err(|error| self.note(Kind::FailedPage, began, format!("{error:#}"))).is_ok()
    }

    /// Reads and writes the session of a user, who logs in first if necessary.
    fn click(
        &self,
        application: &mut Application,
        connection: &mut Connection,
        user: usize,
    ) -> Result<()> {
        // Every page draws a key, so that a logout does not change the later choices of a seed.
        let key = format!("session:{:016x}", application.rng.bits());
        let slot = application.sessions.get_mut(user).context("no such user")?;
        let session = match slot {
            Some(session) => session,
            None => {
                connection.set(&[&key], 0)?;
                slot.insert(Session { key, clicks: 0 })
            }
        };
        let Some(clicks) = connection.get(&session.key)? else {
            self.note_at(Kind::Logout, application.store);
            *slot = None;
            return Ok(());
        };
        if clicks < session.clicks {
            self.note_at(Kind::LostClick, application.store);
        }
        connection.set(&[&session.key], clicks + 1)?;
        session.clicks = clicks + 1;
        Ok(())
    }

    fn write_entries(&self, mib: usize) -> Result<()> {
        let store = lock(&self.applications[0]).store;
        let mut connection = store.connect(self.bed, 0)?;
        (0..(mib << 20).div_ceil(VALUE_LEN * PIPELINE_DEPTH)).try_for_each(|_| {
            let keys: [_; PIPELINE_DEPTH] = std::array::from_fn(|_| self.next_entry());
            connection.set(&keys.each_ref().map(String::as_str), 0)
        })
    }

    fn next_entry(&self) -> String {
        format!("entry:{:018}", self.entry_count.fetch_add(1, Ordering::Relaxed))
    }

    fn note_at(&self, kind: Kind, store: Store) {
        let place = if store == Store::agent() { "in the cluster" } else { "in the old server" };
        self.note(kind, Instant::now(), place.to_owned());
    }

    fn note(&self, kind: Kind, began: Instant, cause: String) {
        if kind == Kind::FailedPage {
            say(format_args!("a page fails: {cause}"));
        }
        lock(&self.harm).add(kind, began, cause);
    }
}

impl Application {
    /// After a failed logout the session may or may not exist, so it is not checked again.
    fn log_out(&mut self, connection: &mut Connection, user: usize) -> Result<()> {
        if let Some(session) = self.sessions.get_mut(user).and_then(Option::take) {
            connection.delete(&session.key)?;
            self.ended.push(session.key);
        }
        Ok(())
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The users of one application, and those of them who click all the time.
const USERS: usize = 50;
const ACTIVE_USERS: usize = 10;
const LOGOUTS_KEPT: usize = 100;
const LOOK_EVERY: Duration = Duration::from_millis(40);
const PIPELINE_DEPTH: usize = 64;
/// Five times the promised time of a recovery.
const BACK_WITHIN: Duration = Duration::from_secs(10);
const PATIENCE: Duration = Duration::from_secs(90);
