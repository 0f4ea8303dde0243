//! Method: each command of a client runs at its largest size on the largest items. The bytes that it
//! allocates stand for its time, and those of its outcome for its memory.

use crate::testing::body;
use crate::{
    Applied, Arithmetic, Command, Database, Delete, ExpireIf, Expiry, HASH_FLAGS, LogIndex,
    MetaGet, Origin, StateMachine, Step, Store, StoreMode, UnixMillis, encode_step, hash_value,
};

const LEN: usize = 1_000_000;
const ORIGIN: Origin = Origin { node: 1, epoch: 1 };
const KEY: &[u8] = b"k";

fn store(mode: StoreMode, value: &[u8]) -> Command<'_> {
    Command::Store(Store { mode, key: KEY, flags: HASH_FLAGS, value, ..Store::default() })
}

/// Each step once, and repeated for as many `names` as an edit has room for.
fn programs(names: &[[u8; 4]]) -> Vec<Vec<u8>> {
    let steps: [for<'a> fn(&'a [u8]) -> Step<'a>; 17] = [
        |value| Step::Require { value, is_prefix: true },
        |_| Step::Type,
        |_| Step::Exists,
        |_| Step::Ttl,
        |_| Step::Delete,
        |_| Step::Expire { expiry: Expiry::Never, when: ExpireIf::default() },
        |_| Step::Get,
        |value| Step::Set { mode: StoreMode::Set, value, expiry: None },
        |_| Step::Count(1),
        |field| Step::GetField(field),
        |field| Step::HasField(field),
        |field| Step::SetField { field, value: b"", only_new: false },
        |field| Step::DeleteField(field),
        |field| Step::CountField { field, by: 1 },
        |_| Step::Fields { names: true, values: true },
        |_| Step::Fields { names: false, values: false },
        |_| Step::FieldCount,
    ];
    let mut programs = Vec::new();
    for (step, count) in steps.iter().flat_map(|step| [(step, 1), (step, 2), (step, LEN / 18)]) {
        let mut program = Vec::new();
        for name in &names[..count] {
            encode_step(step(name), &mut program);
            encode_step(Step::End, &mut program);
        }
        programs.push(program);
    }
    programs
}

#[test]
fn every_command_pays_for_its_work_and_its_outcome() {
    let names: Vec<_> = (0_u32..).map(u32::to_le_bytes).take(LEN / 13).collect();
    let hash = hash_value(names.iter().map(|name| (&name[..], &b"1"[..])));
    let string = [&b"1"[..], &vec![b' '; LEN]].concat();
    let programs = programs(&names);
    let mut commands = vec![
        store(StoreMode::Set, &string),
        store(StoreMode::Append, b"v"),
        store(StoreMode::Prepend, b"v"),
        Command::Delete(Delete { key: KEY, ..Delete::default() }),
        Command::Delete(Delete { key: KEY, mark_stale: true, ..Delete::default() }),
        Command::Arithmetic(Arithmetic { key: KEY, ..Arithmetic::default() }),
        Command::Touch { key: KEY, expiry: Expiry::Never },
        Command::GetAndTouch { key: KEY, expiry: Expiry::Never },
        Command::MetaGet(MetaGet { key: KEY, touch: Some(Expiry::Never), ..MetaGet::default() }),
        Command::Rename { key: KEY, to: b"other" },
        Command::FlushAll { after_ms: 0 },
        Command::FlushDatabase(Database::FIRST),
    ];
    commands.extend(programs.iter().map(|steps| Command::Edit { key: KEY, steps }));
    for (number, command) in commands.into_iter().enumerate() {
        for value in [&hash[..], &string, b"1"] {
            let mut state = StateMachine::new();
            let first = [Command::FlushDatabase(Database::FIRST), store(StoreMode::Set, value)];
            state.apply(LogIndex(1), UnixMillis(1), &body(ORIGIN, 1, 0, &first)).unwrap();
            let batch = body(ORIGIN, 2, 1, &[command]);
            let admitted = command.cost().for_item(state.reader().item_bytes(KEY));
            let paid = state.cost(&batch).min(admitted + batch.len() as u64);
            let mut applied = None;
            let allocated = allocation_counter::measure(|| {
                applied = state.apply(LogIndex(2), UnixMillis(1), &batch).ok();
            });
            let Some(Applied::Outcomes(outcomes)) = applied else { panic!("{applied:?}") };
            let case = format!("command {number} on {} bytes pays {paid}", value.len());
            assert!(allocated.bytes_total <= 10 * paid + 65_536, "{case}: {allocated:?}");
            assert!(outcomes.item_bytes() <= admitted * 5 / 4, "{case}: {}", outcomes.item_bytes());
        }
    }
}

#[test]
fn a_batch_pays_for_the_items_that_it_makes_large() {
    let value = vec![0; LEN];
    let mut commands = vec![store(StoreMode::Set, &value).with_key(b"new")];
    commands.push(Command::Rename { key: b"new", to: KEY });
    commands.extend([store(StoreMode::Append, b"v"); 100]);
    assert!(100 * LEN as u64 <= StateMachine::new().cost(&body(ORIGIN, 1, 0, &commands)));
}
