//! An operator's request about the clusters that share the keys, and its reply.

use engine::MoveLimits;
use serde::{Deserialize, Serialize};

/// An operator's request. It can be repeated: during its move that sets the limits, and afterwards
/// it changes nothing.
#[derive(Debug, Clone)]
pub struct Resize {
    /// The change that the operator asks for.
    pub action: ResizeAction,
    /// The peer addresses of each cluster that the action concerns.
    pub clusters: Vec<Vec<String>>,
    /// The limits of the move.
    pub limits: MoveLimits,
    /// Whether to plan only.
    pub dry_run: bool,
}

/// The changes that an operator can make to the map of the keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResizeAction {
    /// The last cluster gets its share of the keys. The others need to be named only if they share
    /// the keys by parts, without a map.
    Grow,
    /// The last cluster gives all its keys away.
    Shrink,
    /// Keys move until the shares follow the memory limits.
    Rebalance,
    /// The move under way ends, and the keys of its current range go back.
    Cancel,
    /// The other clusters take the keys of these, without their items.
    WriteOff,
    /// The map gets the addresses at which these clusters are now.
    Locate,
    /// An empty cluster at the addresses of these former clusters no longer gets the map.
    Forget,
}

/// The plan of a change.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ResizePlan {
    /// Lines for the operator.
    pub steps: Vec<String>,
    /// The estimated bytes of the items that are still to move, as `-m` counts them.
    pub bytes: u64,
    /// The least time that the move takes at the allowed rate.
    pub seconds: u64,
}
