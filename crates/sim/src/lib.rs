//! Deterministic simulation: a cluster in one thread, one history for each seed.
//!
//! ```text
//!   seed or file
//!        └─▶ Setup, Faults ──▶ Cluster ──tick──▶ Network ─▶ Host ─▶ Process (the real node)
//!                                 ▲                            └─▶ disk steps, clocks
//!                              Client ──history──▶ oracle          Invariants
//! ```
//!
//! The nodes run the real crates: frontend, endpoint, engine, wal, and replication with its gRPC.
//! Only time, client sockets and the parts of [`replication::world::World`] are simulated.
//!
//! # Invariants
//!
//! 1. *One seed, one history*, byte for byte: one thread, no clock, no random number and no hash
//!    order but the seed's. The digest of a run shows it. One exception is known: the h2 crate
//!    forgets reset streams by the real clock, so a run may differ if the machine stands still.
//! 2. *Only tolerable faults.* At most a minority of the replicas has lost its state at a time, so
//!    a lost write or a stale read is a bug in the nodes.
//!
//! Not here: the binary protocol, listeners, TLS.
//!
//! # Source
//!
//! TigerBeetle's simulator and openraft's turmoil tests are the models.

mod agent;
pub mod canaries;
pub mod client;
pub mod cluster;
pub mod drawn;
pub mod faults;
pub mod files;
mod fleet;
pub mod host;
pub mod invariants;
pub mod log_time;
mod loss;
pub mod name_server;
pub mod network;
pub mod node_process;
pub mod operator;
pub mod panics;
pub mod plan;
pub mod process;
pub mod promise;
mod resizer;
pub mod rng;
pub mod run;
pub mod scenario;
mod settling;
mod site;
mod stranger;
mod wire;
