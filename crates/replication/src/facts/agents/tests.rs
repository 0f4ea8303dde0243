use super::*;

const HOST: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 7));

#[tokio::test(start_paused = true)]
async fn a_silent_agent_loses_its_rates_and_then_its_row() {
    let agents = Agents::default();
    agents.note(HOST, r#"{"name":"a\u001b[2J\"","address":"x","per_second":{"gets":9}}"#);
    agents.note(HOST, "");
    let shown = |it: AgentStatus| (it.name, it.address, it.per_second.gets);
    let rows = || agents.list().into_iter().map(shown).collect::<Vec<_>>();
    assert_eq!(rows(), [("a?[2J?".to_owned(), "10.0.0.7".to_owned(), 9)]);
    tokio::time::advance(CURRENT_FOR).await;
    assert_eq!(rows().pop().map(|row| row.2), Some(0));
    tokio::time::advance(GONE_AFTER).await;
    assert_eq!(rows(), []);
}

/// A process that calls from 10.0.0.`host`, and serves `rate` requests a second.
fn agent(name: &str, host: u8, instance: u64, rate: u64) -> AgentStatus {
    AgentStatus {
        name: name.to_owned(),
        address: format!("10.0.0.{host}"),
        instance,
        per_second: Rates { gets: rate, ..Rates::default() },
        ..AgentStatus::default()
    }
}

fn call(node: &Agents, agent: &AgentStatus) {
    node.note(agent.address.parse().unwrap(), &serde_json::to_string(agent).unwrap());
}

/// Lets `calling` report for `seconds`, beside `direct` requests a second on a node.
async fn run(node: &Agents, seconds: u64, direct: u64, calling: &[AgentStatus]) {
    for second in 0..seconds {
        for agent in calling {
            let Rates { gets, errors, .. } = agent.per_second;
            let total = Rates { gets: gets * second, errors: errors * second, ..Rates::default() };
            call(node, &AgentStatus { total, ..agent.clone() });
        }
        node.count_traffic([(1, direct * second)]);
        tokio::time::advance(Duration::from_secs(1)).await;
    }
}

/// The first word of the trouble, and the number of silent agents.
fn judged(nodes: &[&Agents]) -> String {
    let records = record::merge(nodes.iter().flat_map(|node| node.records()).collect());
    nodes[0].adopt(&records);
    let mut status = crate::status::ClusterStatus::default();
    status.add_agents(records, nodes[0].requests_of_nodes());
    let text = status.agent_trouble.map_or("quiet".to_owned(), |it| it.text);
    format!("{} {}", text.split(':').next().unwrap(), status.silent_agents.len())
}

#[tokio::test(start_paused = true)]
async fn silence_is_judged_by_the_traffic_that_has_gone() {
    let (a, b) = (|rate| agent("a", 1, 1, rate), |rate| agent("b", 2, 2, rate));
    let twin = agent("a", 3, 3, 9);
    let cases = [
        ("the only agent", 0, vec![a(9)], vec![], "ALARM 1", "ALARM 1"),
        ("an idle agent", 0, vec![a(0)], vec![], "WARNING 1", "quiet 1"),
        ("the smaller one", 0, vec![a(4), b(6)], vec![b(6)], "WARNING 1", "quiet 1"),
        ("the larger one", 0, vec![a(6), b(4)], vec![b(4)], "ALARM 1", "ALARM 1"),
        ("two of three", 0, vec![a(9), twin.clone(), b(9)], vec![b(9)], "ALARM 2", "ALARM 2"),
        ("the traffic moves", 0, vec![a(6), b(4)], vec![b(10)], "WARNING 1", "quiet 1"),
        ("the others go idle", 0, vec![a(1), b(9)], vec![b(0)], "WARNING 1", "quiet 1"),
        ("beside busy nodes", 50, vec![a(9)], vec![], "WARNING 1", "quiet 1"),
        ("a new name", 0, vec![a(9)], vec![b(9)], "WARNING 1", "quiet 1"),
        ("a restart", 0, vec![a(9)], vec![agent("a", 1, 7, 0)], "quiet 0", "quiet 0"),
        ("a new address", 0, vec![a(9)], vec![twin.clone()], "quiet 0", "quiet 0"),
        ("a namesake", 0, vec![a(1), twin.clone()], vec![twin], "WARNING 1", "quiet 1"),
    ];
    for (case, direct, before, after, soon, later) in cases {
        let node = Agents::default();
        run(&node, 60, direct, &before).await;
        assert_eq!(judged(&[&node]), "quiet 0", "{case}");
        for (time, want) in [(Duration::ZERO, soon), (WARNING_FOR, later)] {
            tokio::time::advance(time).await;
            run(&node, 30, direct, &after).await;
            assert_eq!(judged(&[&node]), want, "{case} after {time:?}");
        }
        tokio::time::advance(FORGOTTEN_AFTER).await;
        assert_eq!(judged(&[&node]), "quiet 0", "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn one_node_that_has_heard_the_goodbye_is_enough() {
    let (told, missed, a) = (Agents::default(), Agents::default(), [agent("a", 1, 1, 9)]);
    call(&told, &AgentStatus { has_stopped: true, ..a[0].clone() });
    // Late calls do not bring it back.
    run(&told, 2, 0, &a).await;
    run(&missed, 2, 0, &a).await;
    assert_eq!(told.list(), []);
    tokio::time::advance(GONE_AFTER).await;
    assert_eq!(judged(&[&missed]), "ALARM 1");
    assert_eq!(judged(&[&missed, &told]), "quiet 0");
    assert_eq!(judged(&[&missed]), "quiet 0");
    run(&told, 2, 0, &[agent("a", 1, 2, 9)]).await;
    tokio::time::advance(GONE_AFTER).await;
    assert_eq!(judged(&[&missed, &told]), "ALARM 1", "the next process has said no goodbye");
}

#[tokio::test(start_paused = true)]
async fn an_alarm_outlasts_a_rolling_restart() {
    let (old, new) = (Agents::default(), Agents::default());
    run(&old, 9, 0, &[agent("a", 1, 1, 9)]).await;
    tokio::time::advance(GONE_AFTER).await;
    assert_eq!([judged(&[&new, &old]), judged(&[&new])], ["ALARM 1"; 2]);
}

#[tokio::test(start_paused = true)]
async fn errors_are_a_warning_while_they_go_on() {
    for (errors, want) in [(1, "quiet 0"), (20, "WARNING 0")] {
        let (node, mut a) = (Agents::default(), agent("a", 1, 1, 1000));
        a.per_second.errors = errors;
        run(&node, 30, 0, &[a]).await;
        assert_eq!(judged(&[&node]), want);
        run(&node, 6, 0, &[agent("a", 1, 1, 0)]).await;
        assert_eq!(judged(&[&node]), "quiet 0");
    }
}

#[tokio::test(start_paused = true)]
async fn agents_that_come_and_go_do_not_displace_a_silent_one() {
    let node = Agents::default();
    run(&node, 9, 0, &[agent("a", 1, 1, 9)]).await;
    tokio::time::advance(GONE_AFTER).await;
    for pod in 2..2 * AGENTS_MAX as u64 {
        call(&node, &AgentStatus { has_stopped: true, ..agent(&pod.to_string(), 2, pod, 0) });
    }
    assert_eq!((judged(&[&node]).as_str(), node.records().len()), ("ALARM 1", DEPARTED_MAX));
}

#[tokio::test(start_paused = true)]
async fn an_agent_is_exposed_while_it_reports_that_it_misses_members() {
    let agents = Agents::default();
    agents.note(HOST, r#"{"name":"a","misses":["of another shard"]}"#);
    agents.note(HOST, r#"{"name":"b","misses":["h1","h3"]}"#);
    agents.note(HOST, r#"{"name":"c","misses":["h1","h3"]}"#);
    let exposed = || agents.exposed(&[(1, "h1", None), (2, "h2", None), (3, "h3", None)]);
    assert_eq!(
        exposed(),
        [pb::ExposedAgent {
            name: "agent b (10.0.0.7)".into(),
            reaches: vec![2],
            blocked: vec![],
            agents: vec!["b ".into(), "c ".into()]
        }]
    );
    tokio::time::advance(CURRENT_FOR).await;
    assert_eq!(exposed(), []);
    agents.note(HOST, r#"{"name":"b","misses":["h1"]}"#);
    assert_eq!(exposed().into_iter().map(|it| it.reaches).collect::<Vec<_>>(), [[2, 3]]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_probe_and_distrust_count_until_the_agent_is_gone() {
    let agents = Agents::default();
    agents.note(HOST, r#"{"name":"a","blocked":["h1"],"tls":{"uses":"o","trusts":["o"]}}"#);
    let trust = |uses: &str, trusts: &str| {
        Some(pb::Trust { uses: uses.into(), trusts: vec![trusts.into()], expires: 0 })
    };
    let members = [
        (1, "h1", None),
        (2, "h2", trust("o", "o")),
        (3, "h3", trust("n", "o")),
        (4, "h4", trust("o", "n")),
    ];
    let blocked = || agents.exposed(&members).pop().map(|it| it.blocked);
    tokio::time::advance(CURRENT_FOR).await;
    assert_eq!(blocked(), Some(vec![1, 3, 4]));
    tokio::time::advance(GONE_AFTER).await;
    assert_eq!(blocked(), None);
}
