//! Tells the operator when the quorum is lost, and when it is back.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::status::Reporter;

/// Logs the verdict each time it changes while there is no quorum, and when the quorum is back.
pub(crate) async fn report_isolation(reporter: Arc<Reporter>) {
    let members = &reporter.members;
    let mut said = String::new();
    loop {
        sleep(REPORT_EVERY).await;
        if !members.replica.contact.is_isolated(&members.replica.timing) {
            if !said.is_empty() {
                tracing::info!("quorum restored");
                said.clear();
            }
            continue;
        }
        // A node without a cluster logs its reason in `JoinState::explain` instead.
        let status = reporter.gather_own().await;
        let verdict = status.verdict;
        if !status.quorum && verdict != said && members.waiting.reason().is_empty() {
            tracing::error!("{verdict}");
            said = verdict;
        }
    }
}

const REPORT_EVERY: Duration = Duration::from_millis(1000);
