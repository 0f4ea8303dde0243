//! Reads that go through the log, between the writes of their connection.

use engine::Unavailable;
use protocol::RespVersion;

use super::*;

/// A node that logs reads and holds its proposals, with a small item and one that a first logged
/// read skips.
async fn holding() -> Fixture {
    let fixture = Fixture::new();
    let items = format!("set k 0 0 1\r\n1\r\nset big 0 0 20000\r\n{}\r\n", "x".repeat(20_000));
    fixture.talk(WIDE, items.as_bytes()).await;
    fixture.node.log_reads();
    fixture.node.hold();
    fixture
}

/// Sends `requests`, and checks how many commands are then in flight.
async fn send(fixture: &Fixture, client: &mut DuplexStream, requests: &str, in_flight: usize) {
    client.write_all(requests.as_bytes()).await.unwrap();
    fixture.settle().await;
    assert_eq!(fixture.node.held_count(), in_flight, "after {requests:.60}");
}

#[tokio::test(start_paused = true)]
async fn a_waiting_read_goes_with_the_next_write() {
    let fixture = holding().await;
    let client = &mut fixture.connect(WIDE);
    send(&fixture, client, "incr k 1\r\nget k\r\n", 1).await;
    send(&fixture, client, "mg k v\r\n", 1).await;
    send(&fixture, client, "incr k 1\r\n", 4).await;
    fixture.node.release_all();
    expect(client, "2\r\nVALUE k 0 1\r\n2\r\nEND\r\nVA 1\r\n2\r\n3\r\n").await;
}

#[tokio::test(start_paused = true)]
async fn a_few_reads_go_with_the_write_before_them_but_no_multi_get_does() {
    let many = "mg k\r\n".repeat(100) + "incr k 1\r\n";
    for (reads, count) in
        [("mg k\r\nmg j\r\nmn\r\n", 3), ("get k j\r\nincr k 1\r\n", 1), (&many, 1)]
    {
        let fixture = holding().await;
        fixture.node.set_lease(false);
        send(&fixture, &mut fixture.connect(WIDE), &format!("incr k 1\r\n{reads}"), count).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_that_has_waited_long_gets_no_new_budget() {
    let fixture = holding().await;
    let client = &mut fixture.connect(WIDE);
    send(&fixture, client, "incr k 1\r\nget k\r\n", 1).await;
    tokio::time::advance(Duration::from_secs(1)).await;
    send(&fixture, client, "incr k 1\r\n", 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_skipped_read_is_repeated_before_a_partial_request_and_the_end_of_the_input() {
    let fixture = holding().await;
    let client = &mut fixture.connect(WIDE);
    send(&fixture, client, "incr k 1\r\nmg big s\r\nmd big\r\nma k v\r\nms a 900\r\n", 4).await;
    client.shutdown().await.unwrap();
    fixture.settle().await;
    fixture.node.release_all();
    expect(client, "2\r\nHD s20000\r\nHD\r\nVA 1\r\n3\r\n").await;
}

#[tokio::test(start_paused = true)]
async fn a_refused_read_is_repeated_only_if_no_later_write_may_have_run() {
    use Unavailable::{NoSpace, OutcomeUnknown, Timeout};
    let error = |why: Unavailable| format!("SERVER_ERROR {why}\r\n");
    let cases = [
        (&[NoSpace, NoSpace][..], "VA 1\r\n2\r\n3\r\n".to_owned()),
        (&[NoSpace], error(NoSpace) + "3\r\n"),
        (&[NoSpace, OutcomeUnknown], error(NoSpace) + &error(OutcomeUnknown)),
        (&[OutcomeUnknown, OutcomeUnknown], error(Timeout) + &error(OutcomeUnknown)),
    ];
    for (failures, replies) in cases {
        let fixture = holding().await;
        let client = &mut fixture.connect(WIDE);
        send(&fixture, client, "incr k 1\r\nmg k v\r\nincr k 1\r\n", 3).await;
        fixture.node.release(1);
        failures.iter().for_each(|why| fixture.node.fail_next(*why));
        fixture.node.release_all();
        expect(client, &format!("2\r\n{replies}")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn reads_that_are_always_skipped_waste_few_commands() {
    let fixture = Fixture::new();
    fixture.node.log_reads();
    let item = format!("ms huge 300000\r\n{}\r\n", "x".repeat(300_000));
    let replies =
        fixture.talk(WIDE, (item + &"mg huge\r\nms a 0\r\n\r\n".repeat(1000)).as_bytes()).await;
    assert_eq!(replies, "HD\r\n".repeat(2001));
    // 500 are wasted while the window closes, and 100 to probe it. Unbounded, they would be 250,000.
    assert!(fixture.node.proposed_count() < 1700, "{}", fixture.node.proposed_count());
}

/// Method: seeded pipelines go to a node that logs reads, and to one that does not.
#[tokio::test(start_paused = true)]
async fn replies_and_statistics_are_those_of_the_usual_path() {
    let big = "x".repeat(20_000);
    let text = format!(
        "get a|get b|get a b|mg a v f t s k|mg b q v O1|mg YQ== b k v|mg a h u|mg b u s|md a I|\
         delete b noreply|incr a 1|set a 3 50 1\r\n7|set b 0 0 20000\r\n{big}|touch a 9|gat 5 a|mn|\
         add a 0 -1 0\r\n|ms a 1 T7\r\n1|nonsense"
    );
    let redis = format!(
        "GET a|GET h|HGETALL h|HGETALL a|HMGET h f g|HLEN h|EXISTS a|EXISTS a h|TTL a|PTTL h|TYPE h|\
         SET a 1 PX 1500|INCR a|HSET h f 1|HSET h g {big}|DEL h|DEL a h|EXPIRE h 9|SELECT 1|SELECT 0|\
         MULTI\r\nGET a\r\nINCR a\r\nEXEC|HGET h|GETDEL a|PING"
    );
    for (resp, requests) in [(None, text), (Some(RespVersion::default()), redis)] {
        let (requests, mut logged_count) = (requests.split('|').collect::<Vec<_>>(), 0);
        for seed in 0..60_usize {
            let next = |it: &usize| Some((it * 1_103_515_245 + 12_345) % (1 << 31));
            let draws = std::iter::successors(next(&seed), next).take(120);
            let lines = draws.flat_map(|it| [requests[(it >> 16) % requests.len()], "\r\n"]);
            let (input, [usual, logging]) =
                (lines.collect::<String>(), [(); 2].map(|()| Fixture::new()));
            logging.node.log_reads();
            let run = async |fixture: &Fixture| {
                fixture.node.set_lease(false);
                let client = fixture.connect_as(ClientState { resp, ..Default::default() }, WIDE);
                let replies = exchange(client, input.as_bytes()).await.replace(&big, "big");
                let stats = fixture.talk(WIDE, b"stats\r\n").await;
                let counts =
                    |it: &&str| ["cmd_", "_hits", "_misses"].iter().any(|of| it.contains(of));
                replies + &stats.lines().filter(counts).collect::<String>()
            };
            assert_eq!(run(&logging).await, run(&usual).await, "seed {seed}");
            logged_count += logging.node.proposed_count() - usual.node.proposed_count();
        }
        assert!(500 < logged_count, "{logged_count}");
    }
}

const WIDE: usize = 1 << 20;
