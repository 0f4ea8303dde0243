//! The surroundings of a node: network, clocks, random numbers, threads, and fatal errors.

pub(crate) mod alarm;
pub(crate) mod cpu;
pub(crate) mod fatal;
pub(crate) mod flow;
pub(crate) mod lanes;
pub(crate) mod loading;
pub(crate) mod low_priority;
mod offload;
pub(crate) mod pace;
pub(crate) mod random;
pub(crate) mod rounds;
pub(crate) mod shared_result;
pub(crate) mod throttle;
pub mod world;
