//! openraft's options.

use std::sync::Arc;
use std::time::Duration;

use openraft::{Config, SnapshotPolicy, StepDownPolicy};
use transport::timing::Timing;

use crate::raft::error::StartError;

/// openraft's options, validated.
pub(crate) type Options = Arc<Config>;

/// The options of a group with these periods.
///
/// # Errors
///
/// [`StartError::Config`] for periods that contradict each other.
pub(crate) fn options(timing: &Timing) -> Result<Options, StartError> {
    let ms = |period: Duration| u64::try_from(period.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: "raftcached".to_owned(),
        heartbeat_interval: ms(timing.heartbeat),
        election_timeout_min: ms(timing.election_timeout_min),
        election_timeout_max: ms(timing.lease),
        enable_pre_vote: Some(true),
        // `Duties` sends the heartbeats.
        enable_tick: false,
        // Elections are enabled only after the check that no successor has replaced this replica's
        // cluster.
        enable_elect: false,
        // A restarted leader would stand for election before that check.
        enable_leader_restore: Some(false),
        // A follower whose disk has lost acknowledged entries gets them again. Otherwise that
        // follower would crash this leader and every later leader.
        allow_log_reversion: Some(true),
        // The first retry is early, so that a recovered follower is found at once (the default
        // waits 200 ms).
        backoff: Some("10ms 20ms 40ms ...200ms".to_owned()),
        // Its transfer would leave the lease in force, and this node would answer stale reads.
        removed_leader_step_down: StepDownPolicy::Never,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: 1024,
        ..Config::default()
    };
    let valid = config.validate();
    Ok(Arc::new(valid.map_err(|error| StartError::Config(error.to_string()))?))
}
