//! Appended records can be read back, before and after a restart.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Barrier};
use std::time::Duration;

use super::*;

fn body(index: u64, len: usize) -> Vec<u8> {
    index.to_le_bytes().into_iter().cycle().take(len).collect()
}

/// All kinds of records, over many segments, before and after a restart.
#[test]
fn a_log_comes_back() {
    let disk = SimDisk::new(1);
    let wal = create(&disk);
    for index in 1..=40 {
        append_entry(&wal, index, &body(index, 100)).unwrap();
    }
    append(&wal, |records| {
        records.register(3, b"old");
        records.register(3, b"vote");
        records.truncate(Some(30));
        records.entry(31, &[b"thirty", b"", b"one"]);
        records.purge(20, b"twenty");
    })
    .unwrap();

    let want = Recovered {
        registers: BTreeMap::from([(3, Bytes::from("vote"))]),
        purged: Some((20, Bytes::from("twenty"))),
        entries: Some(21..=31),
        dropped: None,
    };
    let check = |wal: &Wal| {
        let mut want: Vec<_> = (21..=30).map(|index| (index, body(index, 100).into())).collect();
        want.push((31, Bytes::from("thirtyone")));
        assert_eq!(read_all(wal), want);
        assert_eq!(wal.read(22, 25, usize::MAX).unwrap(), want[1..4]);
        assert_eq!(wal.read(22, 25, 250).unwrap(), want[1..3]);
        assert_eq!(wal.read(22, 25, 0).unwrap(), want[1..2]);
        assert_eq!(wal.read(32, 99, 0).unwrap(), []);
        assert_eq!(wal.read(25, 22, 0).unwrap(), []);
    };
    check(&wal);
    wal.close().unwrap();
    for _ in 0..2 {
        let (wal, recovered) = open(&disk).unwrap();
        assert_eq!(recovered, want);
        check(&wal);
        wal.close().unwrap();
    }
}

/// Opening and closing writes nothing: a node that is restarted often does not fill its disk.
#[test]
fn a_restart_leaves_the_bytes_alone() {
    let disk = SimDisk::new(1);
    let wal = create(&disk);
    append_entry(&wal, 1, b"one").unwrap();
    wait_until("the next segment is made", || wal.disk_bytes() == 2 * SEGMENT_LEN_MIN);
    wal.close().unwrap();
    let files = disk.files();
    for _ in 0..3 {
        open(&disk).unwrap().0.close().unwrap();
        assert!(disk.files() == files);
    }
}

#[test]
fn what_does_not_follow_is_refused_as_a_whole() {
    let disk = SimDisk::new(1);
    let wal = create(&disk);
    let refused = |fill: fn(&mut Appender<'_>)| {
        let outcome = append(&wal, fill);
        assert!(matches!(outcome, Err(Error::Order { .. })), "{outcome:?}");
    };
    append_entry(&wal, 5, b"five").unwrap();
    refused(|records| {
        records.entry(6, &[b"six"]);
        records.entry(8, &[b"eight"]);
        records.register(1, b"never");
    });
    refused(|records| records.entry(5, &[]));
    append_entry(&wal, 6, b"really six").unwrap();
    append(&wal, |records| records.purge(9, b"nine")).unwrap();
    refused(|records| records.entry(9, &[]));
    refused(|records| records.purge(8, b"eight"));
    let too_long = vec![0; crate::VALUE_LEN_MAX + 1];
    let outcome = append(&wal, |records| records.register(1, &too_long));
    assert!(matches!(outcome, Err(Error::TooLarge { .. })), "{outcome:?}");
    append_entry(&wal, 10, b"ten").unwrap();
    wal.close().unwrap();

    let (wal, recovered) = open(&disk).unwrap();
    assert_eq!(read_all(&wal), [(10, Bytes::from("ten"))]);
    assert_eq!(recovered.registers, BTreeMap::new());
    let outcome = append_entry(&wal, 12, b"twelve");
    assert!(matches!(outcome, Err(Error::Order { .. })), "{outcome:?}");
}

/// A note is written soon even without an append, but never overwrites a newer register value.
#[test]
fn notes_are_kept_in_order_with_registers() {
    let disk = SimDisk::new(1);
    let wal = create(&disk);
    wal.note(1, b"first");
    wal.note(1, b"last");
    wal.note(2, b"old");
    append(&wal, |records| records.register(2, b"new")).unwrap();
    let registers = |disk: &SimDisk| {
        let copy = SimDisk::with_files(0, disk.files());
        open(&copy).unwrap().1.registers.clone()
    };
    assert_eq!(registers(&disk), BTreeMap::from([(1, "last".into()), (2, "new".into())]));
    wal.note(3, b"alone");
    wait_until("the note is written", || registers(&disk).contains_key(&3));
    wal.note(4, b"at the end");
    wal.note(5, &vec![0; crate::VALUE_LEN_MAX + 1]);
    wal.close().unwrap();
    assert_eq!(registers(&disk).keys().copied().collect::<Vec<_>>(), [1, 2, 3, 4]);
}

#[test]
fn a_record_longer_than_a_segment_gets_its_own() {
    let disk = SimDisk::new(1);
    let wal = create(&disk);
    let long = body(7, 100_000);
    append_entry(&wal, 1, &long).unwrap();
    append_entry(&wal, 2, b"short").unwrap();
    append_entry(&wal, 3, &long).unwrap();
    let want = [(1, long.clone().into()), (2, Bytes::from("short")), (3, long.into())];
    assert_eq!(read_all(&wal), want);
    wal.close().unwrap();
    assert_eq!(read_all(&open(&disk).unwrap().0), want);
}

/// A read finds the entries between the points of the sparse index.
#[test]
fn a_read_begins_anywhere() {
    let disk = SimDisk::new(1);
    let config = Config { segment_len: 1 << 20, ..CONFIG };
    let wal = Wal::create(Arc::new(disk), config).unwrap();
    let mut fates = Vec::new();
    for index in 1..=300 {
        fates.push(send(&wal, |records| records.entry(index, &[&body(index, 3000)])));
        fates.push(send(&wal, |records| records.register(1, &body(index, 100))));
    }
    fates.iter().for_each(|fate| fate.recv_timeout(DEADLINE).unwrap().unwrap());
    for index in 1..=300 {
        let want = vec![(index, Bytes::from(body(index, 3000)))];
        assert_eq!(wal.read(index, index + 1, 0).unwrap(), want);
        let (count, bytes) = (301 - index, wal.bytes_from(index));
        assert!((count * 3000..(count + 23) * 3300).contains(&bytes), "{bytes} from {index}");
    }
    assert_eq!(wal.bytes_from(301), 0);
    assert_eq!(wal.queued_bytes(), 0);
}

/// Method: purge as the log grows; only segments with unpurged entries may stay.
#[test]
fn purged_segments_are_removed() {
    let disk = SimDisk::new(1);
    let wal = create(&disk);
    append(&wal, |records| records.register(1, b"vote")).unwrap();
    for index in 1..=100 {
        append_entry(&wal, index, &body(index, 200)).unwrap();
        if let Some(through) = index.checked_sub(4) {
            append(&wal, |records| records.purge(through, b"")).unwrap();
        }
    }
    wait_until("old segments are gone", || wal.disk_bytes() <= 4 * SEGMENT_LEN_MIN);
    wal.close().unwrap();
    assert!(disk.files().len() <= 4, "{:?}", disk.files().keys());

    let (wal, recovered) = open(&disk).unwrap();
    assert_eq!(recovered.entries, Some(97..=100));
    assert_eq!(recovered.registers[&1], "vote");
    assert_eq!(read_all(&wal).len(), 4);
}

/// Method: the disk holds the first sync until all others have queued; two syncs then serve all.
#[test]
fn appends_share_syncs() {
    let disk = SimDisk::new(1);
    let config = Config { segment_len: 1 << 20, ..CONFIG };
    let wal = Wal::create(Arc::new(disk.clone()), config).unwrap();
    let both = crate::segment::first_len(CONFIG.owner, 1 << 20) + (1 << 20);
    wait_until("the next segment is made", || wal.disk_bytes() == both);
    let before = disk.sync_count();
    let queued = Arc::new(Barrier::new(2));
    let hold = queued.clone();
    let held = std::sync::Once::new();
    disk.on_sync(move || {
        held.call_once(|| {
            hold.wait();
        });
    });
    let first = send(&wal, |records| records.register(0, b"first"));
    std::thread::scope(|scope| {
        let threads: Vec<_> = (1..=64)
            .map(|register| {
                let wal = wal.clone();
                scope.spawn(move || send(&wal, |records| records.register(register, b"one")))
            })
            .collect();
        let fates: Vec<_> = threads.into_iter().map(|thread| thread.join().unwrap()).collect();
        queued.wait();
        first.recv_timeout(DEADLINE).unwrap().unwrap();
        fates.iter().for_each(|fate| fate.recv_timeout(DEADLINE).unwrap().unwrap());
    });
    let syncs = disk.sync_count() - before;
    assert!(syncs <= 3, "{syncs} syncs for 65 appends");
}

/// Under `Os` an append is done once written; the sync follows by itself.
#[test]
fn the_operating_system_is_trusted_for_a_while() {
    let disk = SimDisk::new(1);
    let durability = Durability::Os { sync_every: Duration::from_millis(50) };
    let wal = Wal::create(Arc::new(disk.clone()), Config { durability, ..CONFIG }).unwrap();
    wait_until("the next segment is made", || wal.disk_bytes() == 2 * SEGMENT_LEN_MIN);
    let before = disk.sync_count();
    let hold = Arc::new(parking_lot::Mutex::new(()));
    let held = hold.lock();
    let wait = hold.clone();
    let begun = Arc::new(AtomicBool::new(false));
    let begin = Arc::clone(&begun);
    disk.on_sync(move || {
        begin.store(true, Ordering::SeqCst);
        drop(wait.lock());
    });
    append_entry(&wal, 1, b"one").unwrap();
    assert_eq!(disk.sync_count(), before, "done before any sync ended");
    wait_until("a sync is under way", || begun.load(Ordering::SeqCst));
    append_entry(&wal, 2, b"two").unwrap();
    assert_eq!(disk.sync_count(), before, "done while a sync was under way");
    assert_eq!(wal.queued_bytes(), 0);
    drop(held);
    wait_until("the sync comes by itself", || disk.sync_count() == before + 1);
    disk.crash();
    let entries = open(&disk).unwrap().1.entries.clone().unwrap();
    assert!(entries.contains(&1), "{entries:?}");
}

/// A process that dies leaves bytes in the page cache. The next process relies on these bytes, so
/// recovery must make them durable.
#[test]
fn what_is_recovered_is_durable() {
    for seed in 0..16 {
        let disk = SimDisk::new(seed);
        let durability = Durability::Os { sync_every: Duration::from_secs(3600) };
        let wal = Wal::create(Arc::new(disk.clone()), Config { durability, ..CONFIG }).unwrap();
        wait_until("the next segment is made", || wal.disk_bytes() == 2 * SEGMENT_LEN_MIN);
        append_entry(&wal, 1, b"in the cache").unwrap();
        // The first log never syncs, so to the disk it looks like a dead process.
        let (second, recovered) = open(&disk).unwrap();
        assert_eq!(recovered.entries, Some(1..=1));
        disk.crash();
        drop((wal, second));
        assert_eq!(open(&disk).unwrap().1.entries, Some(1..=1));
    }
}

/// An append of no records waits for those before it.
#[test]
fn an_empty_append_is_a_barrier() {
    let disk = SimDisk::new(1);
    let wal = create(&disk);
    let entry = send(&wal, |records| records.entry(1, &[b"one"]));
    append(&wal, |_| {}).unwrap();
    assert!(matches!(entry.try_recv(), Ok(Ok(()))));
}

#[test]
fn a_closed_log_refuses() {
    let disk = SimDisk::new(1);
    let wal = create(&disk);
    let entry = send(&wal, |records| records.entry(1, &[b"one"]));
    wal.close().unwrap();
    assert!(matches!(entry.try_recv(), Ok(Ok(()))));
    wal.close().unwrap();
    assert!(matches!(append_entry(&wal, 2, b"two"), Err(Error::Closed)));
    assert_eq!(read_all(&wal), [(1, Bytes::from("one"))]);
}

/// A writer that wakes only to sync must not count its last batch as written again. The queued
/// bytes would underflow, and a caller that waits for a short queue would wait for ever.
#[test]
fn a_sync_by_time_writes_nothing() {
    let disk = SimDisk::new(1);
    let durability = Durability::Os { sync_every: Duration::from_millis(1) };
    let wal = Wal::create(Arc::new(disk.clone()), Config { durability, ..CONFIG }).unwrap();
    wait_until("the next segment is made", || wal.disk_bytes() == 2 * SEGMENT_LEN_MIN);
    for index in 1..=3 {
        let before = disk.sync_count();
        append_entry(&wal, index, b"body").unwrap();
        wait_until("the sync", || before < disk.sync_count());
    }
    // When this append is done, the writer has run its loop again.
    append_entry(&wal, 4, b"body").unwrap();
    assert_eq!(wal.queued_bytes(), 0);
}
