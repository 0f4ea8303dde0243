use crate::testing::{body, holder};
use crate::*;

/// A cluster of one replica, which is replaced by its own snapshot after each entry.
struct Cluster {
    state: StateMachine,
    seq: u64,
    now: UnixMillis,
}

impl Cluster {
    fn new(index: u64, now: u64) -> Self {
        let mut state = StateMachine::new();
        state.skip(LogIndex(index));
        Self { state, seq: 0, now: UnixMillis(now) }
    }

    fn run(&mut self, command: Command<'_>) -> Outcome {
        self.seq += 1;
        let body = body(Origin::default(), self.seq, self.seq - 1, &[command]);
        let applied = self.state.apply(LogIndex(self.state.applied.0 + 1), self.now, &body);
        let Ok(Applied::Outcomes(outcomes)) = applied else { panic!("{applied:?}") };
        self.state.cache.store.check();
        self.state.install(restore(&self.snapshot()));
        outcomes.as_slice()[0].clone()
    }

    fn snapshot(&self) -> Vec<u8> {
        self.state.freeze().encode().flatten().collect()
    }

    fn does(&mut self, command: MapCommand<'_>) -> bool {
        self.run(Command::Map(command)) == Outcome::Done
    }

    fn set(&mut self, key: &[u8]) -> Outcome {
        let expiry = Expiry::AfterMillis(9_000);
        self.run(Command::Store(Store { key, flags: 7, value: key, expiry, ..Store::default() }))
    }

    fn look(&self, key: &[u8]) -> Lookup {
        self.state.reader().look(key, self.now, false)
    }

    fn item(&self, key: &[u8]) -> Item {
        self.state.reader().get(key, self.now).unwrap()
    }

    fn map(&self) -> KeyMap {
        (*self.state.reader().share().unwrap().map).clone()
    }

    /// Closes the whole transfer as one slice.
    fn close(&mut self) -> Option<Sent> {
        self.close_to(LANES)
    }

    fn close_to(&mut self, end: u32) -> Option<Sent> {
        let version = self.map().version;
        let closed = self.run(Command::Map(MapCommand::Close { version, end }));
        let Outcome::Stored(CasUnique(attempt)) = closed else { return None };
        let expect = MapCommand::Expect { version, slice: Slice { attempt, end } };
        Some(Sent { attempt, expect, items: self.state.reader().closed_slice(attempt)? })
    }

    /// Whether any of the commands is executed.
    fn receives(&mut self, sent: &Sent) -> bool {
        let commands = [sent.expect].into_iter().chain(sent.items.copies());
        commands.filter(|command| self.does(*command)).count() != 0
    }
}

struct Sent {
    attempt: u64,
    expect: MapCommand<'static>,
    items: ClosedSlice,
}

fn restore(chunk: &[u8]) -> Restored {
    let mut restorer = Restorer::new();
    restorer.push(chunk).unwrap();
    restorer.finish().unwrap()
}

const MOVES: &[u8] = b"session:1";
const STAYS: &[u8] = b"session:2";
const ELSEWHERE: Lookup = Lookup::Unknown(Unavailable::Elsewhere);

/// A giver with two items, and a receiver with a shorter log and another time.
fn planned() -> (Cluster, Cluster) {
    let (mut giver, mut receiver) = (Cluster::new(500, 1_000), Cluster::new(1, 70_000));
    giver.set(MOVES);
    giver.set(STAYS);
    let mut plan = KeyMap::new(9, vec![holder(1)]);
    plan.holders.push(holder(2));
    plan.plan_shares(|_| 1);
    let map = &plan.encode();
    assert!(!giver.does(MapCommand::Join { id: 1, role: JoinAs::Newcomer, map }), "it has items");
    assert!(giver.does(MapCommand::Join { id: 1, role: JoinAs::Founder, map }));
    assert!(receiver.does(MapCommand::Join { id: 2, role: JoinAs::Newcomer, map }));
    (giver, receiver)
}

fn finish(giver: &mut Cluster, receiver: &mut Cluster, attempt: u64) {
    assert!(giver.does(MapCommand::Give { attempt }));
    assert!(receiver.does(MapCommand::Adopt { map: &giver.map().encode() }));
}

/// Invariants 4 and 11.
#[test]
fn an_item_moves_with_its_cas_unique_and_its_lifetime() {
    let (mut giver, mut receiver) = planned();
    let mut item = giver.item(MOVES);
    let sent = giver.close().unwrap();
    assert!(receiver.receives(&sent));
    for cluster in [&mut giver, &mut receiver] {
        assert_eq!((cluster.look(MOVES), cluster.set(MOVES)), (ELSEWHERE, Outcome::Elsewhere));
    }
    finish(&mut giver, &mut receiver, sent.attempt);
    item.shift_deadline(giver.now, receiver.now);
    assert_eq!(receiver.item(MOVES), item);
    assert_eq!((giver.look(MOVES), receiver.look(STAYS)), (ELSEWHERE, ELSEWHERE));
    assert_eq!((giver.item(STAYS).value(), giver.state.stats().items), (STAYS, 1));
    assert!(matches!(receiver.set(MOVES), Outcome::Stored(cas) if item.cas < cas));
}

#[test]
fn an_earlier_attempt_does_not_undo_a_deletion() {
    let (mut giver, mut receiver) = planned();
    let first = giver.close().unwrap();
    assert!(receiver.receives(&first) && giver.does(MapCommand::Open { attempt: first.attempt }));
    giver.run(Command::Delete(Delete { key: MOVES, ..Delete::default() }));
    let second = giver.close().unwrap();
    assert!(receiver.receives(&second) && !receiver.receives(&first));
    assert!(!giver.does(MapCommand::Give { attempt: first.attempt }));
    finish(&mut giver, &mut receiver, second.attempt);
    assert!(!receiver.receives(&first));
    assert_eq!(receiver.look(MOVES), Lookup::Miss(Missing::Absent));
}

#[test]
fn a_full_receiver_refuses_a_copy() {
    let (mut giver, mut receiver) = planned();
    receiver.run(Command::LimitMemory { memory_limit: 150 });
    giver.set(b"a");
    let sent = giver.close().unwrap();
    assert!(receiver.does(sent.expect));
    let outcomes: Vec<_> = sent.items.copies().map(|it| receiver.run(Command::Map(it))).collect();
    assert_eq!(outcomes, [Outcome::Done, Outcome::OutOfMemory]);
}

#[test]
fn no_slice_moves_during_a_flush_and_a_delayed_flush_moves_along() {
    let (mut giver, mut receiver) = planned();
    assert_eq!(giver.run(Command::FlushAll { after_ms: 0 }), Outcome::Elsewhere);
    let attempt = giver.close().unwrap().attempt;
    giver.run(Command::Map(MapCommand::Pause { for_ms: 2_000 }));
    assert!(!giver.does(MapCommand::Give { attempt }) && giver.close().is_none());
    let flush = MapCommand::Flush { version: giver.map().version, after_ms: 500 };
    assert!(giver.does(flush));
    let sent = giver.close().unwrap();
    receiver.receives(&sent);
    finish(&mut giver, &mut receiver, sent.attempt);
    assert_eq!(receiver.item(MOVES).deadline(), Some(UnixMillis(70_500)));
    assert!(!receiver.does(flush), "the map has changed");
}

#[test]
fn flushes_do_not_prolong_the_pause_of_a_dead_endpoint() {
    let mut giver = planned().0;
    let pause = Command::Map(MapCommand::Pause { for_ms: 2_000 });
    giver.run(pause);
    for is_over in [false, true] {
        giver.now.0 += 1_000;
        giver.run(pause);
        giver.does(MapCommand::Flush { version: giver.map().version, after_ms: 0 });
        assert_eq!(giver.close().is_some(), is_over);
    }
}

/// The entry that gave the slice away is lost, and the message about it arrives late.
#[test]
fn a_recovered_giver_never_shares_a_key_with_the_receiver() {
    let (mut giver, mut receiver) = planned();
    let mut survivor = planned().0;
    let sent = giver.close().unwrap();
    assert!(receiver.receives(&sent) && giver.does(MapCommand::Give { attempt: sent.attempt }));
    survivor.state.fence();
    assert_eq!(survivor.look(STAYS), ELSEWHERE);
    let promise = MapCommand::Promise { generation: 5 };
    assert!(survivor.does(promise) && receiver.does(promise) && !receiver.does(promise));
    assert!(!receiver.does(MapCommand::Adopt { map: &giver.map().encode() }));
    let mut agreed = receiver.map();
    agreed.version.generation = 5;
    let map = &agreed.encode();
    assert!(survivor.does(MapCommand::Resume { map }) && receiver.does(MapCommand::Adopt { map }));
    assert_eq!((survivor.item(MOVES).value(), receiver.state.stats().items), (MOVES, 0));
}

#[test]
fn only_the_author_amends_the_map_and_moves_no_key_by_it() {
    let (mut giver, mut receiver) = planned();
    let next = giver.map().successor();
    assert!(!giver.does(MapCommand::Amend { map: &next.after_move().encode() }));
    let amend = MapCommand::Amend { map: &next.encode() };
    assert!(!receiver.does(amend) && giver.does(amend) && !giver.does(amend));
}

/// Invariants 8 and 9.
#[test]
fn version_6_is_what_the_fixtures_say() {
    let mut giver = planned().0;
    let Sent { attempt, expect, items } = giver.close().unwrap();
    let (map, version) = (&giver.map().encode(), giver.map().version);
    let Some(MapCommand::Copy(copy)) = items.copies().next() else { panic!("no copy") };
    let commands = [
        MapCommand::Join { id: 1, role: JoinAs::Founder, map },
        MapCommand::Close { version, end: 77 },
        expect,
        MapCommand::Copy(ItemCopy { age: None, ..copy }),
        MapCommand::Give { attempt },
        MapCommand::Open { attempt },
        MapCommand::Amend { map },
        MapCommand::Limit(MoveLimits { bytes_per_second: 3, may_evict: true }),
        MapCommand::Adopt { map },
        MapCommand::Pause { for_ms: 4 },
        MapCommand::Flush { version, after_ms: 5 },
        MapCommand::Promise { generation: 6 },
        MapCommand::Resume { map },
    ]
    .map(Command::Map);
    assert_eq!(giver.snapshot(), include_bytes!("../../../fixtures/snapshot-v6.bin"));
    let batch = include_bytes!("../../../fixtures/batch-v6.bin");
    assert_eq!(body(Origin::default(), 1, 0, &commands), batch);
    assert!((0..).map_while(|position| command_at(batch, position)).eq(commands));
    for bit in 0..8 * batch.len() {
        let (mut flipped, mut state) = (batch.to_vec(), StateMachine::new());
        flipped[bit / 8] ^= 1 << (bit % 8);
        let _ = state.apply(LogIndex(1), giver.now, &flipped);
        assert_eq!(restore(&state.freeze().encode().next().unwrap()).digest(), state.digest());
    }
}

#[test]
fn a_cancelled_move_brings_its_items_back_and_remembers_the_receiver() {
    let (mut giver, mut receiver) = planned();
    let step = |from: &mut Cluster, to: &mut Cluster, end| {
        let sent = from.close_to(end).unwrap();
        assert!(to.receives(&sent));
        finish(from, to, sent.attempt);
    };
    step(&mut giver, &mut receiver, LANES - 1);
    let cas = receiver.item(MOVES).cas;
    assert!(!receiver.does(MapCommand::Cancel(MoveLimits::default())), "it is not the author");
    assert!(giver.does(MapCommand::Cancel(MoveLimits::default())));
    assert!(giver.close_to(0).is_none() && giver.close().is_none());
    assert!(receiver.does(MapCommand::Adopt { map: &giver.map().encode() }));
    step(&mut receiver, &mut giver, 0);
    assert_eq!((giver.item(MOVES).cas, receiver.look(MOVES)), (cas, ELSEWHERE));

    let mut map = giver.map().successor();
    map.holders.retain(|holder| !holder.leaves);
    assert!(giver.does(MapCommand::Amend { map: &map.encode() }));
    assert_eq!(giver.state.reader().share().unwrap().former, [holder(2)]);
    assert!(giver.does(MapCommand::Remember { holders: &[0; 4] }));
    assert_eq!(giver.state.reader().share().unwrap().former, []);
}

#[test]
fn a_cluster_that_was_written_off_drops_its_items() {
    let (mut giver, receiver) = planned();
    assert!(giver.does(MapCommand::Remember { holders: &[0; 4] }), "raises the state version");
    let mut map = receiver.map().successor();
    map.version.generation = 5;
    map.write_off(&[1], |_| 1);
    assert!(giver.does(MapCommand::Adopt { map: &map.encode() }));
    assert_eq!((giver.look(STAYS), giver.state.stats().items), (ELSEWHERE, 0));
}
