//! Why a peer cannot be reached, in words for an operator; and whether this node reaches its
//! leader.

use std::error::Error;
use std::io;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::peer::dial::tls_cause;
use crate::peer::member::Member;
use crate::peer::tls::reason;
use crate::peer::version::with_advice;

/// The reason why a call has failed.
pub fn why(status: &Status) -> String {
    if let Some(error) = tls_cause(status) {
        format!("TLS: {}", reason(error))
    } else if let Some(error) = io_cause(status) {
        of_connection(error)
    } else if status.code() == Code::DeadlineExceeded {
        "no reply in time".to_owned()
    } else {
        with_advice(status.message())
    }
}

/// Whether the process at the other end has ended, as its operating system reports.
pub fn is_gone(status: &Status) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionRefused, ConnectionReset};
    match io_cause(status) {
        Some(error) => [BrokenPipe, ConnectionAborted, ConnectionRefused, ConnectionReset]
            .contains(&error.kind()),
        // A connection that has just been closed.
        None => [Code::Unavailable, Code::Unknown, Code::Cancelled].contains(&status.code()),
    }
}

/// Whether the machine at the other end reports that nothing listens at the address.
pub fn is_refused(status: &Status) -> bool {
    io_cause(status).is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

fn io_cause(status: &Status) -> Option<&io::Error> {
    let mut cause = status.source();
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<io::Error>() {
            return Some(error);
        }
        cause = error.source();
    }
    None
}

fn of_connection(error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::TimedOut {
        return "no connection in time".to_owned();
    }
    if error.kind() == io::ErrorKind::InvalidData {
        return error.to_string();
    }
    // The system's error text, without the error number.
    let text = error.to_string();
    text.split_once(" (os error").map_or(text.as_str(), |(words, _)| words).to_lowercase()
}

/// Tracks whether this node reaches the leader. If not, clients get errors, because writes and read
/// barriers go to the leader.
#[derive(Debug, Default)]
pub struct LeaderLink(Mutex<Option<Outage>>);

#[derive(Debug)]
struct Outage {
    since: Instant,
    /// The reason that was logged; empty while an election may explain the failure.
    told: String,
}

impl LeaderLink {
    /// Notes that `leader` could not be called. Logs the failure if it outlasts an election.
    pub(crate) fn fail(&self, leader: &Member, status: &Status) {
        let mut link = self.0.lock();
        let broken =
            link.get_or_insert_with(|| Outage { since: Instant::now(), told: String::new() });
        if broken.since.elapsed() < ELECTION_MAX {
            return;
        }
        let Member { name, peer, .. } = leader;
        let what = format!("cannot reach the leader {name} at {peer}: {}", why(status));
        if broken.told != what {
            tracing::warn!("{what}; requests for keys that it holds may fail");
            broken.told = what;
        }
    }

    /// Notes that a leader has answered.
    pub(crate) fn restore(&self) {
        let before = self.0.lock().take();
        if before.is_some_and(|broken| !broken.told.is_empty()) {
            tracing::info!("reached the leader again");
        }
    }

    /// The reason why this node cannot reach the leader, if that has lasted for longer than an
    /// election.
    pub fn trouble(&self) -> Option<String> {
        let link = self.0.lock();
        link.as_ref().map(|broken| &broken.told).filter(|told| !told.is_empty()).cloned()
    }
}

/// Within this time, a cluster has elected another leader.
const ELECTION_MAX: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_change_of_the_leader_is_no_trouble() {
        let (link, leader) = (LeaderLink::default(), Member::default());
        let fail = || link.fail(&leader, &Status::unavailable("gone"));
        fail();
        assert_eq!(link.trouble(), None);
        tokio::time::advance(ELECTION_MAX).await;
        fail();
        assert_eq!(link.trouble().as_deref(), Some("cannot reach the leader  at : gone"));
        link.restore();
        fail();
        assert_eq!(link.trouble(), None);
    }

    #[test]
    fn the_cause_is_named() {
        let refused = io::Error::from(io::ErrorKind::ConnectionRefused);
        let refused = Status::from_error(Box::new(refused));
        assert_eq!((why(&refused).as_str(), is_gone(&refused)), ("connection refused", true));
        assert!(!is_gone(&Status::from_error(Box::new(io::Error::other("no such name")))));
        assert_eq!(why(&Status::deadline_exceeded("x")), "no reply in time");
        assert_eq!(why(&Status::permission_denied("another cluster")), "another cluster");
    }
}
