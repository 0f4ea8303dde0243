//! Many agents, each with one user who views a page every four seconds.
//!
//! They share the process of the application's agent, because a runtime for each would take most of
//! the run's time. Each has its own connections. Their requests are not in the history.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use replication::{Agent, AgentConfig};
use tokio::time::{Instant, interval_at};

use crate::agent::keep_reporting;
use crate::process::Process;

/// The pages of each user.
pub(crate) struct Fleet(Vec<Arc<Mutex<Pages>>>);

/// The ends of a user's last pages, counted from the start of the run.
#[derive(Default, Clone, Copy)]
struct Pages {
    served: Duration,
    failed: Duration,
}

impl Fleet {
    pub(crate) fn start(size: u32, process: &Process, config: impl Fn() -> AgentConfig) -> Self {
        let start = |number| {
            let (agent, life) = process.within(|| Agent::start_here(config()));
            let pages = Arc::default();
            process.spawn(life);
            process.spawn(keep_reporting(agent.clone(), format!("fleet{number}")));
            process.spawn(click(agent, CLICK_EVERY * number / size, Arc::clone(&pages)));
            pages
        };
        Self((0..size).map(start).collect())
    }

    /// Checks that each user has been served, without a failure, since [`BACK_WITHIN`] after the
    /// `fault`. Returns the time from the fault to the last failure.
    pub(crate) fn check_back(&self, fault: Duration) -> Result<Duration, String> {
        let (pages, due) = (self.0.iter().map(|pages| *pages.lock()), fault + BACK_WITHIN);
        match pages.clone().filter(|it| due < it.failed || it.served < due).count() {
            0 => Ok(pages.map(|it| it.failed.saturating_sub(fault)).max().unwrap_or_default()),
            late => Err(format!("{late} of {} agents fail after {BACK_WITHIN:?}", self.0.len())),
        }
    }
}

async fn click(agent: Agent, first: Duration, pages: Arc<Mutex<Pages>>) {
    let began = Instant::now();
    let mut clicks = interval_at(began + first, CLICK_EVERY);
    loop {
        clicks.tick().await;
        // A read, and then a write.
        match agent.readiness(true).await {
            Ok(()) => pages.lock().served = began.elapsed(),
            Err(_) => pages.lock().failed = began.elapsed(),
        }
    }
}

const CLICK_EVERY: Duration = Duration::from_secs(4);
const BACK_WITHIN: Duration = Duration::from_secs(10);
