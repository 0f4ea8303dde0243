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

#[tokio::test(start_paused = true)]
async fn late_polls_do_not_replace_an_open_stream_for_writes() {
    let mut script = Script::agent();
    let streams = script.streams.clone();
    for delay in [1500, 5000] {
        script.set_state(1, Node::Slow(ms(delay)));
        script.pass(ms(20_000)).await;
        assert_eq!(script.streams, streams, "polls take {delay} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn polls_keep_their_connections_while_the_overload_grows() {
    let mut script = Script::agent();
    script.connections.clear();
    for delay in [400, 3000] {
        [1, 2, 3].into_iter().for_each(|id| script.set_state(id, Node::Slow(ms(delay))));
        script.pass(ms(12_000)).await;
    }
    assert_eq!(script.connections, []);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_as_slow_as_the_nodes_causes_no_polls() {
    let mut script = Script::agent();
    [1, 2, 3].into_iter().for_each(|id| script.set_state(id, Node::Slow(ms(400))));
    script.pass(ms(6000)).await;
    script.polls.clear();
    let _set = script.set();
    for (time, polls) in [(850, 0), (100, 3)] {
        script.pass(ms(time)).await;
        assert_eq!(script.polls.len(), polls);
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_leader_gets_fewer_reports() {
    for (delay, want) in [(40, 19..=21), (400, 4..=5)] {
        let mut script = Script::agent();
        script.set_state(1, Node::Slow(ms(delay)));
        script.polls.clear();
        for number in 0..20 {
            script.tell(Event::Report(number.to_string()));
            script.pass(ms(1000)).await;
        }
        let polls = script.polls.iter().filter(|it| it.1 == 1).count();
        assert!(want.contains(&polls), "{polls} polls of {delay} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_stream_for_reads_outlasts_a_late_reply() {
    let mut script = Script::agent();
    let _get = script.get();
    script.pass(ms(3000)).await;
    std::mem::take(&mut script.asked).iter().for_each(|it| script.find(it.0, true));
    script.connections.clear();
    let _get = script.get();
    assert_eq!((script.connections.len(), script.asked.len()), (0, 1));
}
