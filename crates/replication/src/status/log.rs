//! Writes to the log what has changed in the status since the last roll call.

use parking_lot::Mutex;

use crate::members::heard::MemberStatus;
use crate::status::Reporter;
use crate::status::options::differences;

/// What was logged last.
#[derive(Debug, Default)]
pub(crate) struct StatusLog {
    verdict: Mutex<String>,
    warnings: Mutex<Vec<String>>,
}

impl StatusLog {
    pub(crate) fn write(&self, reporter: Reporter<'_>, answers: &[MemberStatus]) {
        self.log_isolation(reporter, answers);
        self.log_options(reporter, answers);
    }

    /// Logs the verdict each time it changes while there is no quorum, and when the quorum is back.
    fn log_isolation(&self, reporter: Reporter<'_>, answers: &[MemberStatus]) {
        let (members, mut logged) = (&reporter.0.members, self.verdict.lock());
        if !members.replica.is_isolated() {
            if !std::mem::take(&mut *logged).is_empty() {
                tracing::info!("quorum restored");
            }
            return;
        }
        // A node without a cluster logs its reason in `JoinState::explain` instead.
        let status = reporter.summarize(answers);
        if !status.quorum && status.verdict != *logged && members.waiting.reason().is_empty() {
            tracing::error!("{}", status.verdict);
            *logged = status.verdict;
        }
    }

    /// On the leader, logs the options that differ or have no effect.
    fn log_options(&self, reporter: Reporter<'_>, answers: &[MemberStatus]) {
        let (replica, mut warnings) = (&reporter.0.members.replica, Vec::new());
        if replica.view().leads() {
            warnings = differences(replica.reader.settings(), answers);
            if reporter.0.readiness.is_serving() {
                warnings.extend(reporter.reserve_notes(answers));
            }
        }
        let mut logged = self.warnings.lock();
        if *logged != warnings {
            warnings.iter().for_each(|line| tracing::warn!("{line}"));
            *logged = warnings;
        }
    }
}
