//! Limits the buffers of all connections of a node together.
//!
//! An idle connection holds no buffer, and a connection that is served holds some for an instant.
//! The limit is for clients that send a value slowly or do not read their replies: each is bounded,
//! but there may be thousands. Unread replies may hold three quarters of the limit; the last
//! quarter is reserved for requests.
//!
//! A value stays in memory until it has been sent to every client that asked for it, even if the
//! item was replaced long ago. Such a value therefore counts in full, and only once however many
//! clients wait for it.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crossbeam::utils::CachePadded;
use engine::Item;
use parking_lot::Mutex;

/// The limit, and the bytes that are held.
#[derive(Debug)]
pub(crate) struct Budget {
    limit: usize,
    /// The bytes held, by thread.
    held: Vec<Arc<CachePadded<Held>>>,
    /// The number of references to each unsent value, by the value's address.
    kept: Mutex<HashMap<usize, usize>>,
    /// Bytes of all values in `kept`, and of all reservations.
    kept_len: AtomicUsize,
    /// The number of connections that wait for memory.
    waiting_count: AtomicUsize,
}

/// Charges a value to the budget for as long as an output holds the value.
#[derive(Debug)]
pub(crate) struct ValueCharge {
    budget: Arc<Budget>,
    /// Keeps the value alive, so that no other value can have its address.
    item: Item,
}

impl Drop for ValueCharge {
    fn drop(&mut self) {
        let mut kept = self.budget.kept.lock();
        let value = self.item.value();
        let Some(count) = kept.get_mut(&value.as_ptr().addr()) else { return };
        *count -= 1;
        if *count == 0 {
            kept.remove(&value.as_ptr().addr());
            self.budget.kept_len.fetch_sub(value.len(), Ordering::Relaxed);
        }
    }
}

/// Holds memory for the reply to a write, which cannot be put off once the write is done.
#[derive(Debug)]
pub(crate) struct Reservation {
    budget: Arc<Budget>,
    pub(crate) len: usize,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.kept_len.fetch_sub(self.len, Ordering::Relaxed);
    }
}

/// Bytes that the connections of one thread hold; written by that thread alone.
#[derive(Debug, Default)]
struct Held {
    /// Bytes of requests.
    input: AtomicUsize,
    /// Bytes of replies.
    output: AtomicUsize,
}

/// Bytes of one connection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Buffers {
    pub(crate) input: usize,
    pub(crate) output: usize,
}

impl Buffers {
    fn len(self) -> usize {
        self.input + self.output
    }
}

impl Budget {
    pub(crate) fn new(limit: usize, thread_count: usize) -> Self {
        let held = std::iter::repeat_with(Arc::default).take(thread_count).collect();
        let (kept, kept_len, waiting_count) = Default::default();
        Self { limit, held, kept, kept_len, waiting_count }
    }

    /// Opens the account of a connection on `thread`.
    pub(crate) fn open(self: &Arc<Self>, thread: usize) -> Account {
        let held = self.held.get(thread).cloned().unwrap_or_default();
        let charged = Buffers::default();
        Account { budget: Arc::clone(self), held, charged, between_steps: 0, is_waiting: false }
    }

    /// Bytes held by all connections.
    pub(crate) fn total(&self) -> usize {
        let output = self.held.iter().map(|held| held.output.load(Ordering::Relaxed));
        self.input() + output.sum::<usize>() + self.kept_len.load(Ordering::Relaxed)
    }

    fn input(&self) -> usize {
        self.held.iter().map(|held| held.input.load(Ordering::Relaxed)).sum()
    }
}

/// The share of one connection in the budget, released on drop.
#[derive(Debug)]
pub(crate) struct Account {
    budget: Arc<Budget>,
    held: Arc<CachePadded<Held>>,
    charged: Buffers,
    /// Bytes that a command holds between its steps.
    between_steps: usize,
    is_waiting: bool,
}

impl Default for Account {
    /// Opens an account without a limit.
    fn default() -> Self {
        Arc::new(Budget::new(usize::MAX, 0)).open(0)
    }
}

impl Account {
    /// Records the bytes that the connection holds.
    pub(crate) fn settle(&mut self, held: Buffers) {
        replace(&self.held.input, self.charged.input, held.input);
        replace(&self.held.output, self.charged.output, held.output);
        self.charged = held;
    }

    /// Records the bytes that a command holds between its steps, beside the buffers.
    pub(crate) fn hold(&mut self, len: usize) {
        replace(&self.held.output, std::mem::replace(&mut self.between_steps, len), len);
    }

    /// Whether `len` more bytes may be held as a favour: for requests behind unread replies, or for
    /// a reply that is probably shorter. They leave half of the limit to clients that need it.
    pub(crate) fn can_spare(&self, len: usize) -> bool {
        len.saturating_add(self.budget.total()) <= self.budget.limit / 2
    }

    /// Whether the connection's buffers may reach the sizes in `wanted`.
    pub(crate) fn allows(&self, wanted: Buffers) -> bool {
        let limit = self.budget.limit;
        let total = || wanted.len().saturating_sub(self.charged.len()) + self.budget.total();
        let input = || wanted.input.saturating_sub(self.charged.input) + self.budget.input();
        if wanted.len() <= ALWAYS_LEN {
            return true;
        }
        if ALWAYS_LEN < wanted.output {
            return total() <= limit - limit / RESERVED;
        }
        total() <= limit || input() <= limit / RESERVED
    }

    /// Counts the value of `item` until the result is dropped.
    pub(crate) fn keep(&self, item: &Item) -> ValueCharge {
        let mut kept = self.budget.kept.lock();
        let count = kept.entry(item.value().as_ptr().addr()).or_default();
        *count += 1;
        if *count == 1 {
            self.budget.kept_len.fetch_add(item.value().len(), Ordering::Relaxed);
        }
        ValueCharge { budget: Arc::clone(&self.budget), item: item.clone() }
    }

    /// Counts `len` bytes until the result is dropped.
    pub(crate) fn reserve(&self, len: usize) -> Reservation {
        self.budget.kept_len.fetch_add(len, Ordering::Relaxed);
        Reservation { budget: Arc::clone(&self.budget), len }
    }

    /// Whether `len` more bytes of replies may be held. While at most a quarter of the limit is in
    /// use, any `len` is allowed, because a value above the limit could otherwise never be sent.
    pub(crate) fn has_room(&self, len: usize) -> bool {
        let (limit, total) = (self.budget.limit, self.budget.total());
        len.saturating_add(total) <= limit - limit / RESERVED || total <= limit / RESERVED
    }

    /// Records whether the connection waits for memory.
    pub(crate) fn set_waiting(&mut self, is_waiting: bool) {
        let count = &self.budget.waiting_count;
        match (self.is_waiting, is_waiting) {
            (false, true) => count.fetch_add(1, Ordering::Relaxed),
            (true, false) => count.fetch_sub(1, Ordering::Relaxed),
            (true, true) | (false, false) => return,
        };
        self.is_waiting = is_waiting;
    }

    /// Whether the connection waits for memory.
    pub(crate) fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Whether any connection waits for memory.
    pub(crate) fn is_wanted(&self) -> bool {
        self.budget.waiting_count.load(Ordering::Relaxed) != 0
    }

    /// Whether the connection holds more than its guaranteed share.
    pub(crate) fn is_large(&self) -> bool {
        ALWAYS_LEN < self.charged.len()
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.set_waiting(false);
        self.settle(Buffers::default());
        self.hold(0);
    }
}

/// Replaces one connection's part of a thread's sum.
fn replace(all: &AtomicUsize, old: usize, new: usize) {
    if old != new {
        let others = all.load(Ordering::Relaxed).saturating_sub(old);
        all.store(others + new, Ordering::Relaxed);
    }
}

/// A quarter of the limit is reserved for requests.
const RESERVED: usize = 4;

/// Bytes that a connection may always hold: one buffer to read into, and as much of replies.
pub(crate) const ALWAYS_LEN: usize = 2 * crate::buffer::READ_LEN;

#[cfg(test)]
mod tests {
    use super::*;

    fn sends(input: usize) -> Buffers {
        Buffers { input, output: 0 }
    }

    fn leaves(output: usize) -> Buffers {
        Buffers { input: 0, output }
    }

    #[test]
    fn accounts_share_the_limit_and_keep_what_is_always_theirs() {
        let budget = Arc::new(Budget::new(12 * ALWAYS_LEN, 2));
        let (mut first, mut second) = (budget.open(0), budget.open(1));
        first.settle(sends(8 * ALWAYS_LEN));
        assert!(second.allows(sends(4 * ALWAYS_LEN)));
        assert!(!second.allows(sends(4 * ALWAYS_LEN + 1)));
        assert!(first.allows(sends(12 * ALWAYS_LEN)), "its own is not counted twice");
        second.settle(sends(5 * ALWAYS_LEN));
        assert!(second.allows(sends(ALWAYS_LEN)), "over the limit");
        assert!(!first.allows(sends(8 * ALWAYS_LEN)), "over the limit");
        assert!(first.is_large());
        first.settle(sends(ALWAYS_LEN));
        assert!(!first.is_large());
        assert_eq!(budget.total(), 6 * ALWAYS_LEN);
        drop(second);
        drop(first);
        assert_eq!(budget.total(), 0);
    }

    /// Without the reserve, a value of 1 MB could not be stored while some hundred clients do not
    /// read their replies.
    #[test]
    fn replies_that_nobody_reads_leave_room_for_requests() {
        let budget = Arc::new(Budget::new(12 * ALWAYS_LEN, 2));
        let (mut reader, writer) = (budget.open(0), budget.open(1));
        reader.settle(leaves(9 * ALWAYS_LEN));
        assert!(reader.allows(leaves(9 * ALWAYS_LEN)));
        assert!(!reader.allows(leaves(9 * ALWAYS_LEN + 1)));
        reader.settle(leaves(90 * ALWAYS_LEN));
        assert!(writer.allows(sends(3 * ALWAYS_LEN)), "whatever is not read");
        assert!(!writer.allows(sends(3 * ALWAYS_LEN + 1)));
    }
}
