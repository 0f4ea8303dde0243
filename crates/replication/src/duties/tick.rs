//! Proposes ticks, so that cluster time advances without writes. Every node also proposes a tick
//! once a minute, because the state forgets origins that are silent for ten minutes.

use std::sync::Arc;
use std::time::Duration;

use engine::Command;
use tokio::time::{Instant, timeout};

use crate::raft::replica::Replica;
use crate::write::writer::Writer;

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
            if replica.applied.index() == applied_before && !replica.signals.disk_space.is_closed()
            {
                writer.settle(&Command::Tick).await;
            }
            applied_before = replica.applied.index();
        }
        if matches!(timeout(TICK_EVERY, changes.changed()).await, Ok(Err(_))) {
            // Raft has stopped, so the loop would spin.
            return;
        }
    }
}

const SHOW_EVERY: Duration = Duration::from_secs(60);
const TICK_EVERY: Duration = Duration::from_millis(1000);
