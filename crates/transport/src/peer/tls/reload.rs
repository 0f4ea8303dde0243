//! Reloads certificates without a restart.
//!
//! The files are polled every two seconds, so that the program that replaces them (a cron job, a
//! mounted secret) need not send a signal. Existing connections stay open.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::pki_types::UnixTime;
use tokio::time::{MissedTickBehavior, interval};

use super::PeerTls;

/// Polls the files until the task is dropped.
pub async fn reload_on_change(tls: Arc<PeerTls>) {
    let mut ticks = interval(LOOK_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut seen = ReloadState::default();
    loop {
        ticks.tick().await;
        let looked = Arc::clone(&tls);
        // Reading files may block, which the raft thread must not do.
        let Ok((error, dying)) = tokio::task::spawn_blocking(move || check_files(&looked)).await
        else {
            return;
        };
        seen.warn_once(error, dying, Instant::now());
    }
}

/// Reloads the files. Returns the error of the reload, and an error if the certificate in use
/// expires soon.
fn check_files(tls: &PeerTls) -> (Option<String>, Option<String>) {
    let error = tls.reload().err().map(|error| error.to_string());
    let before_long = UnixTime::since_unix_epoch(
        Duration::from_secs(UnixTime::now().as_secs()).saturating_add(WARN_AHEAD),
    );
    (error, tls.check_at(before_long).err().map(|error| error.to_string()))
}

/// The result of the last look, and the warnings that have been logged.
#[derive(Debug, Default)]
struct ReloadState {
    error: Option<String>,
    told: Option<String>,
    warned: Option<Instant>,
}

impl ReloadState {
    fn warn_once(&mut self, error: Option<String>, dying: Option<String>, now: Instant) {
        // An error is logged only when seen twice, because files that are replaced one after the
        // other do not match at first.
        if error.is_some() && error == self.error && error != self.told {
            let why = error.as_deref().unwrap_or_default();
            tracing::error!(
                "cannot reload the certificates for peers, keeping the previous ones: {why}"
            );
            self.told.clone_from(&error);
        }
        if error.is_none() {
            self.told = None;
        }
        self.error = error;
        if let Some(why) = dying
            && self.warned.is_none_or(|warned| WARN_EVERY < now - warned)
        {
            let days = WARN_AHEAD.as_secs() / 86_400;
            tracing::warn!("peers will refuse this node within {days} days: {why}");
            self.warned = Some(now);
        }
    }
}

const LOOK_EVERY: Duration = Duration::from_secs(2);
const WARN_AHEAD: Duration = Duration::from_secs(14 * 86_400);
const WARN_EVERY: Duration = Duration::from_secs(86_400);
