//! Updates the cluster's limits and reserves from the members' options, while this node leads.

use std::time::Duration;

use client::write::writer::Writer;
use engine::{Command, STATE_VERSION_OF_SESSIONS};
use parking_lot::Mutex;

use crate::members::heard::MemberStatus;
use crate::status::Reporter;
use crate::status::options::differences;

/// Remembers the differences between the options that this leader has logged.
#[derive(Debug, Default)]
pub(super) struct SettingsKeeper {
    told: Mutex<Vec<String>>,
}

impl SettingsKeeper {
    /// Acts on the answers of `members`, whose options change when they restart. Returns the time
    /// after which to try again, if that is soon.
    pub(super) async fn keep(
        &self,
        reporter: &Reporter,
        writer: &Writer,
        members: &[MemberStatus],
    ) -> Option<Duration> {
        let replica = &reporter.members.replica;
        let (reader, mut pause) = (&replica.reader, None);
        if !replica.view().leads() {
            self.told.lock().clear();
            return None;
        }
        // Reserves come first, because a lower memory limit evicts items.
        let mut reserves = reporter.agreed_reserves(members);
        if reader.state_version() < STATE_VERSION_OF_SESSIONS {
            // A new cluster raises its state version just before it serves.
            let is_starting = !reporter.readiness.is_serving() && reader.reserves() != reserves;
            pause = is_starting.then_some(STARTING_PAUSE);
            reserves = reserves.with_sessions(0);
        }
        if reader.reserves() != reserves {
            let command = Command::Reserve { reserves: &reserves.encode() };
            if reader.takes(&command) {
                tracing::info!("applying the reserves of all nodes");
                writer.settle(&command).await;
            }
        }
        let settings = reporter.agreed(members);
        if reader.settings() != settings && replica.view().leads() {
            let engine::Settings { memory_limit, item_len_max, evict } = settings;
            tracing::info!(
                "applying the limits of all nodes: -m {}, -I {item_len_max}{}",
                memory_limit >> 20,
                if evict { "" } else { ", -M" }
            );
            writer.settle(&Command::Configure(settings)).await;
        }
        let notes = reporter.readiness.is_serving().then(|| reporter.reserve_notes(members));
        let differ = [differences(reader.settings(), members), notes.unwrap_or_default()].concat();
        if std::mem::replace(&mut *self.told.lock(), differ.clone()) != differ {
            differ.iter().for_each(|line| tracing::warn!("{line}"));
        }
        pause
    }
}

const STARTING_PAUSE: Duration = Duration::from_millis(20);
