//! Finding the leader, reaching it through a follower, and the traffic during an outage.

use engine::Holder;

use super::*;

impl Script {
    fn make_shard(&mut self) {
        self.sought.lock().holder = Some(Holder { id: CLUSTER, peers: Vec::new(), leaves: false });
        self.tell(Event::Doubt);
    }

    /// Lets `clients` begin a read and a write every 100 ms.
    async fn load(&mut self, clients: usize, time: Duration) {
        for _ in 0..time.as_millis() / 100 {
            let _requests: Vec<_> = (0..clients).map(|_| (self.set(), self.get())).collect();
            self.pass(ms(100)).await;
        }
    }

    fn outage(&self) -> Option<Unavailable> {
        self.health.borrow().outage().map(|(why, _)| why)
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_reaches_the_next_leader_without_a_detour() {
    let mut script = Script::agent();
    let (_set, _) = (script.set(), script.batch());
    script.connections.clear();
    script.set_state(1, Node::Killed);
    script.pass(ms(80)).await;
    assert_eq!(script.outage(), Some(Unavailable::LeaderUnreachable));
    (script.status.term, script.status.leader) = (2, 3);
    script.pass(ms(40)).await;
    assert_eq!((script.batch().at, script.outage(), script.streams.len()), (3, None, 1));
}

#[tokio::test(start_paused = true)]
async fn traffic_without_a_quorum_depends_neither_on_clients_nor_on_sharding() {
    for (clients, is_shard) in [(0, false), (8, false), (64, false), (0, true), (8, true)] {
        let mut script = Script::agent();
        if is_shard {
            script.make_shard();
        }
        (script.status.leader, script.status.lacks_quorum) = (0, true);
        [1, 2].into_iter().for_each(|id| script.set_state(id, Node::Killed));
        script.load(clients, ms(4000)).await;
        script.connections.clear();
        script.load(clients, ms(8000)).await;
        assert_eq!(script.connections.len(), 20, "{clients} clients, sharded: {is_shard}");
        assert_eq!(script.outage(), Some(Unavailable::NoQuorum));

        script.status =
            pb::StatusReply { term: 2, leader: 3, lacks_quorum: false, ..script.status };
        script.pass(PAUSE_MAX).await;
        assert!(script.streams.iter().any(|it| it.1 == 3) && script.outage().is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn an_overloaded_cluster_is_asked_less_and_keeps_its_connections() {
    let mut script = Script::agent();
    [1, 2, 3].into_iter().for_each(|id| script.set_state(id, Node::Slow(ms(700))));
    let mut page_views = async |count| {
        (script.polls, script.connections) = Default::default();
        for _ in 0..count {
            let _requests = (script.set(), script.get());
            script.pass(ms(700)).await;
            script.batches().iter().for_each(|batch| script.apply(batch));
            std::mem::take(&mut script.asked).iter().for_each(|it| script.find(it.0, true));
        }
        (script.polls.len(), script.connections.len(), script.outage())
    };
    page_views(5).await;
    let (polls, connections, outage) = page_views(20).await;
    assert!(polls <= 3 * 11, "{polls} polls in 14 s");
    assert_eq!((connections, outage), (0, None));
}

#[tokio::test(start_paused = true)]
async fn polls_that_outlast_the_budget_keep_their_connections() {
    let mut script = Script::agent();
    [1, 2, 3].into_iter().for_each(|id| script.set_state(id, Node::Slow(ms(4000))));
    script.pass(ms(20_000)).await;
    script.connections.clear();
    script.pass(ms(20_000)).await;
    assert_eq!((script.connections.len(), script.outage()), (0, None));
}

#[tokio::test(start_paused = true)]
async fn an_overloaded_single_node_is_waited_for() {
    let mut script = Script::idle_agent();
    script.status.members.retain(|member| member.id == 2);
    script.status.leader = 2;
    script.set_state(2, Node::Slow(ms(4000)));
    script.pass(ms(20_000)).await;
    assert_eq!(script.view.borrow().leader, 2);
}

#[tokio::test(start_paused = true)]
async fn an_agent_whose_polls_all_hung_is_soon_served_again() {
    for (leader, outage_ms) in (1..=3).cycle().zip((20_000..27_000).step_by(100)) {
        let mut script = Script::agent();
        [1, 2, 3].into_iter().for_each(|id| script.set_state(id, Node::Killed));
        [1, 2, 3].into_iter().for_each(|id| script.set_state(id, Node::Dropped));
        script.load(1, ms(outage_ms)).await;
        (script.status.term, script.status.leader) = (2, leader);
        [1, 2, 3].into_iter().for_each(|id| script.set_state(id, Node::Up));
        script.load(1, Timing::default().budget + PAUSE_MAX).await;
        let is_served = !script.sent.is_empty() && !script.asked.is_empty();
        assert!(is_served, "leader {leader}, after {outage_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn probes_wait_until_an_overloaded_cluster_has_recovered() {
    let mut script = Script::agent();
    for (state, seconds, probes) in [(Node::Slow(ms(700)), 90, 0), (Node::Up, 10, 3)] {
        [1, 2, 3].into_iter().for_each(|id| script.set_state(id, state));
        script.pass(Duration::from_secs(seconds)).await;
        assert_eq!(script.probes, probes, "{state:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unfinished_probe_repeats_the_last_result() {
    let (mut script, slow) = (Script::agent(), Node::Slow(ms(700)));
    let steps = [(slow, &[1, 2, 3][..]), (Node::Dropped, &[1, 3]), (slow, &[1, 3])];
    for (state, want) in steps {
        script.set_state(2, state);
        let probe = pb::Probe { number: 1, voters: script.status.members.clone() };
        script.reply(script.streams[0].0, Reply::Probe(probe));
        let Some((.., Request::Probed(probed))) = script.sent.pop() else { panic!("no report") };
        assert_eq!(probed.reaches, want, "{state:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_waits_through_an_outage_needs_one_timer() {
    let mut script = Script::agent();
    [1, 2, 3].into_iter().for_each(|id| script.set_state(id, Node::Killed));
    script.pass(ms(4000)).await;
    (script.wake_ups, script.polls) = Default::default();
    let mut set = script.set();
    script.pass(ms(1999)).await;
    assert!((&mut set).now_or_never().is_none());
    script.pass(ms(1)).await;
    assert_eq!(set.now_or_never(), Some(Err(Unavailable::Timeout)));
    assert!(script.wake_ups <= script.polls.len() + 1, "{} wake-ups", script.wake_ups);
}

#[tokio::test(start_paused = true)]
async fn each_address_of_a_lost_shard_is_called_while_an_empty_node_listens() {
    let (mut script, listening) = (Script::agent(), Timing::default().listening());
    script.make_shard();
    script.pass(ms(1000)).await;
    let lost_at = script.now;
    [1, 2, 3].into_iter().for_each(|id| script.set_state(id, Node::Killed));
    script.pass(ms(60_000)).await;
    for id in [1, 2, 3] {
        let polls = script.polls.iter().filter(|it| it.1 == id && lost_at <= it.0);
        let times: Vec<_> = [lost_at].into_iter().chain(polls.map(|it| it.0)).collect();
        let longest = times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap();
        assert!(longest < listening && script.now - times[times.len() - 1] < listening);
    }
}

#[tokio::test(start_paused = true)]
async fn an_agent_that_misses_the_leader_writes_through_a_follower() {
    let mut script = Script::agent();
    script.set_state(1, Node::Dropped);
    let (set, lost) = (script.set(), script.batch());
    script.pass(ms(800)).await;
    let relayed = script.batch();
    assert_eq!((relayed.at, &relayed.body, script.outage()), (2, &lost.body, None));
    script.apply(&relayed);
    assert_eq!(set.now_or_never(), Some(STORED));
    let silent = |script: &Script| script.health.borrow().silent.first().map(|it| it.0.clone());
    assert_eq!(silent(&script).as_deref(), Some("n1"));
    let _get = script.get();
    assert_eq!(script.asked[0].1, 2, "reads do not wait for the leader first");
    script.find(script.asked[0].0, true);

    script.set_state(2, Node::Killed);
    let _set = script.set();
    let relayed = script.batch();
    assert_eq!(relayed.at, 3);
    script.apply(&relayed);

    script.set_state(1, Node::Up);
    script.pass(ms(6000)).await;
    let _set = script.set();
    assert_eq!(script.batch().at, 1);
}

/// Method: a poll takes the round trip of 150 ms, and the 100 ms for which a follower holds it.
#[tokio::test(start_paused = true)]
async fn a_distant_agent_takes_its_detour_within_the_budget() {
    let mut script = Script::agent();
    [2, 3].into_iter().for_each(|id| script.set_state(id, Node::Slow(ms(250))));
    script.set_state(1, Node::Dropped);
    let (_set, _lost) = (script.set(), script.batch());
    script.pass(ms(1500)).await;
    assert_ne!(script.batch().at, 1);
}

#[tokio::test(start_paused = true)]
async fn a_later_failed_probe_does_not_end_a_detour() {
    let mut script = Script::agent();
    script.set_state(1, Node::Dropped);
    let _set = script.set();
    script.pass(ms(800)).await;
    let (now, nodes) = (script.now, &mut script.dispatcher.outside.nodes);
    let leader = nodes.leader_node().unwrap().key;
    nodes.get(leader).unwrap().blocked_since = Some(now);
    let first_node = |in_use| nodes.route(Some(in_use), ms(300), now).unwrap().1.key;
    let relay = first_node(leader);
    assert_ne!(relay, leader);
    assert_eq!(first_node(relay), relay);
}

#[tokio::test(start_paused = true)]
async fn no_request_goes_to_a_cluster_that_is_not_allowed() {
    let mut script = Script::agent();
    script.tell(Event::Allow(0));
    let _requests = (script.set(), script.get());
    script.pass(ms(1000)).await;
    assert_eq!((script.sent.len(), script.asked.len()), (0, 0));
    script.tell(Event::Allow(CLUSTER));
    assert_eq!((script.sent.len(), script.asked.len()), (1, 1));
}

/// Has the node `name` answer the next poll of the member `at` as a node of `cluster`. Returns the
/// cluster that the agent follows then.
fn answer_as(script: &mut Script, at: ReplicaId, name: &str, cluster: u64) -> u64 {
    answer_at(script, (format!("n{at}"), Some(format!("n{at}"))), name, cluster)
}

pub(super) fn answer_at(script: &mut Script, contact: Contact, name: &str, cluster: u64) -> u64 {
    let nodes = &mut script.dispatcher.outside.nodes.all;
    let node = nodes.iter_mut().find(|node| node.contact == contact).unwrap();
    (node.is_asked, node.asked_at) = (true, Some(script.now));
    let member = Some(pb::Member { name: name.to_owned(), cluster, ..Default::default() });
    let reply = Box::new(pb::StatusReply { member, ..script.status.clone() });
    script.dispatcher.handle(Event::Polled(contact, Ok(reply), true), script.now);
    script.view.borrow().cluster
}

#[tokio::test(start_paused = true)]
async fn a_cluster_of_the_map_is_never_exchanged_for_a_stranger() {
    let mut script = Script::agent();
    script.make_shard();
    let follows = [1, 2, 3].map(|id| answer_as(&mut script, id, &format!("n{id}"), 6));
    assert_eq!(follows, [CLUSTER; 3]);
}

#[tokio::test(start_paused = true)]
async fn another_cluster_is_followed_when_it_has_all_nodes() {
    let mut script = Script::agent();
    let mut hear = |at, name, cluster| answer_as(&mut script, at, name, cluster);
    assert_eq!([hear(1, "n1", 6), hear(3, "n3", 6)], [5, 5], "n2 may have the items");
    assert_eq!(hear(2, "other", 6), 5, "n2 may live elsewhere");
    assert_eq!(hear(2, "n2", 5), 5);
    assert_eq!(hear(2, "n2", 7), 5, "the nodes are in different clusters");
    assert_eq!(hear(2, "n2", 6), 6);
}

#[tokio::test(start_paused = true)]
async fn an_unrelated_cluster_is_followed_only_where_the_operator_means_it() {
    // The members' host, the given address, whether DNS confirms it, and the cluster in the end.
    let cases = [
        ("n", "n2", true, 6),
        ("n", "n2", false, CLUSTER),
        ("192.0.2.1:", "192.0.2.1:2", false, 6),
        ("192.0.2.1:", "n2", false, CLUSTER),
    ];
    for (host, given, has_dns, want) in cases {
        let mut script = Script::idle_agent();
        script.sought.lock().given = vec![given.to_owned()];
        for of in &mut script.status.members {
            of.member.as_mut().unwrap().peer = format!("{host}{}", of.id);
        }
        script.tell(Event::Allow(CLUSTER));
        (script.cluster, script.has_dns) = (6, has_dns);
        script.pass(ms(60_000)).await;
        assert_eq!(script.view.borrow().cluster, want, "{host}, {given}, {has_dns}");
    }
}

#[tokio::test(start_paused = true)]
async fn most_members_are_missed_only_while_the_cluster_works_without_this_agent() {
    let mut script = Script::agent();
    let missed = |it: &Script| ["n2", "n3"].map(|name| it.health.borrow().misses(name, ms(2000)));
    [2, 3].into_iter().for_each(|id| script.set_state(id, Node::Killed));
    script.pass(ms(7100)).await;
    assert_eq!(missed(&script), [true, true]);
    script.status.lacks_quorum = true;
    script.pass(ms(1000)).await;
    assert_eq!(missed(&script), [false, false]);
    script.status.lacks_quorum = false;
    script.pass(PAUSE_MAX).await;
    script.set_state(2, Node::Up);
    script.pass(ms(2000)).await;
    assert_eq!(missed(&script), [false, true]);
}

#[tokio::test(start_paused = true)]
async fn an_address_from_a_node_without_a_leader_is_polled_beside_the_known_one() {
    let mut script = Script::agent();
    let polled = |it: &Script| {
        let nodes = &it.dispatcher.outside.nodes.all;
        ["n3", "moved"].map(|address| nodes.iter().any(|node| node.contact.0 == address))
    };
    script.status.leader = 0;
    script.pass(ms(6000)).await;
    assert_eq!(polled(&script), [true, false]);
    script.status.members[2].member.as_mut().unwrap().peer = "moved".to_owned();
    answer_as(&mut script, 2, "n2", CLUSTER);
    assert_eq!(polled(&script), [true, true]);

    script.jump(ms(60_000)).await;
    let follows = answer_at(&mut script, ("moved".to_owned(), None), "n3", 6);
    assert_eq!(follows, CLUSTER, "a stranger at that address would report false misses");
}

#[tokio::test(start_paused = true)]
async fn the_followers_of_a_silent_leader_are_asked_to_hold_their_replies() {
    let mut script = Script::agent();
    let _set = script.set();
    script.held_polls = 0;
    script.pass(ms(101)).await;
    assert_eq!((script.held_polls, script.outage()), (2, None));
}
