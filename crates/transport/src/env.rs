//! The surroundings of a node: network, clocks, random numbers, threads, and fatal errors.

pub mod alarm;
pub mod cpu;
pub mod fatal;
pub mod flow;
pub mod lanes;
pub mod loading;
pub mod low_priority;
pub mod names;
mod offload;
pub mod pace;
pub mod random;
pub mod rounds;
pub mod shared_result;
pub mod throttle;
pub mod world;
