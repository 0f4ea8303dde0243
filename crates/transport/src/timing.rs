//! Periods and timeouts, all on monotonic clocks.
//!
//! An operator sets the heartbeat and the election timeouts. Every other period that is compared
//! with a heartbeat or with a round trip follows from them here, so that a cluster whose nodes are
//! far apart needs one option.

use std::time::Duration;

/// The periods that an operator sets, and those that follow from them. In rising order:
/// `heartbeat`, `election_timeout_min`, `lease`, `budget`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// The interval between two heartbeats.
    pub heartbeat: Duration,
    /// The shortest election timeout.
    pub election_timeout_min: Duration,
    /// The longest election timeout, and the lease that a follower grants its leader: the follower
    /// votes for no other candidate before it has passed.
    pub lease: Duration,
    /// The operation budget: the time before a client gets an error.
    pub budget: Duration,
    /// How long without a quorum before new clients are turned away.
    pub isolation_close: Duration,
    /// How long without a request before heartbeats come less often.
    pub quiet_after: Duration,
    /// How long a voter with a higher priority must be fit before leadership returns to it.
    pub probation: Duration,
}

impl Timing {
    /// The heartbeat interval of an idle cluster whose followers grant `lease`. The interval is
    /// shorter than the lease, so that no follower votes for another candidate meanwhile.
    pub fn quiet_heartbeat(&self, lease: Duration) -> Duration {
        (self.heartbeat * 7 / 2).min(lease * 9 / 10).max(self.heartbeat)
    }

    /// A member is alive if it has answered a heartbeat within this time.
    pub fn alive_within(&self) -> Duration {
        self.at_least(100)
    }

    /// The timeout for connecting to a peer, and for the answer to a keepalive ping.
    pub(crate) fn connection(&self) -> Duration {
        self.at_least(500)
    }

    /// The timeout of a simple call to one peer, including the time to connect.
    pub fn call(&self) -> Duration {
        self.at_least(300)
    }

    /// The longest that an agent waits for a node that accepts connections, but replies late. If a
    /// fleet gave up sooner, its new connections would keep the node overloaded. At worst, an agent
    /// misses a node for this long if that connection is lost, as in a stuck proxy.
    pub fn overloaded_call(&self) -> Duration {
        3 * self.budget.max(self.call())
    }

    /// The timeout of a call on a new connection, with all its attempts.
    pub fn probe(&self) -> Duration {
        2 * self.call()
    }

    /// The timeout of the check whether a voter may stop. By default, it is below the two seconds
    /// for which the command `drain` of earlier releases waits.
    pub fn stop_check(&self) -> Duration {
        3 * self.probe()
    }

    /// The timeout of a call to a silent member.
    pub fn call_back(&self) -> Duration {
        self.at_least(170)
    }

    /// How long a node that starts empty waits for a call before it serves. The call would come
    /// from a cluster that misses the node, or from an endpoint that misses its shard.
    pub fn listening(&self) -> Duration {
        3 * self.call_back()
    }

    /// A follower that has not heard of its leader for so long asks whether it was removed.
    pub fn leader_silence(&self) -> Duration {
        self.at_least(300)
    }

    /// A follower that has not heard of its leader for so long says that there is no quorum.
    pub fn leader_gone(&self) -> Duration {
        self.at_least(1000)
    }

    /// A voter that is silent for so long counts as dead: a node that joins may take its vote, and
    /// the room on its disk does not count.
    pub fn voter_gone(&self) -> Duration {
        self.at_least(2000)
    }

    /// A disk that has work, and finishes none of it for so long, counts as stuck. A voter that
    /// lacks an entry so long after its commit lags.
    pub fn disk_stuck(&self) -> Duration {
        self.at_least(1000)
    }

    /// The longest round trip between two voters with which they can elect and follow a leader.
    pub fn round_trip_max(&self) -> Duration {
        self.heartbeat * 4
    }

    /// The timeout of a read barrier. A live leader answers in a millisecond, and a dead leader is
    /// replaced within this time.
    pub fn proof(&self) -> Duration {
        self.at_least(500)
    }

    /// How long writers wait for a follower that lags behind.
    pub fn slow_follower(&self) -> Duration {
        self.at_least(500)
    }

    /// A message that was on its way for so long has no effect: its sender has given it up, and a
    /// leader that asked for a transfer may have its lease again.
    pub fn late(&self) -> Duration {
        self.at_least(300)
    }

    /// An append stream is given up when an append has made no progress for so long. TCP sends a
    /// lost packet for the fifth time after 3 s; its next pause would outlast the operation budget.
    pub fn stalled(&self) -> Duration {
        self.at_least(3000)
    }

    /// The timeout of a vote request, including the syncs on both sides.
    pub fn vote(&self) -> Duration {
        self.at_least(1000)
    }

    /// The timeout of a transfer, during which the old leader has no lease. It covers a late
    /// transfer request, the late vote requests that follow, and one lease after them.
    pub fn transfer(&self) -> Duration {
        self.at_least(1000).max((2 * self.late()).saturating_add(self.lease))
    }

    /// The timeout of a request that makes the leader ask others in turn, such as to join.
    pub fn relayed_call(&self) -> Duration {
        self.at_least(2000).max(self.transfer())
    }

    /// A leader without a quorum goes on sending heartbeats for this long, because its followers
    /// may only have stalled.
    #[inline]
    pub fn quorum_lost(&self) -> Duration {
        self.at_least(500).max(self.lease)
    }

    /// A delay of this length is a symptom of a slow node. No node is slow by less.
    pub fn noticeable(&self) -> Duration {
        self.heartbeat / 4
    }

    /// How long the voters are measured in one check.
    pub fn check(&self) -> Duration {
        self.at_least(1000)
    }

    /// Returns `ms` milliseconds, or four heartbeat intervals if that is longer. Operators set a
    /// long interval for distant machines.
    fn at_least(&self, ms: u64) -> Duration {
        Duration::from_millis(ms).max(self.heartbeat * 4)
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(20),
            election_timeout_min: Duration::from_millis(50),
            lease: Duration::from_millis(75),
            budget: Duration::from_millis(2000),
            isolation_close: Duration::from_millis(3000),
            quiet_after: Duration::from_millis(1000),
            probation: Duration::from_secs(10),
        }
    }
}

/// A duration in microseconds, saturating.
pub fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each assertion names the mistake that it prevents.
    #[test]
    fn periods_fit_together_at_every_heartbeat() {
        for heartbeat in [1, 20, 100, 500, 2000].map(Duration::from_millis) {
            let timing = Timing { heartbeat, ..Timing::default() };
            let seldom = timing.quiet_heartbeat(Duration::from_secs(3600));
            assert!(seldom < timing.alive_within(), "a live member is taken for a dead one");
            assert!(timing.alive_within() <= timing.call_back(), "members call those that answer");
            assert!(timing.call_back() <= timing.call());
            assert!(timing.call() <= timing.transfer(), "the leader gives up on its successor");
            assert!(timing.transfer() <= timing.relayed_call());
            assert!(timing.leader_silence() <= timing.leader_gone());
            for lease in [75, 450, 1900, 30_000].map(Duration::from_millis) {
                let timing = Timing { lease, ..timing };
                let ended = timing.late() * 2 + lease;
                assert!(ended <= timing.transfer(), "a leader has its lease beside its successor");
                assert!(timing.transfer() <= timing.relayed_call());
            }
        }
    }
}
