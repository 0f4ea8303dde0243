//! Checks the order of each client's reads and writes across keys.
//!
//! "Take the lock, then read" and "read, then release the lock" can both go wrong while the history
//! of each key is linearizable. A search over all keys together would never end. So this check takes
//! only counters that never fall, whose replies reveal the order of their operations.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::history::{Input, Operation, Output, Ttl};
use crate::verdict::Line;

/// Operations that take effect in the order of their ranks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Sequence<'a> {
    Key(&'a str),
    Client(u32),
}

/// Looks for one order of all operations on rising counters that agrees with their replies, with
/// real time, and with each client's order between a read and a write. Adjacent reads, and adjacent
/// writes, may change places, as they do between shards.
///
/// Operations with equal call times count in the order given. Returns how many were checked.
///
/// # Errors
///
/// Lists the operations of which none can come next.
pub fn check_across_keys(history: &[Operation]) -> Result<usize, String> {
    let may_fall: BTreeSet<_> =
        history.iter().filter(|it| may_lower(it)).map(|it| &it.key).collect();
    let known = history.iter().filter(|it| !may_fall.contains(&it.key));
    let mut known: Vec<_> = known.filter_map(|it| Some((it, it.return_us?, rank(it)?))).collect();
    known.sort_by_key(|(operation, ..)| operation.call_us);

    let (mut waiting, mut ranks, mut returns) = (VecDeque::new(), BTreeSet::new(), BTreeSet::new());
    let mut turns = BTreeMap::<u32, u64>::new();
    for (index, &(operation, return_us, rank)) in known.iter().enumerate() {
        // As in a key's sequence, writes have even ranks, and reads odd ones.
        let turn = turns.entry(operation.client).or_default();
        *turn += (*turn ^ rank) & 1;
        let places = [
            (Sequence::Key(&operation.key), rank, index),
            (Sequence::Client(operation.client), *turn, index),
        ];
        ranks.extend(places);
        returns.insert((return_us, index));
        waiting.push_back((operation, places, (return_us, index)));
    }
    // Taking an operation never blocks another, so no choice has to be undone.
    while let Some(&(now_us, _)) = returns.first() {
        let called = || waiting.iter().take_while(|(operation, ..)| operation.call_us <= now_us);
        let is_first = |&(of, rank, _): &_| ranks.range((of, 0, 0)..(of, rank, 0)).next().is_none();
        let Some(next) = called().position(|(_, places, _)| places.iter().all(is_first)) else {
            let lines = called().map(|(it, ..)| format!("\n    {} of {}", Line(it), it.key));
            return Err(format!("no order across keys for:{}", lines.collect::<String>()));
        };
        if let Some((_, [in_key, in_client], returned)) = waiting.remove(next) {
            ranks.remove(&in_key);
            ranks.remove(&in_client);
            returns.remove(&returned);
        }
    }
    Ok(known.len())
}

fn may_lower(operation: &Operation) -> bool {
    !matches!(
        operation.input,
        Input::Get | Input::Gets | Input::Incr { by: 1 } | Input::Add { ttl: Ttl::Never, .. }
    )
}

/// The increment to a number comes just before the reads of that number.
fn rank(operation: &Operation) -> Option<u64> {
    if let Output::Value { value, .. } = &operation.output {
        return Some(value.parse::<u64>().ok()?.checked_mul(2)? + 1);
    }
    let Output::Number(number) = operation.output else { return None };
    number.checked_mul(2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Limits, check_pipelined};

    /// Each pipeline has its call and return, and steps such as `a+1`, an increment of `a` to 1, and
    /// `a=1`, a read.
    fn judge(pipelines: &[(u64, u64, &str)]) -> Result<usize, String> {
        let mut history = Vec::new();
        for (client, (call_us, end, steps)) in (0..).zip([&[(0, 0, "a:0 b:0")], pipelines].concat())
        {
            history.extend(steps.split(' ').map(|step| {
                let (key, value) = (step[..1].to_owned(), step[2..].to_owned());
                let (input, output) = match &step[1..2] {
                    ":" => (Input::Add { value, ttl: Ttl::Never }, Output::Stored),
                    "+" => (Input::Incr { by: 1 }, Output::Number(value.parse().unwrap())),
                    _ => (Input::Get, Output::Value { value, cas: None }),
                };
                Operation { client, key, call_us, return_us: Some(end), input, output }
            }));
        }
        assert!(check_pipelined(&history, Limits::default()).is_linearizable());
        check_across_keys(&history)
    }

    #[test]
    fn a_read_does_not_pass_the_write_that_takes_the_lock() {
        assert_eq!(judge(&[(1, 9, "a+1 b=0"), (1, 9, "b+1 a=1")]), Ok(4));
        assert!(judge(&[(1, 9, "a+1 b=0"), (1, 9, "b+1 a=0")]).is_err());
    }

    #[test]
    fn the_write_that_releases_the_lock_does_not_pass_a_read() {
        assert_eq!(judge(&[(1, 9, "b=1 a+1"), (2, 4, "a+2"), (3, 5, "b+1")]), Ok(4));
        assert!(judge(&[(1, 9, "b=1 a+1"), (2, 3, "a+2"), (4, 5, "b+1")]).is_err());
    }

    #[test]
    fn adjacent_writes_may_change_places_unless_a_read_is_between_them() {
        assert_eq!(judge(&[(1, 9, "a+1 b+1"), (2, 3, "b=1"), (4, 5, "a=0")]), Ok(4));
        assert!(judge(&[(1, 9, "a+1 a=1 b+1"), (2, 3, "b=1"), (4, 5, "a=0")]).is_err());
    }
}
