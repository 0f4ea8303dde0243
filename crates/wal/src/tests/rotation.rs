//! Invariants 1, 3 and 4 at the one moment when the newest segment is empty: the process died
//! between sealing one and writing to the next.

use super::*;

/// Records of one append that take three segments.
fn three_segments(records: &mut Appender<'_>) {
    (1..=3).for_each(|index| records.entry(index, &[&[b'x'; 800]]));
}

/// Raft passes recovered records on to other nodes, so recovery must make them durable in every
/// segment. An older segment may be sealed only in the page cache.
#[test]
fn what_a_dead_process_left_in_the_cache_survives_the_power() {
    for seed in 0..4 {
        for changes in 0..80 {
            let disk = SimDisk::new(seed);
            let wal = create(&disk);
            append_entry(&wal, 0, b"durable").unwrap();
            disk.crash_after(changes);
            let _fate = append(&wal, three_segments);
            drop(wal);
            disk.kill();

            let (wal, _) = open(&disk).unwrap();
            let found = read_all(&wal);
            // Cut the power first, so that closing the log makes nothing else durable.
            disk.crash_after(0);
            drop(wal);
            disk.crash();
            let (wal, _) = open(&disk).unwrap_or_else(|error| panic!("{seed} {changes}: {error}"));
            assert_eq!(read_all(&wal), found, "seed {seed}, {changes} changes");
        }
    }
}

/// An empty segment proves nothing about its predecessor. A flipped bit in the predecessor must
/// still not pass for a torn tail, which would silently drop the records after the bit.
#[test]
fn a_sealed_segment_before_an_empty_one_is_no_torn_tail() {
    let disk = SimDisk::new(1);
    let wal = create(&disk);
    append(&wal, three_segments).unwrap();
    wal.close().unwrap();
    let mut files = disk.files();
    let newest = "wal-0000000000000003.seg";
    files.retain(|name, _| name.as_str() <= newest);
    files.get_mut(newest).unwrap()[64..].fill(0);

    let disk = SimDisk::with_files(1, files);
    let (wal, _) = open(&disk).unwrap();
    assert_eq!(read_all(&wal).len(), 2);
    wal.close().unwrap();
    // Remove the prepared segment, as if there had been no time to create it.
    let mut files = disk.files();
    files.retain(|name, _| name.as_str() <= newest);
    let disk = SimDisk::with_files(1, files);
    disk.flip_bit("wal-0000000000000002.seg", 300 * 8);
    let error = open(&disk).unwrap_err();
    assert!(matches!(&error, Error::Corrupt { file, .. } if file.contains("2.seg")), "{error}");
}
