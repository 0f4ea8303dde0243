//! Reloads certificates and password files without a restart.
//!
//! The files are polled every two seconds, so that the program that replaces them (a cron job, a
//! mounted secret) need not send a signal.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::pki_types::UnixTime;
use tokio::time::{MissedTickBehavior, interval};

use super::PeerTls;

/// Polls the certificates for peers until the task is dropped, and warns before they expire.
pub async fn reload_on_change(tls: Arc<PeerTls>) {
    let mut warned_at: Option<Instant> = None;
    let reload = move || {
        let reloaded = tls.poll();
        let before_long = UnixTime::since_unix_epoch(
            Duration::from_secs(UnixTime::now().as_secs()).saturating_add(WARN_AHEAD),
        );
        if warned_at.is_none_or(|at| WARN_EVERY < at.elapsed())
            && let Err(why) = tls.check_at(before_long)
        {
            let days = WARN_AHEAD.as_secs() / 86_400;
            tracing::warn!("peers will refuse this node within {days} days: {why}");
            warned_at = Some(Instant::now());
        }
        reloaded.map_err(|error| error.to_string())
    };
    poll_files("certificates for peers", reload).await;
}

/// Calls `reload` on a blocking thread every two seconds, until the future is dropped. Each lasting
/// error is logged once; `contents` is a plural that names what the files hold.
pub async fn poll_files(
    contents: &str,
    mut reload: impl FnMut() -> Result<(), String> + Send + 'static,
) {
    let mut ticks = interval(LOOK_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut last_error, mut is_logged) = (None, false);
    loop {
        ticks.tick().await;
        let looked = tokio::task::spawn_blocking(move || (reload().err(), reload));
        let Ok((error, returned)) = looked.await else { return };
        reload = returned;
        // An error is logged only when seen twice, because files that are replaced one after the
        // other do not match at first.
        if error != last_error {
            (last_error, is_logged) = (error, false);
        } else if let Some(why) = error.filter(|_| !is_logged) {
            tracing::error!("cannot reload the {contents}, keeping the previous ones: {why}");
            is_logged = true;
        }
    }
}

const LOOK_EVERY: Duration = Duration::from_secs(2);
const WARN_AHEAD: Duration = Duration::from_secs(14 * 86_400);
const WARN_EVERY: Duration = Duration::from_secs(86_400);
