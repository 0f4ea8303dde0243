//! Each rule, in the smallest case that needs it.

use super::*;

const SMALL: Kind = Kind("small", 300);
const LARGE: Kind = Kind("large:", 20_000);

#[test]
fn a_new_size_gets_one_mib_at_once_and_first_from_unread_items() {
    let mut cache = Replica::new(&[]);
    cache.fill(PAGES, 70, 2);
    cache.fill(LARGE, 30, 0);
    // A class that has borrowed memory would have to return that first.
    cache.run(Command::LimitMemory { memory_limit: cache.state.stats().bytes });
    cache.fill(SMALL, 20, 0);
    assert!((MIB - LARGE.bytes()..MIB + LARGE.bytes()).contains(&cache.left(SMALL, 20)));
    assert_eq!(cache.lost(PAGES, 70), 0);
}

#[test]
fn a_class_takes_back_what_it_has_lent_until_its_share_has_faded() {
    for (pause_s, percent) in [(0, 40), (1, 35), (8, 14), (100_000, 6)] {
        let mut cache = Replica::new(&[]);
        cache.fill(LARGE, 40, 0);
        cache.fill(PAGES, 60, 0);
        for key in LARGE.filling(40).map(|number| LARGE.key(number)) {
            cache.run(Command::Delete(Delete { key: &key, ..Delete::default() }));
        }
        cache.fill(FLOOD, 100, 2);
        cache.now.0 += pause_s * 1000;
        cache.fill(LARGE, 50, 0);
        let regained = (cache.left(LARGE, 50) * 100 + LIMIT / 2) / LIMIT;
        assert_eq!(regained, percent, "after {pause_s} s");
    }
}

#[test]
fn items_in_use_take_at_once_only_from_a_class_that_discards_unread_items() {
    for (volume, is_taken) in [(90, false), (200, true)] {
        let mut cache = Replica::new(&[]);
        cache.fill(SMALL, 10, 2);
        cache.fill(PAGES, volume, 0);
        cache.run(Command::LimitMemory { memory_limit: cache.state.stats().bytes });
        let later = Kind("later", SMALL.1);
        cache.fill(later, 20, 2);
        assert_eq!(cache.lost(SMALL, 10) + cache.lost(later, 20) == 0, is_taken, "{volume} %");
    }
}

#[test]
fn after_eight_seconds_of_evictions_one_mib_a_second_moves_to_younger_items() {
    let mut cache = Replica::new(&[]);
    cache.fill(LARGE, 80, 2);
    let mut numbers = 0..;
    let mut flood = |cache: &mut Replica, seconds: usize| {
        for number in numbers.by_ref().take(seconds * 1000) {
            cache.set(FLOOD, number);
            cache.now.0 += 1;
        }
        (cache.lost(LARGE, 80) as u64 * LARGE.bytes() + MIB / 2) / MIB
    };
    assert_eq!(flood(&mut cache, 8), 0);
    assert!((3..=4).contains(&flood(&mut cache, 3)));
    let moved = flood(&mut cache, 0);
    cache.now.0 += 8001;
    assert_eq!(flood(&mut cache, 8), moved, "a pause restarts the count");
    flood(&mut cache, 20);
    assert!((2 * MIB - LARGE.bytes()..=2 * MIB).contains(&cache.left(LARGE, 80)));
}

#[test]
fn evictions_outside_reserves_are_counted_by_use() {
    let mut cache = Replica::new(&[("sess:", 10)]);
    cache.fill(PAGES, 150, 0);
    cache.fill(SESSIONS[1], 200, 1);
    let stats = cache.state.stats();
    let (reserved, unused) = (cache.lost(SESSIONS[1], 200) as u64, cache.lost(PAGES, 150) as u64);
    assert_eq!(stats.unreserved_evictions, Evictions { unused, ..Evictions::default() });
    assert!(reserved != 0 && stats.evictions == reserved + unused);

    cache.now.0 += 77;
    cache.fill(FLOOD, 200, 1);
    let Evictions { in_use, last_in_use_at, .. } = cache.state.stats().unreserved_evictions;
    assert_eq!((in_use, last_in_use_at), (cache.lost(FLOOD, 200) as u64, cache.now));
}
