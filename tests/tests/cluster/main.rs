//! Tests with real processes: clusters, their clients, and faults.
//!
//! All tests are in one binary, so that they are linked once. `tests/run cluster:NAME` runs the
//! tests of one file; each has the machine to itself. Together they take far too long for plain
//! `cargo test`, and some need root, so all are `#[ignore]`.

mod agent;
mod agent_as_node;
mod agent_fleet;
mod agent_restart;
mod as_written;
mod bad_input;
mod catch_up;
mod chaos;
mod comes_back;
mod damaged_data;
mod deployment;
mod dev;
mod differential;
mod disk_faults;
mod drain;
mod drop_in;
mod eviction;
mod exactly_once;
mod failover;
mod first_hour;
mod follower_snapshot;
mod full_disks;
mod full_link;
mod growth;
mod headline;
mod host;
mod hostile_clients;
mod idle_connections;
mod import_from;
mod kill_all;
mod log_reader;
mod membership;
mod membership_chaos;
mod memory;
mod metrics;
mod move_from;
mod moving_in;
mod never_a_false_miss;
mod new_address;
mod no_spurious_election;
mod omitted_fields;
mod operator;
mod operators_day;
mod out_of_reach;
mod outcomes;
mod peer_tls;
mod power_loss;
mod readme;
mod recache;
mod redis;
mod released;
mod replacement;
mod rolling;
mod secret;
mod several_clusters;
mod shards;
mod sick;
mod signals;
mod slow_peers;
mod standstill;
mod stuck_client;
mod version_skew;
