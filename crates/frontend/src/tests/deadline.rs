//! The operation budget counts from a request's arrival. All times are simulated.

use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, sleep};

use super::{Fixture, expect};

const FAILED: &str = "SERVER_ERROR no quorum\r\n";
const SET: &str = "set k 0 0 1\r\n1\r\n";

fn partitioned() -> Fixture {
    let fixture = Fixture::new();
    fixture.node.set_lease(false);
    fixture.node.time_out_barriers();
    fixture
}

/// Method: the longer pipeline does not fit into the input buffer.
#[tokio::test(start_paused = true)]
async fn the_backlog_behind_a_timeout_fails_with_it_and_never_runs() {
    for count in [1, 2_000] {
        let fixture = partitioned();
        let (mut client, begun) = (fixture.connect(1 << 20), Instant::now());
        let requests = format!("get k\r\n{SET}gat 9 a b\r\nmg k T9\r\ndelete k\r\n");
        client.write_all(requests.repeat(count).as_bytes()).await.unwrap();
        expect(&mut client, &FAILED.repeat(5 * count)).await;
        assert_eq!((begun.elapsed().as_secs(), fixture.node.proposed_count()), (2, 0));
        client.write_all(SET.as_bytes()).await.unwrap();
        expect(&mut client, "STORED\r\n").await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_request_has_a_budget_from_its_own_arrival() {
    let fixture = partitioned();
    let (mut client, begun) = (fixture.connect(4096), Instant::now());
    client.write_all(b"get k\r\n").await.unwrap();
    sleep(Duration::from_secs(1)).await;
    client.write_all(format!("get k\r\n{SET}").as_bytes()).await.unwrap();
    expect(&mut client, FAILED).await;
    assert_eq!(begun.elapsed().as_secs(), 2);
    client.write_all(SET.as_bytes()).await.unwrap();
    expect(&mut client, &format!("{FAILED}{FAILED}STORED\r\n")).await;
    assert_eq!((begun.elapsed().as_secs(), fixture.node.proposed_count()), (3, 1));
}

#[tokio::test(start_paused = true)]
async fn a_pipeline_that_makes_progress_may_take_many_budgets() {
    let fixture = Fixture::new();
    fixture.node.hold();
    let mut client = fixture.connect(4096);
    client.write_all(format!("{SET}get none\r\n").repeat(20).as_bytes()).await.unwrap();
    for _ in 0..20 {
        sleep(Duration::from_secs(1)).await;
        assert_eq!(fixture.node.release(1), 1);
        expect(&mut client, "STORED\r\nEND\r\n").await;
    }
}
