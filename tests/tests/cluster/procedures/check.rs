//! The run of one pair, its control run, and the verdict.
//!
//! A pair passes if it has no more logouts, undone logouts, lost clicks and failed pages than the
//! same seed and trouble without the procedure. A command may refuse with status 4 and a cause, or
//! ask to be repeated, but must succeed once the trouble is over.
//!
//! Pages may fail while the trouble costs the quorum, because another node has crashed, or was
//! drained before the trouble could show. Afterwards, all users must be back without an operator.

use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_tests::{Bed, alone, binary, count, lacks, last_release, previous_binary, seed};

use super::harm::Harm;
use super::operator::Operator;
use super::prometheus::Prometheus;
use super::store::Store;
use super::troubles::{Plan, Trouble};
use super::users::{Users, lock};
use super::{Procedure, say};

struct Pair {
    procedure: Procedure,
    trouble: Option<Trouble>,
    first_binary: PathBuf,
    seed: u64,
}

struct Outcome {
    harm: Harm,
    /// Whether the steps and the trouble came to their end.
    completion: Result<()>,
    /// The users' page count at the start of each day within the steps, and at their end.
    days: Vec<usize>,
    page_count: usize,
}

/// Passes if the procedure completes, and users suffer no more than in a control run, which has
/// the same seed, trouble, pages and days, but no procedure. A run without harm needs no control.
/// Without a trouble, no alert may fire, and the dashboard must be plausible.
pub(super) fn check(name: &str, procedure: Procedure, trouble: Option<Trouble>) -> Result<()> {
    let _alone = alone();
    if !Bed::is_possible()
        || lacks("prometheus")
        || procedure.old_server.is_some_and(|old| lacks(old.program()))
    {
        return Ok(());
    }
    let first_binary = match procedure.starts_released {
        true => previous_binary(last_release())?,
        false => Some(binary()?),
    };
    let Some(first_binary) = first_binary else { return Ok(()) };
    let (procedure, seed) = (procedure.beside(trouble), seed());
    let verdict = Pair { procedure, trouble, first_binary, seed }.judge();
    verdict.with_context(|| format!("replay: SEED={seed} ONLY={name} tests/run cluster:procedures"))
}

impl Pair {
    fn judge(&self) -> Result<()> {
        let outcome = self.run(self.procedure.steps)?;
        if !outcome.harm.is_empty() {
            println!("the control run, without the procedure:");
            let control = self.run(|operator| outcome.repeat_traffic(operator))?;
            control.completion.context("the control run")?;
            outcome.harm.check_within(&control.harm)?;
        }
        outcome.completion.context("the procedure does not complete")
    }

    fn run(&self, steps: impl FnOnce(&Operator<'_>) -> Result<()>) -> Result<Outcome> {
        let Procedure { site, old_server, cache_mib, .. } = self.procedure;
        let bed = Bed::start_site(&self.first_binary, &site)?;
        let _old_server = old_server.map(|old| old.start(&bed, cache_mib)).transpose()?;
        let store = old_server.map_or_else(Store::agent, |old| old.store(&bed));
        let users = Users::arrive_at(store, &bed, cache_mib, self.seed)?;
        let outcome = users.click_during(PACE, || self.operate(&bed, &users, steps))?;
        if outcome.harm.is_empty() && outcome.completion.is_ok() {
            bed.finish()?;
        } else {
            for (application, agent) in bed.agents().iter().enumerate() {
                println!("--- app{application}\n{}", agent.log()?);
            }
        }
        Ok(outcome)
    }

    fn operate(
        &self,
        bed: &Bed,
        users: &Users<'_>,
        steps: impl FnOnce(&Operator<'_>) -> Result<()>,
    ) -> Result<Outcome> {
        let plan = Plan::draw(&self.procedure, self.trouble, self.seed);
        let operator = Operator::new(bed, users, self.procedure, &plan);
        // The short form shares the CPU with other stages, so an alert about latency may be right.
        let is_watched = self.trouble.is_none() && count("ALERTS", 1, 0) == 1;
        let prometheus = is_watched.then(|| Prometheus::start(bed, 2)).transpose()?;
        let mut troubled = Ok(None);
        let completion = thread::scope(|scope| {
            scope.spawn(|| troubled = plan.play(&operator));
            let completion = steps(&operator).and_then(|()| users.wait_pages(PAGES_AFTERWARDS));
            plan.end_procedure();
            completion.inspect_err(|error| say(format_args!("the steps end: {error:#}")))
        });
        let (record, page_count) = (lock(&operator.record).clone(), users.page_count());
        if users.are_back() {
            say(format_args!("longest pause: {} ms", users.take_longest_pause().as_millis()));
            operator.pass_day()?;
        }
        let mut harm = users.harm();
        let completion = completion.and_then(|()| {
            let Some(prometheus) = prometheus else { return Ok(()) };
            prometheus.check_quiet().and_then(|()| prometheus.check_dashboard())
        });
        for outage in troubled.iter().flatten().flat_map(|time| plan.outages(time, &record)) {
            println!("{} pages failed while the trouble cost the quorum", harm.excuse(&outage));
        }
        let completion = completion.and(troubled.map(drop).context("the trouble"));
        Ok(Outcome { harm, completion, days: record.days, page_count })
    }
}

impl Outcome {
    fn repeat_traffic(&self, operator: &Operator<'_>) -> Result<()> {
        let users = operator.users;
        let wait_for_page = |page: usize| users.wait_pages(page.saturating_sub(users.page_count()));
        operator.begin()?;
        for page in &self.days {
            wait_for_page(*page)?;
            operator.pass_day()?;
        }
        wait_for_page(self.page_count)
    }
}

/// The pages of both applications take a quarter of a narrow link.
pub(super) const PACE: Duration = Duration::from_millis(40);
/// The pages for which a trouble outlasts the last step.
pub(super) const PAGES_AFTERWARDS: usize = 10;
