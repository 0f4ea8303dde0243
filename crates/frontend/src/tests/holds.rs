//! Locks that last as long as their connection.

use engine::{Backend as _, Unavailable, UnixMillis};

use super::*;

const LOCK: &[u8] = b"ms lock 2 ME T30 Lhold\r\nme\r\n";

impl Fixture {
    async fn locked(&self) -> DuplexStream {
        let mut client = self.connect(1024);
        client.write_all(LOCK).await.unwrap();
        expect(&mut client, "HD L\r\n").await;
        client
    }

    /// Advances the clock of the connections together with that of the cluster.
    async fn pass_seconds(&self, seconds: u64) {
        for _ in 0..seconds {
            let now = self.node.read_now().unwrap();
            self.node.set_now(UnixMillis(now.0 + 1000));
            tokio::time::advance(Duration::from_secs(1)).await;
            self.settle().await;
        }
    }

    async fn lock(&self) -> String {
        self.settle().await;
        self.talk(1024, b"mg lock t v\r\n").await.replace("\r\n", " ")
    }
}

#[tokio::test(start_paused = true)]
async fn a_lock_lasts_until_its_client_closes_or_quits() {
    for goodbye in ["", "quit\r\n"] {
        let fixture = Fixture::new();
        let mut client = fixture.locked().await;
        let cas = fixture.talk(1024, b"mg lock c\r\n").await;
        fixture.pass_seconds(60).await;
        assert_eq!(fixture.talk(1024, b"ms lock 3 ME T30 Lhold\r\nyou\r\n").await, "NS\r\n");
        assert_eq!(fixture.lock().await, "VA 2 t10 me ");
        assert_eq!(fixture.talk(1024, b"mg lock c\r\n").await, cas);
        client.write_all(goodbye.as_bytes()).await.unwrap();
        let _open = (!goodbye.is_empty()).then_some(client);
        assert_eq!(fixture.lock().await, "EN ", "after {goodbye:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_page_that_unlocks_or_is_refused_costs_no_further_entry() {
    let fixture = Fixture::new();
    let mut first = fixture.locked().await;
    assert_eq!(fixture.talk(1024, LOCK).await, "NS\r\n");
    first.write_all(b"md lock q\r\n").await.unwrap();
    drop(first);
    fixture.pass_seconds(5).await;
    assert_eq!(fixture.node.proposed_count(), 3);
}

#[tokio::test(start_paused = true)]
async fn the_lock_of_another_client_is_neither_renewed_nor_released() {
    for seconds in [0, 5] {
        let fixture = Fixture::new();
        let client = fixture.locked().await;
        fixture.talk(1024, b"ms lock 3 T7\r\nyou\r\n").await;
        fixture.pass_seconds(seconds).await;
        drop(client);
        assert_eq!(fixture.lock().await, format!("VA 3 t{} you ", 7 - seconds));
    }
}

#[tokio::test(start_paused = true)]
async fn renewals_outlast_a_short_outage_and_never_create_a_lock() {
    for (outage, lock) in [(7, "VA 2 "), (11, "EN ")] {
        let fixture = Fixture::new();
        let _client = fixture.locked().await;
        fixture.node.set_unavailable(Some(Unavailable::NoQuorum));
        let began = fixture.node.read_now();
        for _ in 0..outage {
            tokio::time::advance(Duration::from_secs(1)).await;
            fixture.settle().await;
        }
        fixture.node.set_unavailable(None);
        fixture.node.set_now(UnixMillis(began.unwrap().0 + 1000 * outage));
        fixture.pass_seconds(20).await;
        assert!(fixture.lock().await.starts_with(lock), "after {outage} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lock_ends_after_ten_minutes() {
    let fixture = Fixture::new();
    let _client = fixture.locked().await;
    fixture.pass_seconds(600).await;
    assert!(fixture.lock().await.starts_with("VA"));
    fixture.pass_seconds(11).await;
    assert_eq!(fixture.lock().await, "EN ");
}

#[tokio::test(start_paused = true)]
async fn the_release_waits_for_the_save_of_a_client_that_has_gone() {
    let fixture = Fixture::new();
    let mut client = fixture.locked().await;
    fixture.node.hold();
    // The reply to `mn` finds the pipe broken.
    client.write_all(b"mn\r\nms session 1\r\n1\r\n").await.unwrap();
    drop(client);
    fixture.settle().await;
    assert_eq!(fixture.node.held_count(), 1);
    fixture.node.release_all();
    assert_eq!(fixture.lock().await, "EN ");
}

#[tokio::test(start_paused = true)]
async fn a_drain_or_a_hand_over_leaves_the_lock_for_its_own_lifetime() {
    for is_movable in [false, true] {
        let fixture = Fixture::new();
        let context = IoThreadState { is_movable, ..IoThreadState::new(&fixture.shared, 0) };
        let (mut client, serving) = fixture.connect_in(context, 1024);
        client.write_all(LOCK).await.unwrap();
        expect(&mut client, "HD L\r\n").await;
        fixture.shared.successor.set(tokio::sync::mpsc::unbounded_channel().0).unwrap();
        fixture.shared.start_draining();
        assert_eq!(serving.await.unwrap().is_some(), is_movable);
        let next = Fixture { node: fixture.node.clone(), ..Fixture::new() };
        assert_eq!(next.lock().await, "VA 2 t30 me ");
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_beyond_the_limits_or_with_another_hint_is_an_ordinary_one() {
    let fixture = Fixture::new();
    let locks = (0..9).map(|number| format!("ms lock{number} 1 ME T30 Lhold\r\nx\r\n"));
    let replies = fixture.talk(1024, locks.collect::<String>().as_bytes()).await;
    assert_eq!(replies, "HD L\r\n".repeat(8) + "HD\r\n");
    assert_eq!(fixture.talk(1024, b"mg lock7\r\nmg lock8 t\r\n").await, "EN\r\nHD t30\r\n");
    for (flags, len) in [("ME Lhold", 251), ("Lhold", 1), ("ME Lpath", 1)] {
        let store = format!("md lock q\r\nms lock {len} T30 {flags}\r\n{}\r\n", "x".repeat(len));
        assert!(fixture.talk(1024, store.as_bytes()).await.ends_with("HD\r\n"), "{flags}");
        assert_eq!(fixture.talk(1024, b"mg lock t\r\n").await, "HD t30\r\n", "{flags}");
    }
}
