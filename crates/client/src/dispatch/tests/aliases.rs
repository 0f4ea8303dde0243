//! Members that answer at a given address `pN`, and not at the advertised `nN`.

use super::discovery::answer_at;
use super::*;

impl Script {
    fn behind_published_ports(advertised: Node) -> Self {
        let mut script = Self::idle_agent();
        script.sought.lock().given = ["p1", "p2", "p3"].map(str::to_owned).to_vec();
        script.advertised = advertised;
        script.tell(Event::Allow(CLUSTER));
        script
    }

    /// The address to which writes go.
    fn way(&self) -> String {
        let (route, node) = self.dispatcher.outside.nodes.route(None, ms(500), self.now).unwrap();
        let Leader::Peer(leader) = route.to else { panic!("no leader") };
        assert_eq!(route.via.unwrap_or(leader).member.peer, node.contact.0);
        node.contact.0.clone()
    }
}

#[tokio::test(start_paused = true)]
async fn a_given_address_is_used_until_the_advertised_one_answers() {
    for advertised in [Node::Killed, Node::Dropped] {
        let mut script = Script::behind_published_ports(advertised);
        script.pass(ms(1100)).await;
        assert_eq!((script.way(), script.health.borrow().silent.len()), ("p1".into(), 0));

        (script.status.term, script.status.leader) = (2, 3);
        script.set_state(1, Node::Killed);
        let _set = script.set();
        script.pass(ms(200)).await;
        assert_eq!((script.way(), script.batch().at), ("p3".into(), 3));
        assert_eq!(script.health.borrow().silent[0].0, "n1");

        script.advertised = Node::Up;
        script.pass(ms(8000)).await;
        assert_eq!(script.way(), "n3");
    }
}

#[tokio::test(start_paused = true)]
async fn an_advertised_address_that_has_answered_is_kept() {
    let mut script = Script::behind_published_ports(Node::Up);
    script.advertised = Node::Killed;
    script.pass(ms(20_000)).await;
    assert!(script.view.borrow().aliases.is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_alias_ends_when_another_member_answers_there() {
    let mut script = Script::behind_published_ports(Node::Killed);
    answer_at(&mut script, ("p1".into(), None), "n2", CLUSTER);
    answer_at(&mut script, ("p2".into(), None), "n1", CLUSTER);
    assert_eq!(script.way(), "p2");
}

#[tokio::test(start_paused = true)]
async fn only_the_aliases_can_lead_to_another_cluster() {
    let mut script = Script::behind_published_ports(Node::Killed);
    let mut hear = |id| answer_at(&mut script, (format!("p{id}"), None), &format!("n{id}"), 6);
    assert_eq!([hear(1), hear(2), hear(3)], [CLUSTER, CLUSTER, 6]);
    script.jump(ms(60_000)).await;
    let follows = answer_at(&mut script, ("n1".into(), Some("n1".into())), "n1", 7);
    assert_eq!(follows, 6, "a stranger at the advertised address would report false misses");
}
