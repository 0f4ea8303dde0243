//! Replies on their way to one client.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::IoSlice;

use engine::{CasUnique, Item};
use protocol::ReplyTo;
use smallvec::SmallVec;

use crate::budget::{ALWAYS_LEN, Account, Buffers, ValueCharge};

/// Encoded replies not yet sent, in order.
///
/// ```text
///   bytes: header, value, header,   CRLF, header, value ...
///                               ^
///   large:                      a value of 16 KiB or more, sent from where it is
/// ```
#[derive(Debug, Default)]
pub(crate) struct Output {
    bytes: Vec<u8>,
    /// Bytes of `bytes` that have been sent.
    bytes_sent: usize,
    large: VecDeque<LargeValue>,
    /// Bytes of the first large value that have been sent.
    large_sent: usize,
    /// Bytes of all large values.
    large_len: usize,
    /// Whether clients see 0 instead of every cas unique (`-C`).
    hides_cas: bool,
    /// Bytes that the connection holds in buffers.
    pub(crate) account: Account,
}

/// A value that goes out before the byte at `at`. Holding the item keeps the value as it was when
/// it was read, whatever happens to the key meanwhile.
#[derive(Debug)]
struct LargeValue {
    at: usize,
    item: Item,
    /// Set when the client has not read the value at once.
    keep: Option<ValueCharge>,
}

/// The end of an output at one moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct End {
    bytes_len: usize,
    large_count: usize,
}

pub(crate) type Slices<'a> = SmallVec<IoSlice<'a>, SLICE_COUNT_MAX>;

impl Output {
    pub(crate) fn new(hides_cas: bool, account: Account) -> Self {
        Self { hides_cas, account, ..Self::default() }
    }

    pub(crate) fn hides_cas(&self) -> bool {
        self.hides_cas
    }

    /// The buffer to which small replies are appended.
    pub(crate) fn bytes(&mut self) -> &mut Vec<u8> {
        if self.bytes.capacity() == 0 {
            self.borrow();
        }
        &mut self.bytes
    }

    /// Takes a buffer from the thread's pool.
    #[cold]
    fn borrow(&mut self) {
        self.bytes = FREE.with_borrow_mut(Vec::pop).unwrap_or_default();
    }

    /// True while only a reply that has begun may go on, because the client must read first.
    pub(crate) fn is_full(&self) -> bool {
        OUTPUT_LEN_MAX < self.len()
    }

    /// Whether the client must read before more is appended, because the output or the budget is
    /// full.
    #[inline]
    pub(crate) fn must_be_read(&self) -> bool {
        let len = self.len();
        let held = || Buffers { input: 0, output: self.held() };
        ALWAYS_LEN < len && (OUTPUT_LEN_MAX < len || !self.account.allows(held()))
    }

    /// Whether the budget allows a value of `len` bytes to be held until the client reads it.
    pub(crate) fn may_keep(&self, len: usize) -> bool {
        len < COPY_LEN_MAX || self.account.has_room(len)
    }

    /// Charges the unsent large values to the budget; returns whether there are any.
    pub(crate) fn keep_values(&mut self) -> bool {
        for large in self.large.iter_mut().rev().take_while(|large| large.keep.is_none()) {
            large.keep = Some(self.account.keep(&large.item));
        }
        !self.large.is_empty()
    }

    /// The place at which the next reply begins.
    pub(crate) fn end(&self) -> End {
        End { bytes_len: self.bytes.len(), large_count: self.large.len() }
    }

    /// Removes all bytes and values appended after `end`, which must still be unsent.
    pub(crate) fn truncate(&mut self, end: End) {
        self.bytes.truncate(end.bytes_len);
        for large in self.large.drain(end.large_count..) {
            self.large_len -= large.item.value().len();
        }
    }

    /// The cas unique as clients see it: 0 with `-C`.
    pub(crate) fn cas(&self, cas: CasUnique) -> u64 {
        if self.hides_cas { 0 } else { cas.0 }
    }

    /// Appends one item of a read.
    #[inline]
    pub(crate) fn hit(&mut self, reply_to: ReplyTo, key: &[u8], item: Item) {
        let (flags, value_len) = (item.flags(), item.value().len());
        let cas = self.cas(item.cas_unique());
        reply_to.hit_header(key, flags, cas, value_len, self.bytes());
        self.value(item, reply_to.hit_trailer());
    }

    /// Appends an item's value and `trailer`; the caller has appended the header.
    #[inline]
    pub(crate) fn value(&mut self, item: Item, trailer: &[u8]) {
        let full = self.is_full();
        let bytes = self.bytes();
        let value = item.value();
        if value.len() < COPY_LEN_MAX && !full {
            bytes.extend_from_slice(value);
            bytes.extend_from_slice(trailer);
            return;
        }
        let at = bytes.len();
        bytes.extend_from_slice(trailer);
        self.large_len += item.value().len();
        self.large.push_back(LargeValue { at, item, keep: None });
        if full {
            // The client is behind with reading, so the value is charged to the budget at once.
            self.keep_values();
        }
    }

    /// Bytes to be sent.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() - self.bytes_sent + self.large_len - self.large_sent
    }

    /// The one slice to be sent if there is no large value.
    pub(crate) fn plain(&self) -> Option<&[u8]> {
        if self.large.is_empty() { self.bytes.get(self.bytes_sent..) } else { None }
    }

    /// The first slices to be sent, none of them empty.
    pub(crate) fn slices<'a>(&'a self) -> Slices<'a> {
        let mut slices = Slices::new();
        let mut from = self.bytes_sent;
        let mut skip = self.large_sent;
        let mut push = |slice: Option<&'a [u8]>| {
            if let Some(slice) = slice.filter(|slice| !slice.is_empty()) {
                slices.push(IoSlice::new(slice));
            }
        };
        for large in self.large.iter().take(LARGE_COUNT_MAX) {
            push(self.bytes.get(from..large.at));
            push(large.item.value().get(skip..));
            from = large.at;
            skip = 0;
        }
        if self.large.len() <= LARGE_COUNT_MAX {
            push(self.bytes.get(from..));
        }
        slices
    }

    /// Drops `len` bytes that have been sent.
    pub(crate) fn sent(&mut self, mut len: usize) {
        assert!(len <= self.len(), "more bytes were sent than the output holds");
        while let Some(first) = self.large.front() {
            let before = len.min(first.at - self.bytes_sent);
            self.bytes_sent += before;
            len -= before;
            let value_len = first.item.value().len();
            let here = len.min(value_len - self.large_sent);
            self.large_sent += here;
            len -= here;
            if self.large_sent < value_len {
                return;
            }
            self.large_sent = 0;
            self.large_len -= value_len;
            self.large.pop_front();
        }
        self.bytes_sent += len;
        if self.len() == 0 {
            self.bytes.clear();
            self.bytes_sent = 0;
            self.release();
        } else if COMPACT_LEN < self.bytes_sent {
            self.compact();
        }
    }

    /// Drops the sent bytes, so that the buffer of a slow reader does not grow without bound.
    fn compact(&mut self) {
        self.bytes.drain(..self.bytes_sent);
        for large in &mut self.large {
            large.at -= self.bytes_sent;
        }
        self.bytes_sent = 0;
    }

    /// Returns the empty buffer to the thread's pool.
    fn release(&mut self) {
        let bytes = std::mem::take(&mut self.bytes);
        self.large.shrink_to(LARGE_COUNT_MAX);
        if bytes.capacity() == 0 || KEEP_LEN_MAX < bytes.capacity() {
            return;
        }
        let _ = FREE.try_with(|free| {
            let mut free = free.borrow_mut();
            if free.len() < FREE_COUNT_MAX {
                free.push(bytes);
            }
        });
    }

    /// Bytes of memory held, without large values, which [`Output::keep_values`] counts.
    pub(crate) fn held(&self) -> usize {
        self.bytes.capacity() + self.large.capacity() * size_of::<LargeValue>()
    }
}

thread_local! {
    /// Output buffers, shared by the connections of a thread.
    static FREE: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

/// A client that pipelines without reading may hold this much of our memory, and one reply more.
pub(crate) const OUTPUT_LEN_MAX: usize = 256 * 1024;
/// A value of this length or more is sent without a copy, because copying 16 KiB costs about as
/// much as sending one more slice.
pub(crate) const COPY_LEN_MAX: usize = 16 * 1024;
/// memcached's error text for a reply that does not fit in memory.
pub(crate) const NO_ROOM: &str = "out of memory writing get response";
/// The largest number of large values in one system call.
const LARGE_COUNT_MAX: usize = 15;
/// A slice for each large value, one before each, and one after the last: 31, and one to spare.
const SLICE_COUNT_MAX: usize = 32;
/// The number of sent bytes above which the buffer is compacted, which copies the unsent bytes.
const COMPACT_LEN: usize = 64 * 1024;
/// Largest buffer that is kept for the next reply.
const KEEP_LEN_MAX: usize = 64 * 1024;
/// Spare buffers that one thread keeps: 4 MiB at the most.
const FREE_COUNT_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::budget::Budget;
    use crate::testing;

    /// If only unsent bytes counted, clients that leave the last bytes of large values unread could
    /// exceed the budget.
    #[test]
    fn a_value_counts_whole_and_once_until_its_last_byte_is_sent() {
        let budget = Arc::new(Budget::new(usize::MAX, 1));
        let item = testing::item(b"k", &[b'v'; 1_000_000]);
        let mut outputs = [(); 2].map(|()| Output::new(false, budget.open(0)));
        for output in &mut outputs {
            output.hit(testing::text_get(), b"k", item.clone());
            // Send all but the value's last byte and the CRLF.
            output.sent(output.len() - 3);
            assert!(output.keep_values());
            assert_eq!(budget.total(), 1_000_000);
        }
        let [first, last] = &mut outputs;
        first.sent(3);
        assert_eq!(budget.total(), 1_000_000);
        last.sent(3);
        assert_eq!(budget.total(), 0);
    }

    #[test]
    fn a_reply_can_be_taken_back() {
        let mut output = Output::default();
        output.bytes().extend_from_slice(b"before");
        let end = output.end();
        for len in [10, 20_000, 30_000, 5] {
            output.hit(testing::text_get(), b"k", testing::item(b"k", &vec![b'v'; len]));
        }
        output.truncate(end);
        assert_eq!((output.plain(), output.len()), (Some(&b"before"[..]), 6));
    }

    /// Large and small values in every order come out whole and in order, however few bytes the
    /// client takes at a time.
    #[test]
    fn every_split_sends_the_same_bytes() {
        let reply_to = testing::text_get();
        for step in [1_usize, 7, 4_096, 16_383, 16_384, 65_537, 1 << 20] {
            let mut output = Output::default();
            let mut want = Vec::new();
            for (count, len) in [10_usize, 16_384, 3, 20_000, 16_384, 0, 50_000].iter().enumerate()
            {
                let value = vec![b'a' + u8::try_from(count).unwrap(); *len];
                let item = testing::item(b"k", &value);
                reply_to.hit(b"k", 0, item.cas_unique().0, &value, &mut want);
                output.hit(reply_to, b"k", item);
            }
            reply_to.end(output.bytes());
            reply_to.end(&mut want);
            assert_eq!(output.len(), want.len());

            let mut sent = Vec::new();
            while output.len() != 0 {
                let before = sent.len();
                let mut take = |slice: &[u8]| {
                    let room = before + step - sent.len();
                    sent.extend_from_slice(&slice[..room.min(slice.len())]);
                };
                match output.plain() {
                    Some(plain) => take(plain),
                    None => output.slices().iter().for_each(|slice| take(slice)),
                }
                assert_ne!(sent.len(), before);
                output.sent(sent.len() - before);
            }
            assert!(sent == want, "step {step}");
            assert!(output.held() < 4_096, "an idle output holds {} bytes", output.held());
        }
    }

    /// A reader that always leaves something unsent does not make the sent part pile up.
    #[test]
    fn what_has_been_sent_is_forgotten() {
        let mut output = Output::default();
        for _ in 0..10_000 {
            output.bytes().extend_from_slice(&[b'x'; 1_000]);
            output.sent(output.len() - 1);
        }
        assert!(output.held() < 256 * 1024, "holds {} bytes", output.held());
    }

    #[test]
    fn many_large_values_go_out_in_several_calls() {
        let reply_to = testing::text_get();
        let item = testing::item(b"k", &vec![b'v'; COPY_LEN_MAX]);
        let mut output = Output::default();
        for _ in 0..40 {
            output.hit(reply_to, b"k", item.clone());
        }
        let total = output.len();
        let mut sent = 0;
        while output.len() != 0 {
            let slices = output.slices();
            assert!(!slices.spilled(), "{} slices", slices.len());
            let len = slices.iter().map(|slice| slice.len()).sum();
            drop(slices);
            output.sent(len);
            sent += len;
        }
        assert_eq!(sent, total);
    }
}
