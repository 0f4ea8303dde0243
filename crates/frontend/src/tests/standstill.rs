//! Requests that waited while the process stood still change nothing.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::net::{TcpStream, UnixStream};

use super::{Fixture, expect};
use crate::clock::boot_ms;
use crate::connection::serve;
use crate::listener::{Address, Listener};
use crate::registry::SocketRecord;
use crate::server::Server;
use crate::standstill::Standstills;
use crate::state::IoThreadState;

const REFUSED: &str = "SERVER_ERROR endpoint was suspended, nothing was done\r\n";
const HOUR_MS: u64 = 3_600_000;

/// Simulates a standstill of an hour. The ticks are ahead of the machine's clock, so that a
/// connection does not detect a second standstill by the real time.
fn stand_still(fixture: &Fixture) {
    let now_ms = boot_ms();
    fixture.shared.standstills.tick(now_ms + HOUR_MS);
    fixture.shared.standstills.tick(now_ms + 2 * HOUR_MS);
}

/// Method: pass the time of each tick as an argument. Ticks are first late within the budget, then
/// beyond it; the first caller detects the standstill, and it is counted once.
#[test]
fn a_standstill_is_counted_once_by_whoever_runs_first() {
    let standstills = Standstills::new(Duration::from_secs(2), Duration::from_millis(200));
    standstills.look(HOUR_MS);
    assert_eq!(standstills.count(), 0, "nobody has ticked yet");
    for now_ms in [3_200, 3_400, 5_599, 7_799] {
        standstills.tick(now_ms);
    }
    standstills.look(9_999);
    assert_eq!(standstills.count(), 0, "a tick that is late by the budget");
    standstills.look(12_200);
    standstills.look(12_201);
    standstills.tick(12_202);
    assert_eq!(standstills.count(), 1);
    standstills.tick(HOUR_MS);
    assert_eq!(standstills.count(), 2);
}

/// Method: a client has sent writes and reads, one of them not whole, when the process stops. Only
/// reads are answered; the rest of the last write comes later, and the backlog goes on behind it.
#[tokio::test(start_paused = true)]
async fn writes_that_waited_are_refused_and_reads_are_not() {
    let fixture = Fixture::new();
    let mut client = fixture.connect(4096);
    client.write_all(b"set k 0 0 3\r\nnew\r\n").await.unwrap();
    expect(&mut client, "STORED\r\n").await;
    let proposed_count = fixture.node.proposed_count();

    let writes = "set k 0 0 3\r\nold\r\nset k 0 0 3 noreply\r\nold\r\nincr k 1\r\ngat 9 k k\r\n\
        ms k 3\r\nold\r\nmg k T9 v\r\ndelete k\r\nshutdown\r\n";
    client.write_all(format!("{writes}get k\r\nset k 0 0 3\r\no").as_bytes()).await.unwrap();
    stand_still(&fixture);
    expect(&mut client, &REFUSED.repeat(7)).await;
    expect(&mut client, "VALUE k 0 3\r\nnew\r\nEND\r\n").await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    client.write_all(b"ld\r\nset k 0 0 3\r\nold\r\n").await.unwrap();
    expect(&mut client, &REFUSED.repeat(2)).await;
    assert_eq!(fixture.node.proposed_count(), proposed_count);

    client.write_all(b"set k 0 0 5\r\nnewer\r\nget k\r\n").await.unwrap();
    expect(&mut client, "STORED\r\nVALUE k 0 5\r\nnewer\r\nEND\r\n").await;
}

/// Method: two clients connect before the standstill ends, and a third right after their replies.
#[tokio::test]
async fn a_client_that_connects_after_a_standstill_is_served_at_once() {
    let fixture = Fixture::new();
    let listener = Listener::bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let Address::Tcp(address) = *listener.address() else { panic!("not a TCP listener") };
    let server = Server(Arc::clone(&fixture.shared));
    let _serving = server.open(vec![listener], fixture.node.clone()).unwrap();
    fixture.settle().await;
    // The connect blocks, so that the acceptor does not run before the standstill.
    let send = || {
        let mut client = std::net::TcpStream::connect(address).unwrap();
        std::io::Write::write_all(&mut client, b"set k 0 0 1\r\n1\r\n").unwrap();
        client.set_nonblocking(true).unwrap();
        TcpStream::from_std(client).unwrap()
    };
    let mut old = [send(), send()];
    stand_still(&fixture);
    for client in &mut old {
        expect(client, REFUSED).await;
    }
    expect(&mut send(), "STORED\r\n").await;
}

/// Method: two reads that need the cluster wait through a standstill, and one client hangs up.
#[tokio::test(start_paused = true)]
async fn the_cluster_is_not_asked_for_a_client_that_has_given_up() {
    let fixture = Fixture::new();
    fixture.node.set_lease(false);
    let (mut gone, mut patient) = (fixture.connect(4096), fixture.connect(4096));
    fixture.settle().await;
    for client in [&mut gone, &mut patient] {
        client.write_all(b"get k\r\n").await.unwrap();
    }
    gone.shutdown().await.unwrap();
    stand_still(&fixture);
    expect(&mut gone, "SERVER_ERROR timed out, nothing was done\r\n").await;
    expect(&mut patient, "END\r\n").await;
    assert_eq!(fixture.node.barrier_count(), 1);
}

/// Method: a binary `set` waits through a standstill. The error has status 0x84, like all errors of
/// the cluster.
#[tokio::test(start_paused = true)]
async fn binary_writes_that_waited_are_refused() {
    let fixture = Fixture::new();
    let mut client = fixture.connect(4096);
    fixture.settle().await;
    let mut set = vec![0x80, 0x01, 0, 1, 8, 0, 0, 0, 0, 0, 0, 10];
    set.extend([0; 20]);
    set.extend(b"kv");
    client.write_all(&set).await.unwrap();
    stand_still(&fixture);
    let mut head = [0; 24];
    tokio::io::AsyncReadExt::read_exact(&mut client, &mut head).await.unwrap();
    assert_eq!(head[..2], [0x81, 0x01]);
    assert_eq!(head[6..8], [0, 0x84]);
    assert_eq!(fixture.node.proposed_count(), 0);
}

/// Method: one client is silent while the process stands still and for hours after it; another one
/// waits for the outcome of a write meanwhile.
#[tokio::test(start_paused = true)]
async fn whoever_sent_nothing_meanwhile_is_refused_nothing() {
    let fixture = Fixture::new();
    let (mut silent, mut waiting) = (fixture.connect(4096), fixture.connect(4096));
    fixture.node.hold();
    waiting.write_all(b"set w 0 0 1\r\n1\r\n").await.unwrap();
    fixture.until("the write is under way", |fixture| fixture.node.held_count() == 1).await;
    for _ in 0..2 {
        stand_still(&fixture);
        tokio::time::sleep(Duration::from_secs(7200)).await;
    }
    fixture.node.release_all();
    expect(&mut waiting, "STORED\r\n").await;
    for client in [&mut silent, &mut waiting] {
        client.write_all(b"set k 0 0 1\r\n1\r\n").await.unwrap();
        expect(client, "STORED\r\n").await;
    }
    // A drain still wakes the silent connection.
    fixture.shared.start_draining();
    assert_eq!(tokio::io::AsyncReadExt::read(&mut silent, &mut [0]).await.unwrap(), 0);
}

/// Ticks at the given times, which are ahead of the machine's clock as in [`stand_still`].
fn tick_at(fixture: &Fixture, times_ms: &[u64]) {
    times_ms.iter().for_each(|ms| fixture.shared.standstills.tick(u64::MAX / 2 + ms));
}

/// Connects over a socket in which `requests` are waiting. A pipe would not show a hang-up.
fn send_on_socket(fixture: &Fixture, requests: &str) -> UnixStream {
    let (client, mut server) = UnixStream::pair().unwrap();
    assert_eq!(nix::unistd::write(&client, requests.as_bytes()), Ok(requests.len()));
    let entry = Arc::new(SocketRecord::new(-1, Address::Unix("client".into()), None));
    let (node, context) = (fixture.node.clone(), IoThreadState::new(&fixture.shared, 0));
    tokio::spawn(async move { serve(&mut server, node, context, entry).await });
    client
}

/// Method: writes wait through a pause within the budget. The first client hangs up behind more
/// input than a connection reads at once. The last one closes its side long after the pause.
#[tokio::test]
async fn a_short_pause_refuses_only_the_writes_that_were_given_up() {
    let fixture = Fixture::new();
    let large = format!("set k 0 0 50000\r\n{}\r\n", "x".repeat(50_000));
    let mut gone = send_on_socket(&fixture, &format!("set k 0 0 3\r\nold\r\n{large}get k\r\n"));
    let mut loader = send_on_socket(&fixture, "set l 0 0 1 noreply\r\n1\r\nget l\r\n");
    let mut patient = send_on_socket(&fixture, "set p 0 0 1\r\n1\r\n");
    gone.shutdown().await.unwrap();
    loader.shutdown().await.unwrap();
    tick_at(&fixture, &[0, 500]);
    expect(&mut gone, &format!("{REFUSED}{REFUSED}END\r\n")).await;
    expect(&mut loader, "VALUE l 0 1\r\n1\r\nEND\r\n").await;
    expect(&mut patient, "STORED\r\n").await;

    tick_at(&fixture, &[700, 900]);
    let mut later = send_on_socket(&fixture, "set k 0 0 1\r\n1\r\n");
    later.shutdown().await.unwrap();
    expect(&mut later, "STORED\r\n").await;
}

/// Method: a write stands behind a request that the cluster answers only long after the pause.
#[tokio::test]
async fn a_write_behind_a_slow_request_is_given_up_too() {
    let fixture = Fixture::new();
    fixture.node.hold();
    let mut gone = send_on_socket(&fixture, "set a 0 0 1\r\n1\r\nmn\r\nset k 0 0 3\r\nold\r\n");
    fixture.until("the write is under way", |fixture| fixture.node.held_count() == 1).await;
    gone.shutdown().await.unwrap();
    tick_at(&fixture, &[0, 500, 700, 900]);
    fixture.node.release_all();
    expect(&mut gone, &format!("STORED\r\nMN\r\n{REFUSED}")).await;
}
