//! Reports the node's state to a service manager (`sd_notify(3)`), if there is one.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use sd_notify::NotifyState;

/// Reports that clients can connect.
pub(crate) fn ready() {
    notify(&[NotifyState::Ready, NotifyState::Status("ready for clients")]);
}

/// Reports that the node is stopping, with `how` as the status line.
pub(crate) fn stopping(how: &str) {
    notify(&[NotifyState::Stopping, NotifyState::Status(how)]);
}

/// Reports that the node ends on purpose, for the reason `why`. systemd takes an exit before
/// readiness for a failure, whatever the exit status, and would start the node again and again.
pub(crate) fn staying_away(why: &str) {
    notify(&[NotifyState::Ready]);
    stopping(why);
}

/// Asks for more time to stop, because a successor's copy of the items has advanced.
pub(crate) fn extend_stop() {
    let status = NotifyState::Status("waiting until another node has copied the items");
    notify(&[NotifyState::ExtendTimeoutUsec(EXTENSION_US), status]);
}

/// Sets the status line that `systemctl status` shows.
pub(crate) fn status(what: &str) {
    notify(&[NotifyState::Status(what)]);
}

/// Runs blocking `work`, such as loading all items from disk, while another thread feeds the
/// watchdog. The service manager has a separate timeout for the start.
pub(crate) fn busy<T>(work: impl FnOnce() -> T) -> T {
    let Some(period) = sd_notify::watchdog_enabled() else { return work() };
    let (done, ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        scope.spawn(move || {
            // After a re-execution, the last keep-alive is that of the previous program.
            notify(&[NotifyState::Watchdog]);
            while ended.recv_timeout(interval(period)) == Err(RecvTimeoutError::Timeout) {
                notify(&[NotifyState::Watchdog]);
            }
        });
        let result = work();
        drop(done);
        result
    })
}

/// Feeds the watchdog as long as `pulse` resolves, which shows that the thread that speaks to the
/// cluster does not hang. Never resolves.
pub(crate) async fn keep_watchdog(pulse: impl AsyncFn()) {
    let Some(period) = sd_notify::watchdog_enabled() else {
        return std::future::pending().await;
    };
    loop {
        pulse().await;
        notify(&[NotifyState::Watchdog]);
        tokio::time::sleep(interval(period)).await;
    }
}

/// Leaves most of the period for the steps between two phases, in which no keep-alive is sent.
fn interval(period: Duration) -> Duration {
    (period / 4).max(SHORTEST)
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::info!(target: "details", %error, "cannot notify the service manager");
    }
}

/// systemd's default timeout, which thus counts from the last progress.
const EXTENSION_US: u32 = 90_000_000;
const SHORTEST: Duration = Duration::from_millis(10);
