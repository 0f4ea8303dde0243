//! Detects clients that stall while buffer memory is short.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

/// Checks once a second the progress of a connection that holds much memory or waits for some.
#[derive(Debug)]
pub(crate) struct Stall {
    tick: Pin<Box<Sleep>>,
    /// Bytes transferred up to the last tick.
    moved_len: u64,
    /// Consecutive ticks without progress while memory was short.
    still_count: u32,
}

impl Stall {
    /// `moved_len` is the number of bytes that the connection has read and written so far.
    pub(crate) fn new(moved_len: u64) -> Self {
        Self { tick: Box::pin(sleep(TICK)), moved_len, still_count: 0 }
    }

    /// Ready after `still_count_max` consecutive ticks at which memory is short (`over`) and no
    /// byte was transferred. Wakes the task at each tick.
    pub(crate) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        moved_len: u64,
        over: bool,
        still_count_max: u32,
    ) -> Poll<()> {
        while self.tick.as_mut().poll(cx).is_ready() {
            let still = over && moved_len == self.moved_len;
            self.still_count = if still { self.still_count + 1 } else { 0 };
            self.moved_len = moved_len;
            if still_count_max <= self.still_count {
                return Poll::Ready(());
            }
            self.tick.as_mut().reset(Instant::now() + TICK);
        }
        Poll::Pending
    }
}

const TICK: Duration = Duration::from_secs(1);
