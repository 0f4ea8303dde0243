//! Asks all members for their status once a second, and acts on the answers.
//!
//! This is the loop that keeps `members::roster` up to date. Every node runs it, because each may
//! lead later, and because a link between two followers must work before the leader fails.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::write::writer::Writer;
use consensus::raft::removals::Removal;
use tokio::time::timeout;
use transport::env::fatal::Fatal;

use crate::duties::settings::SettingsKeeper;
use crate::status::Reporter;
use crate::status::heard::MemberStatus;

/// Runs until raft stops.
pub(crate) async fn roll_call(reporter: Arc<Reporter>, writer: Arc<Writer>) {
    let (members, replica) = (&reporter.members, &reporter.members.replica);
    let (mut changes, mut view) = (replica.watch_members(), replica.view());
    let (mut settings, mut logged) = (SettingsKeeper::default(), String::new());
    loop {
        let is_given_up = |id| replica.signals.removals.reason(id) == Some(Removal::Silent);
        let gone = view.members().filter(|(id, _)| is_given_up(*id));
        gone.for_each(|(_, member)| members.given_up.note(&member.name));
        view = replica.view();
        reporter
            .lacks_descriptors
            .store(!replica.channels.net.has_descriptors(), Ordering::Relaxed);

        let answers = reporter.ask_members().await;
        let round_trips =
            view.voters().into_iter().filter_map(|id| members.roster.get(id).round_trip());
        let round_trip = round_trips.max().unwrap_or_default().min(replica.timing.round_trip_max());
        replica.signals.patience.set_round_trip(round_trip);
        compare_copies(&reporter, &answers);
        log_isolation(&reporter, &answers, &mut logged);
        let pause = settings.keep(&reporter, &writer, &answers).await.unwrap_or(ASK_EVERY);

        // A new member is asked at once, because it may be the next one to die.
        if matches!(timeout(pause, changes.changed()).await, Ok(Err(_))) {
            return;
        }
    }
}

/// Ends this node if its items are not those of its cluster.
fn compare_copies(reporter: &Reporter, answers: &[MemberStatus]) {
    if let Some(index) = reporter.differs(answers).filter(|_| reporter.is_serving()) {
        let why = format!("its items differ from those of the others after log entry {index}");
        reporter.members.replica.fatal.raise(Fatal::Strayed(why));
    }
}

/// Logs the verdict each time it changes while there is no quorum, and when the quorum is back.
fn log_isolation(reporter: &Reporter, answers: &[MemberStatus], logged: &mut String) {
    let replica = &reporter.members.replica;
    if !replica.contact.is_isolated(&replica.timing) {
        if !std::mem::take(logged).is_empty() {
            tracing::info!("quorum restored");
        }
        return;
    }
    // A node without a cluster logs its reason in `JoinState::explain` instead.
    let status = reporter.summarize(answers);
    if !status.quorum && status.verdict != *logged && reporter.members.waiting.reason().is_empty() {
        tracing::error!("{}", status.verdict);
        *logged = status.verdict;
    }
}

const ASK_EVERY: Duration = Duration::from_secs(1);
