//! Invariant 5: the memory that one client can make a node hold.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Fixture, expect};
use crate::output::OUTPUT_LEN_MAX;
use crate::pending::PENDING_COUNT_MAX;

const VALUE_LEN: usize = 10_000;

async fn fixture_with_value(lease: bool) -> Fixture {
    let fixture = Fixture::new();
    let set = format!("set k 0 0 {VALUE_LEN}\r\n{}\r\n", "v".repeat(VALUE_LEN));
    assert_eq!(fixture.talk(65_536, set.as_bytes()).await, "STORED\r\n");
    fixture.node.set_lease(lease);
    fixture
}

/// Bytes of the values found so far.
fn looked_up_len(fixture: &Fixture) -> usize {
    usize::try_from(fixture.shared.counters.totals().get_hits).unwrap() * VALUE_LEN
}

/// Method: ask for far more than may be held, never read, and see how much was looked up.
#[tokio::test(start_paused = true)]
async fn a_client_that_never_reads_is_not_served_without_end() {
    for (lease, request) in [
        (true, String::from("get k\r\n")),
        (false, String::from("get k\r\n")),
        (true, format!("get{}\r\n", " k".repeat(1_000))),
    ] {
        let fixture = fixture_with_value(lease).await;
        let mut client = fixture.connect(1024);
        let requests = request.repeat((33 << 20) / request.len());
        let sending = client.write_all(requests.as_bytes());
        let asked = tokio::time::timeout(Duration::from_secs(1), sending);
        assert!(asked.await.is_err(), "all of it was taken");
        let held = looked_up_len(&fixture);
        assert!(OUTPUT_LEN_MAX < held, "{held} bytes: stopped for another reason");
        assert!(held < OUTPUT_LEN_MAX + 2 * VALUE_LEN, "{held} bytes looked up");
    }
}

/// The reply exceeds the output limit, so it is produced in pieces and must still be complete.
#[tokio::test]
async fn a_get_of_very_many_keys_is_answered_whole() {
    for lease in [true, false] {
        let fixture = fixture_with_value(lease).await;
        let input = format!("get{}\r\nversion\r\n", "  k none".repeat(2_000));
        let replies = fixture.talk(8_192, input.as_bytes()).await;
        let item = format!("VALUE k 0 {VALUE_LEN}\r\n{}\r\n", "v".repeat(VALUE_LEN));
        assert!(replies == format!("{}END\r\nVERSION 1.6.27\r\n", item.repeat(2_000)));
        assert_eq!(fixture.shared.counters.totals().get_misses, 2_000);
    }
}

/// Method: a `gat` of many keys, first with the log held, then with a client that does not read.
#[tokio::test(start_paused = true)]
async fn a_gat_of_very_many_keys_is_bounded_and_answered_whole() {
    const KEY_COUNT: usize = 4 * PENDING_COUNT_MAX;
    let fixture = fixture_with_value(true).await;
    fixture.node.hold();
    let mut client = fixture.connect(65_536);
    client.write_all(format!("gat 9{}\r\n", " k".repeat(KEY_COUNT)).as_bytes()).await.unwrap();
    fixture.settle().await;
    assert_eq!(fixture.node.held_count(), PENDING_COUNT_MAX);
    fixture.node.release_all();
    fixture.settle().await;
    assert!(looked_up_len(&fixture) <= 2 * PENDING_COUNT_MAX * VALUE_LEN);
    let item = format!("VALUE k 0 {VALUE_LEN}\r\n{}\r\n", "v".repeat(VALUE_LEN));
    for _ in 0..KEY_COUNT {
        expect(&mut client, &item).await;
    }
    expect(&mut client, "END\r\n").await;
}

/// Method: hold the log and send writes without end.
#[tokio::test]
async fn writes_under_way_are_bounded() {
    let fixture = Fixture::new();
    fixture.node.hold();
    let mut client = fixture.connect(1024);
    let asked = tokio::time::timeout(Duration::from_secs(1), async {
        loop {
            client.write_all(b"append n 0 0 1 noreply\r\n1\r\n").await.unwrap();
        }
    });
    let never: Result<(), _> = asked.await;
    assert!(never.is_err());
    assert_eq!(fixture.node.held_count(), PENDING_COUNT_MAX);
    // The connection resumes with the requests that wait in the pipe.
    fixture.node.release_all();
    let more = PENDING_COUNT_MAX as u64 + 20;
    fixture.until("more is taken", |fixture| more < fixture.node.proposed_count()).await;
}

/// A reader that comes back after it has stalled gets every reply.
#[tokio::test]
async fn a_stalled_reader_that_comes_back_gets_everything() {
    let fixture = fixture_with_value(true).await;
    let (mut from_server, mut to_server) = tokio::io::split(fixture.connect(1024));
    let sender = tokio::spawn(async move {
        for _ in 0..300 {
            to_server.write_all(b"get k\r\nset j 0 0 1\r\n1\r\n").await.unwrap();
        }
        to_server.shutdown().await.unwrap();
    });
    fixture.until("the output is full", |fixture| OUTPUT_LEN_MAX < looked_up_len(fixture)).await;
    let mut replies = Vec::new();
    let read = tokio::time::timeout(super::DEADLINE, from_server.read_to_end(&mut replies));
    read.await.expect("stuck").unwrap();
    sender.await.unwrap();
    let item = format!("VALUE k 0 {VALUE_LEN}\r\n{}\r\nEND\r\nSTORED\r\n", "v".repeat(VALUE_LEN));
    assert!(replies == item.repeat(300).as_bytes(), "{} bytes", replies.len());
}
