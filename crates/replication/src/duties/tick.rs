//! Proposes ticks, so that cluster time advances without writes. Every node also proposes a tick
//! once a minute, because the state forgets origins that are silent for ten minutes. Each
//! command reclaims a few dead items, so the leader proposes many ticks after a mass expiry.

use std::sync::Arc;
use std::time::Duration;

use client::write::queue::Source;
use client::write::writer::Writer;
use consensus::raft::replica::Replica;
use engine::Command;
use tokio::time::{Instant, sleep, timeout};

/// Runs until raft stops.
pub(crate) async fn tick(replica: Arc<Replica>, writer: Arc<Writer>) {
    let mut changes = replica.watch_members();
    let mut applied_before = 0;
    let mut shown = Instant::now();
    loop {
        if SHOW_EVERY < shown.elapsed() {
            writer.settle(&Command::Tick).await;
            shown = Instant::now();
        }
        if replica.view().leads() {
            replica.clock.slew();
            if replica.applied.index() == applied_before && !replica.disk_space.is_closed() {
                writer.settle(&Command::Tick).await;
            }
            reclaim(&replica, &writer).await;
            applied_before = replica.applied.index();
        }
        if matches!(timeout(TICK_EVERY, changes.changed()).await, Ok(Err(_))) {
            // Raft has stopped, so the loop would spin.
            return;
        }
    }
}

/// Proposes batches of ticks while dead items are left, for a limited time.
async fn reclaim(replica: &Replica, writer: &Writer) {
    let begun = Instant::now();
    while writer.reader.has_dead_items() && replica.view().leads() && begun.elapsed() < TICK_EVERY {
        let ticks = (0..RECLAIM_TICKS)
            .map_while(|_| writer.propose(&Command::Tick, Source::default()).ok());
        let Some(last) = ticks.last() else { return };
        if last.await.is_err() {
            return;
        }
        sleep(RECLAIM_PAUSE).await;
    }
}

/// One batch reclaims about a thousand items, which delays clients by about a millisecond.
const RECLAIM_TICKS: usize = 500;
const RECLAIM_PAUSE: Duration = Duration::from_millis(3);
const SHOW_EVERY: Duration = Duration::from_secs(60);
const TICK_EVERY: Duration = Duration::from_millis(1000);
