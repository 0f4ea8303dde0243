//! Members take turns at writing snapshots, so that a quorum has quiet disks meanwhile.
//!
//! The turns follow from cluster time, the members and the size of the items, so they need no
//! message. A turn can only bring a snapshot forward, once in a cycle.
//!
//! A snapshot that is due never waits, so snapshots overlap under a flood of writes, or on disks
//! below 40 MB/s.

use consensus::raft::replica::Replica;
use tokio::time::{Duration, Instant, timeout};

/// The time and the bytes appended to the log at this node's last turn.
pub(super) struct Turns {
    last_at: Instant,
    last_appended: u64,
}

impl Turns {
    pub(super) fn new() -> Self {
        Self { last_at: Instant::now(), last_appended: 0 }
    }

    /// Waits until the log has grown by `missing` bytes, or for this node's next turn. Returns
    /// whether that is the last turn before a snapshot is due, as one is after every `period` bytes.
    pub(super) async fn wait(&mut self, replica: &Replica, missing: u64, period: u64) -> bool {
        let due = replica.log.appended() + missing;
        // An idle node needs no turn.
        replica.log.grown(1).await;
        let missing @ 1.. = due.saturating_sub(replica.log.appended()) else { return false };
        let view = replica.view();
        let rota = Rota {
            rank: view.members().filter(|(id, _)| *id < view.id()).count() as u64,
            members: view.members().count().max(1) as u64,
            item_bytes: replica.reader.stats().bytes,
        };
        let turn = rota.until_turn(replica.clock.now().0);
        let is_turn = timeout(turn, replica.log.grown(missing)).await.is_err();
        let elapsed_ms = u64::try_from(self.last_at.elapsed().as_millis()).unwrap_or(u64::MAX);
        // Cluster time slews, so one turn may seem to begin twice.
        if !is_turn || rota.members == 1 || elapsed_ms < rota.cycle_ms() / 2 {
            return false;
        }
        let appended = replica.log.appended();
        let per_cycle =
            (appended - self.last_appended).saturating_mul(rota.cycle_ms()) / elapsed_ms;
        *self = Self { last_at: Instant::now(), last_appended: appended };
        is_last_turn(per_cycle, due.saturating_sub(appended), period)
    }
}

/// Allows for a load that rises by half. If snapshots are due more often than turns come, they
/// overlap anyway.
fn is_last_turn(per_cycle: u64, missing: u64, period: u64) -> bool {
    missing <= per_cycle + per_cycle / 2 && per_cycle <= period
}

#[derive(Debug, Clone, Copy)]
struct Rota {
    rank: u64,
    members: u64,
    item_bytes: u64,
}

impl Rota {
    /// Rounded to three significant bits, so that members agree although they look at different times.
    fn turn_ms(self) -> u64 {
        let seconds = self.item_bytes.div_ceil(BYTES_PER_SECOND).max(1);
        1000 * seconds.next_multiple_of(1 << seconds.ilog2().saturating_sub(2))
    }

    fn cycle_ms(self) -> u64 {
        self.members * self.turn_ms()
    }

    fn until_turn(self, now_ms: u64) -> Duration {
        let since_ms = (now_ms + self.rank * self.turn_ms()) % self.cycle_ms();
        Duration::from_millis(self.cycle_ms() - since_ms)
    }
}

/// The speed of a snapshot beside clients, on a network disk of 125 MB/s.
const BYTES_PER_SECOND: u64 = 40_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turns_are_a_snapshot_apart_although_sizes_differ_a_little() {
        let starts = [(0, 690), (1, 700), (2, 770)].map(|(rank, megabytes)| {
            let rota = Rota { rank, members: 3, item_bytes: megabytes * 1_000_000 };
            rota.until_turn(6_000_005_000).as_secs()
        });
        assert_eq!(starts, [55, 35, 15]);
        assert_eq!(Rota { rank: 0, members: 1, item_bytes: 0 }.until_turn(0).as_secs(), 1);
    }

    #[test]
    fn only_the_last_turn_is_taken() {
        let cases = [
            ("idle", 0, 1, false),
            ("another turn comes in time", 10, 16, false),
            ("the next may be too late", 10, 15, true),
            ("one snapshot for each turn", 90, 10, true),
            ("a flood", 101, 10, false),
        ];
        for (name, per_cycle, missing, want) in cases {
            assert_eq!(is_last_turn(per_cycle, missing, 100), want, "{name}");
        }
    }
}
