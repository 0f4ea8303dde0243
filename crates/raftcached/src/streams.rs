//! Standard output and standard error. Everything that the program prints passes through here.
//!
//! ```text
//!   any thread ──▶ bounded queue ──▶ the stream's own thread ──▶ pipe, socket, file or terminal
//! ```
//!
//! A tool waits for its reader, so that `| less` loses nothing. A process that serves clients
//! detaches the stream instead, because a stalled reader would stop every thread that logs. Lines
//! that do not fit into the queue are dropped and counted.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use tracing::Level;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime as _, SystemTime};

// These bypass the locks of `std::io`, which a stalled write would hold at a fork.
pub(crate) static STDOUT: Stream = Stream::new(|bytes| nix::unistd::write(io::stdout(), bytes));
pub(crate) static STDERR: Stream = Stream::new(|bytes| nix::unistd::write(io::stderr(), bytes));

/// One of the two standard streams.
pub(crate) struct Stream {
    write: fn(&[u8]) -> nix::Result<usize>,
    is_detached: AtomicBool,
    dropped: AtomicU64,
    /// Never held during a write. Unlike those of `parking_lot`, the locks of `std` keep no table
    /// of waiting threads, which would be stale after a fork.
    queue: Mutex<Queue>,
    has_entries: Condvar,
    has_progressed: Condvar,
}

struct Queue {
    entries: VecDeque<Entry>,
    /// The bytes of all lines in `entries`.
    len: usize,
    /// The number of entries that were ever added.
    added: u64,
    /// The number of entries whose write has ended, with or without success.
    finished: u64,
    has_writer: bool,
}

enum Entry {
    Line(Vec<u8>),
    /// Stands for this many dropped lines.
    Gap(u64),
}

impl Stream {
    const fn new(write: fn(&[u8]) -> nix::Result<usize>) -> Self {
        let entries = VecDeque::new();
        Self {
            write,
            is_detached: AtomicBool::new(false),
            dropped: AtomicU64::new(0),
            queue: Mutex::new(Queue { entries, len: 0, added: 0, finished: 0, has_writer: false }),
            has_entries: Condvar::new(),
            has_progressed: Condvar::new(),
        }
    }

    /// Lets no caller wait for the reader from now on. The process must [`flush`] before it ends.
    pub(crate) fn detach(&self) {
        self.is_detached.store(true, Ordering::Relaxed);
    }

    /// The number of lines that found the queue full or the stream closed.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    /// Writes a log line, which includes its line end.
    pub(crate) fn log(&'static self, line: &[u8]) {
        let mut queue = self.lock();
        // A slow reader gets long runs of lines, and not a notice after every other line.
        let is_dropping = matches!(queue.entries.back(), Some(Entry::Gap(_)));
        let len_max = if is_dropping { QUEUE_LEN_MAX / 2 } else { QUEUE_LEN_MAX };
        self.add(&mut queue, line, len_max);
    }

    /// Writes a message, which includes its line end. Messages may use a reserve of the queue, so
    /// that log lines cannot crowd out a fatal error.
    pub(crate) fn print(&'static self, message: &[u8]) {
        if self.is_detached.load(Ordering::Relaxed) {
            self.add(&mut self.lock(), message, QUEUE_LEN_MAX + RESERVE_LEN);
        } else {
            // A closed stream is no reason to fail.
            let _ = self.write_all(message);
        }
    }

    fn add(&'static self, queue: &mut Queue, line: &[u8], len_max: usize) {
        if queue.len + line.len() <= len_max {
            queue.len += line.len();
            queue.entries.push_back(Entry::Line(line.to_vec()));
        } else {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            if let Some(Entry::Gap(lines)) = queue.entries.back_mut() {
                *lines += 1;
                return;
            }
            queue.entries.push_back(Entry::Gap(1));
        }
        queue.added += 1;
        if !queue.has_writer {
            let writer = thread::Builder::new().name("output".to_owned());
            queue.has_writer = writer.spawn(|| self.keep_writing()).is_ok();
        }
        self.has_entries.notify_one();
    }

    fn keep_writing(&self) {
        let mut unreported = 0;
        loop {
            let queue = self.has_entries.wait_while(self.lock(), |queue| queue.entries.is_empty());
            self.write_next(queue.unwrap_or_else(PoisonError::into_inner), &mut unreported);
        }
    }

    /// Writes the first entry, after a notice of the `unreported` lines that are missing before it.
    fn write_next(&self, mut queue: MutexGuard<'_, Queue>, unreported: &mut u64) {
        let (line, missing) = match queue.entries.pop_front() {
            Some(Entry::Line(line)) => (line, 0),
            Some(Entry::Gap(lines)) => (Vec::new(), lines),
            None => return,
        };
        queue.len -= line.len();
        drop(queue);
        *unreported += missing;
        if 0 < *unreported && self.write_all(notice(*unreported).as_bytes()).is_ok() {
            *unreported = 0;
        }
        if self.write_all(&line).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            *unreported += 1;
        }
        self.lock().finished += 1;
        self.has_progressed.notify_all();
    }

    fn write_all(&self, mut bytes: &[u8]) -> nix::Result<()> {
        while !bytes.is_empty() {
            match (self.write)(bytes) {
                Ok(0) => return Err(Errno::EIO),
                Ok(len) => bytes = bytes.get(len..).unwrap_or_default(),
                Err(Errno::EINTR) => {}
                // Another process that shares the stream has made it non-blocking.
                Err(Errno::EAGAIN) => thread::sleep(RETRY_EVERY),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn flush(&self, deadline: Instant) {
        let mut queue = self.lock();
        let added = queue.added;
        while queue.finished < added {
            if !queue.has_writer && !queue.entries.is_empty() {
                // The system refuses threads, which the queued error must be able to say.
                self.write_next(queue, &mut 0);
                queue = self.lock();
                continue;
            }
            let before = queue.finished;
            let limit = STALL_LIMIT.min(deadline.saturating_duration_since(Instant::now()));
            let waited =
                self.has_progressed.wait_timeout_while(queue, limit, |it| it.finished == before);
            queue = waited.unwrap_or_else(PoisonError::into_inner).0;
            if queue.finished == before {
                return;
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Writes one line to standard output, which may be closed.
pub(crate) fn print_line(line: fmt::Arguments<'_>) {
    STDOUT.print(format!("{line}\n").as_bytes());
}

/// Writes one line to standard error, which may be closed.
pub(crate) fn print_error(line: fmt::Arguments<'_>) {
    let formatted = FORMAT.get().map(|format| format(Level::ERROR, &line.to_string()));
    STDERR.print(formatted.unwrap_or_else(|| format!("{line}\n")).as_bytes());
}

/// Has `format` make the lines, with their ends, of the messages that bypass the log: fatal errors,
/// panics and notices of dropped lines.
pub(crate) fn format_messages(format: fn(Level, &str) -> String) {
    FORMAT.get_or_init(|| format);
}

static FORMAT: OnceLock<fn(Level, &str) -> String> = OnceLock::new();

/// Waits until all queued lines are written. Gives up on a reader that takes nothing for
/// [`STALL_LIMIT`], and on any reader after [`FLUSH_LIMIT`].
pub(crate) fn flush() {
    let deadline = Instant::now() + FLUSH_LIMIT;
    STDERR.flush(deadline);
    STDOUT.flush(deadline);
}

/// Runs `fork`, which must return only in the child if it succeeds. The child lacks the thread of
/// [`STDERR`], so that thread must hold no lock meanwhile, and the next line starts a new one.
pub(crate) fn across_fork(fork: impl FnOnce() -> nix::Result<()>) -> nix::Result<()> {
    flush();
    let mut queue = STDERR.lock();
    fork()?;
    queue.has_writer = false;
    queue.finished = queue.added - queue.entries.len() as u64;
    Ok(())
}

/// Has the form of a log line, but bypasses the filter, so that no level hides a gap.
fn notice(lines: u64) -> String {
    let text = format!("log lines dropped, because they were not read lines={lines}");
    if let Some(format) = FORMAT.get() {
        return format(Level::WARN, &text);
    }
    let mut time = String::new();
    // Writing to a string does not fail.
    let _ = SystemTime.format_time(&mut Writer::new(&mut time));
    format!("{time}  WARN raftcached: {text}\n")
}

/// About 7,000 lines.
const QUEUE_LEN_MAX: usize = 1024 * 1024;
/// Enough for a panic with its backtrace.
const RESERVE_LEN: usize = 64 * 1024;
const STALL_LIMIT: Duration = Duration::from_secs(2);
/// Orchestrators wait for ten seconds or more before they kill a process.
const FLUSH_LIMIT: Duration = Duration::from_secs(5);
const RETRY_EVERY: Duration = Duration::from_millis(10);

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::Command;

    use super::*;

    /// Method: the stream fails twice, as a log file on a full disk does, and then takes single
    /// bytes with interruptions.
    #[test]
    fn lines_that_cannot_be_written_are_counted_and_reported() {
        static IS_FULL: AtomicBool = AtomicBool::new(true);
        static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);
        static WRITTEN: Mutex<Vec<u8>> = Mutex::new(Vec::new());
        static FILE: Stream = Stream::new(|bytes| {
            if IS_FULL.load(Ordering::SeqCst) {
                return Err(Errno::ENOSPC);
            }
            if IS_INTERRUPTED.fetch_not(Ordering::SeqCst) {
                return Err(Errno::EINTR);
            }
            WRITTEN.lock().unwrap().push(bytes[0]);
            Ok(1)
        });
        let written = |count| {
            drop(FILE.has_progressed.wait_while(FILE.lock(), |it| it.finished < count).unwrap());
        };
        FILE.log(b"one\n");
        FILE.log(b"two\n");
        written(2);
        IS_FULL.store(false, Ordering::SeqCst);
        FILE.log(b"three\n");
        written(3);
        let text = String::from_utf8(WRITTEN.lock().unwrap().clone()).unwrap();
        assert!(text.ends_with(" lines=2\nthree\n") && text.lines().count() == 2, "{text}");
        assert_eq!(FILE.dropped(), 2);
    }

    /// Method: this test runs itself in a child process, which floods the log and then panics.
    #[test]
    fn a_panic_is_reported_after_a_flood_of_lines() {
        const IS_CHILD: &str = "PANICS_AFTER_A_FLOOD";
        if std::env::var_os(IS_CHILD).is_some() {
            nix::sys::prctl::set_dumpable(false).unwrap();
            crate::abort_on_panic();
            STDERR.detach();
            while STDERR.dropped() == 0 {
                STDERR.log(&[b'.'; 4096]);
            }
            panic!("the last words");
        }
        let mut child = Command::new(std::env::current_exe().unwrap());
        let output = child.arg("a_panic_is_reported").env(IS_CHILD, "1").output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr).replace("....", "");
        assert_eq!(output.status.signal(), Some(nix::libc::SIGABRT), "{said}");
        assert!(said.contains("panicked at") && said.contains("the last words"), "{said}");
    }
}
