//! Formats, memory and snapshots of edits, which the differential test beside Redis cannot see.

use operation::{Answer, Database, ExpireIf, Step};

use super::*;
use crate::{
    Applied, BatchBuilder, Command, LogIndex, Origin, Restorer, Settings, StateMachine, commands_of,
};

fn encoded(steps: &[Step<'_>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    steps.iter().for_each(|step| encode_step(*step, &mut bytes));
    bytes
}

fn body(seq: u64, commands: &[Command<'_>]) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    for command in commands {
        builder.push(command);
    }
    builder.finish(Origin { node: 1, epoch: 1 }, seq, seq - 1)
}

fn run(state: &mut StateMachine, command: Command<'_>) -> Outcome {
    let index = state.applied().0 + 1;
    let applied = state.apply(LogIndex(index), UnixMillis(1), &body(index, &[command])).unwrap();
    let Applied::Outcomes(outcomes) = applied else { panic!("{applied:?}") };
    outcomes.as_slice()[0].clone()
}

fn edit(state: &mut StateMachine, key: &[u8], steps: &[Step<'_>]) -> Outcome {
    run(state, Command::Edit { key, steps: &encoded(steps) })
}

fn field<'a>(field: &'a [u8], value: &'a [u8]) -> Step<'a> {
    Step::SetField { field, value, only_new: false }
}

fn value_of(state: &StateMachine, key: &[u8]) -> Option<Vec<u8>> {
    state.reader().get(key, UnixMillis(1)).map(|item| item.value().to_vec())
}

/// These bytes are in users' logs, snapshots and backups.
#[test]
fn the_formats_of_version_8_stay_as_they_are() {
    let when = ExpireIf { has_deadline: Some(false), is_later: None };
    let steps: [(Step<'_>, &[u8]); 17] = [
        (Step::End, b"\0"),
        (Step::Require { value: b"v", is_prefix: true }, b"\x01\x01\x01\0\0\0v"),
        (Step::Type, b"\x02"),
        (Step::Exists, b"\x03"),
        (Step::Ttl, b"\x04"),
        (Step::Delete, b"\x05"),
        (Step::Expire { expiry: Expiry::Now, when }, b"\x06\x01\0\x02"),
        (Step::Get, b"\x07"),
        (Step::Set { mode: StoreMode::Add, value: b"", expiry: None }, b"\x08\x01\0\0\0\0\0"),
        (Step::Count(-2), b"\x09\xfe\xff\xff\xff\xff\xff\xff\xff"),
        (Step::GetField(b"f"), b"\x0a\x01\0\0\0f"),
        (Step::HasField(b"f"), b"\x0b\x01\0\0\0f"),
        (field(b"f", b"v"), b"\x0c\0\x01\0\0\0f\x01\0\0\0v"),
        (Step::DeleteField(b"f"), b"\x0d\x01\0\0\0f"),
        (Step::CountField { field: b"", by: 1 }, b"\x0e\x01\0\0\0\0\0\0\0\0\0\0\0"),
        (Step::Fields { names: true, values: false }, b"\x0f\x01\0"),
        (Step::FieldCount, b"\x10"),
    ];
    for (step, bytes) in steps {
        assert_eq!((&encoded(&[step])[..], decode_step(&mut Cursor(bytes))), (bytes, Some(step)));
    }
    let commands = [
        Command::Edit { key: b"k", steps: b"\x07" },
        Command::Rename { key: b"k", to: b"j" },
        Command::FlushDatabase(Database::new(3).unwrap()),
    ];
    let batch = body(1, &commands);
    let bytes = b"\x11\x01k\x01\0\0\0\x07\x12\x01k\x01j\x13\x03";
    assert_eq!((batch[0], &batch[BatchBuilder::HEADER_LEN..]), (8, &bytes[..]));
    assert!(commands_of(&batch).eq(commands));
    let hash = hash_value([(&b"f"[..], &b"v"[..])]);
    assert_eq!((HASH_FLAGS, &hash[..]), (0xff48_5348, &b"RCH1\x01\0\0\0f\x01\0\0\0v"[..]));
    let answers: Vec<_> = answers_of(b"\x01\x02\x03\x07\0\0\0\0\0\0\0\x04\0\0\0\0\x05\0").collect();
    let (number, wrong) = (Answer::Number(7), Answer::Failed(StepError::WrongType));
    assert_eq!(
        answers,
        [Answer::Null, Answer::Done, number, Answer::Bytes(b""), wrong, Answer::End]
    );
}

#[test]
fn an_edit_or_a_rename_that_does_not_fit_changes_nothing() {
    let (mut state, large) = (StateMachine::new(), [0; 600]);
    let settings = Settings { memory_limit: 1000, evict: false, item_len_max: 1000 };
    run(&mut state, Command::Configure(settings));
    edit(&mut state, b"h", &[field(b"a", &large)]);
    let before = value_of(&state, b"h");
    let too_large =
        [Step::DeleteField(b"b"), field(b"a", b""), field(b"b", &large), field(b"c", &large)];
    assert_eq!(edit(&mut state, b"h", &too_large), Outcome::TooLarge);
    let too_long = [[Step::GetField(b"a"); 4].as_slice(), &[Step::Delete]].concat();
    assert_eq!(edit(&mut state, b"h", &too_long), Outcome::TooLarge);
    assert_eq!(edit(&mut state, b"other", &[field(b"a", &large)]), Outcome::OutOfMemory);
    assert_eq!(run(&mut state, Command::Rename { key: b"h", to: b"new" }), Outcome::OutOfMemory);
    assert_eq!(
        run(&mut state, Command::Edit { key: b"h", steps: b"\x05\xff" }),
        Outcome::NotStored
    );
    assert!(before.is_some() && value_of(&state, b"h") == before);
    assert_eq!(state.reader().stats().items, 1);
}

#[test]
fn a_rename_survives_the_eviction_of_its_own_item() {
    let mut state = StateMachine::new();
    run(&mut state, Command::Configure(Settings { memory_limit: 1000, ..Settings::default() }));
    edit(&mut state, b"old", &[field(b"a", &[0; 600])]);
    let before = value_of(&state, b"old");
    assert_eq!(run(&mut state, Command::Rename { key: b"old", to: b"new" }), Outcome::Done);
    assert_eq!((value_of(&state, b"old"), value_of(&state, b"new")), (None, before));
}

#[test]
fn a_restored_replica_repeats_the_answers_and_not_the_edit() {
    let (mut state, mut copy, mut restorer) =
        (StateMachine::new(), StateMachine::new(), Restorer::new());
    edit(&mut state, b"~db1~h", &[field(b"a", b"1")]);
    let counted = edit(&mut state, b"n", &[Step::Count(-3)]);
    state.freeze().encode().for_each(|chunk| restorer.push(&chunk).unwrap());
    copy.install(restorer.finish().unwrap());
    let again = body(2, &[Command::Edit { key: b"n", steps: &encoded(&[Step::Count(-3)]) }]);
    let Ok(Applied::Outcomes(outcomes)) = copy.apply(LogIndex(3), UnixMillis(1), &again) else {
        panic!("no outcomes")
    };
    assert_eq!((outcomes.as_slice(), value_of(&copy, b"n")), (&[counted][..], Some(b"-3".into())));
    assert_eq!(value_of(&copy, b"~db1~h"), value_of(&state, b"~db1~h"));
}

/// Runs a step on a list of distinct fields.
fn run_on_list<'a>(list: &mut Vec<(&'a [u8], &'a [u8])>, step: Step<'a>) -> Vec<Answer<'a>> {
    let place = list.iter().position(|(name, _)| Some(*name) == step.field());
    let flag = |is_set: bool| vec![Answer::Number(is_set.into())];
    match (step, place) {
        (Step::GetField(_), _) => vec![place.map_or(Answer::Null, |at| Answer::Bytes(list[at].1))],
        (Step::SetField { value, .. }, Some(at)) => {
            list[at].1 = value;
            flag(false)
        }
        (Step::SetField { field, value, .. }, None) => {
            list.push((field, value));
            flag(true)
        }
        (Step::DeleteField(_), _) => flag(place.map(|at| list.remove(at)).is_some()),
        (Step::FieldCount, _) => vec![Answer::Number(list.len().try_into().unwrap())],
        _ => list.iter().flat_map(|(name, value)| [*name, *value]).map(Answer::Bytes).collect(),
    }
}

/// Replicas of different releases must store the same bytes, also if a stored name repeats.
#[test]
fn a_hash_behaves_as_a_list_of_distinct_fields() {
    let words: Vec<_> =
        (0..200).map(|number| "w".repeat(number % 7) + &number.to_string()).collect();
    for seed in 0..2000 {
        let mut rng = crate::testing::Rng(seed);
        let count = rng.pick(&[1, 3, 40, 190]);
        let word = |rng: &mut crate::testing::Rng| words[rng.index(count + 2)].as_bytes();
        let mut stored: Vec<_> =
            words[..count].iter().map(|it| (it.as_bytes(), word(&mut rng))).collect();
        for _ in 0..rng.pick(&[0, 0, 1, 5]) {
            stored.insert(rng.index(count), (word(&mut rng), word(&mut rng)));
        }
        let mut state = StateMachine::new();
        let value = hash_value(stored.iter().copied());
        let store =
            crate::Store { key: b"h", flags: HASH_FLAGS, value: &value, ..Default::default() };
        // The store must forget that an earlier hash under this key had distinct names.
        let earlier: Vec<_> =
            words[..count].iter().map(|name| field(name.as_bytes(), b"")).collect();
        edit(&mut state, b"h", &earlier);
        if rng.below(2) == 0 {
            edit(&mut state, b"h", &[Step::Delete]);
        }
        run(&mut state, Command::Store(store));
        let mut list = Vec::new();
        for (name, value) in stored {
            run_on_list(&mut list, field(name, value));
        }

        let (mut steps, mut want) = (Vec::new(), Vec::new());
        let mut want_value = Some(value.clone());
        if rng.below(4) == 0 {
            edit(&mut state, b"h", &[field(b"first", b"")]);
            list.push((b"first", b""));
            want_value = Some(hash_value(list.iter().copied()));
        }
        for _ in 0..=rng.below(6) {
            let name = word(&mut rng);
            let set = field(name, word(&mut rng));
            let all = Step::Fields { names: true, values: true };
            let step = rng.pick(&[
                set,
                Step::GetField(name),
                Step::DeleteField(name),
                Step::FieldCount,
                all,
            ]);
            let before_len = list.len();
            want.extend(run_on_list(&mut list, step));
            steps.push(step);
            if step == set || list.len() != before_len {
                want_value = (!list.is_empty()).then(|| hash_value(list.iter().copied()));
            }
        }
        let Outcome::Value(answers) = edit(&mut state, b"h", &steps) else { panic!("seed {seed}") };
        assert_eq!(answers_of(answers.value()).collect::<Vec<_>>(), want, "seed {seed}");
        assert_eq!(value_of(&state, b"h"), want_value, "seed {seed}");
    }
}

#[test]
fn a_value_that_ends_inside_a_field_is_a_string() {
    let value = hash_value([(&b"f"[..], &b"v"[..]), (b"g", b"w")]);
    for len in 0..=value.len() {
        let fields =
            Fields::decode(HASH_FLAGS, &value[..len], false, [Step::GetField(b"f")].into_iter());
        let want = [14, 24].contains(&len);
        assert_eq!(
            [fields.is_some(), is_hash(HASH_FLAGS, &value[..len])],
            [want; 2],
            "{len} bytes"
        );
    }
}
