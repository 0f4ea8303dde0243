//! Files of version 1 stay readable, and are still written in the same way.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::*;

fn directory() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/v1")
}

/// Writes every kind of record, over four segments. The writer leaves exactly one mark, either when
/// idle or when closing, so the bytes do not depend on thread scheduling.
fn written() -> BTreeMap<String, Vec<u8>> {
    let disk = SimDisk::new(1);
    let wal = create(&disk);
    append(&wal, |records| {
        records.register(0, b"vote");
        for index in 1..=8 {
            records.entry(index, &[b"entry ", index.to_string().as_bytes(), &[b'.'; 180]]);
        }
        records.truncate(Some(7));
        records.entry(8, &[b"eight again"]);
        records.purge(2, b"log id of two");
    })
    .unwrap();
    wal.close().unwrap();
    let wal = open(&disk).unwrap().0;
    append(&wal, |records| {
        records.entry(9, &[]);
        (10..=12).for_each(|index| records.entry(index, &[&[b'x'; 150]]));
    })
    .unwrap();
    wal.close().unwrap();
    let mut files = disk.files();
    // Ignore the prepared segment, which may not exist yet.
    files.retain(|_, bytes| bytes[64..].iter().any(|byte| *byte != 0));
    files
}

/// To write the fixture of a new version: run this test with `UPDATE=1` and review the difference.
#[test]
fn the_fixture_is_what_is_written() {
    let written = written();
    assert_eq!(written.len(), 4);
    if std::env::var_os("UPDATE").is_some() {
        std::fs::create_dir_all(directory()).unwrap();
        for (name, bytes) in &written {
            std::fs::write(directory().join(name), bytes).unwrap();
        }
    }
    assert!(committed() == written, "the format has changed");
}

#[test]
fn the_fixture_can_be_read() {
    let (wal, recovered) = open(&SimDisk::with_files(0, committed())).unwrap();
    let want = Recovered {
        registers: BTreeMap::from([(0, Bytes::from("vote"))]),
        purged: Some((2, Bytes::from("log id of two"))),
        entries: Some(3..=12),
        dropped: None,
    };
    assert_eq!(recovered, want);
    assert_eq!(read_all(&wal)[5], (8, Bytes::from("eight again")));
    assert!(read_all(&wal)[0].1.starts_with(b"entry 3..."));
}

fn committed() -> BTreeMap<String, Vec<u8>> {
    std::fs::read_dir(directory())
        .unwrap()
        .map(|entry| entry.unwrap())
        .map(|entry| {
            (entry.file_name().into_string().unwrap(), std::fs::read(entry.path()).unwrap())
        })
        .collect()
}
