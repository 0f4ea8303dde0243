//! Asks the members for their options and state versions, and updates the cluster's limits while
//! this node leads.

use std::sync::Arc;
use std::time::Duration;

use client::write::writer::Writer;
use engine::{Command, STATE_VERSION};
use tokio::time::{sleep, timeout};

use crate::status::Reporter;
use crate::status::options::differences;

/// Runs until raft stops.
pub(crate) async fn keep_settings(reporter: Arc<Reporter>, writer: Arc<Writer>) {
    let replica = &reporter.members.replica;
    let reader = &replica.reader;
    let mut changes = replica.watch_members();
    let mut told = Vec::new();
    loop {
        let leads = replica.view().leads();
        let mut pause = ASK_EVERY;
        // During an upgrade, every node tells its clients which member is too old for a new
        // command.
        if leads || reader.state_version() < STATE_VERSION {
            // The members are asked again and again, because a restarted node may have other
            // options.
            let members = reporter.ask_members().await;
            // Reserves come first, because a lower memory limit evicts items.
            let reserves = reporter.agreed_reserves(&members);
            if leads && reader.reserves() != reserves && replica.view().leads() {
                let command = Command::Reserve { reserves: &reserves.encode() };
                if reader.takes(&command) {
                    tracing::info!("applying the reserves of all nodes");
                    writer.settle(&command).await;
                } else if !reporter.is_serving() {
                    // A new cluster raises its state version just before it serves.
                    pause = STARTING_PAUSE;
                }
            }
            let settings = reporter.agreed(&members);
            if leads && reader.settings() != settings && replica.view().leads() {
                tracing::info!(?settings, "applying the largest limits of all nodes");
                writer.settle(&Command::Configure(settings)).await;
                // Without a pause, this node and a leader of an earlier version, which goes by its
                // own options, could overrule each other in a loop.
                sleep(OVERRULE_PAUSE).await;
            }
            // Each leader logs the differences once.
            let differ = if leads {
                let notes = reporter.is_serving().then(|| reporter.reserve_notes(&members));
                [differences(reader.settings(), &members), notes.unwrap_or_default()].concat()
            } else {
                Vec::new()
            };
            if differ != told {
                differ.iter().for_each(|line| tracing::warn!("{line}"));
                told = differ;
            }
        } else {
            told.clear();
        }
        if matches!(timeout(pause, changes.changed()).await, Ok(Err(_))) {
            // Raft has stopped, so the loop would spin.
            return;
        }
    }
}

const ASK_EVERY: Duration = Duration::from_millis(1000);
const OVERRULE_PAUSE: Duration = Duration::from_millis(5);
const STARTING_PAUSE: Duration = Duration::from_millis(20);
