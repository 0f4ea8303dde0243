//! Connects to host names without depending on a name server.
//!
//! Each connect begins a lookup in the background. If the answer is late or an error, the connect
//! uses the last good addresses, and any new ones as soon as they arrive. The addresses of a name
//! race, so that a silent one delays the others only briefly.
//!
//! No timer refreshes a name. A peer that moves breaks its connections, and each attempt to replace
//! them asks again.
//!
//! A remembered address may have passed to another cluster. So a caller that finds a stranger there
//! trusts it only after [`Names::confirm`].
//!
//! # Source
//!
//! RFC 8767 (serving stale data) and RFC 8305 (racing connection attempts).

mod name;
mod stream;

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::pin::pin;
use std::sync::{Arc, LazyLock};

use canary::Canary;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use tokio::time::{Duration, Instant, sleep_until};

use self::name::Name;
pub use self::stream::NamedStream;

/// The host names that one process has used, with their last good addresses.
pub struct Names {
    resolver: Arc<dyn Resolver>,
    known: Mutex<BTreeMap<String, Arc<Name>>>,
}

/// Asks a name server.
pub trait Resolver: Send + Sync {
    /// Begins to look up `host:port`, and calls `done` once with the result. Never blocks.
    ///
    /// # Errors
    ///
    /// If the lookup cannot begin. `done` is not called then.
    fn look_up(&self, name: &str, done: OnAnswer) -> io::Result<()>;
}

/// Takes the addresses of a name, each with its port, the preferred one first.
pub type OnAnswer = Box<dyn FnOnce(io::Result<Vec<String>>) + Send>;

impl Names {
    /// Starts without any known name.
    pub fn new(resolver: Arc<dyn Resolver>) -> Self {
        Self { resolver, known: Mutex::default() }
    }

    /// The names of this process, which the system's resolver looks up.
    pub fn of_system() -> &'static Self {
        static NAMES: LazyLock<Names> = LazyLock::new(|| Names::new(Arc::new(SystemResolver)));
        &NAMES
    }

    /// The addresses of `host:port`. The caller limits the time, which is long only for a name that
    /// has never had an address.
    ///
    /// # Errors
    ///
    /// If the lookup of such a name fails.
    pub async fn resolve(&self, name: &str) -> io::Result<Vec<String>> {
        let name = self.name(name);
        name.refresh().await?;
        Ok(name.addresses())
    }

    /// Whether the name server knows `host:port` now. If it does, every later reply on a connection
    /// of that name comes from one of its present addresses. The caller limits the time.
    pub async fn confirm(&self, name: &str) -> bool {
        self.name(name).verify().await
    }

    /// Whether the last lookup of `host:port` has failed, so that its addresses are only remembered.
    /// For a caller that looks the name up all the time, and must not wait for a slow name server.
    pub fn is_stale(&self, name: &str) -> bool {
        self.name(name).is_stale()
    }

    /// Connects to `host:port`, with `open` for each address. The caller limits the time.
    ///
    /// # Errors
    ///
    /// As [`Names::resolve`]; or the error of the preferred address, if all addresses fail.
    pub async fn connect<S, F: Future<Output = io::Result<S>>>(
        &self,
        name: &str,
        open: impl Fn(String) -> F,
    ) -> io::Result<NamedStream<S>> {
        let name = self.name(name);
        let answer_count = name.answer_count();
        name.refresh().await?;
        let (address, stream) = race(&name, open).await?;
        Ok(NamedStream::new(stream, name, address, answer_count))
    }

    fn name(&self, text: &str) -> Arc<Name> {
        let mut known = self.known.lock();
        if let Some(name) = known.get(text).filter(|_| !Canary::AddressesForgotten.is_planted()) {
            return Arc::clone(name);
        }
        if NAMES_MAX <= known.len() {
            // Each connection holds its name.
            known.retain(|_, name| 1 < Arc::strong_count(name));
        }
        let name = Arc::new(Name::new(text, Arc::clone(&self.resolver)));
        known.insert(text.to_owned(), Arc::clone(&name));
        name
    }
}

/// Tries the addresses of `name` in their order, each as soon as the one before has failed or is
/// late. Returns the first that accepts.
async fn race<S, F: Future<Output = io::Result<S>>>(
    name: &Name,
    open: impl Fn(String) -> F,
) -> io::Result<(String, S)> {
    let mut tried: Vec<String> = Vec::new();
    let mut attempts = FuturesUnordered::new();
    let mut failure = io::ErrorKind::AddrNotAvailable.into();
    let mut next_at = Instant::now();
    loop {
        let answered = pin!(name.answered(name.answer_count()));
        let untried = name.addresses().into_iter().find(|address| !tried.contains(address));
        match untried {
            Some(address) if attempts.is_empty() || next_at <= Instant::now() => {
                tried.push(address.clone());
                attempts.push(open(address.clone()).map(move |result| (address, result)));
                next_at = Instant::now() + STAGGER;
                continue;
            }
            None if attempts.is_empty() => return Err(failure),
            Some(_) | None => {}
        }
        tokio::select! {
            biased;
            Some((address, result)) = attempts.next() => match result {
                Ok(stream) => return Ok((address, stream)),
                Err(error) if tried.first() == Some(&address) => failure = error,
                Err(_) => {}
            },
            () = sleep_until(next_at), if untried.is_some() => {
                // The caller may give up before the last address, and must get further next time.
                if let Some(late) = tried.last() {
                    name.demote(late);
                }
            }
            () = answered => {}
        }
    }
}

/// Calls `getaddrinfo` on a thread of its own. On a runtime's pool, silent name servers would take
/// the threads of disk work, and delay the end of the process.
struct SystemResolver;

impl Resolver for SystemResolver {
    fn look_up(&self, name: &str, done: OnAnswer) -> io::Result<()> {
        let name = name.to_owned();
        if name.parse::<SocketAddr>().is_ok() {
            done(Ok(vec![name]));
            return Ok(());
        }
        let look_up = move || {
            let found = name.to_socket_addrs();
            done(found.map(|all| all.map(|address| address.to_string()).collect()));
        };
        std::thread::Builder::new().name("resolver".to_owned()).spawn(look_up).map(drop)
    }
}

/// The lead of an address over the next one. Between distant machines, it costs a spare connection.
const STAGGER: Duration = Duration::from_millis(25);
/// At this number of names, those without a connection are forgotten.
const NAMES_MAX: usize = 4096;

#[cfg(test)]
mod tests;
