//! The queue of records for the writer.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use crate::VALUE_LEN_MAX;
use crate::appender::{Appender, UNSEALED_SEED, push_frame};
use crate::clock::Clock;
use crate::error::Error;
use crate::extent::Extent;
use crate::frame::{Frame, Kind};

/// The callback that gets the result of an append.
pub(crate) type Done = Box<dyn FnOnce(Result<(), Error>) + Send>;

/// Records in the order of appends, with their callbacks. Callers fill the queue, and the writer
/// empties it.
pub(crate) struct Queue {
    state: Mutex<State>,
    filled: Condvar,
    bytes: AtomicUsize,
    clock: Clock,
}

#[derive(Default)]
struct State {
    batch: Batch,
    notes: BTreeMap<u8, Vec<u8>>,
    /// The time at which the oldest pending note was queued.
    noted_at: Option<Instant>,
    /// Whether the writer may wait for longer than a new note may.
    sleeps_long: bool,
    /// The extent of the log after the batch is written.
    extent: Extent,
    closing: bool,
    /// An error of the preparer, which stops the writer, too.
    broken: Option<Error>,
    failed: Option<Error>,
    on_failure: Vec<Box<dyn FnOnce(Error) + Send>>,
}

/// Records that are written together.
#[derive(Default)]
pub(crate) struct Batch {
    /// Frames, see [`push_frame`].
    pub(crate) buf: Vec<u8>,
    pub(crate) waiters: Vec<Done>,
    /// The bytes of `buf` that were counted as queued, which excludes notes.
    pub(crate) counted: usize,
    /// Whether the log is closing, so that no batch follows.
    pub(crate) is_last: bool,
}

impl Queue {
    pub(crate) fn new(extent: Extent, clock: Clock) -> Self {
        let state = State { extent, ..State::default() };
        let bytes = AtomicUsize::new(0);
        Self { state: Mutex::new(state), filled: Condvar::new(), bytes, clock }
    }

    /// Queues the records that `fill` makes. If the records are refused, `done` is called at once.
    pub(crate) fn append(&self, fill: impl FnOnce(&mut Appender<'_>), done: Done) {
        let mut state = self.state.lock();
        if let Some(error) = state.refusal() {
            drop(state);
            return done(Err(error));
        }
        let State { batch, notes, extent, .. } = &mut *state;
        let start = batch.buf.len();
        let before = *extent;
        let mut appender = Appender { extent, notes, buf: &mut batch.buf, outcome: Ok(()) };
        fill(&mut appender);
        if let Err(error) = appender.outcome {
            *extent = before;
            batch.buf.truncate(start);
            drop(state);
            return done(Err(error));
        }
        self.bytes.fetch_add(batch.buf.len() - start, Ordering::Relaxed);
        batch.waiters.push(done);
        drop(state);
        self.filled.notify_one();
    }

    /// Queues the latest value of a register, to be written with the next batch.
    pub(crate) fn note(&self, register: u8, value: &[u8]) {
        let mut state = self.state.lock();
        if state.refusal().is_some() || VALUE_LEN_MAX < value.len() {
            return;
        }
        let kept = state.notes.entry(register).or_default();
        kept.clear();
        kept.extend_from_slice(value);
        if state.noted_at.is_none() {
            state.noted_at = Some(self.clock.now());
            if state.sleeps_long {
                drop(state);
                self.filled.notify_one();
            }
        }
    }

    /// Moves the queued records into the empty `batch`, without waiting. Returns whether the writer
    /// has work.
    pub(crate) fn try_take(&self, batch: &mut Batch) -> Result<bool, Error> {
        self.state.lock().take(batch, self.clock.now())
    }

    /// Waits for work, at most until `deadline`, and moves the queued records into `batch`.
    pub(crate) fn take(&self, batch: &mut Batch, deadline: Option<Instant>) -> Result<(), Error> {
        let mut state = self.state.lock();
        // Most appends are followed by a note, which then need not wake this thread.
        let first_look = self.clock.now() + NOTE_DELAY;
        loop {
            let now = self.clock.now();
            if state.take(batch, now)? || deadline.is_some_and(|at| at <= now) {
                return Ok(());
            }
            let noted = state.noted_at.map(|at| at + NOTE_DELAY);
            let look = (now < first_look).then_some(first_look);
            state.sleeps_long = look.is_none();
            match deadline.into_iter().chain(noted).chain(look).min() {
                Some(at) => drop(self.filled.wait_until(&mut state, at)),
                None => self.filled.wait(&mut state),
            }
        }
    }

    /// Subtracts `len` written bytes from the queued bytes.
    pub(crate) fn written(&self, len: usize) {
        self.bytes.fetch_sub(len, Ordering::Relaxed);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Refuses further appends, and wakes the writer.
    pub(crate) fn close(&self) {
        self.state.lock().closing = true;
        self.filled.notify_one();
    }

    /// Makes the writer fail with `error`.
    pub(crate) fn break_off(&self, error: Error) {
        self.state.lock().broken.get_or_insert(error);
        self.filled.notify_one();
    }

    /// Fails all queued and future appends, and calls the callbacks.
    pub(crate) fn fail(&self, error: &Error) {
        let mut state = self.state.lock();
        state.failed = Some(error.clone());
        let Batch { waiters, .. } = std::mem::take(&mut state.batch);
        let on_failure = std::mem::take(&mut state.on_failure);
        drop(state);
        self.bytes.store(0, Ordering::Relaxed);
        waiters.into_iter().for_each(|done| done(Err(error.clone())));
        on_failure.into_iter().for_each(|tell| tell(error.clone()));
    }

    pub(crate) fn failed(&self) -> Option<Error> {
        self.state.lock().failed.clone()
    }

    pub(crate) fn on_failure(&self, tell: Box<dyn FnOnce(Error) + Send>) {
        let mut state = self.state.lock();
        match state.failed.clone() {
            None => state.on_failure.push(tell),
            Some(error) => {
                drop(state);
                tell(error);
            }
        }
    }
}

impl State {
    fn refusal(&self) -> Option<Error> {
        self.failed.clone().or_else(|| self.closing.then_some(Error::Closed))
    }

    fn take(&mut self, batch: &mut Batch, now: Instant) -> Result<bool, Error> {
        if let Some(error) = self.broken.take() {
            return Err(error);
        }
        let notes_due = self.noted_at.is_some_and(|at| at + NOTE_DELAY <= now);
        if self.batch.waiters.is_empty() && !notes_due && !self.closing {
            return Ok(false);
        }
        std::mem::swap(&mut self.batch, batch);
        batch.counted = batch.buf.len();
        batch.is_last = self.closing;
        self.noted_at = None;
        for (register, value) in std::mem::take(&mut self.notes) {
            let len = u32::try_from(value.len()).unwrap_or(u32::MAX);
            let frame = Frame { register, len, ..Frame::bare(Kind::Register) };
            push_frame(&mut batch.buf, frame, UNSEALED_SEED, &[&value]);
        }
        Ok(true)
    }
}

/// The time that a note waits for an append before it is written alone.
const NOTE_DELAY: Duration = Duration::from_millis(100);
