//! The public interface of the log: [`Wal`] and its configuration.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::appender::Appender;
use crate::clock::Clock;
use crate::disk::Disk;
use crate::error::Error;
use crate::preparer::Preparer;
use crate::queue::Queue;
use crate::reader::read;
use crate::recovery::{Crash, Recovery, list_segments, recover};
use crate::segment::{Segment, first_len, segment_name};
use crate::shared::WalState;
use crate::state::{LogState, Recovered};
use crate::steps::Steps;
use crate::writer::{Active, Durability, Writer};

/// The configuration of a log.
#[derive(Debug, Clone)]
pub struct Config {
    /// The id of the replica that owns the log. The id is written into each segment and never
    /// changes.
    pub owner: u64,
    /// The length of new segments in bytes, raised to at least [`SEGMENT_LEN_MIN`]. A longer record
    /// gets a segment that is long enough.
    pub segment_len: u64,
    /// The point at which an append is reported as done.
    pub durability: Durability,
    /// The threads that write and sync.
    pub work: Work,
}

/// The threads that do a log's work.
#[derive(Debug, Clone)]
pub enum Work {
    /// The log starts two threads: the writer and the preparer.
    Threads,
    /// The caller drives the log through a clone of these steps, as a simulation does.
    Steps(Steps),
}

/// A log that is open for appending. A clone is the same log; the last one dropped closes it.
#[derive(Clone)]
pub struct Wal {
    handle: Arc<Handle>,
}

struct Handle {
    shared: Arc<WalState>,
    work: Driver,
}

/// The running threads or the steps that drive an open log.
enum Driver {
    Threads { running: Mutex<Vec<JoinHandle<()>>>, writer: thread::ThreadId },
    Steps(Steps),
}

impl Wal {
    /// Begins a new log.
    ///
    /// # Errors
    ///
    /// [`Error::Exists`] if there is a segment, else [`Error::Io`].
    pub fn create(disk: Arc<dyn Disk>, config: Config) -> Result<Self, Error> {
        if let Some(number) = list_segments(&*disk)?.first() {
            return Err(Error::Exists { file: segment_name(*number) });
        }
        let len = first_len(config.owner, config.segment_len());
        let segment = Segment::create(&*disk, 1, config.owner, len)?;
        let recovery = Recovery {
            log: LogState::default(),
            active: Active::new(Arc::new(segment)),
            sealed: VecDeque::new(),
            prepared: None,
            dropped: None,
        };
        Self::start(disk, config, recovery)
    }

    /// Opens a log: verifies all segments, repairs a torn tail, and returns a summary of the
    /// contents. Recovery needs a few MB of memory, whatever the length of the log.
    ///
    /// # Errors
    ///
    /// [`Error::NoLog`] if there is no segment; [`Error::Corrupt`], [`Error::Missing`],
    /// [`Error::Foreign`], [`Error::Version`] if the log cannot be trusted; [`Error::Io`].
    pub fn open(disk: Arc<dyn Disk>, config: Config) -> Result<(Self, Recovered), Error> {
        Self::open_after(Crash::Machine, disk, config)
    }

    /// Opens a log of which the operating system has lost no write. Damage to records that were
    /// never synced is then refused too, because [`Durability::Os`] has reported them as done.
    ///
    /// # Errors
    ///
    /// The errors of [`Wal::open`].
    pub fn open_strictly(disk: Arc<dyn Disk>, config: Config) -> Result<(Self, Recovered), Error> {
        Self::open_after(Crash::Process, disk, config)
    }

    fn open_after(
        crash: Crash,
        disk: Arc<dyn Disk>,
        config: Config,
    ) -> Result<(Self, Recovered), Error> {
        let recovery = recover(&*disk, config.owner, crash)?;
        let dropped = recovery.dropped.clone();
        let recovered = Recovered { dropped, ..recovery.log.recovered() };
        Ok((Self::start(disk, config, recovery)?, recovered))
    }

    fn start(disk: Arc<dyn Disk>, config: Config, recovery: Recovery) -> Result<Self, Error> {
        let Recovery { log, active, sealed, prepared, dropped: _ } = recovery;
        let disk_bytes = sealed.iter().map(|(_, len)| len).sum::<u64>()
            + active.segment.len
            + prepared.as_ref().map_or(0, |segment| segment.len);
        let (by_hand, clock) = match &config.work {
            Work::Threads => (false, Clock::system()),
            Work::Steps(steps) => (true, steps.clock.clone()),
        };
        let shared = Arc::new(WalState {
            queue: Queue::new(log.extent, clock.clone()),
            log: Mutex::new(log),
            preparer: Preparer::new(disk, config.owner, prepared, disk_bytes, by_hand),
            ends_segment: false.into(),
        });
        let (durability, segment_len) = (config.durability, config.segment_len());
        let writer = Writer::new(shared.clone(), durability, segment_len, active, sealed, clock);
        if let Work::Steps(steps) = config.work {
            steps.take_over(Arc::clone(&shared), writer);
            let work = Driver::Steps(steps);
            return Ok(Self { handle: Arc::new(Handle { shared, work }) });
        }
        let for_preparer = shared.clone();
        let preparer =
            spawn("wal-prepare", move || for_preparer.preparer.run(&for_preparer.queue))?;
        let writer = spawn("wal-write", move || writer.run()).inspect_err(|_| {
            shared.preparer.stop();
        })?;
        let id = writer.thread().id();
        let work = Driver::Threads { running: Mutex::new(vec![writer, preparer]), writer: id };
        Ok(Self { handle: Arc::new(Handle { shared, work }) })
    }

    /// Appends the records that `fill` makes, after all earlier records. The call never waits for
    /// the disk, so callers must limit [`Wal::queued_bytes`].
    ///
    /// `done` is called once, in order of the appends, on the writer's thread when the records are
    /// durable (or written, see [`Durability`]). For refused records, `done` is called at once on
    /// the caller's thread. `done` must be quick and must not panic. `fill` runs under a lock of
    /// this log and must not call the log.
    ///
    /// A crash may keep the first records of an append and lose the rest, never the reverse.
    ///
    /// # Errors
    ///
    /// `done` gets [`Error::Order`] or [`Error::TooLarge`] for records that do not fit, none of
    /// which is then written; [`Error::Closed`]; or why the log has failed.
    pub fn append(
        &self,
        fill: impl FnOnce(&mut Appender<'_>),
        done: impl FnOnce(Result<(), Error>) + Send + 'static,
    ) {
        self.handle.shared.queue.append(fill, Box::new(done));
    }

    /// Sets a register like [`Appender::register`], but lazily: with the next append, or after 100
    /// ms. Only the last value counts. The call is ignored if the value exceeds
    /// [`VALUE_LEN_MAX`](crate::VALUE_LEN_MAX) bytes, or the log is closed or has failed.
    pub fn note(&self, register: u8, value: &[u8]) {
        self.handle.shared.queue.note(register, value);
    }

    /// Has the next append begin a new segment, so that a purge can remove all entries so far from
    /// the disk. The request is dropped if the append would have to wait for that segment.
    pub fn end_segment(&self) {
        self.handle.shared.ends_segment.store(true, std::sync::atomic::Ordering::Relaxed);
    }

    /// Reads entries of `[from, to)` in order, with their indices: as many as fit `bytes_max` bytes
    /// of bodies, but at least one if any exists. A read sees all written entries, durable or not,
    /// but no entries that are still queued. The call blocks on the disk.
    ///
    /// # Errors
    ///
    /// [`Error::Corrupt`] if a written entry is damaged, or [`Error::Io`].
    pub fn read(&self, from: u64, to: u64, bytes_max: usize) -> Result<Vec<(u64, Bytes)>, Error> {
        let runs = self.handle.shared.log.lock().runs(from, to);
        read(&runs, from..to, bytes_max)
    }

    /// About the bytes of the written entries from `from` on: the sparse index adds up to 64 KiB,
    /// and truncated entries may count.
    pub fn bytes_from(&self, from: u64) -> u64 {
        let runs = self.handle.shared.log.lock().runs(from, u64::MAX);
        runs.iter().map(|run| run.bytes_from(from)).sum()
    }

    /// Bytes appended and not yet written.
    pub fn queued_bytes(&self) -> usize {
        self.handle.shared.queue.bytes()
    }

    /// Bytes that the segments take on the disk.
    pub fn disk_bytes(&self) -> u64 {
        self.handle.shared.preparer.disk_bytes()
    }

    /// Whether the disk has no space for the next segment. Appends continue while the active
    /// segment has room.
    pub fn is_short(&self) -> bool {
        self.handle.shared.preparer.is_short()
    }

    /// Whether appends wait because the disk is full; they go on when there is space.
    pub fn is_full(&self) -> bool {
        self.handle.shared.preparer.is_full()
    }

    /// The error that has permanently stopped the log, if any.
    pub fn failed(&self) -> Option<Error> {
        self.handle.shared.queue.failed()
    }

    /// Registers a callback that runs once on the writer's thread when the log fails, or at once if
    /// the log has failed already.
    pub fn on_failure(&self, f: impl FnOnce(Error) + Send + 'static) {
        self.handle.shared.queue.on_failure(Box::new(f));
    }

    /// Writes and syncs the queued records, and ends the threads. Later appends are refused. A call
    /// from a `done` callback does not wait.
    ///
    /// # Errors
    ///
    /// The error with which the log has failed. While the log closes, a full disk is a failure.
    pub fn close(&self) -> Result<(), Error> {
        self.handle.close();
        self.failed().map_or(Ok(()), Err)
    }
}

impl fmt::Debug for Wal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wal").field("disk_bytes", &self.disk_bytes()).finish_non_exhaustive()
    }
}

impl Handle {
    fn close(&self) {
        self.shared.queue.close();
        self.shared.preparer.close();
        match &self.work {
            Driver::Threads { writer, .. } if thread::current().id() == *writer => {}
            Driver::Threads { running, .. } => {
                for thread in running.lock().drain(..) {
                    // The panic hook has already reported any panic of the thread.
                    drop(thread.join());
                }
            }
            Driver::Steps(steps) => steps.finish(),
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.close();
    }
}

impl Config {
    fn segment_len(&self) -> u64 {
        self.segment_len.max(SEGMENT_LEN_MIN).next_multiple_of(8)
    }
}

fn spawn(name: &'static str, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, Error> {
    let thread = thread::Builder::new().name(name.to_owned());
    thread.spawn(run).map_err(|e| Error::io("start the thread", name, e))
}

/// The shortest segment in bytes.
pub const SEGMENT_LEN_MIN: u64 = 1024;
