//! `raftcached health`: the verdict of one node on itself, as an exit status.

use std::time::Duration;

use crate::commands::cli::HealthOptions;
use crate::commands::http;
use crate::run::admin::EXCLUDE_WRITE;
use crate::streams::print_line;

/// Returns 0 if the node is ready, or with `--live` alive. Otherwise prints why and returns 1.
pub(crate) fn run(options: &HealthOptions) -> anyhow::Result<u8> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let admin = &options.admin;
    let (path, good) = match options {
        HealthOptions { live: true, .. } => ("/livez".to_owned(), "live"),
        HealthOptions { exclude: Some(_), .. } => (format!("/readyz?{EXCLUDE_WRITE}"), "ready"),
        HealthOptions { .. } => ("/readyz".to_owned(), "ready"),
    };
    match runtime.block_on(http::get(admin, &path, LIMIT)) {
        Ok(reply) if reply.status == 200 => {
            print_line(format_args!("{admin}: {good}"));
            Ok(0)
        }
        Ok(reply) => {
            let reason = String::from_utf8_lossy(&reply.body).trim().to_owned();
            print_line(format_args!("{admin}: not {good}: {reason}"));
            Ok(1)
        }
        Err(error) => {
            print_line(format_args!("{admin}: not {good}: {error:#}"));
            Ok(1)
        }
    }
}

const LIMIT: Duration = Duration::from_secs(2);
