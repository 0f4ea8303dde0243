//! The recent events of a cluster, in the words that `status`, the console and the demo page share.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::facts::sessions::is_recent;
use crate::members::interruptions::Interruption;

/// Something that has happened to the clients of the node that was asked.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Event {
    /// Milliseconds since its end.
    pub age_ms: u64,
    /// One line for people, without the time.
    pub text: String,
    /// For a failover or an outage, the milliseconds for which the node had no leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap_ms: Option<u64>,
}

impl Event {
    /// `None` if the interruption is old. From `outage_min` on, the node `me` may have been cut
    /// off while the others had a leader, so the text speaks only for that node.
    pub(super) fn of(it: &Interruption, me: &str, outage_min: Duration) -> Option<Self> {
        let Interruption { began, ended, before, leader } = it;
        let (gap, age) = (*ended - *began, Instant::now().saturating_duration_since(*ended));
        let [gap_ms, age_ms] = [gap, age].map(|it| it.as_millis().try_into().unwrap_or(u64::MAX));
        let text = if gap < outage_min {
            format!("{leader} leads instead of {before}, after {gap_ms} ms without a leader")
        } else {
            format!("{leader} leads, after {me} had no quorum for {:.1} s", gap.as_secs_f64())
        };
        is_recent(0, age_ms).then_some(Self { age_ms, text, gap_ms: Some(gap_ms) })
    }
}
