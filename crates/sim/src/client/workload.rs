//! Draws the requests of one client.

use std::collections::BTreeMap;

use oracle::testing::requests;
use oracle::{Input, Ttl};

use super::Asking;
use super::codec::Request;
use crate::rng::Draw;
use crate::scenario::{Drill, Load, Setup};

pub(super) struct Workload {
    id: u32,
    draw: Draw,
    /// Counts requests, which makes each value and each opaque unique.
    count: u64,
    /// The pipelines of `mixed` so far.
    mixed_count: u64,
    /// The cas unique that this client saw last for each key.
    pub(super) tokens: BTreeMap<String, u64>,
    /// Whether the client has sent the `flush_all` of [`Asking::AfterFlush`].
    pub(super) has_flushed: bool,
    /// Whether the client uses meta commands.
    meta: bool,
    /// Whether the client uses the Redis port.
    pub(super) is_redis: bool,
}

impl Workload {
    pub(super) fn new(id: u32, setup: &Setup) -> Self {
        let seed = setup.seed;
        Self {
            id,
            draw: Draw::new(seed, 0x776f_0000 + u64::from(id)),
            count: 0,
            mixed_count: 0,
            tokens: BTreeMap::new(),
            has_flushed: false,
            meta: Draw::new(seed, 0x6d65_0000 + u64::from(id)).once_in(3),
            // One of them has the agent, if there is one.
            is_redis: setup.has_redis_clients() && (2..4).contains(&id),
        }
    }

    /// Draws the requests that are sent together. Their TTLs are whole seconds, or `fraction_ms`
    /// more.
    pub(super) fn pipeline(
        &mut self,
        setup: &Setup,
        asking: Asking,
        fraction_ms: u64,
    ) -> Vec<Request> {
        let rarity = if asking == Asking::InAHurry { 30 } else { 6 };
        let mixes = setup.has_mixed_pipelines() && !self.is_redis;
        if mixes && matches!(asking, Asking::Calmly | Asking::InAHurry) && self.draw.once_in(rarity)
        {
            // The first attempts may come before the cluster serves.
            self.mixed_count += 1;
            return super::mixed::pipeline(&mut self.draw, self.mixed_count % 16 == 1);
        }
        let len = match setup.drill {
            Some(Drill::StaleMap) => BURST.saturating_sub(self.count),
            Some(Drill::Backlog) => self.draw.between(1, 8),
            Some(Drill::NarrowLink | Drill::BulkWriter) if self.id < BULK_CLIENTS => 1,
            _ if setup.pipelines && self.draw.once_in(rarity) => self.draw.between(2, 4),
            _ => 1,
        };
        // Program order shows only between requests for the same key.
        let mut key = 0;
        let requests = (0..len).map(|place| {
            if place == 0 || self.draw.once_in(3) {
                key = self.draw.bits();
            }
            self.count += 1;
            if self.is_redis {
                return super::redis::request(&mut self.draw, key);
            }
            let mut request = self.request(setup, asking, key, fraction_ms);
            if matches!(request.input, Input::Get | Input::Gets)
                && asking != Asking::InAHurry
                && setup.drill != Some(Drill::StaleMap)
            {
                // Only a read of one key overlaps with writes.
                let count = if setup.mixes && 1 < len && !self.draw.once_in(4) { 0 } else { 6 };
                let others = (0..count).filter(|_| self.draw.once_in(4));
                request.keys.extend(others.map(|number| format!("key{number}")));
            }
            let is_meta = self.meta && request.keys.len() == 1 && !request.is_flush();
            Request { opaque: is_meta.then_some(self.count), ..request }
        });
        requests.collect()
    }

    /// Draws a request for the key that the random number `key` selects.
    fn request(&mut self, setup: &Setup, asking: Asking, key: u64, fraction_ms: u64) -> Request {
        if asking == Asking::AfterFlush {
            if self.id == 0 && !std::mem::replace(&mut self.has_flushed, true) {
                return Request::flush();
            }
            return Request::new(format!("key{}", key % 6), Input::Get);
        }
        let (value, hurries) = (format!("v{}-{}", self.id, self.count), asking == Asking::InAHurry);
        let (key, input) = match setup.drill {
            _ if asking == Asking::Deleting => (self.mixed(key, value, 0).0, Input::Delete),
            _ if setup.load == Load::Flood => self.flood(&value),
            _ if setup.flushes && self.draw.once_in(if hurries { 20 } else { 80 }) => {
                return Request::flush();
            }
            // A write that cannot be done blocks its client, so most clients only read.
            Some(Drill::Heir | Drill::Transfer) if 2 <= self.id => ("key0".to_owned(), Input::Get),
            Some(Drill::StaleMap) if setup.seed % 2 == 1 && self.count.is_multiple_of(100) => {
                (format!("burst{}", self.count - 2 + key % 5), Input::Get)
            }
            Some(Drill::StaleMap) => (format!("burst{}", self.count), set(value)),
            Some(Drill::NarrowLink) if self.id < BULK_CLIENTS => self.bulk(setup, &value),
            Some(Drill::BulkWriter) if self.id < BULK_CLIENTS => (
                format!("large{}", self.id),
                set(format!("{value}*{}", 20_000 + setup.seed % 5 * 15_000)),
            ),
            Some(Drill::Backlog) => self.session(key, value),
            // The item outlasts the run, but not the jump of the clock.
            Some(Drill::ClockAhead) => match self.session(key, value) {
                (key, Input::Set { value, .. }) => {
                    (key, Input::Set { value, ttl: Ttl::Millis(50_000) })
                }
                request => request,
            },
            // One client watches an item expire while the `touch` of another waits for the disks.
            Some(Drill::SlowDisks) if self.id == 0 => self.hurry(1, value, fraction_ms),
            Some(Drill::SlowDisks) if self.id == 2 => ("key1".to_owned(), Input::Get),
            // Late packets are harmless unless there is a write in them.
            Some(Drill::LatePackets) if key.is_multiple_of(2) => ("key0".to_owned(), set(value)),
            Some(Drill::LatePackets) => self.hurry(key, value, fraction_ms),
            // A large value takes long enough for a freeze to hit it, and counts as progress.
            _ if setup.freezes && self.draw.once_in(if hurries { 16 } else { 5 }) => {
                let len = self.draw.between(LARGE_LEN as u64, 200_000);
                (format!("key{}", key % 6), set(format!("{value}*{len}")))
            }
            _ if hurries => self.hurry(key, value, fraction_ms),
            _ => self.mixed(key, value, fraction_ms),
        };
        Request::new(key, input)
    }

    fn flood(&mut self, value: &str) -> (String, Input) {
        if self.draw.once_in(2) {
            // Reads protect items from eviction, on all replicas alike.
            let written = self.count - self.draw.between(0, self.count.min(30));
            return (self.flood_key(written), Input::Get);
        }
        (self.flood_key(self.count), set(format!("{value}*4000")))
    }

    /// Every third key belongs to the session reserve.
    fn flood_key(&self, number: u64) -> String {
        let kind = if number.is_multiple_of(3) { "sess:" } else { "flood" };
        format!("{kind}-{}-{number}", self.id)
    }

    /// Stores a large value, and then reads it, overwrites it or does both, depending on the seed.
    fn bulk(&mut self, setup: &Setup, value: &str) -> (String, Input) {
        let writes = self.count == 1 || self.draw.between(0, 1) < setup.seed % 3;
        let value = format!("{value}*{}", self.draw.between(300_000, 900_000));
        (format!("large{}", self.id), if writes { set(value) } else { Input::Get })
    }

    /// Draws a request without a TTL. There are many keys, so that the oracle meets few unknown
    /// outcomes for each.
    fn session(&mut self, key: u64, value: String) -> (String, Input) {
        let input = match self.draw.between(0, 19) {
            // Requests behind a large value wait in the socket, not in the endpoint's buffer.
            0 => set(format!("{value}*{LARGE_LEN}")),
            1..7 => set(value),
            7 => Input::Delete,
            _ => Input::Get,
        };
        (format!("session{}", key % 32), input)
    }

    /// Draws a request for one of two keys. `key1` expires soon unless a client touches it.
    fn hurry(&mut self, key: u64, value: String, fraction_ms: u64) -> (String, Input) {
        if key.is_multiple_of(2) {
            return ("key0".to_owned(), if self.draw.once_in(3) { set(value) } else { Input::Get });
        }
        let ttl = Ttl::Millis(fraction_ms);
        let input = match self.draw.between(0, 9) {
            0 => Input::Set { value, ttl },
            1 | 2 => Input::Touch { ttl },
            _ => Input::Get,
        };
        ("key1".to_owned(), input)
    }

    fn mixed(&mut self, key: u64, value: String, fraction_ms: u64) -> (String, Input) {
        let below = &mut |bound| self.draw.between(0, bound - 1);
        match (key % 10, key / 10) {
            (0..2, number) => (format!("counter{}", number % 2), requests::count(below)),
            (2, number) => (format!("text{}", number % 2), requests::write_text(below, value)),
            (_, number) => {
                let key = format!("key{}", number % 6);
                let value = if below(40) == 0 { format!("{value}*{LARGE_LEN}") } else { value };
                let ttl = match below(10) {
                    0..5 => Ttl::Never,
                    5 => Ttl::Past,
                    6 | 7 => Ttl::Millis(below(4) * 1000 + 1000),
                    _ => Ttl::Millis(below(4) * 1000 + fraction_ms),
                };
                let input = requests::use_key(below, value, ttl, self.tokens.get(&key).copied());
                (key, input)
            }
        }
    }
}

fn set(value: String) -> Input {
    Input::Set { value, ttl: Ttl::Never }
}

/// The keys of [`Load::Mixed`].
pub(super) fn keys() -> impl Iterator<Item = String> {
    let names = [("counter", 2), ("text", 2), ("key", 6)].into_iter();
    names.flat_map(|(name, count)| (0..count).map(move |at| format!("{name}{at}")))
}

/// A value of this length exceeds the limit of the log in memory, and one read of a connection.
const LARGE_LEN: usize = 20_000;
/// The clients of a drill that use large values.
const BULK_CLIENTS: u32 = 6;
/// The length of the pipeline in [`Drill::StaleMap`].
const BURST: u64 = 1000;
