//! Counters for `stats`, without contention between threads.

use std::sync::Arc;

use crossbeam::utils::CachePadded;
use parking_lot::Mutex;

use crate::counter::Counter;
use crate::waits::{RequestKind, WaitCounters, Waits};

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// The counters of one I/O thread.
        #[derive(Debug, Default)]
        pub(crate) struct Counters {
            $($(#[$doc])* pub(crate) $name: Counter,)*
            /// Wait times by kind of request, in the order of [`RequestKind::ALL`].
            pub(crate) waits: [WaitCounters; RequestKind::ALL.len()],
        }

        /// The counters of all I/O threads together, at one moment; since the last `stats reset`.
        #[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
        pub struct Totals {
            $($(#[$doc])* pub $name: u64,)*
        }

        impl Totals {
            fn add(&mut self, counters: &Counters) {
                $(self.$name = self.$name.wrapping_add(counters.$name.value());)*
            }

            fn since(self, before: Self) -> Self {
                Self { $($name: self.$name.wrapping_sub(before.$name),)* }
            }
        }
    };
}

counters! {
    /// Attempts to authenticate.
    auth_cmds,
    /// Attempts to authenticate that failed.
    auth_errors,
    /// Bytes received from clients.
    bytes_read,
    /// Bytes sent to clients.
    bytes_written,
    /// `cas` on an item whose cas unique differed.
    cas_badval,
    /// `cas` that stored.
    cas_hits,
    /// `cas` on a missing item.
    cas_misses,
    /// `flush_all`, refused ones too.
    cmd_flush,
    /// Keys read.
    cmd_get,
    /// Meta commands.
    cmd_meta,
    /// Storage commands.
    cmd_set,
    /// Keys touched, by `touch` or `gat`.
    cmd_touch,
    /// Keys that count both as read and as touched.
    cmd_touching_get,
    /// Times that a connection let others run before it had used up its input.
    conn_yields,
    /// `decr` of an item.
    decr_hits,
    /// `decr` of a missing item.
    decr_misses,
    /// `delete` of an item.
    delete_hits,
    /// `delete` of a missing item.
    delete_misses,
    /// Keys not found whose item had expired and was still held.
    get_expired,
    /// Keys not found whose item had been flushed and was still held.
    get_flushed,
    /// Keys found.
    get_hits,
    /// Keys not found.
    get_misses,
    /// Connections closed because their clients had asked nothing for too long.
    idle_kicks,
    /// `incr` of an item.
    incr_hits,
    /// `incr` of a missing item.
    incr_misses,
    /// Connections closed because buffer memory was short.
    read_buf_oom,
    /// Wrong passwords, refused TLS handshakes, and requests without a login.
    refused_logins,
    /// Refusals of Redis commands other than those of handshakes and monitoring tools.
    refused_requests,
    /// TLS handshakes that failed.
    ssl_handshake_errors,
    /// TLS sessions begun that may be resumed.
    ssl_new_sessions,
    /// Connections closed because of bytes that were not TLS, after the handshake.
    ssl_proto_errors,
    /// Stores refused for want of memory.
    store_no_memory,
    /// Stores refused for their size.
    store_too_large,
    /// Keys touched that were there.
    touch_hits,
    /// Keys touched that were not there.
    touch_misses,
    /// Operations answered with "unavailable".
    unavailable,
}

impl Totals {
    /// Touches, deletes, increments and decrements: the commands for a key that are neither in
    /// `cmd_get` nor in `cmd_set`.
    pub fn other_commands(&self) -> u64 {
        let touches = self.cmd_touch.saturating_sub(self.cmd_touching_get);
        let arithmetic = self.incr_hits + self.incr_misses + self.decr_hits + self.decr_misses;
        touches + arithmetic + self.delete_hits + self.delete_misses
    }
}

/// The counters of all threads, and their values at the last `stats reset`.
#[derive(Debug)]
pub(crate) struct AllCounters {
    threads: Vec<Arc<CachePadded<Counters>>>,
    zero: Mutex<Totals>,
}

impl AllCounters {
    pub(crate) fn new(thread_count: usize) -> Self {
        let threads = std::iter::repeat_with(Arc::default).take(thread_count).collect();
        Self { threads, zero: Mutex::default() }
    }

    /// The counters of `thread`. An unknown thread gets counters that are left out of the sums.
    pub(crate) fn of(&self, thread: usize) -> Arc<CachePadded<Counters>> {
        self.threads.get(thread).cloned().unwrap_or_default()
    }

    /// The sums since the last reset.
    pub(crate) fn totals(&self) -> Totals {
        self.sums().since(*self.zero.lock())
    }

    /// How long clients have waited since the start, as in [`RequestKind::ALL`].
    pub(crate) fn waits(&self) -> [Waits; RequestKind::ALL.len()] {
        let mut waits = [Waits::default(); RequestKind::ALL.len()];
        for counters in &self.threads {
            waits.iter_mut().zip(&counters.waits).for_each(|(sum, waits)| sum.add(waits));
        }
        waits
    }

    /// Resets the sums by recording a baseline, because only a thread itself may write its
    /// counters.
    pub(crate) fn reset(&self) {
        *self.zero.lock() = self.sums();
    }

    fn sums(&self) -> Totals {
        let mut sums = Totals::default();
        for counters in &self.threads {
            sums.add(counters);
        }
        sums
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_over_threads_and_starts_again_at_a_reset() {
        let all = AllCounters::new(2);
        all.of(0).cmd_get.add(3);
        all.of(1).cmd_get.add(4);
        assert_eq!(all.totals().cmd_get, 7);
        all.reset();
        assert_eq!(all.totals(), Totals::default());
        all.of(1).cmd_get.add(1);
        assert_eq!(all.totals().cmd_get, 1);
    }
}
