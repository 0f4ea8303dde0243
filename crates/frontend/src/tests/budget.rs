//! Invariant 5: the memory that all clients together can make a node hold.

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::{Fixture, expect};
use crate::budget::ALWAYS_LEN;
use crate::options::FrontendConfig;

const LIMIT: usize = 1024 * 1024;

fn fixture() -> Fixture {
    Fixture::with_options(FrontendConfig {
        threads: 1,
        buffers_len_max: LIMIT,
        ..FrontendConfig::default()
    })
}

/// Announces a value that fits and sends `len` bytes of it, as far as they are taken.
async fn begin_value(fixture: &Fixture, len: usize) -> DuplexStream {
    let mut client = fixture.connect(len + 64);
    client.write_all(b"set k 0 0 1000000\r\n").await.unwrap();
    client.write_all(&vec![b'v'; len]).await.unwrap();
    client
}

/// Reads until the connection closes or fails.
async fn rest(client: &mut DuplexStream) -> String {
    let mut replies = Vec::new();
    let _ = client.read_to_end(&mut replies).await;
    String::from_utf8_lossy(&replies).into_owned()
}

/// Method: a hundred clients send the first tenth of a value, and no more. (Time is not real here:
/// it jumps when nothing else is to be done.)
#[tokio::test(start_paused = true)]
async fn slow_senders_are_closed_when_together_they_hold_too_much() {
    let fixture = fixture();
    let mut clients = Vec::new();
    for _ in 0..100 {
        clients.push(begin_value(&fixture, 100_000).await);
        fixture.settle().await;
        assert!(fixture.shared.budget.total() <= LIMIT + clients.len() * ALWAYS_LEN);
    }
    let set = b"set other 0 0 5\r\nvalue\r\nget other\r\n";
    let want = "STORED\r\nVALUE other 0 5\r\nvalue\r\nEND\r\n";
    assert_eq!(fixture.talk(65_536, set).await, want);

    for client in &mut clients {
        assert_eq!(rest(client).await, "SERVER_ERROR out of memory reading request\r\n");
    }
    drop(clients);
    fixture.until("all is given back", |fixture| fixture.shared.budget.total() == 0).await;
    assert_eq!(fixture.shared.counters.totals().read_buf_oom, 100);
}

/// While the budget has room, a client may send as slowly as it likes.
#[tokio::test(start_paused = true)]
async fn a_slow_sender_is_waited_for_while_there_is_room() {
    let fixture = fixture();
    let mut client = begin_value(&fixture, 500_000).await;
    tokio::time::sleep(std::time::Duration::from_secs(3600)).await;
    let send = async {
        client.write_all(&vec![b'v'; 500_000]).await.unwrap();
        client.write_all(b"\r\n").await.unwrap();
        expect(&mut client, "STORED\r\n").await;
    };
    send.await;
    fixture.until("all is given back", |fixture| fixture.shared.budget.total() == 0).await;
}

/// A client that keeps sending is slowed down, and served when the budget has room again.
#[tokio::test(start_paused = true)]
async fn whoever_moves_is_served_after_those_who_do_not() {
    let fixture = fixture();
    let mut stuck = Vec::new();
    for _ in 0..20 {
        stuck.push(begin_value(&fixture, 100_000).await);
    }
    fixture.settle().await;
    let (mut from_server, mut to_server) = tokio::io::split(fixture.connect(1_024));
    let send = tokio::spawn(async move {
        let value = vec![b'v'; 300_000];
        to_server.write_all(b"set k 0 0 300000\r\n").await.unwrap();
        // A byte now and then, and the rest at the end.
        for byte in value.chunks(1).take(20_000) {
            to_server.write_all(byte).await.unwrap();
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
        to_server.write_all(&value[20_000..]).await.unwrap();
        to_server.write_all(b"\r\n").await.unwrap();
        to_server
    });
    let mut reply = [0; 8];
    from_server.read_exact(&mut reply).await.unwrap();
    assert_eq!(&reply, b"STORED\r\n");
    drop(send.await.unwrap());
}

/// Method: each client asks for another version of a large value, and never reads. All versions but
/// the last are in memory for these clients alone. Then a client asks that does read, if slowly.
#[tokio::test(start_paused = true)]
async fn overwritten_values_that_nobody_reads_are_bounded_and_leave_room_for_readers() {
    for request in ["get k", "gat 0 k", "mg k v", "mg k v T0"] {
        let fixture = fixture();
        let mut clients = Vec::new();
        for version in 0..20 {
            let value = char::from(b'a' + version).to_string().repeat(100_000);
            let set = format!("set k 0 0 100000\r\n{value}\r\n");
            assert_eq!(fixture.talk(65_536, set.as_bytes()).await, "STORED\r\n");
            let mut client = fixture.connect(1_024);
            client.write_all(format!("{request}\r\n").as_bytes()).await.unwrap();
            clients.push(client);
            fixture.settle().await;
            let held = fixture.shared.budget.total();
            assert!(held <= LIMIT, "{request}: {held} bytes");
        }
        assert!(LIMIT / 2 < fixture.shared.budget.total(), "{request}");
        let got = format!("VALUE k 0 100000\r\n{}\r\nEND\r\n", "t".repeat(100_000));
        assert!(fixture.talk(512, b"get k\r\n").await == got, "{request}");
        drop(clients);
        fixture.until("all is given back", |fixture| fixture.shared.budget.total() == 0).await;
    }
}

/// Method: one client pipelines reads that go through the log, and between any two of them the
/// value is overwritten. All outcomes arrive at once, each with a version of its own.
#[tokio::test(start_paused = true)]
async fn a_client_cannot_keep_a_version_with_each_request() {
    let fixture = fixture();
    fixture.node.hold();
    let (mut client, mut writer) = (fixture.connect(1_024), fixture.connect(200_000));
    for count in 1..=50 {
        let set = format!("set k 0 0 100000\r\n{}\r\n", "v".repeat(100_000));
        writer.write_all(set.as_bytes()).await.unwrap();
        fixture
            .until("the set is proposed", |fixture| fixture.node.held_count() == 2 * count - 1)
            .await;
        client.write_all(b"mg k v T0\r\n").await.unwrap();
        fixture
            .until("the read is proposed", |fixture| fixture.node.held_count() == 2 * count)
            .await;
    }
    fixture.node.release_all();
    fixture.settle().await;
    let held = fixture.shared.budget.total();
    assert!(LIMIT / 2 < held && held <= LIMIT, "{held} bytes");
    client.write_all(b"mn\r\n").await.unwrap();
    client.shutdown().await.unwrap();
    let replies = rest(&mut client).await;
    let values = replies.matches("VA 100000\r\n").count();
    let errors = replies.matches("SERVER_ERROR out of memory writing get response\r\n").count();
    assert_eq!((5 < values, values + errors), (true, 50));
}

/// A value counts once, however many clients wait for it.
#[tokio::test(start_paused = true)]
async fn many_slow_readers_of_one_value_all_get_it() {
    let fixture = fixture();
    let value = "v".repeat(100_000);
    fixture.talk(65_536, format!("set k 0 0 100000\r\n{value}\r\n").as_bytes()).await;
    let got = format!("VALUE k 0 100000\r\n{value}\r\nEND\r\n");
    let mut clients = Vec::new();
    for _ in 0..25 {
        let mut client = fixture.connect(1_024);
        client.write_all(b"get k\r\n").await.unwrap();
        clients.push(client);
    }
    fixture.settle().await;
    for client in &mut clients {
        tokio::time::sleep(std::time::Duration::from_secs(10)).await;
        expect(client, &got).await;
    }
}

/// Method: clients ask for all keys and never read; then one asks for an item.
#[tokio::test(start_paused = true)]
async fn dumps_that_nobody_reads_leave_room_for_readers() {
    for request in ["stats cachedump 1 0", "lru_crawler metadump all"] {
        let fixture = fixture();
        let sets: String = (0..300).map(|n| format!("set {n:0200} 0 0 1\r\n1\r\n")).collect();
        fixture.talk(65_536, sets.as_bytes()).await;
        let set = format!("set k 0 0 100000\r\n{}\r\n", "v".repeat(100_000));
        fixture.talk(65_536, set.as_bytes()).await;
        let mut clients = Vec::new();
        for _ in 0..50 {
            let mut client = fixture.connect(1_024);
            client.write_all(format!("{request}\r\n").repeat(9).as_bytes()).await.unwrap();
            clients.push(client);
            fixture.settle().await;
            assert!(fixture.shared.budget.total() <= LIMIT, "{request}");
        }
        let began = tokio::time::Instant::now();
        assert!(fixture.talk(512, b"get k\r\n").await.ends_with("v\r\nEND\r\n"), "{request}");
        assert!(began.elapsed().as_secs() < 1, "{request}: waited {:?}", began.elapsed());
    }
}

/// A partial line holds no more memory than its length.
#[tokio::test]
async fn the_beginning_of_a_request_costs_what_it_is_long() {
    let fixture = fixture();
    let mut clients = Vec::new();
    for _ in 0..100 {
        let mut client = fixture.connect(1_024);
        client.write_all(&[b'g'; 100]).await.unwrap();
        clients.push(client);
    }
    fixture
        .until("all has arrived", |fixture| {
            fixture.shared.counters.totals().bytes_read == 100 * 100
        })
        .await;
    fixture.settle().await;
    assert!(fixture.shared.budget.total() <= 100 * 100);
}
