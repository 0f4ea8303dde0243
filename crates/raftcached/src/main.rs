//! The program, with its allocator.

use std::process::ExitCode;

/// Items of all sizes come and go for months, so an allocator is judged by what stays resident.
/// After 300 MB of values in each of six successive sizes, a node with `-m 256` has about 335 MiB
/// with mimalloc, and over 480 with glibc. jemalloc is as good, but needs `make` and lengthens the
/// build.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    raftcached::main()
}
