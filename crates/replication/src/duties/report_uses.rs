//! Replicates which items clients have read on this node, where that protects them from eviction.
//!
//! A node counts up to two reads per item, and reports them in batches once memory is half full. A
//! lost report costs protection, but cannot make replicas diverge.

use std::sync::Arc;
use std::time::Duration;

use client::write::queue::Source;
use client::write::writer::Writer;
use engine::Use;
use tokio::sync::Notify;
use tokio::time::sleep;

/// Runs until the task is dropped.
pub(crate) async fn report_uses(writer: Arc<Writer>) {
    let gathered = Arc::new(Notify::new());
    let wake = Arc::clone(&gathered);
    writer.reader.on_use(Box::new(move || wake.notify_one()));
    loop {
        gathered.notified().await;
        sleep(if writer.reader.has_overdue_uses() { OVERDUE_PAUSE } else { GATHER_FOR }).await;
        let uses = writer.reader.take_uses();
        let commands = uses.iter().map(Use::command);
        let commands = commands.filter(|command| writer.reader.takes(command));
        // When the queue is full, uses are dropped, because clients' commands need the room.
        let last =
            commands.map_while(|command| writer.propose(&command, Source::default()).ok()).last();
        if let Some(last) = last {
            // One batch of uses is under way at a time, also while the leader does not answer.
            let _ = last.await;
        }
    }
}

/// Long enough to batch hundreds of uses, which still arrive long before their items would be
/// evicted.
const GATHER_FOR: Duration = Duration::from_millis(20);
/// The reads from a half-empty cache must reach the log before a flood fills the other half.
const OVERDUE_PAUSE: Duration = Duration::from_millis(1);
