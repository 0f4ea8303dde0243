//! Connections that never pause reach a point at which the next process can take them.

use protocol::RespVersion;

use super::*;

/// Method: the handover begins after `begun`. The client then sends `rest` and, in the same packet,
/// `begun` again, which must be left in the socket.
#[tokio::test(start_paused = true)]
async fn a_busy_connection_is_handed_over_after_its_request_or_transaction() {
    let cases = [
        ("INCR k\r\nGET k\r\nINCR k\r\nINC", "R k\r\n", ":1\r\n$1\r\n1\r\n:2\r\n:3\r\n"),
        ("MULTI\r\n", "INCR k\r\nEXEC\r\n", "+OK\r\n+QUEUED\r\n*1\r\n:1\r\n"),
    ];
    for (begun, rest, replies) in cases {
        let fixture = Fixture::new();
        fixture.node.log_reads();
        fixture.node.hold();
        let context = IoThreadState {
            client: ClientState { resp: Some(RespVersion::default()), ..Default::default() },
            is_movable: true,
            ..IoThreadState::new(&fixture.shared, 0)
        };
        let (mut client, serving) = fixture.connect_in(context, 1024);
        client.write_all(begun.as_bytes()).await.unwrap();
        fixture.settle().await;
        fixture.shared.successor.set(tokio::sync::mpsc::unbounded_channel().0).unwrap();
        fixture.shared.start_draining();
        fixture.settle().await;
        client.write_all([rest, begun].concat().as_bytes()).await.unwrap();
        fixture.node.release_all();

        let mut server = serving.await.unwrap().unwrap_or_else(|| panic!("closed after {begun:?}"));
        expect(&mut client, replies).await;
        expect(&mut server, begun).await;
    }
}
