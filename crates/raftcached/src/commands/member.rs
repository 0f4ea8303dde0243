//! `raftcached member`: lists and changes the members of the cluster.

mod list;
mod recover;
pub(crate) mod resize;

use std::io::{BufRead as _, IsTerminal as _};
use std::time::{Duration, Instant};

use clap::Subcommand;
use replication::status::{ClusterStatus, NodeStatus};
use serde_json::{Value, json};

use crate::commands::output::Output;
use crate::commands::{http, status};
use crate::config::values::HostPort;
use crate::streams::{print_error, print_line};

/// Options of `member`.
#[derive(Debug, clap::Args)]
pub(crate) struct MemberOptions {
    #[command(subcommand)]
    pub(crate) command: MemberCommand,

    /// Admin addresses of nodes, tried in order; also spelt --admin
    #[arg(
        long,
        alias = "admin",
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        global = true
    )]
    #[arg(default_value = "127.0.0.1:31211", env = "RAFTCACHED_CLUSTER", hide_env_values = true)]
    pub(crate) cluster: Vec<HostPort>,

    /// Output format
    #[arg(short = 'o', long, value_name = "FORMAT", default_value = "text", global = true)]
    pub(crate) output: Output,
}

/// The action of `member`.
#[derive(Debug, Subcommand)]
pub(crate) enum MemberCommand {
    /// List the members of the cluster
    List,
    /// Add a node that was started with `--bootstrap-expect 0`
    ///
    /// The node catches up as a learner, then becomes a voter. A node started with --join needs no
    /// such command.
    Add {
        /// Name of the node, as given to its --name
        name: String,
        /// Peer address of the node
        #[arg(long, value_name = "HOST:PORT")]
        peer: HostPort,
        #[command(flatten)]
        how: ChangeOptions,
    },
    /// Remove a node, dead or alive
    Remove {
        /// Name of the node
        name: String,
        #[command(flatten)]
        how: ChangeOptions,
    },
    /// Replace a node with one that was started with `--bootstrap-expect 0`
    Replace {
        /// Name of the node to remove, dead or alive
        old: String,
        /// Name of the new node, as given to its --name
        new: String,
        /// Peer address of the new node
        #[arg(long, value_name = "HOST:PORT")]
        peer: HostPort,
        #[command(flatten)]
        how: ChangeOptions,
    },
    /// Transfer leadership to another voter
    ///
    /// Clients keep their connections, and see a pause of some milliseconds. The new leader
    /// ignores a higher --leader-priority until the next election or transfer.
    MoveLeader {
        /// Name of the next leader [default: the fittest voter]
        #[arg(value_parser = name_in_query)]
        name: Option<String>,
    },
    /// Let other machines join a standalone node
    ///
    /// First add `join` and `secret-file`, or `peer-listen` and certificates, to the node's
    /// --config file. The node reloads it, and keeps its items and connections.
    Open,
    /// Finish an upgrade, and enable the features of the new version
    ///
    /// `raftcached status` asks for this once all nodes run the new version. Afterwards, no node
    /// can be rolled back.
    FinishUpgrade,
    /// Start a new cluster from one node after permanent quorum loss
    ///
    /// Acknowledged writes that this node lacks are lost. Do not use it if the other nodes can
    /// return with their data.
    Recover {
        /// Name of the node; give its admin address in --cluster
        #[arg(long, value_name = "NAME")]
        from: String,
        /// Do not ask for confirmation
        #[arg(long)]
        yes_some_writes_may_be_lost: bool,
        /// Discard the items of this live node; may be repeated
        #[arg(long, value_name = "NAME")]
        discard: Vec<String>,
        /// Show the node's item count and log, and change nothing
        #[arg(long)]
        dry_run: bool,
    },
}

/// Accepts a name that can stand in a query as it is, as every name of a node can.
fn name_in_query(name: &str) -> Result<String, &'static str> {
    let is_plain = |it: char| it.is_ascii_graphic() && !"&=%+#?".contains(it);
    let is_name = !name.is_empty() && name.chars().all(is_plain);
    is_name.then(|| name.to_owned()).ok_or("not the name of a node")
}

/// How a change is made.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct ChangeOptions {
    /// Show the steps, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Stop waiting for the change after this many seconds; the change continues
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    pub(crate) timeout: u64,
}

/// The exit status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exit {
    Done = 0,
    NotDone = 1,
    Usage = 2,
    NoQuorum = 3,
    Unsafe = 4,
}

/// Runs the subcommand, waits until the change is complete, and returns the exit status.
pub(crate) fn run(options: &MemberOptions) -> anyhow::Result<u8> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let tool = Tool { cluster: &options.cluster, output: options.output };
    let done = async {
        match &options.command {
            MemberCommand::List => list::show(&tool).await,
            MemberCommand::Add { name, peer, how } => {
                let request = json!({ "name": name, "peer": peer.to_string() });
                let change = Change { path: "add", joins: Some(name), leaves: None };
                tool.change(&change, request, *how).await
            }
            MemberCommand::Remove { name, how } => {
                let request = json!({ "name": name });
                let change = Change { path: "remove", joins: None, leaves: Some(name) };
                tool.change(&change, request, *how).await
            }
            MemberCommand::Replace { old, new, peer, how } => {
                let request = json!({ "old": old, "new": new, "peer": peer.to_string() });
                let change = Change { path: "replace", joins: Some(new), leaves: Some(old) };
                tool.change(&change, request, *how).await
            }
            MemberCommand::MoveLeader { name } => tool.move_leader(name.as_deref()).await,
            MemberCommand::Open => tool.post("/v1/members/open").await,
            MemberCommand::FinishUpgrade => tool.post("/v1/members/finish-upgrade").await,
            MemberCommand::Recover { from, yes_some_writes_may_be_lost: yes, discard, dry_run } => {
                recover::recover(&tool, from, discard, *yes, *dry_run).await
            }
        }
    };
    runtime.block_on(done).map(|exit| exit as u8)
}

/// The node to ask, and the format of the output.
#[derive(Debug, Clone, Copy)]
struct Tool<'a> {
    cluster: &'a [HostPort],
    output: Output,
}

/// A membership change, with the names by which its completion is detected.
#[derive(Debug, Clone, Copy)]
struct Change<'a> {
    /// The part of the path after `/v1/members/`.
    path: &'a str,
    joins: Option<&'a str>,
    leaves: Option<&'a str>,
}

impl Tool<'_> {
    async fn change(
        &self,
        change: &Change<'_>,
        request: Value,
        how: ChangeOptions,
    ) -> anyhow::Result<Exit> {
        let mut request = request;
        if let Some(fields) = request.as_object_mut() {
            fields.insert("dry_run".to_owned(), how.dry_run.into());
        }
        let address = match self.first_alive().await {
            Ok(address) => address,
            Err(why) => return Ok(self.end(Exit::NotDone, &json!({ "error": why }))),
        };
        let witnesses = self.witnesses(change.leaves).await;
        let path = format!("/v1/members/{}", change.path);
        let reply = http::post(address, &path, &request.to_string(), CHANGE_LIMIT).await;
        let (exit, answer) = match reply {
            Ok(reply) => read(&reply),
            Err(error) => (Exit::NotDone, json!({ "error": format!("{address}: {error:#}") })),
        };
        if exit != Exit::Done {
            return Ok(self.end(exit, &answer));
        }
        let steps: Vec<_> = steps_of(&answer).collect();
        for step in &steps {
            self.print_step(step);
        }
        if how.dry_run {
            let answer = json!({ "steps": steps, "done": false });
            self.print_step("dry run: nothing was changed");
            return Ok(self.end(Exit::Done, &answer));
        }
        let (exit, verdict) = self.follow(change, &witnesses, how).await;
        self.print_step(&verdict);
        let answer = json!({ "steps": steps, "done": exit == Exit::Done, "verdict": verdict });
        Ok(self.end(exit, &answer))
    }

    /// Posts a request without a body to `path`, and prints the steps in the reply.
    async fn post(&self, path: &str) -> anyhow::Result<Exit> {
        let address = match self.first_alive().await {
            Ok(address) => address,
            Err(why) => return Ok(self.end(Exit::NotDone, &json!({ "error": why }))),
        };
        let reply = http::post(address, path, "", CHANGE_LIMIT).await?;
        let (exit, answer) = read(&reply);
        steps_of(&answer).for_each(|step| self.print_step(step));
        Ok(self.end(exit, &answer))
    }

    async fn move_leader(&self, to: Option<&str>) -> anyhow::Result<Exit> {
        let address = match self.first_alive().await {
            Ok(address) => address,
            Err(why) => return Ok(self.end(Exit::NotDone, &json!({ "error": why }))),
        };
        // The leader would step down all the same, and the others would elect one of them.
        let status = status::ask_one(address).await.unwrap_or_default();
        let mut named = status.nodes.iter().filter(|node| Some(node.name.as_str()) == to);
        if let Some(node) = named.clone().next().filter(|_| named.all(|it| it.state == "down")) {
            let why = format!("{} is down: leadership stays where it is", node.name);
            return Ok(self.end(Exit::Unsafe, &json!({ "error": why })));
        }
        let query = to.map(|name| format!("?to={name}")).unwrap_or_default();
        let reply = http::post(address, &format!("/v1/leader{query}"), "", CHANGE_LIMIT).await?;
        let text = String::from_utf8_lossy(&reply.body);
        let (exit, answer) = match (read(&reply), text.trim_end().strip_suffix(" leads")) {
            ((Exit::Done, _), Some(leader)) if to.is_some_and(|to| to != leader) => {
                let why = format!("the node has not taken over, and {leader} leads instead");
                (Exit::NotDone, json!({ "leader": leader, "error": why }))
            }
            ((Exit::Done, _), Some(leader)) => {
                self.print_step(text.trim_end());
                let shards = status::ask_one(address).await.unwrap_or_default().shards;
                match shards.first().filter(|shard| shard.priorities_suspended) {
                    Some(shard) => {
                        shard.priority_note.iter().for_each(|note| self.print_step(note));
                        (Exit::Done, json!({ "leader": leader, "priorities_suspended": true }))
                    }
                    None => (Exit::Done, json!({ "leader": leader })),
                }
            }
            (failure, _) => failure,
        };
        Ok(self.end(exit, &answer))
    }

    /// Prints the progress of the change until it is complete or times out.
    async fn follow(
        &self,
        change: &Change<'_>,
        witnesses: &[HostPort],
        how: ChangeOptions,
    ) -> (Exit, String) {
        let deadline = Instant::now() + Duration::from_secs(how.timeout);
        let mut shown = String::new();
        let mut came = false;
        let mut answered = Instant::now();
        while Instant::now() < deadline {
            let status = ask_witnesses(witnesses).await;
            if status.is_none()
                && let Some(name) = change.leaves
                && change.joins.is_none()
                && LOOK_LIMIT < answered.elapsed()
                && witnesses.iter().all(HostPort::is_loopback)
            {
                // Only local nodes are known, so silence means that the removed node has stopped.
                return (Exit::Done, format!("the node on this machine, {name}, has ended"));
            }
            if let Some(status) = status {
                answered = Instant::now();
                let seen = progress(&status, change);
                came |= seen.is_member;
                if seen.ended {
                    return (Exit::Done, status.verdict);
                }
                if came && !seen.is_member && status.quorum {
                    let name = change.joins.unwrap_or_default();
                    return (Exit::NotDone, format!("{name} is no longer a member"));
                }
                if seen.shown != shown {
                    shown = seen.shown;
                    self.print_step(&shown);
                }
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        let seconds = how.timeout;
        let why = format!(
            "not finished after {seconds} s; the change continues, see: raftcached member list"
        );
        (Exit::NotDone, why)
    }

    /// The admin addresses to poll for progress: those of `--cluster`, then the other members,
    /// because `--cluster` may name only the node that leaves.
    async fn witnesses(&self, leaves: Option<&str>) -> Vec<HostPort> {
        let mut witnesses = self.cluster.to_vec();
        if let Ok(status) = status::ask(self.cluster).await {
            let stays = |node: &&NodeStatus| leaves != Some(node.name.as_str());
            let others = status.nodes.iter().filter(stays);
            witnesses.extend(others.filter_map(|node| node.admin.parse().ok()));
        }
        witnesses
    }

    /// The first address at which a node is alive. Probing first lets a change be posted only once.
    async fn first_alive(&self) -> Result<&HostPort, String> {
        let mut failures = Vec::new();
        for address in self.cluster {
            match http::get(address, "/livez", LOOK_LIMIT).await {
                Ok(_) => return Ok(address),
                Err(error) => failures.push(format!("{address}: {error:#}")),
            }
        }
        Err(format!("no node responds ({})", failures.join("; ")))
    }

    fn print_step(&self, line: &str) {
        if self.output == Output::Text {
            print_line(format_args!("{line}"));
        }
    }

    /// Prints the result: all of `answer` as JSON, or only its error as text.
    fn end(&self, exit: Exit, answer: &Value) -> Exit {
        match (self.output, answer.get("error").and_then(Value::as_str)) {
            (Output::Json, _) => print_line(format_args!("{answer}")),
            (Output::Text, Some(error)) => print_error(format_args!("raftcached: {error}")),
            (Output::Text, None) => {}
        }
        exit
    }
}

/// The status from the first witness that has a quorum, or else from the first that answers. A node
/// that is cut off never hears that a change has ended.
async fn ask_witnesses(witnesses: &[HostPort]) -> Option<ClusterStatus> {
    let mut first = None;
    for address in witnesses {
        match status::ask_one(address).await {
            Ok(status) if status.quorum => return Some(status),
            other => first = first.or(other.ok()),
        }
    }
    first
}

/// Whether the user types `word` at a terminal, when asked for `what`.
fn confirmed(what: &str, word: &str) -> bool {
    if !std::io::stdin().is_terminal() {
        return false;
    }
    print_error(format_args!("To continue, type {what} ({word}):"));
    let mut typed = String::new();
    std::io::stdin().lock().read_line(&mut typed).is_ok() && typed.trim() == word
}

/// The exit status for a reply, and the reply's JSON body.
fn read(reply: &http::Reply) -> (Exit, Value) {
    let exit = match reply.status {
        200 => Exit::Done,
        400 | 413 => Exit::Usage,
        403 | 404 | 409 | 421 => Exit::Unsafe,
        503 => Exit::NoQuorum,
        _ => Exit::NotDone,
    };
    let unreadable = |_| json!({ "error": format!("HTTP status {}", reply.status) });
    (exit, serde_json::from_slice(&reply.body).unwrap_or_else(unreadable))
}

/// The steps that a node lists in its answer.
fn steps_of(answer: &Value) -> impl Iterator<Item = &str> {
    let steps = answer.get("steps").and_then(Value::as_array).into_iter().flatten();
    steps.filter_map(Value::as_str)
}

/// The progress of a membership change.
#[derive(Debug, PartialEq, Eq)]
struct Progress {
    ended: bool,
    /// Whether the node that joins is in the membership.
    is_member: bool,
    shown: String,
}

fn progress(status: &ClusterStatus, change: &Change<'_>) -> Progress {
    let named = |name: &str| {
        let alive = |node: &&NodeStatus| node.name == name && node.state != "down";
        status.nodes.iter().find(alive)
    };
    let left = change.leaves.is_none_or(|name| status.nodes.iter().all(|node| node.name != name));
    let Some(name) = change.joins else {
        return Progress { ended: left, is_member: false, shown: String::new() };
    };
    match named(name) {
        None => Progress { ended: false, is_member: false, shown: format!("{name}: joining") },
        Some(node) => Progress {
            ended: left && node.voter && node.serving,
            is_member: true,
            shown: match (node.voter, lag(status, name)) {
                (false, None) => format!("{name}: learner"),
                (false, Some(lag)) => format!("{name}: learner, {lag} entries behind"),
                (true, _) => format!("{name}: voter"),
            },
        },
    }
}

/// Entries that the node has yet to apply.
fn lag(status: &ClusterStatus, name: &str) -> Option<u64> {
    let shard = status.shards.first()?;
    let replica = shard.replicas.iter().find(|replica| replica.node == name)?;
    Some(shard.commit.saturating_sub(replica.applied))
}

const LOOK_LIMIT: Duration = Duration::from_secs(2);
/// Longer than the nodes' own timeout for a membership change.
const CHANGE_LIMIT: Duration = Duration::from_secs(20);
const LOOK_EVERY: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, state: &str, voter: bool) -> NodeStatus {
        NodeStatus {
            name: name.to_owned(),
            id: "7".to_owned(),
            state: state.to_owned(),
            voter,
            serving: voter,
            ..NodeStatus::default()
        }
    }

    #[test]
    fn a_change_ends_when_the_membership_says_so() {
        let nodes = |nodes| ClusterStatus { quorum: true, nodes, ..ClusterStatus::default() };
        let replace = Change { path: "", joins: Some("n4"), leaves: Some("n1") };
        let (n1, n4) = (|| node("n1", "follower", true), |voter| node("n4", "learner", voter));
        let cases = [
            ("invited", vec![n1()], false, false),
            ("learner", vec![n1(), n4(false)], false, true),
            ("joint", vec![n1(), n4(true)], false, true),
            ("done", vec![n4(true)], true, true),
            ("dead namesake", vec![node("n4", "down", true)], false, false),
        ];
        for (name, seen, ended, is_member) in cases {
            let have = progress(&nodes(seen), &replace);
            assert_eq!((have.ended, have.is_member), (ended, is_member), "case: {name}");
        }
        let remove = Change { path: "", joins: None, leaves: Some("n1") };
        assert!(!progress(&nodes(vec![n1()]), &remove).ended);
        assert!(progress(&nodes(vec![n4(true)]), &remove).ended);
    }

    #[tokio::test]
    async fn a_witness_that_is_cut_off_counts_last() {
        let mut witnesses = Vec::new();
        for quorum in [false, true] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            witnesses.push(listener.local_addr().unwrap().to_string().parse().unwrap());
            let body = json!(ClusterStatus { quorum, ..ClusterStatus::default() }).to_string();
            let routes = axum::Router::new().route("/v1/status", axum::routing::get(body));
            tokio::spawn(axum::serve(listener, routes).into_future());
        }
        assert!(ask_witnesses(&witnesses).await.unwrap().quorum);
        assert!(!ask_witnesses(&witnesses[..1]).await.unwrap().quorum);
    }

    #[test]
    fn exit_status() {
        let exit = |status| read(&http::Reply { status, body: b"{}".to_vec() }).0 as u8;
        let cases = [(200, 0), (400, 2), (404, 4), (409, 4), (503, 3), (504, 1), (500, 1)];
        for (status, want) in cases {
            assert_eq!(exit(status), want, "case: {status}");
        }
    }
}
