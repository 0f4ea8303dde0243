//! The write-ahead log of a node: appended records survive a crash of the process or the machine.
//!
//! ```text
//!   append ──▶ queue ──▶ writer ──write, fdatasync──▶ segment n ──▶ done
//!                           ▲                            ▲
//!      read ◀── segments    └── segment n+1 ◀── preparer ┘ removes what is purged
//! ```
//!
//! A segment is a file of fixed length: a header, a head record that repeats the log's state, and
//! records in the order of the appends. One sync covers all records that the writer found queued.
//! This crate knows the indices of records, but not their meaning.
//!
//! # Invariants
//!
//! 1. *Durable.* Records that `done` reported as durable survive any crash, whole and in order, or
//!    the log is refused with file and offset.
//! 2. *Prefix.* A crash can lose only a tail of records, and a lost record never reappears.
//! 3. *Proof.* Each frame records how much of its segment was durable when the frame was written,
//!    and an idle writer adds a mark with that offset. So recovery can distinguish a damaged
//!    durable record from a torn tail.
//! 4. *Rotation.* A segment is durable under its name before its predecessor is sealed. With
//!    [`Durability::Fsync`], a sealed segment is durable as a whole before its successor is written
//!    to. So a sealed newest segment has lost its successor, and every older segment must be
//!    sealed.
//! 5. *Removal.* Only the oldest segment is removed, when all its entries are purged or truncated,
//!    and both the records that removed the entries and the next segment's head are durable. With
//!    [`Durability::Os`] those records need only be written, so that a log may be refused after a
//!    crash of the machine.
//! 6. *Failure.* After a failed write or sync nothing is written or reported as durable any more.
//!    A full disk is not such a failure: appends wait until there is space for a new segment.
//! 7. *Bytes from the disk.* Bytes are either verified to be those written, or refused. No input
//!    causes a panic, or an allocation by an unchecked length.
//! 8. *Memory.* An open log takes some MB, whatever its length.
//!
//! This crate uses neither raft nor tokio, and does not decide when to purge. An append is not
//! atomic: a crash may keep its first records and lose the rest, which raft allows.
//!
//! # Source
//!
//! Raft dissertation, sections 3.8 and 11.7.2 (what must be durable, when); Pillai and others,
//! "All File Systems Are Not Created Equal" (what a crash does to files and names); Rebello and
//! others, "Can Applications Recover from fsync Failures?".

mod appender;
mod clock;
mod disk;
mod error;
mod extent;
mod frame;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod preparer;
mod queue;
mod reader;
mod recovery;
mod run;
mod segment;
mod shared;
mod state;
mod steps;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod wal;
mod window;
mod writer;

pub use appender::Appender;
pub use disk::{Disk, File, OsDisk, SyncTimes, create_dir, sync_parent};
pub use error::{Error, is_storage_full};
pub use state::{DroppedTail, Recovered};
pub use steps::Steps;
pub use wal::{Config, SEGMENT_LEN_MIN, Wal, Work};
pub use writer::Durability;

/// The longest body of an entry in bytes: 1.25 GiB.
pub const RECORD_LEN_MAX: usize = 0x5000_0000;
/// The longest value of a register or a purge point in bytes. Each segment's head repeats all these
/// values.
pub const VALUE_LEN_MAX: usize = 64 * 1024;
/// The usual length of a segment in bytes.
pub const SEGMENT_LEN_DEFAULT: u64 = 64 * 1024 * 1024;
