//! Stored data, upgrades, and the agreement of replicas.

use super::*;
use crate::eviction::Segment;

/// Invariant 9. The snapshot also pins the decisions: another policy is another state version.
#[test]
fn version_7_is_what_the_fixtures_say() {
    let reserves = &reserves(&[("sess:", 10)]);
    let holders = &mut Vec::new();
    Holder::encode_list(&[holder(4)], holders);
    let [cancel, remember] =
        [MapCommand::Cancel(MoveLimits::default()), MapCommand::Remember { holders }]
            .map(Command::Map);
    let commands = [Command::Reserve { reserves }, copy(b"a", 300), cancel, remember];
    let (mut cache, mut rng) = (Replica::of_version(7, &[("sess:", 10)]), Rng(7));
    for step in 0..40_000 {
        let kind = rng.pick(&[PAGES, SESSIONS[1], Kind("large:", 6000 + step / 10_000 * 3000)]);
        let (key, expiry) = (&kind.key(rng.below(3000)), Expiry::Never);
        cache.now.0 += 2;
        if cache.run(Command::Touch { key, expiry }) == Outcome::NotFound {
            cache.run(Command::Store(Store { key, value: &vec![0; kind.1], ..Store::default() }));
        }
    }
    cache.run(Command::LimitMemory { memory_limit: 400 });
    for reads in 0..3 {
        cache.set(Kind("k", 30), reads);
        assert!((0..reads).all(|_| cache.get(Kind("k", 30), reads)));
    }
    let map = &KeyMap::new(9, vec![holder(1)]).encode();
    cache.run(Command::Map(MapCommand::Join { id: 1, role: JoinAs::Founder, map }));
    assert_eq!(cache.run(remember), Outcome::Done);
    let snapshot: Vec<_> = cache.state.freeze().encode().flatten().collect();
    assert_eq!(snapshot, include_bytes!("../../../fixtures/snapshot-v7.bin"));
    cache.restart();
    let batch = include_bytes!("../../../fixtures/batch-v7.bin");
    assert_eq!(body(Origin::default(), 1, 0, &commands), batch);
    assert!((0..).map_while(|position| command_at(batch, position)).eq(commands));
    for command in commands {
        let mut older = body(Origin::default(), 1, 0, &[command]);
        older[0] = 6;
        assert!(BatchHeader::check(&older).is_err());
    }
}

/// Invariant 9. The snapshot also pins the decisions: another policy is another state version.
#[test]
fn version_8_is_what_the_fixtures_say() {
    let (mut cache, mut rng) = (Replica::of_version(8, &[("sess:", 10)]), Rng(8));
    for step in 0..40_000 {
        let kind = rng.pick(&[PAGES, SESSIONS[1], Kind("large:", 6000 + step / 10_000 * 3000)]);
        let number = rng.below(3000);
        cache.now.0 += 2;
        if !cache.get(kind, number) || rng.below(3) == 0 {
            cache.set(kind, number);
        }
    }
    cache.run(Command::LimitMemory { memory_limit: 500 });
    for reads in 0..3 {
        cache.set(Kind("k", 30), reads);
        assert!((0..reads).all(|_| cache.get(Kind("k", 30), reads)));
    }
    (0..2).for_each(|_| drop(cache.set(Kind("k", 30), 3)));
    let snapshot: Vec<_> = cache.state.freeze().encode().flatten().collect();
    let Command::Map(MapCommand::Copy(used)) = copy(b"a", 300) else { unreachable!() };
    let command = Command::Map(MapCommand::Copy(ItemCopy { segment: Segment::Rewritten, ..used }));
    let mut batch = body(Origin::default(), 1, 0, &[command]);
    assert_eq!(snapshot, include_bytes!("../../../fixtures/snapshot-v8.bin"));
    cache.restart();
    assert_eq!(batch, include_bytes!("../../../fixtures/batch-v8.bin"));
    assert_eq!(command_at(&batch, 0), Some(command));
    batch[0] = 7;
    assert!(BatchHeader::check(&batch).is_err());
}

/// Invariant 9. The snapshot also pins the decisions: another policy is another state version.
#[test]
fn version_9_is_what_the_fixtures_say() {
    let command = Command::Reserve { reserves: &with_sessions(&[("sess:1", 10)], 50) };
    let (mut cache, mut rng) = (Replica::of_version(8, &[]), Rng(9));
    cache.run(command);
    for _ in 0..10_000 {
        let kind = rng.pick(&[PAGES, Kind("sess:", 4000), Kind("~db2~session:", 9000)]);
        cache.now.0 += 2;
        cache.set(kind, rng.below(3000));
    }
    cache.run(Command::LimitMemory { memory_limit: 500 });
    for prefix in ["k", "sess:", "sess:1"] {
        cache.set(Kind(prefix, 30), 0);
    }
    let snapshot: Vec<_> = cache.state.freeze().encode().flatten().collect();
    let mut batch = body(Origin::default(), 1, 0, &[command]);
    assert_eq!(snapshot, include_bytes!("../../../fixtures/snapshot-v9.bin"));
    cache.restart();
    assert_eq!(batch, include_bytes!("../../../fixtures/batch-v9.bin"));
    assert_eq!(command_at(&batch, 0), Some(command));
    batch[0] = 8;
    assert!(BatchHeader::check(&batch).is_err());
}

#[test]
fn the_upgrade_of_a_full_cache_evicts_nothing_and_keeps_what_is_in_use() {
    for version in [6, 7] {
        let mut cache = Replica { state: StateMachine::new(), now: TODAY };
        cache.state.raise_version(version);
        cache.run(Command::LimitMemory { memory_limit: LIMIT });
        cache.fill(PAGES, 120, 0);
        cache.fill(SESSIONS[0], 30, 2);
        let before = cache.state.stats();
        assert_eq!((cache.state.version(), cache.lost(SESSIONS[0], 30)), (version, 0));
        cache.state.raise_version(STATE_VERSION);
        cache.run(Command::Tick);
        cache.restart();
        let after = cache.state.stats();
        assert_eq!((after.items, after.evictions), (before.items, before.evictions));
        cache.fill(Kind("large:", 20_000), 200, 0);
        assert_eq!(cache.lost(SESSIONS[0], 30), 0, "from version {version}");
    }
}

/// Invariant 1.
///
/// Method: two replicas apply the same log of sets, reads, expiries, flushes and changes of limit
/// and reserves. One is replaced by its own snapshot now and then.
#[test]
fn a_restored_replica_agrees_on_every_eviction() {
    let (mut steady, mut restarted, mut rng) = (Replica::new(&[]), Replica::new(&[]), Rng(56));
    let kinds = [Kind("a", 30), Kind("a", 200), Kind("sess:", 120), Kind("b", 700)];
    let (value, mut main) = ([b'v'; 700], 0);
    while steady.state.stats().evictions < 150_000 {
        let LogIndex(last) = steady.state.applied();
        let mut batch = BatchBuilder::new();
        for _ in 0..500 {
            let kind = if rng.below(4) == 0 { rng.pick(&kinds) } else { kinds[main] };
            let among = rng.pick(&[5_000, 1_000_000, 1_000_000]);
            let (key, value) = (&kind.key(rng.below(among)), &value[..kind.1]);
            let expiry = rng.pick(&[Expiry::Never, Expiry::Never, Expiry::AfterMillis(3000)]);
            batch.push(&match rng.below(8) {
                0 => Command::Protect { key, placed_at: LogPosition(0) },
                _ => Command::Store(Store { key, value, expiry, ..Store::default() }),
            });
        }
        let reserves = &with_sessions(&[("sess:1", rng.below(30))], rng.pick(&[0, 20, 50]));
        batch.push(&match rng.below(300) {
            0 => Command::FlushAll { after_ms: 0 },
            1..=3 => Command::Reserve { reserves },
            4..=6 => Command::LimitMemory { memory_limit: LIMIT / 2 + rng.below(LIMIT / 2) },
            _ => Command::Tick,
        });
        let body = batch.finish(Origin::default(), last + 1, last);
        let now = UnixMillis(steady.state.now().max(TODAY).0 + rng.below(60));
        for replica in [&mut steady, &mut restarted] {
            replica.state.apply(LogIndex(last + 1), now, &body).unwrap();
        }
        assert_eq!(steady.state.digest(), restarted.state.digest(), "entry {last}");
        if rng.below(60) == 0 {
            restarted.restart();
            main = rng.index(kinds.len());
        }
    }
    assert!(steady.state.freeze().encode().eq(restarted.state.freeze().encode()));
}
