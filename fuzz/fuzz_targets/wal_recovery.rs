//! Acknowledged writes survive power losses, and flipped bits are detected or harmless.
//!
//! Input: rounds of appends. Each ends with a power loss at any moment; at the end bits flip.
#![no_main]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc;

use harness::input::Input;
use wal::fuzzing::recovered;
use wal::testing::SimDisk;
use wal::{Appender, Config, Durability, Error, Recovered, SEGMENT_LEN_MIN, Wal, Work};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let mut input = Input(data);
    let disk = SimDisk::new(input.u64());
    let mut states = vec![Model::default()];
    let mut past = states.clone();
    let mut certain = false;
    let flips = input.below(4);
    for _ in 0..=input.below(3) {
        disk.crash_after(u64::from(input.byte()));
        let wal = start(&disk, certain, &mut states);
        let step = u64::from(input.byte());
        let mut run = Run { wal, states, past, fates: Vec::new(), step };
        let together = input.flag();
        for _ in 0..input.below(16) {
            run.send(&mut input);
            if !together {
                certain |= run.settle();
            }
        }
        certain |= run.settle();
        // Cut the power, in case the countdown has not run out. The log's threads must end before
        // the power returns, or they would rename files under the next log.
        disk.crash_after(0);
        let Run { wal, states: possible, past: been, .. } = run;
        drop(wal);
        disk.crash();
        (states, past) = (possible, been);
    }
    let wal = start(&disk, certain, &mut states);
    wal.close().expect("a disk without faults");
    if 0 < flips {
        flip(&disk, flips, &mut input, &states, &past);
    }
});

/// A plain model of the log.
#[derive(Debug, Clone, Default, PartialEq)]
struct Model {
    registers: BTreeMap<u8, Vec<u8>>,
    purged: Option<(u64, Vec<u8>)>,
    entries: BTreeMap<u64, Vec<u8>>,
}

impl Model {
    fn next(&self) -> u64 {
        let last = self.entries.last_key_value().map(|(index, _)| *index);
        let purged = self.purged.as_ref().map(|(index, _)| *index);
        last.max(purged).map_or(1, |index| index + 1)
    }

    fn found(found: &Recovered, entries: &[(u64, impl AsRef<[u8]>)]) -> Self {
        let Recovered { registers, purged, .. } = found;
        let entries = entries.iter().map(|(index, body)| (*index, body.as_ref().to_vec()));
        Self {
            registers: registers
                .iter()
                .map(|(register, value)| (*register, value.to_vec()))
                .collect(),
            purged: purged.as_ref().map(|(index, value)| (*index, value.to_vec())),
            entries: entries.collect(),
        }
    }
}

/// A log under test, with every state it went through since the last one known for sure.
struct Run {
    wal: Wal,
    states: Vec<Model>,
    /// Every state that the log has ever had.
    past: Vec<Model>,
    fates: Vec<mpsc::Receiver<Result<(), Error>>>,
    step: u64,
}

impl Run {
    fn send(&mut self, input: &mut Input<'_>) {
        self.step += 1;
        let value = self.step.to_le_bytes().to_vec();
        let mut model = self.states.last().expect("never empty").clone();
        let last = model.next() - 1;
        match input.below(8) {
            0 => {
                let after = last.saturating_sub(u64::from(input.byte() % 8));
                model.entries.split_off(&(after + 1));
                self.record(model, |records| records.truncate(Some(after)));
            }
            1 => {
                let through = last.saturating_sub(u64::from(input.byte() % 8));
                let through = through.max(model.purged.as_ref().map_or(0, |(index, _)| *index));
                model.entries = model.entries.split_off(&(through + 1));
                model.purged = Some((through, value.clone()));
                self.record(model, |records| records.purge(through, &value));
            }
            2 => {
                let register = input.byte() % 3;
                model.registers.insert(register, value.clone());
                self.record(model, |records| records.register(register, &value));
            }
            _ => {
                let mut body = value;
                // Most entries share a segment; some need a segment of their own.
                body.resize(8 + usize::from(input.byte()) * input.pick(&[0, 1, 2, 12]), 0xee);
                model.entries.insert(last + 1, body.clone());
                self.record(model, |records| records.entry(last + 1, &[&body]));
            }
        }
    }

    fn record(&mut self, model: Model, fill: impl FnOnce(&mut Appender<'_>)) {
        let (done, fate) = mpsc::channel();
        self.wal.append(fill, move |result| drop(done.send(result)));
        self.past.push(model.clone());
        self.states.push(model);
        self.fates.push(fate);
    }

    /// Waits for all appends, and forgets the states before the last acknowledged append. Returns
    /// whether any append was acknowledged.
    fn settle(&mut self) -> bool {
        let fates: Vec<_> =
            self.fates.drain(..).map(|fate| fate.recv().expect("a fate").is_ok()).collect();
        let count = fates.iter().take_while(|ok| **ok).count();
        assert!(fates[count..].iter().all(|ok| !ok), "acknowledged behind a failure");
        let certain = self.states.len() - 1 - fates.len() + count;
        if 0 < count {
            self.states.drain(..certain);
        }
        0 < count
    }
}

/// Opens or creates the log, retrying after power losses. The recovered state must be in `states`,
/// and becomes its only element.
fn start(disk: &SimDisk, certain: bool, states: &mut Vec<Model>) -> Wal {
    loop {
        let opened = Wal::open(Arc::new(disk.clone()), CONFIG).and_then(|(wal, recovered)| {
            let entries = wal.read(0, u64::MAX, usize::MAX)?;
            Ok((wal, Model::found(&recovered, &entries)))
        });
        let created = match opened {
            Ok((wal, model)) => {
                assert!(states.contains(&model), "{model:?} is not one of {states:?}");
                *states = vec![model];
                return wal;
            }
            Err(Error::NoLog) => {
                assert!(!certain, "all of it is gone");
                Wal::create(Arc::new(disk.clone()), CONFIG)
            }
            Err(error @ Error::Io { .. }) => Err(error),
            Err(error) => panic!("refused after a mere power loss: {error}"),
        };
        match created {
            Ok(wal) => {
                *states = vec![Model::default()];
                return wal;
            }
            Err(_) => disk.crash(),
        }
    }
}

/// Flips bits of a closed log. After one flip, the log is refused or complete. Several flips may
/// hit a record and the mark that vouches for it, so that the record looks torn; the recovered log
/// must then be an earlier state.
fn flip(disk: &SimDisk, flips: usize, input: &mut Input<'_>, states: &[Model], past: &[Model]) {
    let names: Vec<_> = disk.files().into_iter().collect();
    for _ in 0..flips {
        let (name, bytes) = &names[input.below(names.len())];
        let used = bytes.iter().rposition(|byte| *byte != 0).map_or(1, |last| last as u64 + 1);
        disk.flip_bit(name, u64::from(input.u32()) % (used * 8));
    }
    match recovered(disk, OWNER) {
        Err(error) => assert!(error.to_string().contains("wal-"), "{error}"),
        Ok((found, entries)) => {
            let model = Model::found(&found, &entries);
            let whole = states.last().expect("never empty");
            let was = 1 < flips && past.contains(&model);
            assert!(&model == whole || was, "{model:?} instead of {whole:?}");
        }
    }
}

const OWNER: u64 = 7;
const CONFIG: Config = Config {
    owner: OWNER,
    segment_len: SEGMENT_LEN_MIN,
    durability: Durability::Fsync,
    work: Work::Threads,
};
