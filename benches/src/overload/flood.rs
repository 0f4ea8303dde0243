//! Bulk clients that send at a given rate, whether or not replies arrive.

use std::io::Write as _;
use std::net::{Shutdown, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use cluster_tests::{Bed, ClientError, Rng, TextClient, in_parallel};

use crate::interrupt;

/// Sets or gets of items whose values all differ, so that compression saves nothing.
pub(super) struct Flood {
    writes: bool,
    value_len: usize,
    items: Vec<Item>,
}

struct Item {
    key: String,
    value: Vec<u8>,
    request: Vec<u8>,
}

#[derive(Clone, Copy)]
pub(super) enum Pace {
    /// Closed loop, with this many bytes of values in flight, and at least one value.
    InFlight(usize),
    /// Open loop, in MB of values per second. Only TCP backpressure holds requests back.
    Offered(f64),
}

pub(super) struct Served {
    /// MB of values per second in successful requests.
    pub(super) goodput: f64,
    /// Error replies, and connections that the server closed.
    pub(super) errors: u64,
}

/// One connection of a run.
struct Bulk<'a> {
    flood: &'a Flood,
    number: usize,
    connections: usize,
    pace: Pace,
    start: Instant,
    length: Duration,
}

impl Flood {
    pub(super) fn new(writes: bool, value_len: usize) -> Self {
        let mut rng = Rng::new(0);
        let items = (0..DATA_LEN / value_len).map(|number| {
            let (key, value) = (format!("bulk:{number}"), rng.bytes(value_len));
            let request = if writes {
                [format!("set {key} 0 0 {value_len}\r\n").as_bytes(), &value, b"\r\n"].concat()
            } else {
                format!("get {key}\r\n").into_bytes()
            };
            Item { key, value, request }
        });
        Self { writes, value_len, items: items.collect() }
    }

    pub(super) fn store_items(&self, bed: &Bed) -> Result<()> {
        let store = |first| {
            let mut client = bed.client(0)?;
            let mut items = self.items.iter().skip(first).step_by(8);
            Ok(items.try_for_each(|item| client.set(&item.key, 0, 0, &item.value))?)
        };
        in_parallel(8, store).map(drop)
    }

    /// Sends requests for `length`, and then closes the connections without waiting for replies.
    pub(super) fn run(&self, bed: &Bed, pace: Pace, length: Duration) -> Result<Served> {
        let connections = match pace {
            Pace::InFlight(bytes) => (bytes / self.value_len).clamp(1, CONNECTIONS),
            Pace::Offered(_) => CONNECTIONS,
        };
        let start = Instant::now();
        let served = in_parallel(connections, |number| {
            Bulk { flood: self, number, connections, pace, start, length }.run(&bed.connect(0)?)
        })?;
        let goodput = served.iter().map(|served| served.goodput).sum();
        Ok(Served { goodput, errors: served.iter().map(|served| served.errors).sum() })
    }
}

impl Bulk<'_> {
    fn run(&self, stream: &TcpStream) -> Result<Served> {
        let (client, (replied, replies)) = (stream.try_clone()?.into(), channel());
        thread::scope(|scope| {
            scope.spawn(move || self.send(stream, &replies));
            let receiver = scope.spawn(move || self.receive(client, &replied));
            while self.is_running() {
                thread::sleep(Duration::from_millis(50));
            }
            // Wakes both threads. It fails if the server has closed the connection already.
            let _ = stream.shutdown(Shutdown::Both);
            interrupt::check()?;
            receiver.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn is_running(&self) -> bool {
        self.start.elapsed() < self.length && interrupt::check().is_ok()
    }

    fn items(&self) -> impl Iterator<Item = &Item> {
        let items = &self.flood.items;
        items.iter().cycle().skip(self.number * items.len() / self.connections)
    }

    /// Sends until the run or the connection ends. Requests that are due share a write.
    fn send(&self, mut stream: &TcpStream, replies: &Receiver<()>) -> Result<()> {
        let (mut unsent, value_len) = (Vec::new(), self.flood.value_len);
        let mut flush = |unsent: &mut Vec<u8>| stream.write_all(unsent).map(|()| unsent.clear());
        for (count, item) in self.items().enumerate().take_while(|_| self.is_running()) {
            let bytes_before = (count * self.connections + self.number) * value_len;
            match self.pace {
                Pace::InFlight(bytes) => {
                    if bytes <= bytes_before && replies.try_recv().is_err() {
                        flush(&mut unsent)?;
                        replies.recv()?;
                    }
                }
                Pace::Offered(rate) => {
                    let due = Duration::from_secs_f64(bytes_before as f64 / 1e6 / rate);
                    if self.start.elapsed() < due {
                        flush(&mut unsent)?;
                        let wait = due.min(self.length).saturating_sub(self.start.elapsed());
                        thread::sleep(wait.max(SLEEP_MIN));
                    }
                }
            }
            unsent.extend_from_slice(&item.request);
            if WRITE_LEN <= unsent.len() {
                flush(&mut unsent)?;
            }
        }
        Ok(())
    }

    fn receive(&self, mut client: TextClient, replied: &Sender<()>) -> Result<Served> {
        let (mut bytes, mut errors) = (0, 0);
        for Item { key, value, .. } in self.items() {
            let reply = if self.flood.writes {
                client.all_stored(1).map(|()| true)
            } else {
                client.items().map(|found| found.get(key).is_some_and(|item| item.value == *value))
            };
            if !self.is_running() {
                break;
            }
            errors += u64::from(reply.is_err());
            match reply {
                Ok(is_right) => {
                    ensure!(is_right, "{key} is missing or has another value");
                    bytes += value.len();
                }
                Err(ClientError::Refused(_)) => {}
                Err(ClientError::Unexpected(reply)) => bail!("{key} was answered {reply:?}"),
                Err(_) => break,
            }
            if let Pace::InFlight(_) = self.pace {
                // The sender may have seen the end of the run first.
                let _ = replied.send(());
            }
        }
        Ok(Served { goodput: bytes as f64 / 1e6 / self.length.as_secs_f64(), errors })
    }
}

const CONNECTIONS: usize = 20;
/// All values together, which fit into `-m 64`.
const DATA_LEN: usize = 20_000_000;
const WRITE_LEN: usize = 64 * 1024;
/// Shorter sleeps would take the CPU time that the servers are measured with.
const SLEEP_MIN: Duration = Duration::from_millis(5);
