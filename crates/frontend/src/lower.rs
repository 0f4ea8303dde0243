//! Requests that a node changes, or answers itself, instead of proposing them as they came.
//!
//! An absolute exptime (a date) becomes the remaining lifetime, by the clock of this process. The
//! leader's stamp turns each lifetime into a deadline, so that all replicas agree on the deadline.

use engine::{
    Arithmetic, Command, Delete, Expiry, Item, MetaGet, Store, StoreMode, UnixMillis, item_len,
};
use protocol::Request;

/// Replaces each date in the request by the lifetime that is left when the wall clock shows `now`.
#[expect(clippy::wildcard_enum_match_arm, reason = "no other request has an exptime")]
pub(crate) fn replace_dates(request: &mut Request<'_>, now: impl Fn() -> UnixMillis) {
    let replace = |expiry: &mut Expiry| *expiry = expiry.remaining(&now);
    match request {
        Request::Arithmetic(Arithmetic { initial, touch, .. }) => {
            initial.iter_mut().for_each(|initial| replace(&mut initial.expiry));
            touch.iter_mut().for_each(replace);
        }
        Request::Delete(Delete { touch, .. }) => touch.iter_mut().for_each(replace),
        Request::FlushAll { expiry }
        | Request::GetAndTouch { expiry, .. }
        | Request::Touch { expiry, .. } => replace(expiry),
        Request::MetaGet { get: MetaGet { touch, vivify, recache, .. }, .. } => {
            [touch, vivify, recache].into_iter().flatten().for_each(replace);
        }
        Request::Store(Store { expiry, vivify, .. }) => {
            replace(expiry);
            vivify.iter_mut().for_each(replace);
        }
        _ => {}
    }
}

/// Keeps the value of a `set` that expires at once out of the log. Nobody can read that value, and
/// it is a password if our session libraries log in to a server that has no passwords.
pub(crate) fn drop_expired_value(request: &mut Request<'_>) {
    if let Request::Store(Store {
        expiry: Expiry::Now,
        mode: StoreMode::Set,
        meta: false,
        value,
        ..
    }) = request
    {
        *value = &[];
    }
}

/// Rewrites the command as memcached executes it under `-C`: all cas uniques are equal, so only the
/// existence of the item matters.
///
/// Also returns whether a compare-and-swap was turned into a `replace`.
pub(crate) fn without_cas(mut command: Command<'_>) -> (Command<'_>, bool) {
    let mut swaps = false;
    if let Command::Store(Store { meta: false, mode, cas, .. }) = &mut command
        && cas.take().is_some()
        && *mode == StoreMode::Set
    {
        *mode = StoreMode::Replace;
        swaps = true;
    }
    (command, swaps)
}

/// Bytes of an item as memcached counts them.
pub(crate) fn total_len(item: &Item) -> u64 {
    item_len(item.key().len(), item.flags(), item.value().len() as u64)
}

/// Whether the request only tests if a key is free: an `add` of an item that is already expired.
///
/// libmemcached sends such probes (`add k 0 2678400 0`, 31 days and so a date in 1970), and PHP
/// does for each new session. A probe is answered like a read, so it costs no log entry and stores
/// nothing.
pub(crate) fn is_existence_probe(store: &Store<'_>) -> bool {
    let is_add = !store.meta && store.mode == StoreMode::Add && store.cas.is_none();
    is_add && store.expiry == Expiry::Now
}

/// `flush_all`, whose date has been replaced by a delay. A date in the past means now.
pub(crate) fn flush_all(expiry: Expiry) -> Command<'static> {
    let after_ms = if let Expiry::AfterMillis(after_ms) = expiry { after_ms } else { 0 };
    Command::FlushAll { after_ms }
}

#[cfg(test)]
mod tests {
    use engine::CasUnique;

    use super::*;

    #[test]
    fn flush_delays() {
        let cases = [("now", 0, 0), ("negative", -5, 0), ("relative", 10, 10_000)];
        for (name, exptime, after_ms) in cases {
            let command = flush_all(Expiry::from_exptime(exptime));
            assert_eq!(command, Command::FlushAll { after_ms }, "case: {name}");
        }
    }

    #[test]
    fn only_a_value_that_nobody_can_read_is_dropped() {
        use StoreMode::{Append, Set};
        for (mode, exptime, want) in
            [(Set, -1, ""), (Set, 0, "v"), (Set, 5, "v"), (Append, -1, "v")]
        {
            let store = Store { mode, expiry: Expiry::from_exptime(exptime), ..Store::default() };
            let mut request = Request::Store(Store { value: b"v", ..store });
            drop_expired_value(&mut request);
            assert_eq!(request, Request::Store(Store { value: want.as_bytes(), ..store }));
        }
    }

    #[test]
    fn existence_probes() {
        use StoreMode::{Add, Set};
        let cases = [
            ("PHP's", Add, 2_678_400, None, true),
            ("negative", Add, -1, None, true),
            ("a lock", Add, 5, None, false),
            ("no exptime", Add, 0, None, false),
            ("absolute, to come", Add, 2_000_000_000, None, false),
            ("set", Set, -1, None, false),
            ("with a cas unique", Add, -1, Some(CasUnique(1)), false),
        ];
        for (name, mode, exptime, cas, want) in cases {
            let expiry = Expiry::from_exptime(exptime).remaining(|| UnixMillis(1_800_000_000_000));
            let store = Store { mode, key: b"k", expiry, cas, ..Store::default() };
            assert_eq!(is_existence_probe(&store), want, "case: {name}");
        }
    }
}
