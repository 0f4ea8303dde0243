//! Updates the cluster's limits and reserves from the members' options, while this node leads.

use std::time::Duration;

use client::write::writer::Writer;
use engine::{Command, STATE_VERSION_BASE};

use crate::facts::NodeFacts;
use crate::members::heard::MemberStatus;

/// Acts on the answers of `members`, whose options change when they restart. Returns the time after
/// which to try again, if that is soon.
pub(super) async fn keep_settings(
    facts: &NodeFacts,
    writer: &Writer,
    members: &[MemberStatus],
) -> Option<Duration> {
    let replica = &facts.members.replica;
    let (reader, mut pause) = (&replica.reader, None);
    if !replica.view().leads() {
        return None;
    }
    // Reserves come first, because a lower memory limit evicts items.
    let reserves = facts.agreed_reserves(members);
    if reader.reserves() != reserves {
        if STATE_VERSION_BASE <= reader.state_version() {
            tracing::info!("applying the reserves of all nodes");
            writer.settle(&Command::Reserve { reserves: &reserves.encode() }).await;
        } else if !facts.readiness.is_serving() {
            // A new cluster raises its state version just before it serves.
            pause = Some(STARTING_PAUSE);
        }
    }
    let settings = facts.agreed(members);
    if reader.settings() != settings && replica.view().leads() {
        let engine::Settings { memory_limit, item_len_max, evict } = settings;
        tracing::info!(
            "applying the limits of all nodes: -m {}, -I {item_len_max}{}",
            memory_limit >> 20,
            if evict { "" } else { ", -M" }
        );
        writer.settle(&Command::Configure(settings)).await;
    }
    pause
}

const STARTING_PAUSE: Duration = Duration::from_millis(20);
