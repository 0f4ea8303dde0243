use super::*;

pub(crate) type Change = fn(&mut [pb::StatusReply]);

/// The replies of voters 1 to `count`, of which the first leads, after `change`.
pub(crate) fn answers(count: u64, change: Change) -> Vec<MemberStatus> {
    let reply = |id| pb::StatusReply { id, leader: 1, serving: true, ..Default::default() };
    let mut replies: Vec<_> = (1..=count).map(reply).collect();
    change(&mut replies);
    let members = (1..).zip(replies).map(|(id, said)| MemberStatus {
        id,
        member: Member { name: format!("n{id}"), peer: format!("h{id}:1"), ..Member::default() },
        voter: true,
        said: if said.state == "down" { Heard::Replaced } else { Heard::Status(said.into()) },
    });
    members.collect()
}

fn fitness(count: u64, change: Change) -> Fitness {
    Fitness::of(&answers(count, change), &Timing::default())
}

pub(crate) fn blocked(id: ReplicaId) -> pb::PeerLink {
    pb::PeerLink { id, probe_failure: Some("expired".to_owned()), ..Default::default() }
}

pub(crate) fn stops(id: ReplicaId) -> Option<pb::Stops> {
    Some(pb::Stops { decided: vec![id], ..Default::default() })
}

pub(crate) fn cut(id: ReplicaId) -> pb::PeerLink {
    pb::PeerLink { id, failure: Some("refused".to_owned()), ..Default::default() }
}

pub(crate) fn priority(value: u32) -> Option<pb::Priority> {
    Some(pb::Priority { value, ..Default::default() })
}

pub(crate) fn away(id: ReplicaId, ms: u64) -> pb::PeerLink {
    pb::PeerLink { id, round_trip_us: ms * 1000, ..Default::default() }
}

fn lags(id: ReplicaId) -> pb::PeerLink {
    pb::PeerLink { id, lag: Some(pb::Lag { entries: 90, per_second: 7 }), ..Default::default() }
}

#[test]
fn a_voter_counts_if_it_stores_and_works_with_the_others() {
    let cases: &[(u64, Change, usize, &str)] = &[
        (3, |_| (), 3, ""),
        (3, |it| it[2].state = "down".to_owned(), 2, ""),
        (3, |it| it[2].short_of_space = true, 2, "no space on the disk of n3"),
        (3, |it| it[2].disk_stuck_ms = 4200, 2, "the disk of n3 has finished no write for 4 s"),
        (3, |it| it[0].lacks_descriptors = true, 2, "n1 has no file descriptors left"),
        (3, |it| it[0].links = vec![cut(3)], 2, "n1 cannot reach n3 at h3:1: refused"),
        (3, |it| it[0].links = vec![blocked(3)], 2, "n1 cannot open a new connection to n3 at"),
        (3, |it| it[0].stops = stops(2), 2, "n2 is stopping"),
        (3, |it| it[0].links = vec![away(2, 60), away(3, 60)], 3, ""),
        (3, |it| it[0].links = vec![away(3, 150)], 2, "the round trip from n1 to n3 takes 150 ms"),
        (3, |it| it[0].links = vec![lags(3)], 2, "n3 lacks 90 log entries, and stores 7 per"),
        (3, |it| (it[0].links, it[1].term) = (vec![lags(3)], 1), 3, ""),
        (3, |it| (it[0].links, it[2].state) = (vec![lags(3)], "down".to_owned()), 2, ""),
        (5, |it| it[0].links = vec![cut(2), cut(3), cut(4)], 4, "n1 cannot reach n2"),
        (5, |it| (it[0].links, it[2].links) = (vec![cut(2)], vec![cut(4)]), 3, "n1 cannot"),
        (3, |it| (it[0].links, it[2].state) = (vec![cut(3)], "down".to_owned()), 2, ""),
    ];
    for (number, (count, change, counted, fault)) in cases.iter().enumerate() {
        let fitness = fitness(*count, *change);
        let first = fitness.faults().next().unwrap_or_default();
        assert_eq!(fitness.counted(None).len(), *counted, "case {number}");
        assert!(first.starts_with(fault) && first.is_empty() == fault.is_empty(), "{first}");
    }
}

#[test]
fn no_failure_is_tolerated_that_cuts_an_agent_off() {
    fn agent(reaches: &[ReplicaId]) -> Vec<pb::ExposedAgent> {
        vec![pb::ExposedAgent {
            name: "agent a".to_owned(),
            reaches: reaches.to_vec(),
            ..Default::default()
        }]
    }
    let cases: &[(u64, Change, usize, bool)] = &[
        (3, |_| (), 1, true),
        (3, |it| it[1].exposed_agents = agent(&[2]), 0, false),
        (3, |it| it[0].exposed_agents = agent(&[1]), 0, true),
        (3, |it| it[1].exposed_agents = agent(&[1, 2]), 1, true),
        (5, |it| it[1].exposed_agents = agent(&[2, 4]), 1, true),
        (5, |it| (it[1].exposed_agents, it[3].short_of_space) = (agent(&[2, 4]), true), 0, false),
    ];
    for (number, (count, change, can_lose, may_n2_stop)) in cases.iter().enumerate() {
        let fitness = fitness(*count, *change);
        let sets = [(1..=*count).collect()];
        let have = (fitness.can_lose(&sets), fitness.check_stop(&sets, 2, Going::Stops).is_ok());
        assert_eq!(have, (*can_lose, *may_n2_stop), "case {number}");
    }
}

#[test]
fn a_stop_is_refused_if_it_makes_things_worse() {
    fn down(replies: &mut [pb::StatusReply]) {
        replies.iter_mut().for_each(|said| said.state = "down".to_owned());
    }
    fn agent(reaches: &[ReplicaId], blocked: &[ReplicaId]) -> Vec<pb::ExposedAgent> {
        vec![pb::ExposedAgent {
            reaches: reaches.into(),
            blocked: blocked.into(),
            name: "a".into(),
            agents: vec!["a".into()],
        }]
    }
    // The voters that may stop with a disk, stop without one, and be removed.
    let cases: &[(&str, u64, Change, [&str; 3])] = &[
        ("alone", 1, |_| (), ["1", "1", "1"]),
        ("two", 2, |_| (), ["", "12", "12"]),
        ("two, blocked", 2, |it| it[1].links = vec![blocked(1)], ["", "", "12"]),
        ("three", 3, |_| (), ["123"; 3]),
        ("one down", 3, |it| down(&mut it[2..]), ["3"; 3]),
        ("no quorum", 3, |it| down(&mut it[1..]), [""; 3]),
        ("one of four down", 4, |it| down(&mut it[3..]), ["4", "1234", "1234"]),
        ("one of five down", 5, |it| down(&mut it[4..]), ["12345"; 3]),
        ("one stops", 3, |it| it[1].stops = stops(2), ["2"; 3]),
        ("a cut", 3, |it| it[1].links = vec![cut(3)], ["23"; 3]),
        ("blocked", 3, |it| it[0].links = vec![blocked(2), blocked(3)], ["1"; 3]),
        ("all full", 3, |it| it.iter_mut().for_each(|it| it.short_of_space = true), ["23", "", ""]),
        (
            "full, down",
            3,
            |it| (it[1].short_of_space, it[2].state) = (true, "down".into()),
            [""; 3],
        ),
        ("stranded", 3, |it| it[0].exposed_agents = agent(&[1, 2, 3], &[1, 2, 3]), ["23"; 3]),
        ("stranded at a relay", 3, |it| it[1].exposed_agents = agent(&[2], &[2]), ["3"; 3]),
        ("one way", 3, |it| it[0].exposed_agents = agent(&[1, 2, 3], &[1, 2]), ["12"; 3]),
        (
            "proven since",
            3,
            |it| (it[1].exposed_agents, it[0].proven_agents) = (agent(&[2], &[]), vec!["a".into()]),
            ["123"; 3],
        ),
        ("cut off already", 3, |it| it[0].exposed_agents = agent(&[], &[]), ["123"; 3]),
    ];
    for (case, count, change, want) in cases {
        let fitness = fitness(*count, *change);
        let sets = [(1..=*count).collect()];
        let have = [Going::Stops, Going::StopsForGood, Going::IsRemoved].map(|going| {
            let may_go = (1..=*count).filter(|id| fitness.check_stop(&sets, *id, going).is_ok());
            may_go.map(|id| id.to_string()).collect::<String>()
        });
        assert_eq!(have, *want, "{case}");
        let all_may_stop = have[0].len() == sets[0].len() && 1 < *count;
        assert_eq!(0 < fitness.can_lose(&sets), all_may_stop, "{case}");
    }
}
