//! Arbitrary segments are refused with the file's name, or recover to the same log twice.
//!
//! Input: a byte whose bit 0 says whether checksums are corrected, then for each segment a length
//! in units of 8 bytes (2 bytes) and the content.
#![no_main]

use std::collections::BTreeMap;

use harness::allocations::{LIMIT, bounded};
use harness::input::Input;
use wal::fuzzing::{file_name, mend, recovered};
use wal::testing::SimDisk;
use wal::{Error, Recovered};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let mut input = Input(data);
    let mended = input.flag();
    let mut files = BTreeMap::new();
    while !input.is_empty() && files.len() < 4 {
        let len = usize::from(input.u16() % 1024) * 8;
        let mut segment = input.bytes(len).to_vec();
        let [number, owner] = [8, 16].map(|at| {
            let bytes = segment.get(at..at + 8).and_then(|bytes| bytes.try_into().ok());
            u64::from_le_bytes(bytes.unwrap_or_default())
        });
        if mended {
            // File name and owner are taken from the header too, so that the records get parsed.
            mend(&mut segment);
        }
        let number = if mended { number } else { files.len() as u64 + 1 };
        files.insert(file_name(number), (segment, owner));
    }
    let owner = files.values().next().map_or(OWNER, |(_, owner)| *owner);
    let owner = if mended { owner } else { OWNER };
    let files = files.into_iter().map(|(name, (segment, _))| (name, segment)).collect();
    let disk = SimDisk::with_files(1, files);
    match bounded(LIMIT, || recovered(&disk, owner)) {
        // A second recovery finds the same log, and drops nothing more.
        Ok((found, entries)) => {
            let again = recovered(&disk, owner).expect("a log that was repaired");
            assert_eq!(again, (Recovered { dropped: None, ..found }, entries));
        }
        Err(error) => named(&error),
    }
});

/// Checks that the error message names the damaged file.
fn named(error: &Error) {
    let text = error.to_string();
    let place = text.contains("wal-") || matches!(error, Error::NoLog);
    assert!(place, "{text}");
}

/// The replica of the fixtures of crate `wal`.
const OWNER: u64 = 0x0a0b_0c0d;
