//! The program, with its allocator.

use std::process::ExitCode;

/// Items of all sizes come and go for months, so an allocator is judged by what stays resident.
/// After 300 MB of values in each of six successive sizes, a node with `-m 256` had 365 MiB with
/// mimalloc 2, and over 480 with mimalloc 3 or glibc. jemalloc had 336, but needs `make` and
/// lengthens the build.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    raftcached::main()
}
