//! Locks that last as long as their connection: `ms KEY LENGTH ME Lhold`, with a token as value.
//!
//! The lock is an ordinary item, so the log and the leader know nothing of a hold. The endpoint
//! stores it for a short [`LEASE`], and renews that. Each renewal and the release are edits that
//! require the token, so they never create a lock, and never touch that of another client.
//!
//! | Event | The lock | At worst |
//! |---|---|---|
//! | The client closes. | is deleted | A proxy's idle timeout unlocks a running page. |
//! | The endpoint closes, or hands over. | lasts for the client's `T` | It outlasts its page. |
//! | Renewals fail, or the task ends. | ends with its lease | A page loses it after 8 s. |
//! | [`HOLD_MAX`] has passed. | ends with its lease | A longer page loses it. |

use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use canary::Canary;
use engine::{
    Answer, Backend, Command, ExpireIf, Expiry, Full, Outcome, Step, Store, answers_of, encode_step,
};
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use socket2::{SockRef, TcpKeepalive};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// The locks of one connection.
#[derive(Default)]
pub(crate) struct Holds {
    /// A permit for each lock that is held or asked for; `None` before the first.
    places: Option<Arc<Semaphore>>,
    /// Each lock with its renewals, which begin at the next [`Holds::poll`].
    held: Vec<(Arc<Hold>, Option<BoxFuture<'static, ()>>)>,
}

/// One lock.
#[derive(Debug)]
pub(crate) struct Hold {
    key: Box<[u8]>,
    token: Box<[u8]>,
    /// The client's `T`.
    lifetime: Duration,
    asked_at: Instant,
    _place: OwnedSemaphorePermit,
}

/// The effect of a write on the holds, once it has an outcome.
#[derive(Debug)]
pub(crate) enum HoldChange {
    Lock(Arc<Hold>),
    Unlock(Box<[u8]>),
}

impl Holds {
    /// Prepares the hold for `store`, and replaces its expiry by the lease. Returns `None` if the
    /// store must stay an ordinary one, because it exceeds a limit.
    pub(crate) fn prepare(&mut self, store: &mut Store<'_>) -> Option<HoldChange> {
        let lifetime = match store.expiry {
            _ if TOKEN_LEN_MAX < store.value.len() => return None,
            Expiry::AfterMillis(ms) => Duration::from_millis(ms).min(HOLD_MAX),
            Expiry::Never => HOLD_MAX,
            Expiry::At(_) | Expiry::Now => return None,
        };
        let places = self.places.get_or_insert_with(|| Arc::new(Semaphore::new(COUNT_MAX)));
        let _place = Arc::clone(places).try_acquire_owned().ok()?;
        store.expiry = expiry_after(LEASE);
        let (key, token, asked_at) = (store.key.into(), store.value.into(), Instant::now());
        Some(HoldChange::Lock(Arc::new(Hold { key, token, lifetime, asked_at, _place })))
    }

    /// Whether a lock is held, or its outcome is awaited.
    pub(crate) fn is_in_use(&self) -> bool {
        self.places.as_ref().is_some_and(|places| places.available_permits() < COUNT_MAX)
    }

    /// Applies the `result` of a write. A lock with an unknown outcome counts as held.
    pub(crate) fn note(
        &mut self,
        change: HoldChange,
        result: &Result<Outcome, engine::Unavailable>,
    ) {
        match (change, result) {
            (
                HoldChange::Lock(hold),
                Ok(Outcome::StoredLen { .. }) | Err(engine::Unavailable::OutcomeUnknown),
            ) => self.held.push((hold, None)),
            (HoldChange::Unlock(key), Ok(Outcome::Deleted | Outcome::NotFound)) => {
                self.held.retain(|(hold, _)| hold.key != key);
            }
            _ => {}
        }
    }

    /// Renews the locks that are due, and forgets those that have ended.
    #[inline]
    pub(crate) fn poll<B: Backend>(&mut self, cx: &mut Context<'_>, backend: &Arc<B>) {
        self.held.retain_mut(|(hold, renewals)| {
            let begin = || Arc::clone(hold).keep(Arc::clone(backend)).boxed();
            renewals.get_or_insert_with(begin).poll_unpin(cx).is_pending()
        });
    }

    /// Deletes the locks of a client that has gone.
    pub(crate) async fn release(self, backend: &impl Backend) {
        self.end(backend, |_| Step::Delete, LEASE).await;
    }

    /// Leaves the locks to a client that may still run, as if they had never been held.
    pub(crate) async fn leave(self, backend: &impl Backend) {
        self.end(backend, |hold| prolong(hold.lifetime), LEAVE_WITHIN).await;
    }

    async fn end(self, backend: &impl Backend, last: fn(&Hold) -> Step<'static>, within: Duration) {
        let ends = self.held.into_iter().map(|(hold, _)| {
            let backend = backend.clone();
            async move { hold.edit(backend, last(&hold)).await }
        });
        // The lease ends a lock that the cluster could not be told about.
        let _ = timeout(within, join_all(ends)).await;
    }
}

impl std::fmt::Debug for Holds {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} locks", self.held.len())
    }
}

impl Hold {
    /// Renews the lease until the lock is no longer this client's, or has lasted too long.
    async fn keep<B: Backend>(self: Arc<Self>, backend: Arc<B>) {
        let renewals = async {
            let mut began = self.asked_at;
            loop {
                sleep_until(began + RENEW_EVERY).await;
                began = Instant::now();
                if !self.edit(B::clone(&backend), prolong(LEASE)).await {
                    return;
                }
            }
        };
        let _ = timeout(HOLD_MAX, renewals).await;
    }

    /// Applies `step` if the item is still this lock, and returns whether it was. Tries until the
    /// cluster answers. `backend` is a handle of its own, so that the edit neither waits for the
    /// connection's requests nor joins their chain.
    async fn edit(&self, backend: impl Backend, step: Step<'_>) -> bool {
        let mut steps = Vec::new();
        if !(Canary::ReleasedWithoutToken.is_planted() && step == Step::Delete) {
            encode_step(Step::Require { value: &self.token, is_prefix: false }, &mut steps);
        }
        encode_step(step, &mut steps);
        let command = Command::Edit { key: &self.key, steps: &steps };
        loop {
            match backend.propose(&command, Instant::now().into_std()) {
                Ok(proposal) => {
                    if let Ok(Outcome::Value(answers)) = proposal.await {
                        return matches!(
                            answers_of(answers.value()).next(),
                            Some(Answer::Number(_))
                        );
                    }
                }
                // If there is still no room, the next attempt finds that out.
                Err(Full) => drop(backend.ready().await),
            }
            sleep(RETRY_AFTER).await;
        }
    }
}

/// Makes the system close `socket` within [`SILENCE_MAX`] after the client's host has died. The
/// setting stays for the life of the connection, and does nothing on a Unix socket.
pub(crate) fn watch_host(socket: BorrowedFd<'_>) {
    let socket = SockRef::from(&socket);
    let probes = TcpKeepalive::new().with_time(RENEW_EVERY).with_interval(Duration::from_secs(1));
    let _ = socket
        .set_tcp_keepalive(&probes)
        .and_then(|()| socket.set_tcp_user_timeout(Some(SILENCE_MAX)));
}

/// Never shortens a lock, because a late renewal may follow the last one.
fn prolong(by: Duration) -> Step<'static> {
    let when = ExpireIf { has_deadline: None, is_later: Some(true) };
    Step::Expire { expiry: expiry_after(by), when }
}

fn expiry_after(time: Duration) -> Expiry {
    Expiry::AfterMillis(time.as_millis().try_into().unwrap_or(u64::MAX))
}

/// A shorter lease would lapse during the recoveries that the manual describes.
const LEASE: Duration = Duration::from_secs(10);
const RENEW_EVERY: Duration = Duration::from_secs(2);
const RETRY_AFTER: Duration = Duration::from_millis(50);
const HOLD_MAX: Duration = Duration::from_secs(600);
/// The longest delay that a hold adds to a drain or a hand-over.
const LEAVE_WITHIN: Duration = RENEW_EVERY;
/// The time for which renewals may fail, too.
const SILENCE_MAX: Duration = LEASE.saturating_sub(RENEW_EVERY);
/// The locks of one connection.
const COUNT_MAX: usize = 8;
const TOKEN_LEN_MAX: usize = 250;
