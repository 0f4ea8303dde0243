//! The bytes that one direction of a host's link carries in a tick of one millisecond.

pub(super) struct Bandwidth {
    per_tick: usize,
    left: usize,
}

impl Bandwidth {
    /// `mbit` is in Mbit/s; 0 for no limit.
    pub(super) fn new(mbit: usize) -> Self {
        Self { per_tick: if mbit == 0 { usize::MAX } else { mbit.saturating_mul(125) }, left: 0 }
    }

    pub(super) fn refill(&mut self) {
        self.left = self.per_tick;
    }

    /// The bytes that one connection may transfer before the next has its turn.
    pub(super) fn turn_len(&self) -> usize {
        self.left.min(self.per_tick / 4)
    }

    pub(super) fn spend(&mut self, len: usize) {
        self.left -= len;
    }
}

impl Default for Bandwidth {
    fn default() -> Self {
        Self::new(0)
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use crate::network::{Network, WINDOW_LEN};

    #[test]
    fn connections_share_a_link_until_their_buffers_are_full() {
        let (network, cx) = (Network::new(0, 3), Context::from_waker(Waker::noop()));
        (0..3).for_each(|host| network.power_on(host));
        network.set_bandwidth(0, 8);
        let ends = [1, 2].map(|host| {
            network.state.lock().listen(host);
            network.state.lock().connect(0, host)
        });
        let received_after = |ms: std::ops::RangeInclusive<u64>| {
            for ms in ms {
                // The share of a connection does not depend on the size of its writes.
                for (end, write_len) in ends.into_iter().zip([4000, 100]) {
                    for bytes in [0; 4000].chunks(write_len) {
                        let _ = network.state.lock().poll_write(end, &cx, bytes);
                    }
                }
                network.advance(ms * 1000);
            }
            ends.map(|end| network.state.lock().end(end.other()).unwrap().received.len())
        };
        assert_eq!(received_after(1..=100), [50_000; 2]);
        assert_eq!(received_after(101..=1000), [WINDOW_LEN; 2]);
    }
}
