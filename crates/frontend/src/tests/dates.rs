//! Exptimes above 30 days are dates, which clients take from a wall clock. The story of each test:
//! all nodes began with clocks that were an hour off, and were corrected. Cluster time is still an
//! hour off.

use engine::UnixMillis;

use super::Fixture;
use crate::clock::wall_clock;

const HOUR_MS: u64 = 3_600_000;

/// Each request is sent after `ms k 1 E7`, with `DATE` set to 10 minutes ahead, and leaves an item
/// with that lifetime.
const REQUESTS: &[&str] = &[
    "set k 0 DATE 1\r\n2\r\n",
    "replace k 0 DATE 1\r\n2\r\n",
    "cas k 0 DATE 1 7\r\n2\r\n",
    "delete k\r\nadd k 0 DATE 1\r\n2\r\n",
    "touch k DATE\r\n",
    "gat DATE k\r\n",
    "gats DATE none k\r\n",
    "ms k 1 TDATE\r\n2\r\n",
    "delete k\r\nms k 1 MA NDATE\r\n2\r\n",
    "mg k TDATE\r\n",
    "delete k\r\nmg k NDATE\r\n",
    "ma k TDATE\r\n",
    "delete k\r\nma k NDATE\r\n",
    "md k I TDATE\r\n",
];

fn clocks() -> [(&'static str, UnixMillis); 2] {
    let UnixMillis(wall) = wall_clock();
    [("fast", UnixMillis(wall + HOUR_MS)), ("slow", UnixMillis(wall - HOUR_MS))]
}

async fn assert_ends_in_10_minutes(fixture: &Fixture, story: &str) {
    let shown = fixture.talk(1024, b"mg k t\r\n").await;
    let left_s = shown.split_whitespace().find_map(|word| word.strip_prefix('t')?.parse().ok());
    assert!(left_s.is_some_and(|left_s: u32| (570..=600).contains(&left_s)), "{story}: {shown}");
}

#[tokio::test]
async fn a_date_is_the_lifetime_that_is_left_by_the_clock_of_the_endpoint() {
    for (clock, now) in clocks() {
        for request in REQUESTS {
            let fixture = Fixture::new();
            fixture.node.set_now(now);
            fixture.talk(1024, b"ms k 1 E7\r\n1\r\n").await;
            let date = (wall_clock().0 / 1000 + 600).to_string();
            fixture.talk(1024, request.replace("DATE", &date).as_bytes()).await;
            assert_ends_in_10_minutes(&fixture, &format!("{clock}, {request}")).await;
        }
    }
}

#[tokio::test]
async fn binary_requests_have_dates_too() {
    const SET: u8 = 0x01;
    const INCREMENT: u8 = 0x05;
    const TOUCH: u8 = 0x1c;
    for (clock, now) in clocks() {
        for opcode in [SET, INCREMENT, TOUCH] {
            let fixture = Fixture::new();
            fixture.node.set_now(now);
            if opcode == TOUCH {
                fixture.talk(1024, b"set k 0 0 1\r\n1\r\n").await;
            }
            let date = u32::try_from(wall_clock().0 / 1000 + 600).unwrap().to_be_bytes();
            let extras = match opcode {
                SET => [&[0; 4], &date[..]].concat(),
                INCREMENT => [&[0; 16], &date[..]].concat(),
                _ => date.to_vec(),
            };
            let extras_len = u8::try_from(extras.len()).unwrap();
            let head = [0x80, opcode, 0, 1, extras_len, 0, 0, 0, 0, 0, 0, extras_len + 1];
            fixture.talk(1024, &[&head[..], &[0; 12], &extras, b"k"].concat()).await;
            assert_ends_in_10_minutes(&fixture, &format!("{clock}, {opcode:#x}")).await;
        }
    }
}

/// `add` with a date is how locks are taken: a lock that is gone at once has two holders.
#[tokio::test]
async fn a_lock_until_a_date_has_one_holder() {
    for (clock, now) in clocks() {
        let fixture = Fixture::new();
        fixture.node.set_now(now);
        let add = format!("add lock 0 {} 1\r\n1\r\n", wall_clock().0 / 1000 + 600);
        let replies = fixture.talk(1024, add.repeat(2).as_bytes()).await;
        assert_eq!(replies, "STORED\r\nNOT_STORED\r\n", "{clock}");
    }
}

#[tokio::test]
async fn a_date_that_has_passed_ends_an_item_at_once() {
    for (clock, now) in clocks() {
        let fixture = Fixture::new();
        fixture.node.set_now(now);
        let past = wall_clock().0 / 1000 - 60;
        let requests = format!(
            "set k 0 {past} 1\r\n1\r\nget k\r\nset k 0 0 1\r\n1\r\ntouch k {past}\r\nget k\r\n\
             set k 0 0 1\r\n1\r\nflush_all {past}\r\nget k\r\n"
        );
        let replies = fixture.talk(1024, requests.as_bytes()).await;
        let want = "STORED\r\nEND\r\nSTORED\r\nTOUCHED\r\nEND\r\nSTORED\r\nOK\r\nEND\r\n";
        assert_eq!(replies, want, "{clock}");
    }
}

#[tokio::test]
async fn a_flush_at_a_date_waits_until_then() {
    for (clock, now) in clocks() {
        let fixture = Fixture::new();
        fixture.node.set_now(now);
        let date = wall_clock().0 / 1000 + 600;
        let requests = format!("set k 0 0 1\r\n1\r\nflush_all {date}\r\ntouch k 0\r\n");
        let replies = fixture.talk(1024, requests.as_bytes()).await;
        assert_eq!(replies, "STORED\r\nOK\r\nTOUCHED\r\n", "{clock}");
        fixture.node.set_now(UnixMillis(now.0 + 500_000));
        assert_eq!(fixture.talk(1024, b"touch k 0\r\n").await, "TOUCHED\r\n", "{clock}");
        fixture.node.set_now(UnixMillis(now.0 + 601_000));
        assert_eq!(fixture.talk(1024, b"touch k 0\r\n").await, "NOT_FOUND\r\n", "{clock}");
    }
}

/// The wall clock, not cluster time, decides when a client is asked to renew an item early.
#[tokio::test]
async fn a_date_decides_who_renews_an_item() {
    for (clock, now) in clocks() {
        let fixture = Fixture::new();
        fixture.node.set_now(now);
        let wall_s = wall_clock().0 / 1000;
        let (sooner, later) = (wall_s + 300, wall_s + 900);
        let requests = format!("ms k 1 T600\r\n1\r\nmg k R{sooner}\r\nmg k R{later}\r\n");
        let replies = fixture.talk(1024, requests.as_bytes()).await;
        assert_eq!(replies, "HD\r\nHD\r\nHD W\r\n", "{clock}");
    }
}

/// A dump may be stored in another server, or here again.
#[tokio::test]
async fn a_dump_shows_the_date_that_was_asked_for() {
    for (clock, now) in clocks() {
        let fixture = Fixture::new();
        fixture.node.set_now(now);
        let date = wall_clock().0 / 1000 + 600;
        fixture.talk(1024, format!("set k 0 {date} 1\r\n1\r\n").as_bytes()).await;
        let dump = fixture.talk(1024, b"lru_crawler metadump all\r\n").await;
        let shown = dump.split(' ').find_map(|word| word.strip_prefix("exp="));
        let shown = shown.and_then(|shown| shown.parse::<u64>().ok());
        assert!(shown.is_some_and(|shown| shown.abs_diff(date) <= 30), "{clock}: {date}, {dump}");
    }
}
