//! Pipelines of reads and writes whose order across keys the oracle can check.

use oracle::{Input, Ttl};

use super::codec::Request;
use crate::rng::Draw;

/// Draws reads and increments of a few counters, and now and then a read that the cluster skips.
/// The keys are created first if `creates` is set.
pub(super) fn pipeline(draw: &mut Draw, creates: bool) -> Vec<Request> {
    let add = |key: String| {
        let value = if key == BULKY { "v*17000" } else { "0" }.to_owned();
        Request::new(key, Input::Add { value, ttl: Ttl::Never })
    };
    let mut requests: Vec<_> = keys().filter(|_| creates).map(add).collect();
    for _ in 0..draw.between(3, 9) {
        let counter = draw.pick(&COUNTERS).unwrap_or_default().to_owned();
        requests.push(match draw.between(0, 9) {
            0 => Request::new(BULKY.to_owned(), Input::Get),
            1..5 => Request::new(counter, Input::Get),
            _ => Request::new(counter, Input::Incr { by: 1 }),
        });
    }
    requests
}

pub(super) fn keys() -> impl Iterator<Item = String> {
    COUNTERS.into_iter().chain([BULKY]).map(str::to_owned)
}

const COUNTERS: [&str; 3] = ["rising0", "rising1", "rising2"];
/// Its item is larger than a new connection expects.
const BULKY: &str = "bulky";
