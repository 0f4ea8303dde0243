//! One host name: its last good addresses, and its lookups in flight.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::watch;
use tokio::time::{Duration, Instant, timeout, timeout_at};

use super::Resolver;

pub(super) struct Name {
    /// `host:port`.
    text: String,
    resolver: Arc<dyn Resolver>,
    /// Receivers are notified at the end of each lookup.
    state: watch::Sender<State>,
    /// Counts the successes of [`Name::verify`], after each of which connections check their address.
    verified_count: AtomicU64,
}

#[derive(Default)]
struct State {
    /// The last good answer, in the resolver's order.
    addresses: Vec<String>,
    /// The addresses that were silent, and are tried last: the most recent one at the very end.
    demoted: Vec<String>,
    /// The good answers so far, and the number of the lookup that gave the last one.
    answer_count: u64,
    answered_lookup: u64,
    /// The error of the lookup that ended last, if it has failed.
    failure: Option<String>,
    lookup_count: u64,
    /// When each lookup in flight began, by its number.
    in_flight: BTreeMap<u64, Instant>,
}

impl Name {
    pub(super) fn new(text: &str, resolver: Arc<dyn Resolver>) -> Self {
        let (state, verified_count) = Default::default();
        Self { text: text.to_owned(), resolver, state, verified_count }
    }

    /// The last good addresses, in the order in which to try them.
    pub(super) fn addresses(&self) -> Vec<String> {
        let state = self.state.borrow();
        let preferred = state.addresses.iter().filter(|address| !state.demoted.contains(address));
        preferred.chain(&state.demoted).cloned().collect()
    }

    /// Has `address` tried last from now on.
    pub(super) fn demote(&self, address: &str) {
        self.state.send_if_modified(|state| {
            state.demoted.retain(|other| other != address);
            state.demoted.extend(state.addresses.iter().find(|known| *known == address).cloned());
            false
        });
    }

    pub(super) fn answer_count(&self) -> u64 {
        self.state.borrow().answer_count
    }

    /// Waits until the name has had more than `answer_count` good answers.
    pub(super) async fn answered(&self, answer_count: u64) {
        // The wait cannot fail, because `self` owns the sender.
        let _ = self.state.subscribe().wait_for(|state| answer_count < state.answer_count).await;
    }

    /// Asks the name server, and waits for it only if it is prompt, or no address is known.
    pub(super) async fn refresh(self: &Arc<Self>) -> io::Result<()> {
        let mut ended = self.state.subscribe();
        let asked_at = self.ask();
        if self.answer_count() == 0 {
            let _ = ended.changed().await;
        } else if Instant::now() < asked_at + PROMPT {
            let _ = timeout_at(asked_at + PROMPT, ended.changed()).await;
        }
        let state = self.state.borrow();
        match &state.failure {
            Some(failure) if state.addresses.is_empty() => Err(io::Error::other(failure.clone())),
            Some(_) | None => Ok(()),
        }
    }

    /// Asks until there are more than `answer_count` good answers. Fails if the last one lacks
    /// `address`.
    pub(super) async fn confirm(
        self: Arc<Self>,
        address: String,
        answer_count: u64,
    ) -> io::Result<()> {
        while timeout(CONFIRM_EVERY, self.answered(answer_count)).await.is_err() {
            self.ask();
        }
        self.check(&address)
    }

    /// Asks the name server, and returns whether the next lookup that ends has a good answer.
    pub(super) async fn verify(self: &Arc<Self>) -> bool {
        let (mut ended, answer_count) = (self.state.subscribe(), self.answer_count());
        self.ask();
        let _ = ended.changed().await;
        let is_known = answer_count < self.answer_count();
        self.verified_count.fetch_add(is_known.into(), Ordering::Release);
        is_known
    }

    pub(super) fn is_stale(&self) -> bool {
        self.state.borrow().failure.is_some()
    }

    pub(super) fn verified_count(&self) -> u64 {
        self.verified_count.load(Ordering::Acquire)
    }

    /// Fails if the last good answer lacks `address`.
    pub(super) fn check(&self, address: &str) -> io::Result<()> {
        if self.state.borrow().addresses.iter().any(|it| it == address) {
            return Ok(());
        }
        Err(io::Error::other(format!("{} is no longer at {address}", self.text)))
    }

    /// Begins a lookup, unless a recent one is in flight. Returns when the oldest one began.
    fn ask(self: &Arc<Self>) -> Instant {
        let now = Instant::now();
        let mut begun = None;
        self.state.send_if_modified(|state| {
            begun = state.begin_lookup(now);
            false
        });
        if let Some(lookup) = begun {
            let name = Arc::clone(self);
            let done = Box::new(move |result| name.end_lookup(lookup, result));
            if let Err(error) = self.resolver.look_up(&self.text, done) {
                self.end_lookup(lookup, Err(error));
            }
        }
        self.state.borrow().in_flight.values().next().copied().unwrap_or(now)
    }

    /// No error removes an address: a name server in trouble also says that names do not exist.
    fn end_lookup(&self, lookup: u64, result: io::Result<Vec<String>>) {
        self.state.send_modify(|state| {
            state.in_flight.remove(&lookup);
            match result {
                _ if lookup < state.answered_lookup => {}
                Ok(addresses) => {
                    state.demoted.retain(|address| addresses.contains(address));
                    state.addresses = addresses;
                    state.answer_count += 1;
                    state.answered_lookup = lookup;
                    state.failure = None;
                }
                Err(error) => {
                    if state.failure.is_none() && !state.addresses.is_empty() {
                        let known = state.addresses.join(", ");
                        tracing::warn!(%error, "cannot look up {}: using {known}", self.text);
                    }
                    state.failure = Some(error.to_string());
                }
            }
        });
    }
}

impl State {
    /// The number of a new lookup, if one is due.
    fn begin_lookup(&mut self, now: Instant) -> Option<u64> {
        let has_recent = self.in_flight.values().any(|began| now < *began + ASK_AGAIN_AFTER);
        if has_recent || LOOKUPS_MAX <= self.in_flight.len() {
            return None;
        }
        self.lookup_count += 1;
        self.in_flight.insert(self.lookup_count, now);
        Some(self.lookup_count)
    }
}

/// A healthy name server answers within this time, so that a peer that has moved is found at the
/// first attempt. A slow one delays a connect by no more.
const PROMPT: Duration = Duration::from_millis(10);
/// A resolver repeats a lost query only after 5 s, so another lookup begins beside it.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(500);
/// The lookups in flight for one name, which together cover those 5 s. Each takes a thread.
const LOOKUPS_MAX: usize = 10;
/// The pause between the lookups for a connection to an address that no answer has confirmed.
const CONFIRM_EVERY: Duration = Duration::from_secs(1);
