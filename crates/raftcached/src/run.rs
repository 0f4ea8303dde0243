//! Runs a node or an agent as a process: sockets, signals, the admin port, logs and metrics.

pub(crate) mod addresses;
pub(crate) mod admin;
pub(crate) mod agent;
pub(crate) mod certificates;
pub(crate) mod check;
pub(crate) mod clients;
pub(crate) mod ending;
pub(crate) mod handover;
pub(crate) mod life;
pub(crate) mod logging;
pub(crate) mod metrics;
pub(crate) mod process;
pub(crate) mod report;
pub(crate) mod runtime_files;
pub(crate) mod server;
pub(crate) mod service;
pub(crate) mod setup;
