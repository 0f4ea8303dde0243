//! Combines the members' replies into one status.

use std::collections::BTreeSet;

use consensus::raft::quorum::spare_voters;
use transport::pb;
use transport::peer::member::{Member, ReplicaId};

use crate::facts::risks;
use crate::facts::upgrade::UpgradeStep;
use crate::members::Members;
use crate::members::fitness::Fitness;
use crate::members::heard::{Heard, MemberStatus, sort_by_name};
use crate::status::advice::advice;
use crate::status::options::differences;
use crate::status::sessions::refused_flush_note;
use crate::status::verdict::{Here, Severity, names, verdict};
use crate::status::{
    ClusterStatus, Downtime, Event, NodeStatus, ReplicaStatus, Reporter, SessionStatus,
    ShardStatus, Slowness, priorities,
};
use crate::words::{command_on, some_of};

impl Reporter<'_> {
    /// The cluster as this node sees it, with a summary of the other clusters of the map. The
    /// sessions are this node's own, so that its counters do not jump when the leader changes.
    pub(crate) async fn gather(&self) -> ClusterStatus {
        let (mut status, keys) = tokio::join!(self.gather_own(), Box::pin(self.gather_keys(false)));
        keys.into_iter().for_each(|keys| status.add_keys(keys, &self.me()));
        ClusterStatus { sessions: self.0.own_sessions(), ..status }
    }

    /// As [`Reporter::gather`], with the nodes of all clusters, and the agents.
    pub(crate) async fn gather_all(&self) -> ClusterStatus {
        let others =
            Box::pin(async { tokio::join!(self.gather_keys(true), self.0.gather_agents()) });
        let (mut status, (keys, agents)) = tokio::join!(self.gather_own(), others);
        status.add_agents(agents, self.0.agents.requests_of_nodes());
        keys.into_iter().for_each(|keys| status.add_keys(keys, &self.me()));
        status.notes.extend(status.missed_nodes());
        status.compare_endpoints();
        status
    }

    /// This node's cluster alone.
    pub(crate) async fn gather_own(&self) -> ClusterStatus {
        let mut answers = self.0.ask_with_links().await;
        answers.extend(self.0.absent(&answers, self.0.options.named));
        sort_by_name(&mut answers);
        let (replica, me) = (&self.0.members.replica, self.me());
        let (of_leader, own) = (SessionStatus::of_leader(&answers), self.0.own_sessions());
        let known = || of_leader.iter().chain(&own);
        let has_disk = answers.iter().any(|it| replica.peers.get(it.id).on_disk == Some(true));
        // A leader that has loaded a snapshot since a loss does not know of it.
        let logouts = [
            known().find_map(SessionStatus::mass_logout),
            known().find_map(SessionStatus::empty_start).filter(|_| !has_disk),
        ];
        let (warnings, mut events): (Vec<_>, Vec<_>) = logouts.into_iter().flatten().unzip();
        let event = |it| Event::of(it, &me.name, replica.timing.leader_gone());
        let interruptions = self.0.members.interruptions.list();
        events.extend(interruptions.iter().filter_map(event));
        events.sort_by_key(|event| event.age_ms);
        let mut notes = [warnings.clone(), self.unreachable(&answers)].concat();
        let status = self.summarize(&answers);
        notes.extend(status.notes);
        notes.extend(answers.iter().filter_map(MemberStatus::note));
        notes.extend(priorities::note(&answers));
        notes.extend(status.shards.iter().filter_map(|shard| shard.priority_note.clone()));
        notes.extend(storage_note(&answers));
        notes.extend(differences(self.0.members.replica.reader.settings(), &answers));
        notes.extend(self.reserve_notes(&answers));
        let sessions = of_leader.or(own);
        let reserves = self.reserve_statuses();
        notes.extend(sessions.as_ref().and_then(SessionStatus::eviction_note));
        notes.extend(refused_flush_note(&answers, &me));
        // Until a replica has caught up, its state version may be older than that of its cluster.
        let upgrade = self.0.upgrade_step().filter(|_| self.0.readiness.has_begun());
        notes.extend(upgrade.map(|step| upgrade_note(&step, &me)));
        let said = || answers.iter().filter_map(MemberStatus::reply);
        notes.extend(risks::of_forming(said()).filter(|_| 1 < answers.len()));
        let is_shard = replica.reader.share().is_some_and(|share| 1 < share.map.holders.len());
        notes.extend(risks::of_forgetting(said()).filter(|_| is_shard));
        let standbys = self.0.members.standbys.waiting(&replica.view());
        if !standbys.is_empty() {
            let standbys = some_of(&standbys);
            notes.push(format!("Waiting for a free vote, and serving as agents: {standbys}."));
        }
        notes.extend(self.0.members.waiting.missed());
        if self.0.members.is_member() && !self.0.members.waiting.reason().is_empty() {
            notes.push(format!("This node is waiting {}.", self.0.members.waiting.reason()));
        }
        ClusterStatus { notes, warnings, events, reserves, sessions, ..status }
    }

    fn me(&self) -> Member {
        self.0.members.identity().me()
    }

    /// The verdict about `answers`. The notes are the faults of voters that it does not name, and
    /// the next steps.
    pub(super) fn summarize(&self, answers: &[MemberStatus]) -> ClusterStatus {
        summarize(answers, &self.0.members)
    }

    /// For the operator: each member that this node cannot reach, with the reason.
    fn unreachable(&self, members: &[MemberStatus]) -> Vec<String> {
        let me = self.me().name;
        let unreachable = members.iter().filter_map(|member| match &member.said {
            Heard::Unreachable { why, .. } if !why.is_empty() => {
                let Member { name, peer, .. } = &member.member;
                Some(format!("{me} cannot reach {name} at {peer}: {why}"))
            }
            Heard::Unreachable { .. } | Heard::Status(_) | Heard::Replaced | Heard::Starting(_) => {
                None
            }
        });
        unreachable.collect()
    }
}

fn summarize(answers: &[MemberStatus], here: &Members) -> ClusterStatus {
    let term = answers.iter().filter_map(MemberStatus::reply).map(|said| said.term).max();
    let term = term.unwrap_or_default();
    let newest = answers.iter().filter_map(MemberStatus::reply).filter(|said| said.term == term);
    let leader_id = newest.map(|said| said.leader).find(|leader| *leader != 0);
    let leader = answers.iter().find(|answer| Some(answer.id) == leader_id && answer.is_alive());
    let commit = answers.iter().filter_map(MemberStatus::reply).map(|said| said.commit).max();

    let is_alive = |id| answers.iter().any(|answer| answer.id == id && answer.is_alive());
    let spare = leader.and_then(|_| spare_voters(here.replica.view().voter_sets(), is_alive));
    let (quorum, fitness) = (spare.is_some(), Fitness::of(answers, &here.replica.timing));
    let can_lose = if quorum { fitness.can_lose(here.replica.view().voter_sets()) } else { 0 };
    let is_diskless = |id: &ReplicaId| here.replica.peers.get(*id).on_disk == Some(false);
    let own = Here {
        id: here.identity().id,
        me: here.identity().me(),
        diskless: answers.iter().map(|answer| answer.id).filter(is_diskless).collect(),
        is_read_only: here.replica.disk_space.is_closed(),
        waiting: here.waiting.reason(),
        lacks_members: here.identity().cluster() != 0 && here.replica.view().members().count() == 0,
    };
    let (severity, verdict) = verdict(answers, &own, quorum.then_some((&fitness, can_lose)));
    let shard = ShardStatus {
        shard: 0,
        term,
        leader: leader.map(|leader| leader.member.name.clone()),
        commit: commit.unwrap_or_default(),
        gap_ms: leader.and_then(MemberStatus::reply).map_or(0, |said| said.gap_ms),
        priority_note: leader.and_then(|leader| priorities::delay(leader, answers, &own.me)),
        priorities_suspended: leader.is_some_and(priorities::are_suspended),
        replicas: replicas(answers),
    };
    let mut shown = BTreeSet::new();
    let is_news = |fault: &String| !verdict.contains(fault) && shown.insert(fault.clone());
    ClusterStatus {
        notes: fitness.faults().filter(is_news).chain(advice(answers, &own, quorum)).collect(),
        verdict,
        severity: Some(severity),
        quorum,
        can_lose,
        nodes: answers.iter().map(|answer| node_status(answer, here, leader_id, quorum)).collect(),
        shards: vec![shard],
        ..ClusterStatus::default()
    }
}

fn downtime(answer: &MemberStatus, here: &Members) -> Option<Downtime> {
    let cause = answer.said.result().err().filter(|_| !answer.is_alive())?;
    // A member that has given up its vote has neither an id nor a record.
    let cause = if cause.is_empty() { "it was stopped".to_owned() } else { cause };
    let since = here.replica.peers.get(answer.id).reach.down_since();
    let seconds = since.map(|at| at.elapsed().as_secs());
    Some(Downtime { cause, seconds, is_empty: matches!(answer.said, Heard::Replaced) })
}

fn node_status(
    answer: &MemberStatus,
    here: &Members,
    leader: Option<ReplicaId>,
    quorum: bool,
) -> NodeStatus {
    let said = answer.reply().cloned().unwrap_or_default();
    let state = match answer.reply() {
        // A node whose disk is stuck cannot store the vote that would end its leadership.
        Some(_) if said.state == "leader" && leader.is_some_and(|id| id != answer.id) => {
            "follower".to_owned()
        }
        Some(_) => said.state,
        None if answer.is_alive_but_unreachable() && Some(answer.id) == leader => {
            "leader".to_owned()
        }
        None if answer.is_alive_but_unreachable() => "follower".to_owned(),
        None => "down".to_owned(),
    };
    NodeStatus {
        name: answer.member.name.clone(),
        id: answer.id.to_string(),
        state,
        voter: answer.voter,
        leader_priority: said.priority.map(|it| it.value),
        version: said.version,
        client: answer.member.client.clone(),
        peer: answer.member.peer.clone(),
        admin: answer.member.admin.clone(),
        items: said.items,
        bytes: said.bytes,
        // Without a quorum the node answers with errors.
        serving: said.serving && quorum,
        disk_full: answer.lacks_space(),
        storage: match answer.reply().map(|said| said.on_disk) {
            Some(true) => "disk".to_owned(),
            Some(false) => "memory".to_owned(),
            None => String::new(),
        },
        memory_limit: said.memory_limit,
        clients: said.clients.unwrap_or_default().into(),
        refused_commands: serde_json::from_str(&said.refused_commands).unwrap_or_default(),
        slow: answer.slowness().map(|(finding, is_current)| Slowness {
            cause: finding.cause().as_str_name().to_lowercase(),
            measured_us: finding.own_us,
            best_us: finding.best_us,
            is_current,
        }),
        tls: said.trust.map(Into::into),
        options: said.client_options,
        down: downtime(answer, here),
    }
}

fn upgrade_note(step: &UpgradeStep, me: &Member) -> String {
    let (step, last) = match step {
        UpgradeStep::Finish(_) => {
            let finish = command_on(me, "member finish-upgrade");
            (String::new(), format!(" Once all agents are upgraded, run {finish}"))
        }
        // The note about each node that is down has the command that removes it.
        UpgradeStep::Start(names) => (format!(": start {names}"), String::new()),
        UpgradeStep::Install(_) => (format!(": {step}"), String::new()),
    };
    format!(
        "The upgrade is not finished{step}. Until then, the features of the new version are off, \
         such as its protection of sessions from eviction. Once it is finished, no node can go \
         back to the old version.{last}"
    )
}

/// For the operator: the nodes without a data directory, if others have one.
fn storage_note(answers: &[MemberStatus]) -> Option<String> {
    let with = |wanted| names(answers, |it| it.reply().is_some_and(|said| said.on_disk == wanted));
    let (disk, memory) = (with(true), with(false));
    (!disk.is_empty() && !memory.is_empty()).then(|| {
        format!("The items are on disk on {disk}, but only in memory on {memory}: see --data-dir.")
    })
}

/// Digests at the newest index for which all members have one, so that they can be compared.
fn replicas(answers: &[MemberStatus]) -> Vec<ReplicaStatus> {
    let said: Vec<_> = answers.iter().filter_map(|a| Some((&a.member.name, a.reply()?))).collect();
    let has = |said: &pb::StatusReply, index| said.digests.iter().any(|at| at.index == index);
    let first = said.first().map(|(_, said)| said.digests.as_slice()).unwrap_or_default();
    let common = first.iter().rev().map(|at| at.index);
    let common = common.into_iter().find(|index| said.iter().all(|(_, said)| has(said, *index)));
    let replica = |(name, said): &(&String, &pb::StatusReply)| {
        let at = said.digests.iter().rev().find(|at| common.is_none_or(|index| at.index == index));
        let at = at.copied().unwrap_or_default();
        ReplicaStatus {
            node: (*name).clone(),
            applied: said.applied,
            digest: format!("{:016x}", at.digest),
            digest_at: at.index,
        }
    };
    said.iter().map(replica).collect()
}

/// A status for when even this node's raft thread is gone.
pub(crate) fn no_status() -> ClusterStatus {
    let verdict = "NO QUORUM: this node has stopped".to_owned();
    ClusterStatus { verdict, severity: Some(Severity::NoQuorum), ..ClusterStatus::default() }
}
