//! A scripted server answers: right, wrong by one byte, too much, not at all.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::thread::JoinHandle;

use super::*;
use crate::{Dialect, Shape};

const COUNT: usize = 100;

/// Items of which the server has the first version.
fn items() -> Items {
    let shape = Shape { count: COUNT, value_len: 12..=40, ttl: 0 };
    let mut items = Items::new(shape, Dialect::Text);
    for index in 0..COUNT {
        let version = items.next_version(index);
        items.acknowledge(index, version);
    }
    items
}

fn right_reply(items: &Items, index: usize) -> Vec<u8> {
    let len = items.value_len(index);
    let mut reply = format!("VALUE load:{index:09} {index} {len}\r\n").into_bytes();
    items.append_value(index, 1, &mut reply);
    [&reply, &b"\r\nEND\r\n"[..]].concat()
}

/// Answers every `get` with what `reply` makes of the right bytes, until the peer hangs up.
fn server(
    reply: impl Fn(usize, Vec<u8>) -> Vec<u8> + Send + 'static,
) -> (SocketAddr, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let serve = move || {
        let items = items();
        let (stream, _) = listener.accept().unwrap();
        let mut output = stream.try_clone().unwrap();
        for (count, line) in BufReader::new(stream).lines().enumerate() {
            let Ok(line) = line else { return };
            let index = line.rsplit(':').next().unwrap().parse().unwrap();
            let reply = reply(count, right_reply(&items, index));
            if reply.is_empty() || output.write_all(&reply).is_err() {
                return;
            }
        }
    };
    (address, std::thread::spawn(serve))
}

fn run(
    work: Work,
    reply: impl Fn(usize, Vec<u8>) -> Vec<u8> + Send + 'static,
) -> anyhow::Result<Tally> {
    let (address, serving) = server(reply);
    let seen = {
        let mut load = Load::connect(&[address], work)?;
        load.run(&mut items(), Duration::from_millis(20), &mut |_| Ok(()))
    };
    serving.join().unwrap();
    seen
}

fn strict() -> Work {
    Work::only(Operation::Get, 1, 4)
}

#[test]
fn right_replies_are_counted() {
    let seen = run(strict(), |_, right| right).unwrap();
    let hits = seen.counts.hits;
    assert!(0 < hits && hits.is_multiple_of(4), "{:?}", seen.counts);
    assert_eq!((seen.latency_ns().len(), seen.replies()), (hits, hits));
    assert!(Duration::from_millis(20) <= seen.elapsed && Duration::ZERO < seen.gap);
}

/// Every byte of a reply matters: each is wrong once, in the second reply of several.
#[test]
fn every_wrong_byte_ends_a_strict_run() {
    for at in 0..right_reply(&items(), 0).len() {
        let error = run(strict(), move |count, mut right| {
            if count == 1 {
                let len = right.len();
                right[at % len] ^= 1;
            }
            right
        });
        let error = error.expect_err("a wrong byte").to_string();
        assert!(error.contains("127.0.0.1:"), "byte {at}: {error}");
    }
}

#[test]
fn a_strict_run_ends_with_the_cause_and_another_one_counts() {
    type Reply = fn(usize, Vec<u8>) -> Vec<u8>;
    type Count = fn(&Tally) -> u64;
    let cases: &[(&str, Reply, &str, Count)] = &[
        ("miss", |_, _| b"END\r\n".to_vec(), "item is lost", |seen| seen.counts.lost),
        (
            "error",
            |_, _| b"SERVER_ERROR no quorum\r\n".to_vec(),
            "SERVER_ERROR no quorum",
            |seen| seen.counts.errors,
        ),
        ("stray byte", |_, right| [&right[..], b"\n"].concat(), "wrong", |seen| seen.counts.errors),
        ("hang-up", |_, _| Vec::new(), "closed the connection", |seen| seen.counts.errors),
    ];
    for (name, reply, want, count) in cases {
        let error = format!("{:#}", run(strict(), *reply).expect_err(name));
        // A hang-up with unread requests is a reset on some kernels.
        let reset = *name == "hang-up" && error.contains("reset");
        assert!(error.contains(want) || reset, "case: {name}: {error}");
        let seen = run(Work { is_strict: false, ..strict() }, *reply).unwrap();
        assert!(0 < count(&seen), "case: {name}: {:?}", seen.counts);
    }
}

/// Method: one reply takes 15 ms. The requests that were due meanwhile have waited, too.
#[test]
fn at_a_fixed_rate_a_pause_counts_for_all_that_were_due() {
    let work = Work { depth: 1, rate: Some(1000.0), ..strict() };
    let seen = run(work, |count, right| {
        if count == 2 {
            std::thread::sleep(Duration::from_millis(15));
        }
        right
    });
    let seen = seen.unwrap();
    assert_eq!(seen.replies(), 20);
    let late = seen.latency_ns().count_between(5_000_000, u64::MAX);
    assert!(8 <= late, "{late} of 20 replies were late");
}

/// After concurrent sets of one key, a get could find either value.
#[test]
fn connections_share_no_key_of_a_set() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    for is_skewed in [false, true] {
        let work = Work { is_skewed, ..Work::only(Operation::Set, 3, 500) };
        for number in 0..work.connections {
            let mut connection = Connection::open(address, number).unwrap();
            connection.ask(&mut items(), &work, Instant::now()).unwrap();
            assert_eq!(connection.waiting(), 500);
            assert!(connection.asked().all(|index| index % 3 == number && index < COUNT));
        }
    }
}
