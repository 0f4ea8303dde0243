//! A node that is busy with the handshakes of a fleet gets no needless ones.

use super::*;

impl Script {
    /// Kills n1, and lets the agent find out that n2 leads.
    async fn fail_over(&mut self) {
        (self.status.term, self.status.leader) = (2, 2);
        self.set_state(1, Node::Killed);
        self.tell(Event::Doubt);
        self.pass(ms(10)).await;
    }

    fn nodes_with_streams(&self) -> Vec<ReplicaId> {
        self.streams.iter().map(|it| it.1).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_poll_keeps_its_connection() {
    let mut script = Script::agent();
    script.set_state(3, Node::Slow(ms(1500)));
    script.connections.clear();
    let _set = script.set();
    for (time, is_silent) in [(500, true), (1200, false)] {
        script.pass(ms(time)).await;
        assert_eq!(!script.health.borrow().silent.is_empty(), is_silent);
    }
    assert_eq!(script.connections, []);
}

#[tokio::test(start_paused = true)]
async fn a_busy_new_leader_is_awaited_and_a_follower_serves_reads() {
    let mut script = Script::agent();
    script.set_state(2, Node::Slow(ms(3000)));
    script.fail_over().await;
    let _requests = (script.set(), script.get());
    script.pass(ms(500)).await;
    script.find(script.asked[0].0, true);
    script.pass(ms(2400)).await;
    assert_eq!(script.nodes_with_streams(), [2, 3], "one for writes, and one for reads");
    assert_eq!((&script.opened_for_reads[..], script.sent.len()), (&[3][..], 0));
    let _set = script.set();
    script.pass(ms(200)).await;
    assert_eq!(script.batch().at, 2);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_that_was_out_of_reach_before_is_not_awaited() {
    let mut script = Script::agent();
    script.set_state(2, Node::Dropped);
    script.pass(ms(10_000)).await;
    script.fail_over().await;
    let _set = script.set();
    assert_eq!(script.batch().at, 3);
}

#[tokio::test(start_paused = true)]
async fn a_stuck_stream_starts_over_when_a_later_connection_succeeds() {
    let mut script = Script::agent();
    [1, 2, 3].into_iter().for_each(|id| script.set_state(id, Node::Dropped));
    let _get = script.get();
    script.pass(ms(2000)).await;
    [1, 2, 3].into_iter().for_each(|id| script.set_state(id, Node::Up));
    let _get = script.get();
    script.pass(ms(1000)).await;
    assert_eq!(script.asked[0].1, 1);
}

#[tokio::test(start_paused = true)]
async fn a_dead_follower_is_not_polled_for_each_slow_request() {
    let mut script = Script::agent();
    script.set_state(3, Node::Killed);
    script.polls.clear();
    let _set = script.set();
    script.pass(ms(1900)).await;
    assert_eq!(script.polls.iter().filter(|it| it.1 == 3).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_elected_again_serves_reads() {
    let mut script = Script::agent();
    script.status.term = 2;
    script.tell(Event::Doubt);
    script.pass(ms(10)).await;
    let _get = script.get();
    assert_eq!(script.opened_for_reads, [1]);
}
