use super::*;
use crate::testing::{body, holder};
use crate::{
    Applied, BatchHeader, Command, JoinAs, KeyMap, LogIndex, MapCommand, Origin, Outcome, Restorer,
    StateMachine, Store, UnixMillis,
};

const NOW: UnixMillis = UnixMillis(1_000_000);
const SKIPPED: Outcome = Outcome::Skipped { item_len: 0 };

fn chain(number: u64) -> Command<'static> {
    Command::Chain(ChainId::new(number))
}

fn set<'a>(key: &'a [u8], value: &'a [u8]) -> Command<'a> {
    Command::Store(Store { key, value, ..Store::default() })
}

fn read(key: &[u8], len_max: u32) -> Command<'_> {
    Command::Read { key, len_max, is_use: true }
}

fn apply(state: &mut StateMachine, body: &[u8]) -> Vec<Outcome> {
    let applied = state.apply(LogIndex(state.applied().0 + 1), NOW, body).unwrap();
    let Applied::Outcomes(outcomes) = applied else { panic!("{applied:?}") };
    outcomes.as_slice().to_vec()
}

/// Applies the next batch, and acknowledges none.
fn run(state: &mut StateMachine, commands: &[Command<'_>]) -> Vec<Outcome> {
    let seq = state.applied().0 + 1;
    apply(state, &body(Origin::default(), seq, 0, commands))
}

#[test]
fn a_broken_chain_outlasts_its_batch_and_a_snapshot_of_version_10() {
    let commands = [set(b"k", b"old"), chain(7), read(b"k", 4), read(b"k", 3), set(b"k", b"new")];
    let mut batch = body(Origin::default(), 1, 0, &commands);
    let mut state = StateMachine::new();
    let outcomes = apply(&mut state, &batch);
    assert!(matches!(&outcomes[2], Outcome::Meta(found) if found.item.value() == b"old"));
    assert_eq!(outcomes[3..], [Outcome::Skipped { item_len: 4 }, SKIPPED]);
    let snapshot = include_bytes!("../../fixtures/snapshot-v10.bin");
    assert_eq!(batch, include_bytes!("../../fixtures/batch-v10.bin"));
    assert_eq!(state.freeze().encode().collect::<Vec<_>>(), [snapshot]);

    let (mut restorer, mut restored) = (Restorer::new(), StateMachine::new());
    restorer.push(snapshot).unwrap();
    restored.install(restorer.finish().unwrap());
    for state in [&mut state, &mut restored] {
        run(state, &[set(b"a", b""), chain(7), set(b"b", b""), chain(0), set(b"c", b"")]);
        let is_stored = [b"a", b"b", b"c"].map(|key| state.reader().get(key, NOW).is_some());
        assert_eq!(is_stored, [true, false, true]);
    }
    batch[0] = 9;
    assert!(BatchHeader::check(&batch).is_err());
}

#[test]
fn a_cluster_that_shares_its_keys_skips_every_logged_read() {
    for (count, want) in [(1, Outcome::NotFound), (2, SKIPPED)] {
        let mut state = StateMachine::new();
        let map = &KeyMap::new(9, (1..=count).map(holder).collect()).encode();
        let join = Command::Map(MapCommand::Join { id: 1, role: JoinAs::Replacement, map });
        assert_eq!(run(&mut state, &[join]), [Outcome::Done]);
        let share = state.reader().share().unwrap();
        state.cache.set_share(crate::Share { is_fenced: false, ..(*share).clone() });
        for key in 1..20 {
            assert_eq!(run(&mut state, &[read(&[key], 10)])[0], want);
        }
    }
}

#[test]
fn outcomes_are_kept_for_all_touches_and_reads_that_an_origin_has_in_flight() {
    let mut state = StateMachine::new();
    run(&mut state, &[set(b"k", &vec![0; 1_040_000])]);
    for _ in 0..16 + LOGGED_READS_LEN_MAX / (1 << 20) {
        run(&mut state, &[read(b"k", 1 << 20)]);
    }
    let resent = apply(&mut state, &body(Origin::default(), 2, 0, &[]));
    assert!(matches!(resent[..], [Outcome::Meta(_)]));
}

#[test]
fn only_the_last_chains_are_remembered() {
    let broken = |first| {
        let mut chains = BrokenChains::default();
        (first..=BROKEN_MAX as u64 + 1).filter_map(ChainId::new).for_each(|it| chains.insert(it));
        chains
    };
    assert_eq!(broken(1), broken(2));
    assert_ne!(broken(2).digest(), broken(3).digest());
}
