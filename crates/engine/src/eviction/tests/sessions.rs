//! The session reserve.

use super::*;

const PHP: Kind = Kind("memc.sess.key.", 4000);

fn reserving(prefixes: &[(&str, u64)], percent: u8) -> Replica {
    let mut cache = Replica::new(&[]);
    cache.run(Command::Reserve { reserves: &with_sessions(prefixes, percent) });
    cache
}

#[test]
fn unread_sessions_survive_a_flood_a_snapshot_and_a_move() {
    for percent in [0, 50] {
        let (mut giver, mut receiver) = (reserving(&[], percent), reserving(&[], percent));
        giver.fill(PAGES, 100, 2);
        giver.fill(PHP, 49, 0);
        giver.restart();
        giver.fill(FLOOD, 120, 0);
        giver.grow(&mut receiver);
        for cache in [&mut giver, &mut receiver] {
            cache.fill(Kind("later:", 4000), 240, 0);
            cache.restart();
            assert_eq!(cache.lost(PHP, 49) == 0, percent != 0);
        }
    }
}

#[test]
fn prefixes_match_first_and_never_shrink_for_sessions() {
    let mut cache = reserving(&[("sess:", 50)], 50);
    cache.fill(Kind("sess:", 4000), 49, 0);
    cache.fill(PHP, 150, 0);
    assert_eq!(cache.lost(Kind("sess:", 4000), 49), 0);
    for (memory_limit, rest) in [(LIMIT, LIMIT / 2), (10 * MIB, 2 * MIB), (LIMIT / 2, 0)] {
        cache.run(Command::LimitMemory { memory_limit });
        let [prefix, sessions] = &cache.state.reader().reserve_stats()[..] else { panic!() };
        assert_eq!((prefix.reserved, prefix.evictions), (LIMIT / 2, 0));
        assert_eq!((sessions.reserved, sessions.prefix.len()), (rest / 2, 0));
    }
}

#[test]
fn without_sessions_the_same_items_are_evicted() {
    let (mut caches, mut rng) = ([reserving(&[], 0), reserving(&[], 50)], Rng(74));
    for step in 0..20_000 {
        let kind = rng.pick(&[PAGES, Kind("small:", 300), Kind("large:", 6000 + step)]);
        let number = rng.below(3000);
        let [without, with] = caches.each_mut().map(|cache| {
            cache.now.0 += 2;
            (!cache.get(kind, number)).then(|| cache.set(kind, number))
        });
        assert_eq!(without, with, "step {step}");
    }
    assert!(1000 < caches[1].state.stats().evictions);
}

#[test]
fn only_percentages_from_1_to_100_decode() {
    for percent in 0..=u8::MAX {
        let decoded = Reserves::decode(&[0, 0, 0, 0, percent]).map(|it| it.session_percent());
        assert_eq!(decoded, (1..=100).contains(&percent).then_some(percent));
    }
}
