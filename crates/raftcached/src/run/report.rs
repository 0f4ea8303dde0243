//! Tells the cluster what an endpoint's clients do, for `status`, `top` and the console.

use std::time::Duration;

use frontend::{Figures, WAIT_BOUNDS_US, Waits};
use parking_lot::Mutex;
use replication::Agent;
use replication::status::{AgentStatus, ClientFigures, Rates};
use tokio::time::{Instant, sleep};

/// The counters of an agent's clients at one moment.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Sample {
    pub(crate) connections: u64,
    pub(crate) total: Rates,
    pub(crate) waits: Waits,
}

/// Reports every second what `describe` says, with the traffic that `count` knows. Never resolves.
pub(crate) async fn keep_reporting(
    agent: &Agent,
    describe: impl Fn() -> AgentStatus,
    count: impl Fn() -> Sample,
) {
    // Exact in JavaScript too.
    let instance = rand::random_range(1..1 << 53);
    // Newest first.
    let mut earlier = [count(); LATENCY_SAMPLES];
    let mut counted_at = Instant::now();
    loop {
        let (now, [last, .., oldest]) = (count(), &earlier);
        let took = std::mem::replace(&mut counted_at, Instant::now()).elapsed();
        agent.report(AgentStatus {
            instance,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            connections: now.connections,
            total: now.total,
            per_second: rates(last.total, now.total, took.max(REPORT_EVERY)),
            latency_us_p50: percentile_us(&oldest.waits, &now.waits, 50),
            latency_us_p99: percentile_us(&oldest.waits, &now.waits, 99),
            ..describe()
        });
        earlier.rotate_right(1);
        earlier[0] = now;
        sleep(REPORT_EVERY).await;
    }
}

/// Returns the callback that gives the figures of a node's clients. The roll call of the members
/// calls it every second.
pub(crate) fn node_figures(server: frontend::Server) -> impl Fn() -> ClientFigures + Send + Sync {
    // The waits at the start of the last period and of this one, and the time of the latter.
    let window = Mutex::new((Waits::default(), Waits::default(), Instant::now()));
    move || {
        let (before, latest, latest_at) = &mut *window.lock();
        let Sample { connections, total, waits } = server.figures().into();
        if LATENCY_PERIOD <= latest_at.elapsed() {
            (*before, *latest, *latest_at) = (*latest, waits, Instant::now());
        }
        let Rates { gets, hits, sets, others, .. } = total;
        let [latency_us_p50, latency_us_p99] = [50, 99].map(|it| percentile_us(before, &waits, it));
        ClientFigures { connections, gets, hits, sets, others, latency_us_p50, latency_us_p99 }
    }
}

impl From<Figures> for Sample {
    fn from(Figures { connections_open, admissions, totals, waits, .. }: Figures) -> Self {
        let refused = totals.store_too_large + totals.store_no_memory + totals.read_buf_oom;
        let errors =
            totals.unavailable + refused + admissions.rejected + admissions.listen_disabled;
        let (gets, hits, sets) = (totals.cmd_get, totals.get_hits, totals.cmd_set);
        let total = Rates { gets, hits, sets, others: totals.other_commands(), errors };
        let mut all = Waits::default();
        for of_kind in waits {
            all.counts.iter_mut().zip(of_kind.counts).for_each(|(sum, count)| *sum += count);
        }
        Self { connections: connections_open as u64, total, waits: all }
    }
}

fn rates(before: Rates, now: Rates, took: Duration) -> Rates {
    let took_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
    // `stats reset` starts the counts again.
    let rate = |count: fn(&Rates) -> u64| {
        (count(&now).saturating_sub(count(&before)) * 1000 + took_ms / 2) / took_ms
    };
    Rates {
        gets: rate(|it| it.gets),
        hits: rate(|it| it.hits),
        sets: rate(|it| it.sets),
        others: rate(|it| it.others),
        errors: rate(|it| it.errors),
    }
}

/// Interpolates within a bucket, as Prometheus does; 0 without waits.
fn percentile_us(before: &Waits, now: &Waits, percent: u64) -> u64 {
    let counts = || now.counts.iter().zip(before.counts).map(|(now, before)| now - before);
    let (mut rank, mut lower) = ((counts().sum::<u64>() * percent).div_ceil(100), 0);
    for (count, upper) in counts().zip(WAIT_BOUNDS_US) {
        if rank <= count {
            return lower + ((upper - lower) * rank).checked_div(count).unwrap_or(0);
        }
        (rank, lower) = (rank - count, upper);
    }
    lower
}

const REPORT_EVERY: Duration = Duration::from_secs(1);
const LATENCY_SAMPLES: usize = 10;
const LATENCY_PERIOD: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_of_the_recent_waits() {
        let mut before = Waits::default();
        (0..1000).for_each(|_| before.note(Duration::from_secs(5)));
        let mut now = before;
        (0..98).for_each(|_| now.note(Duration::from_millis(2)));
        (0..2).for_each(|_| now.note(Duration::from_secs(2)));
        assert_eq!([50, 99].map(|it| percentile_us(&before, &now, it)), [1765, 1_000_000]);
        assert_eq!(percentile_us(&now, &now, 99), 0);
    }
}
