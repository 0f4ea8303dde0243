//! A limit on the bytes per second that a connection sends.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

/// A token bucket, whose rate can be changed and lifted at any time.
#[derive(Debug, Default)]
pub struct Throttle {
    bucket: Mutex<Option<Bucket>>,
    sent: AtomicU64,
}

#[derive(Debug)]
struct Bucket {
    bytes_per_second: u64,
    /// The time up to which the rate has been used.
    used_until: Instant,
    has_waited: bool,
}

impl Throttle {
    /// Sets the bytes per second; `None` for no limit.
    pub fn set(&self, rate: Option<u64>) {
        let mut bucket = self.bucket.lock();
        let used_until = bucket.as_ref().map_or_else(Instant::now, |it| it.used_until);
        *bucket =
            rate.map(|bytes_per_second| Bucket { bytes_per_second, used_until, has_waited: false });
    }

    /// Whether a write has had to wait since the rate was set.
    pub fn has_held_back(&self) -> bool {
        self.bucket.lock().as_ref().is_some_and(|bucket| bucket.has_waited)
    }

    /// The bytes that have passed so far, with or without a limit.
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// How many of `len` bytes may be sent now.
    fn allowance(&self, len: usize) -> usize {
        let mut bucket = self.bucket.lock();
        let Some(bucket) = bucket.as_mut() else { return len };
        let now = Instant::now();
        bucket.used_until = bucket.used_until.max(now.checked_sub(BURST).unwrap_or(now));
        let unused = now.saturating_duration_since(bucket.used_until);
        let allowed = unused.as_micros() * u128::from(bucket.bytes_per_second) / 1_000_000;
        let allowed = usize::try_from(allowed).unwrap_or(usize::MAX);
        // Without a minimum, the time that a write takes would allow the next few bytes, for ever.
        if allowed < len && unused < PAUSE {
            bucket.has_waited = true;
            return 0;
        }
        allowed.min(len)
    }

    fn spend(&self, len: usize) {
        self.sent.fetch_add(len as u64, Ordering::Relaxed);
        if let Some(bucket) = self.bucket.lock().as_mut() {
            bucket.used_until +=
                Duration::from_nanos(len as u64 * 1_000_000_000 / bucket.bytes_per_second.max(1));
        }
    }
}

/// A stream whose writes keep to a [`Throttle`].
pub struct Throttled<S> {
    stream: S,
    throttle: Arc<Throttle>,
    pause: Option<Pin<Box<Sleep>>>,
}

impl<S> Throttled<S> {
    /// Passes `stream` through `throttle`.
    pub fn new(stream: S, throttle: Arc<Throttle>) -> Self {
        Self { stream, throttle, pause: None }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Throttled<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            if let Some(pause) = &mut self.pause {
                ready!(pause.as_mut().poll(context));
                self.pause = None;
            }
            let allowed = bytes.get(..self.throttle.allowance(bytes.len())).unwrap_or(bytes);
            if !allowed.is_empty() || bytes.is_empty() {
                let len = ready!(Pin::new(&mut self.stream).poll_write(context, allowed))?;
                self.throttle.spend(len);
                return Poll::Ready(Ok(len));
            }
            self.pause = Some(Box::pin(sleep(PAUSE)));
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Throttled<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

/// tokio rounds this up to its next step of a millisecond.
const PAUSE: Duration = Duration::from_micros(200);
/// An unused rate is saved up for this long, which covers a late timer.
const BURST: Duration = Duration::from_millis(2);

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt, sink};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn writes_keep_to_the_rate_until_it_is_lifted() {
        let throttle = Arc::new(Throttle::default());
        let mut stream = Throttled::new(sink(), Arc::clone(&throttle));
        for (rate, want_ms) in [(Some(1_000_000), 500), (Some(50_000_000), 10), (None, 0)] {
            throttle.set(rate);
            // An idle time is not saved up.
            sleep(Duration::from_secs(1)).await;
            let begun = Instant::now();
            stream.write_all(&vec![0; 500_000]).await.unwrap();
            assert!(begun.elapsed().as_millis().abs_diff(want_ms) <= BURST.as_millis(), "{rate:?}");
            assert_eq!(throttle.has_held_back(), rate.is_some());
        }
    }
}
