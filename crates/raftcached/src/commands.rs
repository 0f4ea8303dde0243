//! The command line, and the subcommands.

pub(crate) mod agent;
pub(crate) mod bench;
pub(crate) mod cert;
pub(crate) mod cli;
pub(crate) mod convert;
pub(crate) mod dev;
pub(crate) mod drain;
pub(crate) mod drop_in;
pub(crate) mod explain;
pub(crate) mod generate;
pub(crate) mod health;
pub(crate) mod http;
mod layout;
pub(crate) mod member;
pub(crate) mod output;
pub(crate) mod progress;
pub(crate) mod server;
pub(crate) mod setup;
pub(crate) mod several;
pub(crate) mod status;
pub(crate) mod top;
pub(crate) mod transfer;
