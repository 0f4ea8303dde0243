//! A replicated, highly available memcached, built on Raft.
//!
//! The program as a library: command line, wiring, signals. The logic of a node is in the other
//! crates; see `ARCHITECTURE.md`.
//!
//! # Layout
//!
//! Read in this order; each module imports only later ones: `commands` (the command line and the
//! subcommands), `run` (a node or an agent as a process), `config` (options and their validation),
//! `failure` and `streams`.

mod commands;
mod config;
mod failure;
#[cfg(test)]
mod reference;
mod run;
mod streams;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::ffi::OsString;
use std::io::IsTerminal as _;
use std::process::ExitCode;

use clap::error::ErrorKind;
use replication::ResizeAction;

use crate::commands::cli::{Cli, CliCommand};
use crate::commands::drop_in::Invocation;
use crate::commands::{
    agent, bench, cert, convert, dev, drain, drop_in, explain, generate, health, member, server,
    setup, several, status, top, transfer,
};
use crate::config::options::Options;
use crate::config::secrets;
use crate::failure::{EX_USAGE, Failure};
use crate::run::{handover, process, service};
use crate::streams::{STDERR, print_error};

/// The fuzz targets call these functions.
#[cfg(fuzzing)]
pub mod fuzzing {
    pub use crate::commands::http::fuzzing::reply as http_reply;
    pub use crate::config::fuzzing::check as config_file;
    pub use crate::run::admin::fuzzing::request as admin_request;
}

/// Runs the command that the command line names, and returns the exit status.
pub fn main() -> ExitCode {
    process::disable_core_dumps();
    abort_on_panic();
    process::take_name();
    handover::release_stored();
    let status = run_command();
    streams::flush();
    status
}

fn run_command() -> ExitCode {
    let invocation = Invocation::by(std::env::args_os());
    let words = match &invocation {
        Invocation::Command(words)
        | Invocation::Implied(words)
        | Invocation::AsMemcached(words) => words,
        Invocation::Help => {
            drop_in::help();
            return ExitCode::SUCCESS;
        }
    };
    if !is_tool(words) {
        STDERR.detach();
    }
    let cli = match Cli::read(words) {
        Ok(cli) => cli,
        Err(error) => return refused(&error, words),
    };
    if let Some(why) = is_tool(words).then(|| several::ambiguity(words)).flatten() {
        print_error(format_args!("raftcached: {why}"));
        return ExitCode::from(member::Exit::Usage as u8);
    }
    let as_memcached = matches!(invocation, Invocation::AsMemcached(_));
    let check_words = |options: &Options| match invocation {
        Invocation::Command(_) => drop_in::refuse_stray(&options.ignored),
        // `server` may also follow options.
        Invocation::Implied(_) | Invocation::AsMemcached(_) | Invocation::Help => {
            let mut parts = options.ignored.splitn(2, |word| word == "server");
            parts.nth(1).map_or(Ok(()), drop_in::refuse_stray)
        }
    };
    let ended = match cli.command {
        CliCommand::Dev(options) => dev::run(&options).map(|()| 0),
        CliCommand::Agent(options) => {
            check_words(&options.options).and_then(|()| agent::run(options))
        }
        CliCommand::Server(options) => {
            check_words(&options).and_then(|()| server::run(Options { as_memcached, ..options }))
        }
        CliCommand::Setup(command) => setup::run(&command),
        CliCommand::Status(options) => status::run(&options).map_err(Failure::from),
        CliCommand::Top(options) => top::run(&options).map_err(Failure::from),
        CliCommand::Explain(options) => explain::run(&options).map_err(Failure::from),
        CliCommand::Member(options) => member::run(&options).map_err(Failure::from),
        CliCommand::Grow(options) => {
            member::resize::run(ResizeAction::Grow, &options).map_err(Failure::from)
        }
        CliCommand::Shrink(options) => {
            member::resize::run(ResizeAction::Shrink, &options).map_err(Failure::from)
        }
        CliCommand::Shard(command) => member::resize::run_shard(&command).map_err(Failure::from),
        CliCommand::Drain(options) => drain::run(&options).map_err(Failure::from),
        CliCommand::Secret(options) => cert::secret(&options).map_err(Failure::from),
        CliCommand::Cert(command) => cert::run(&command).map_err(Failure::from),
        CliCommand::Config(command) => convert::run(&command).map_err(Failure::from),
        CliCommand::Gen(options) => generate::run(&options).map_err(Failure::from),
        CliCommand::Import(options) => transfer::import(&options).map_err(Failure::from),
        CliCommand::Backup(options) => transfer::backup(&options).map_err(Failure::from),
        CliCommand::Restore(options) => transfer::restore(&options).map_err(Failure::from),
        CliCommand::Delete(options) => transfer::delete(&options).map_err(Failure::from),
        CliCommand::Bench(options) => bench::run(&options).map_err(Failure::from),
        CliCommand::Health(options) => health::run(&options).map_err(Failure::from),
    };
    match ended {
        Ok(status) => ExitCode::from(status),
        Err(failure) => {
            // `systemctl status` shows no log lines of an attempt that has ended.
            let message = secrets::shorten_given(&failure.to_string());
            service::status(&message);
            print_error(format_args!("raftcached: {message}"));
            ExitCode::from(failure.status)
        }
    }
}

/// Ends the whole process when any of its threads panics, because a node that has lost one thread
/// would neither serve nor let others take over. The profile `dist` does the same at compile time.
fn abort_on_panic() {
    std::panic::set_hook(Box::new(|info| {
        // The default hook would write to standard error directly, and so wait for its reader.
        let thread = std::thread::current();
        print_error(format_args!("thread '{}' {info}", thread.name().unwrap_or("<unnamed>")));
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            print_error(format_args!("stack backtrace:\n{backtrace}"));
        }
        streams::flush();
        std::process::abort();
    }));
}

/// Prints clap's message and chooses the exit status: 0 for help and version, memcached's 64 for a
/// bad option of a node, and 2 for the operator's tools, because monitoring systems do not know 64.
fn refused(error: &clap::Error, words: &[OsString]) -> ExitCode {
    let text = error.to_string();
    let hidden = secrets::shorten_given(&text);
    if error.use_stderr() && (hidden != text || !std::io::stderr().is_terminal()) {
        STDERR.print(hidden.as_bytes());
    } else {
        // Clap adds colours. Printing fails only if the stream is closed.
        let _ = error.print();
    }
    if matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) {
        return ExitCode::SUCCESS;
    }
    ExitCode::from(if is_tool(words) { 2 } else { EX_USAGE })
}

/// Whether the command line names one of the operator's tools, which serve no clients.
fn is_tool(words: &[OsString]) -> bool {
    const NODES: [&str; 3] = ["agent", "dev", "server"];
    let command = words.get(1).map(|word| word.to_string_lossy());
    command.is_some_and(|word| !word.starts_with('-') && !NODES.contains(&&*word))
}
