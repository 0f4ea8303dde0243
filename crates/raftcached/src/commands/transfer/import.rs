//! `raftcached import`: a running memcached or Redis moves into the cluster while clients use it.
//!
//! The first round copies all items. Each later round copies the changes, by the rules of
//! [`copies`], and passes on the deletes that [`deletes`] can prove.

mod copies;
mod deletes;
mod markers;
mod matches;
mod round;

use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use self::matches::FilterMistake;
use self::round::{Import, Interrupted};
use super::access::{Source, Target};
use super::cluster::ClusterFailure;
use super::listing::Filter;
use crate::commands::progress::{
    EXIT_INTERRUPTED, catch_termination, is_interrupted, signal_status, sleep_unless_interrupted,
};
use crate::config::values::HostPort;
use crate::streams::{print_error, print_line};

/// Options of `import`.
#[derive(Debug, clap::Args)]
pub(crate) struct ImportOptions {
    /// Client address of the memcached, Redis or Valkey to copy from
    #[arg(long, value_name = "HOST:PORT")]
    from: HostPort,

    #[command(flatten)]
    source: Source,

    #[command(flatten)]
    target: Target,

    #[command(flatten)]
    filter: Filter,

    /// Limit in MiB a second [default: none]
    #[arg(long, value_name = "MIB")]
    rate: Option<NonZeroU32>,

    /// Keep copying changes; Ctrl-C ends with a last round
    #[arg(long)]
    follow: bool,

    /// Only check access to both servers, and that the items fit
    #[arg(long)]
    check: bool,
}

/// Copies everything, and then what has changed meanwhile.
pub(crate) fn run(options: &ImportOptions) -> anyhow::Result<u8> {
    let began = Instant::now();
    let mut import = Import::open(options)?;
    if options.check {
        return import.check();
    }
    catch_termination()?;
    let first = complete_round(&mut import, options.follow);
    let is_cut_short = first.as_ref().is_err_and(|error| error.is::<Interrupted>());
    first.or_else(|error| if is_cut_short { Ok(()) } else { Err(error) })?;
    let (first_report, _) = import.report(began.elapsed())?;
    print_line(format_args!("{first_report}"));
    if is_cut_short {
        print_error(format_args!("interrupted: to copy the other items, run the command again"));
        return Ok(signal_status().filter(|_| !import.has_lost_copies()).unwrap_or(1));
    }
    import.warn_of_earlier_import();
    let outcome = follow(&mut import, options.follow);
    if outcome.as_ref().is_err_and(|error| error.is::<ClusterFailure>()) {
        return outcome.map(|()| 1);
    }
    let (report, status) = import.report(began.elapsed())?;
    // The first line differs in any case, because it has the time.
    if options.follow || report.lines().skip(1).ne(first_report.lines().skip(1)) {
        print_line(format_args!("in total: {report}"));
    }
    outcome.map_err(|error| error.context("the last changes of the source may be missing"))?;
    // Only Ctrl-C is the planned end. After a hangup, no script may go on to stop the source.
    Ok(signal_status().filter(|it| status == 0 && *it != EXIT_INTERRUPTED).unwrap_or(status))
}

/// Runs rounds until one has begun after Ctrl-C, or only one without `--follow`.
fn follow(import: &mut Import<'_>, follows: bool) -> anyhow::Result<()> {
    loop {
        let (began, is_last) = (Instant::now(), !follows || is_interrupted());
        if follows && is_last {
            print_error(format_args!("running a last round; a second Ctrl-C skips it"));
        }
        complete_round(import, follows)?;
        if is_last {
            return Ok(());
        }
        // Pause about as long as the round took, because a listing puts load on the source.
        sleep_unless_interrupted(began.elapsed().min(import.listing_time * 2).max(ROUND_EVERY));
    }
}

/// Repeats a round on a new connection to the source: once, or with `--follow` until Ctrl-C. A
/// source that has never listed its items is not waited for, because it may never do so.
fn complete_round(import: &mut Import<'_>, follows: bool) -> anyhow::Result<()> {
    let (mut outcome, mut reported, mut may_retry) = (import.round(), None, true);
    while let Err(error) = &outcome
        && may_retry
        && !(error.is::<ClusterFailure>()
            || error.is::<Interrupted>()
            || error.is::<FilterMistake>())
    {
        let cause = format!("{error:#}");
        if reported.as_ref() != Some(&cause) {
            print_error(format_args!("warning: {cause}; reconnecting"));
        }
        if reported.replace(cause).is_some() {
            sleep_unless_interrupted(ROUND_EVERY);
        }
        may_retry = follows && !import.listing_time.is_zero() && !is_interrupted();
        outcome = import.reconnect().and_then(|()| import.round());
    }
    if outcome.is_ok() && reported.is_some() {
        print_error(format_args!("reconnected to the source"));
    }
    outcome
}

const ROUND_EVERY: Duration = Duration::from_secs(1);
