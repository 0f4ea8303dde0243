//! A timer for many short waits, of which few last to the end.
//!
//! A new timer for each wait would wake the thread each time, to register an earlier deadline. An
//! alarm keeps its deadline unless that is much too early, and is set again when it fires.
//!
//! tokio's timers have steps of a millisecond, which is as long as a message takes to another
//! machine and back, and wake a thread twice for each wait of some milliseconds. A timer of the
//! kernel does neither.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::net::unix::pipe::Receiver;
use tokio::time::{Instant, Sleep, sleep_until};

/// A reusable timer, for one wait at a time.
pub enum Alarm {
    /// A tokio timer.
    Coarse(Pin<Box<Sleep>>),
    /// A timer of the kernel, finer than tokio's millisecond.
    Precise(Precise),
}

/// A Linux timerfd, which is read like a pipe.
pub struct Precise {
    timer: Receiver,
    rings_at: Option<Instant>,
}

impl Alarm {
    /// An alarm that fires up to two milliseconds late.
    pub fn coarse() -> Self {
        Self::Coarse(Box::pin(sleep_until(Instant::now())))
    }

    /// An alarm that fires on time, or a coarse alarm if no timerfd is available. Needs a runtime
    /// with I/O enabled, and time that is not simulated.
    pub(crate) fn precise() -> Self {
        Precise::new().map_or_else(Self::coarse, Self::Precise)
    }

    /// Returns at `until`, or at once if that has passed.
    pub async fn wait(&mut self, until: Instant) {
        poll_fn(|context| self.poll_wait(until, Instant::now(), context)).await;
    }

    /// As [`Alarm::wait`], for a caller that has just read the clock.
    pub fn poll_wait(
        &mut self,
        until: Instant,
        mut now: Instant,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        while now < until {
            match self {
                Self::Precise(precise) => ready!(precise.poll_wait(until, now, context)),
                Self::Coarse(timer) => {
                    if timer.is_elapsed() || until < timer.deadline() {
                        timer.as_mut().reset(until);
                    }
                    ready!(timer.as_mut().poll(context));
                }
            }
            now = Instant::now();
        }
        Poll::Ready(())
    }
}

impl Precise {
    fn new() -> Option<Self> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let timer = timerfd_create(TimerfdClockId::Monotonic, flags).ok()?;
        Some(Self { timer: Receiver::from_owned_fd_unchecked(timer).ok()?, rings_at: None })
    }

    /// May return before `until`.
    fn poll_wait(&mut self, until: Instant, now: Instant, context: &mut Context<'_>) -> Poll<()> {
        if self.rings_at.is_none_or(|at| until < at || at + EARLY_MAX < until) {
            // A time of zero would stop the timer.
            let left = until.saturating_duration_since(now).max(Duration::from_nanos(1));
            let tv_sec = i64::try_from(left.as_secs()).unwrap_or(i64::MAX);
            let it_value = Timespec { tv_sec, tv_nsec: left.subsec_nanos().into() };
            let once = Itimerspec { it_interval: Timespec { tv_sec: 0, tv_nsec: 0 }, it_value };
            // The call cannot fail for a valid time.
            let _ = timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once);
            self.rings_at = Some(until);
        }
        let _ = ready!(self.timer.poll_read_ready(context));
        if self.timer.try_read(&mut [0; 8]).is_ok() {
            self.rings_at = None;
        }
        Poll::Ready(())
    }
}

/// A timer that would fire more than this too early is set again. Waking an idle thread costs more
/// than setting the timer, but an early event is cheap for a busy thread.
const EARLY_MAX: Duration = Duration::from_millis(5);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[tokio::test(start_paused = true)]
    async fn it_rings_at_the_last_time_that_was_asked_for() {
        let mut alarm = Alarm::coarse();
        let begun = Instant::now();
        for millis in [5, 3, 9] {
            assert!(alarm.wait(begun + Duration::from_millis(millis)).now_or_never().is_none());
        }
        alarm.wait(begun + Duration::from_millis(7)).await;
        assert_eq!(begun.elapsed(), Duration::from_millis(7));
        alarm.wait(begun + Duration::from_millis(8)).await;
        assert_eq!(begun.elapsed(), Duration::from_millis(8));
        assert!(alarm.wait(begun + Duration::from_millis(20)).now_or_never().is_none());
        alarm.wait(begun + Duration::from_millis(12)).await;
        assert_eq!(begun.elapsed(), Duration::from_millis(12), "an earlier one than it was set to");
    }

    /// tokio's timers panic in this runtime, so their steps play no part. A busy machine only makes
    /// the alarm late, which nothing here depends on.
    #[test]
    fn a_precise_alarm_needs_no_timer_of_tokio_and_is_never_early() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
        runtime.block_on(async {
            let mut alarm = Alarm::precise();
            assert!(alarm.wait(Instant::now() + HOUR).now_or_never().is_none());

            let until = Instant::now() + EARLY_MAX;
            let Alarm::Precise(precise) = &mut alarm else { panic!("no timerfd") };
            poll_fn(|context| precise.poll_wait(until - EARLY_MAX / 2, Instant::now(), context))
                .now_or_never();
            let left = rustix::time::timerfd_gettime(&precise.timer).unwrap().it_value;
            assert!(Duration::try_from(left).unwrap() <= EARLY_MAX / 2, "set to the earlier time");

            alarm.wait(until).await;
            assert!(until <= Instant::now(), "the abandoned wait does not end the next one");
        });
    }
}
