//! The promises about service and the verdict, and the known issues that break them.
//!
//! A known issue explains a broken promise only while its cause is present. The run then goes on,
//! and ends as an expected failure. `crates/sim/known` has a run for each issue, which must fail.

use std::fmt;

use clap::ValueEnum;

use crate::cluster::Cluster;
use crate::network::HostId;

/// A promise that a run puts to the test after its faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    /// An endpoint that is ready serves reads and writes.
    Readiness,
    /// As many voters as `status` tolerates may stop.
    Tolerance,
    /// A drain that is allowed keeps the quorum.
    Drain,
    /// Service resumes soon after a quorum can talk, and the term then stays.
    Recovery,
    /// A group that has enough machines gets all its voters without an operator.
    AllVoters,
    /// A healthy cluster says OK.
    AllClear,
}

/// A broken promise.
pub(crate) struct Breach {
    pub(crate) promise: Promise,
    /// The endpoints that do not serve.
    pub(crate) endpoints: Vec<HostId>,
    pub(crate) text: String,
}

/// An issue that `docs/guarantees.md` lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Known {
    /// An endpoint that cannot reach the leader does not write through a follower.
    LeaderOutOfReach,
}

impl Known {
    /// The issue whose cause is present, and can lead to `breach`.
    pub(crate) fn explaining(breach: &Breach, cluster: &Cluster) -> Option<Self> {
        Self::value_variants().iter().copied().find(|known| known.explains(breach, cluster))
    }

    fn explains(self, breach: &Breach, cluster: &Cluster) -> bool {
        let Breach { promise, endpoints, .. } = breach;
        let is_of_stop = matches!(promise, Promise::Tolerance | Promise::Drain);
        let is_of_service = is_of_stop || matches!(promise, Promise::Readiness | Promise::Recovery);
        let network = &cluster.network;
        let is_cut = |one, other| network.is_cut(one, other) || network.is_cut(other, one);
        match self {
            Self::LeaderOutOfReach => {
                let misses = |leader| endpoints.iter().all(|it| is_cut(*it, leader));
                is_of_service && cluster.leader().is_some_and(misses)
            }
        }
    }
}

impl fmt::Display for Known {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |name| f.write_str(name.get_name()))
    }
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.promise, self.text)
    }
}
