//! openraft's runtime: tokio, with random numbers from [`random`](transport::env::random).

use std::cell::Cell;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use openraft_rt::{AsyncRuntime, Instant as _};
use openraft_rt_tokio::TokioRuntime;
use rand::rngs::StdRng;
use tokio::time::{Instant, Sleep};

/// The tokio runtime, with election timeouts that follow from the seed in a simulation.
pub(crate) struct Runtime(TokioRuntime);

impl fmt::Debug for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: openraft::OptionalSend + 'static> =
        <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = TimedOut;
    type Timeout<R, T: Future<Output = R> + openraft::OptionalSend> = ExtendableTimeout<T>;
    type ThreadLocalRng = StdRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: openraft::OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + openraft::OptionalSend + 'static,
        T::Output: openraft::OptionalSend + 'static,
    {
        // The future is boxed, so that tokio's code for tasks is compiled once, and not for each
        // task of openraft.
        TokioRuntime::spawn(future.boxed())
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + openraft::OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        let limit = Box::pin(tokio::time::sleep(duration));
        ExtendableTimeout { future: Box::pin(future), began: Instant::now(), limit }
    }

    fn timeout_at<R, F: Future<Output = R> + openraft::OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        Self::timeout(deadline - Self::Instant::now(), future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        transport::env::random::rng()
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}

/// A future under one of openraft's timeouts, which the future can extend with [`extend_limit`].
///
/// openraft waits for a vote as long as the shortest election timeout lasts. A disk may need longer
/// than that to make a vote durable, and the cluster would have no leader until it is faster again.
pub(crate) struct ExtendableTimeout<F> {
    future: Pin<Box<F>>,
    began: Instant,
    limit: Pin<Box<Sleep>>,
}

impl<F: Future> Future for ExtendableTimeout<F> {
    type Output = Result<F::Output, TimedOut>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        WANTED.set(None);
        if let Poll::Ready(output) = self.future.as_mut().poll(cx) {
            return Poll::Ready(Ok(output));
        }
        if let Some(wanted) = WANTED.take() {
            let until = self.began + wanted;
            self.limit.as_mut().reset(until);
        }
        self.limit.as_mut().poll(cx).map(|()| Err(TimedOut))
    }
}

/// Sets openraft's timeout, if any, for the future being polled to `limit`, counted from its start.
pub(super) fn extend_limit(limit: Duration) {
    WANTED.set(Some(limit));
}

thread_local! {
    /// The time limit that the future being polled has asked for.
    static WANTED: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// The time limit is over.
#[derive(Debug, thiserror::Error)]
#[error("timed out")]
pub(crate) struct TimedOut;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_future_may_ask_for_more_time() {
        let ms = Duration::from_millis;
        let slow = |wanted: Option<Duration>| async move {
            wanted.into_iter().for_each(extend_limit);
            tokio::time::sleep(ms(100)).await;
        };
        assert!(Runtime::timeout(ms(50), slow(None)).await.is_err());
        assert!(Runtime::timeout(ms(50), slow(Some(ms(200)))).await.is_ok());
        let began = Instant::now();
        assert!(Runtime::timeout(ms(50), slow(Some(ms(80)))).await.is_err());
        assert_eq!(began.elapsed(), ms(80));
        // There is no limit for this call, and the next one has its own.
        slow(Some(ms(500))).await;
        assert!(Runtime::timeout(ms(50), slow(None)).await.is_err());
    }
}
