//! `raftcached drain`: stops one node gracefully through its admin port.

use std::time::{Duration, Instant};

use crate::commands::cli::DrainOptions;
use crate::commands::http;
use crate::commands::member::Exit;
use crate::run::admin::{FORCE, STRICT};
use crate::streams::{print_error, print_line};

/// Exit status 0 once the node has ended, 4 if the cluster would lose its quorum, else 1; with the
/// reason.
pub(crate) fn run(options: &DrainOptions) -> anyhow::Result<u8> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(drain(options))
}

async fn drain(options: &DrainOptions) -> anyhow::Result<u8> {
    let admin = &options.admin;
    let path = match options {
        DrainOptions { force: true, .. } => format!("/v1/drain?{FORCE}"),
        DrainOptions { strict_quorum_check: true, .. } => format!("/v1/drain?{STRICT}"),
        DrainOptions { .. } => "/v1/drain".to_owned(),
    };
    match http::post(admin, &path, "", REPLY_LIMIT).await {
        Ok(reply) if reply.status == 200 => {
            if let Some(warning) = reply.text("warning") {
                print_error(format_args!(
                    "{admin}: warning: {warning}. Clients get errors until enough nodes run again. \
                     To refuse this, add --strict-quorum-check."
                ));
            }
            print_line(format_args!("{admin}: draining"));
        }
        Ok(reply) => {
            let why = reply.error().unwrap_or_else(|| "the node gave no reason".to_owned());
            print_line(format_args!("{admin}: refused: {why}"));
            if reply.status == 409 {
                print_line(format_args!("To stop it all the same, add --force."));
                return Ok(Exit::Unsafe as u8);
            }
            return Ok(Exit::NotDone as u8);
        }
        Err(error) => {
            print_line(format_args!("{admin}: {error:#}"));
            return Ok(1);
        }
    }
    let deadline = Instant::now() + END_LIMIT;
    while Instant::now() < deadline {
        // A node closes its admin port last.
        if http::get(admin, "/livez", REPLY_LIMIT).await.is_err() {
            print_line(format_args!("{admin}: stopped"));
            return Ok(0);
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    print_line(format_args!("{admin}: still running after {} s, see its log", END_LIMIT.as_secs()));
    Ok(1)
}

const REPLY_LIMIT: Duration = Duration::from_secs(2);
/// Covers the longest `--drain-delay` and `--drain-time`, and the rest of the shutdown.
const END_LIMIT: Duration = Duration::from_secs(105);
const LOOK_EVERY: Duration = Duration::from_millis(50);
