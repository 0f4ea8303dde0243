//! `raftcached top`: what the nodes and agents do, second by second.

use std::io::{IsTerminal as _, Read as _, stdin};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use nix::sys::termios::{
    LocalFlags, SetArg, SpecialCharacterIndices, Termios, tcgetattr, tcsetattr,
};
use replication::status::{AgentStatus, ClusterStatus, NodeStatus};
use serde::Serialize;

use crate::commands::output::Output;
use crate::commands::status::{self, agents_table, table};
use crate::config::values::HostPort;
use crate::streams::print_line;

/// Options of `top`.
#[derive(Debug, clap::Args)]
pub(crate) struct TopOptions {
    /// Admin addresses of nodes, tried in order
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',')]
    #[arg(default_value = "127.0.0.1:31211", env = "RAFTCACHED_CLUSTER", hide_env_values = true)]
    cluster: Vec<HostPort>,

    /// Sort by this column; numbers descend
    #[arg(short = 's', long, value_enum, value_name = "FIGURE", default_value = "name")]
    sort: Sort,

    /// Print one sample, and exit
    #[arg(long)]
    once: bool,

    /// Output format
    #[arg(short = 'o', long, value_name = "FORMAT", default_value = "text")]
    output: Output,
}

/// The figure by which the nodes are ordered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Sort {
    /// Name
    Name,
    /// Gets per second
    Gets,
    /// Sets per second
    Sets,
    /// Client connections
    Clients,
    /// Replication lag in log entries
    Behind,
}

/// All nodes during one second.
#[derive(Debug, Serialize)]
struct Sample {
    verdict: String,
    notes: Vec<String>,
    nodes: Vec<Row>,
    agents: Vec<AgentStatus>,
    total: Total,
}

/// The clients of all nodes and agents during one second.
#[derive(Debug, Default, Serialize)]
struct Total {
    gets_per_s: f64,
    sets_per_s: f64,
    connections: u64,
}

/// One node during one second.
#[derive(Debug, Clone, PartialEq, Serialize)]
struct Row {
    name: String,
    /// The peer addresses of the node's cluster, unless that is the one that was asked.
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<String>,
    state: String,
    gets_per_s: f64,
    /// The share of gets that found an item; none without gets.
    hits_percent: Option<f64>,
    sets_per_s: f64,
    connections: u64,
    items: u64,
    bytes: u64,
    /// Committed entries that the node has not applied; `None` if the node does not reply.
    behind: Option<u64>,
}

/// Shows a table each second until `q` or Ctrl-C.
pub(crate) fn run(options: &TopOptions) -> anyhow::Result<u8> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let is_watched = !options.once && std::io::stdout().is_terminal();
    let keys = is_watched.then(Keys::take).flatten();
    runtime.block_on(async {
        let (mut before, mut asked) = (status::ask(&options.cluster).await?, Instant::now());
        loop {
            tokio::time::sleep(EVERY).await;
            if keys.as_ref().is_some_and(Keys::is_quit_pressed) {
                return Ok(0);
            }
            let now = status::ask(&options.cluster).await?;
            let seen = Sample::new(&before, &now, asked.elapsed(), options.sort);
            (before, asked) = (now, Instant::now());
            match options.output {
                Output::Json => print_line(format_args!("{}", serde_json::to_string(&seen)?)),
                Output::Text if options.once || !std::io::stdout().is_terminal() => {
                    print_line(format_args!("{}", seen.text(usize::MAX)));
                }
                Output::Text => {
                    print_line(format_args!("{CLEAR}{}\nq ends this.", seen.text(AGENTS_ON_SCREEN)))
                }
            }
            if options.once {
                return Ok(0);
            }
        }
    })
}

/// Keeps the terminal in non-canonical mode until dropped, so that single keys can be read.
struct Keys {
    before: Termios,
}

impl Keys {
    /// `None` if standard input is no terminal.
    fn take() -> Option<Self> {
        let before = tcgetattr(stdin()).ok()?;
        let mut single = before.clone();
        // Read Ctrl-C as a key, because SIGINT would exit without restoring the terminal.
        single.local_flags -= LocalFlags::ICANON | LocalFlags::ECHO | LocalFlags::ISIG;
        // A read returns at once.
        for (index, value) in
            [(SpecialCharacterIndices::VMIN, 0), (SpecialCharacterIndices::VTIME, 0)]
        {
            *single.control_chars.get_mut(index as usize)? = value;
        }
        tcsetattr(stdin(), SetArg::TCSANOW, &single).ok()?;
        Some(Self { before })
    }

    /// Whether one of the keys since the last call was `q`, Ctrl-C or Ctrl-D.
    fn is_quit_pressed(&self) -> bool {
        let mut keys = [0; 64];
        let count = stdin().read(&mut keys).unwrap_or(0);
        keys.iter().take(count).any(|key| [b'q', b'Q', 3, 4].contains(key))
    }
}

impl Drop for Keys {
    fn drop(&mut self) {
        // Fails only if the terminal is gone.
        let _ = tcsetattr(stdin(), SetArg::TCSANOW, &self.before);
    }
}

impl Sample {
    fn new(before: &ClusterStatus, now: &ClusterStatus, took: Duration, sort: Sort) -> Self {
        let others = now.others().map(|(peers, other)| (Some(peers), other));
        let mut nodes = Vec::new();
        for (cluster, status) in [(None, now)].into_iter().chain(others) {
            let row =
                |node| Row { cluster: cluster.clone(), ..Row::new(before, status, node, took) };
            nodes.extend(status.nodes.iter().map(row));
        }
        let most = |figure: &dyn Fn(&Row) -> f64, nodes: &mut Vec<Row>| {
            nodes.sort_by(|a, b| figure(b).total_cmp(&figure(a)));
        };
        #[expect(clippy::cast_precision_loss, reason = "the number is only used for sorting")]
        match sort {
            Sort::Name => nodes.sort_by(|a, b| (&a.cluster, &a.name).cmp(&(&b.cluster, &b.name))),
            Sort::Gets => most(&|row| row.gets_per_s, &mut nodes),
            Sort::Sets => most(&|row| row.sets_per_s, &mut nodes),
            Sort::Clients => most(&|row| row.connections as f64, &mut nodes),
            Sort::Behind => most(&|row| row.behind.unwrap_or(u64::MAX) as f64, &mut nodes),
        }
        let mut agents = now.agents.clone();
        agents.sort_by_key(|agent| {
            std::cmp::Reverse(match sort {
                Sort::Name | Sort::Behind => 0,
                Sort::Gets => agent.per_second.gets,
                Sort::Sets => agent.per_second.sets,
                Sort::Clients => agent.connections,
            })
        });
        let of_nodes = nodes.iter().map(|it| (it.gets_per_s, it.sets_per_s, it.connections));
        let of_agents = agents
            .iter()
            .map(|it| (it.per_second.gets as f64, it.per_second.sets as f64, it.connections));
        let mut total = Total::default();
        for (gets, sets, connections) in of_nodes.chain(of_agents) {
            total.gets_per_s += gets;
            total.sets_per_s += sets;
            total.connections += connections;
        }
        Self { verdict: now.verdict.clone(), notes: now.notes.clone(), nodes, agents, total }
    }

    /// Lists at most `agents_max` agents.
    fn text(&self, agents_max: usize) -> String {
        let head =
            ["node", "state", "gets/s", "hits", "sets/s", "clients", "items", "memory", "behind"];
        let mut rows = vec![head.map(str::to_owned)];
        rows.extend(self.nodes.iter().map(Row::cells));
        let first = std::iter::once(&self.verdict).chain(&self.notes);
        let mut out: String = first.map(|line| format!("{line}\n")).collect();
        out.push('\n');
        table(&mut out, &rows);
        agents_table(&mut out, self.agents.get(..agents_max).unwrap_or(&self.agents));
        if !self.agents.is_empty() {
            let Total { gets_per_s, sets_per_s, connections } = self.total;
            let count = self.agents.len();
            out += &format!(
                "\nIn all: {gets_per_s:.0} gets/s, {sets_per_s:.0} sets/s, {connections} clients. Agents: {count}.\n"
            );
        }
        out
    }
}

impl Row {
    fn new(before: &ClusterStatus, now: &ClusterStatus, node: &NodeStatus, took: Duration) -> Self {
        let others = before.others().flat_map(|(_, other)| &other.nodes);
        let old = before.nodes.iter().chain(others).find(|old| old.id == node.id);
        let old = old.map_or(node.clients, |old| old.clients);
        // `stats reset` starts the counts again.
        #[expect(clippy::cast_precision_loss, reason = "the figures are only displayed")]
        let grown = |now: u64, before: u64| now.saturating_sub(before) as f64;
        let gets = grown(node.clients.gets, old.gets);
        let hits = grown(node.clients.hits, old.hits);
        let shards = now.shards.iter();
        let behind = shards.flat_map(|shard| {
            let own = shard.replicas.iter().filter(|replica| replica.node == node.name);
            own.map(|replica| shard.commit.saturating_sub(replica.applied))
        });
        Self {
            name: node.name.clone(),
            cluster: None,
            state: node.state.clone(),
            gets_per_s: gets / took.as_secs_f64(),
            hits_percent: (0.0 < gets).then(|| 100.0 * hits / gets),
            sets_per_s: grown(node.clients.sets, old.sets) / took.as_secs_f64(),
            connections: node.clients.connections,
            items: node.items,
            bytes: node.bytes,
            behind: behind.min(),
        }
    }

    fn cells(&self) -> [String; 9] {
        let is_up = self.behind.is_some();
        let figure = |text: String| if is_up { text } else { "-".to_owned() };
        let hits = self.hits_percent.map_or_else(|| "-".to_owned(), |hits| format!("{hits:.1} %"));
        // Nodes of different clusters may have the same name.
        let first_peer = self.cluster.as_ref().and_then(|peers| peers.split(',').next());
        [
            first_peer.map_or(self.name.clone(), |peer| format!("{} (at {peer})", self.name)),
            self.state.clone(),
            figure(format!("{:.0}", self.gets_per_s)),
            hits,
            figure(format!("{:.0}", self.sets_per_s)),
            figure(self.connections.to_string()),
            figure(self.items.to_string()),
            figure(format!("{} MiB", self.bytes >> 20)),
            figure(self.behind.unwrap_or_default().to_string()),
        ]
    }
}

/// A longer table would push the nodes off a terminal.
const AGENTS_ON_SCREEN: usize = 12;
const EVERY: Duration = Duration::from_secs(1);
/// Moves the cursor to the top left, and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[2J";

#[cfg(test)]
mod tests {
    use replication::status::{ClientFigures, ReplicaStatus, ShardStatus};

    use super::*;

    fn status(gets: [u64; 3]) -> ClusterStatus {
        let node = |(name, gets): (&str, u64)| NodeStatus {
            name: name.to_owned(),
            id: name.to_owned(),
            state: if name == "n3" { "down" } else { "follower" }.to_owned(),
            items: 7,
            clients: ClientFigures { connections: 1, gets, hits: gets / 2, sets: 0 },
            ..NodeStatus::default()
        };
        let replica = |node: &str, applied| {
            let node = node.to_owned();
            ReplicaStatus { node, applied, ..ReplicaStatus::default() }
        };
        ClusterStatus {
            verdict: "DEGRADED: n3 is down".to_owned(),
            notes: vec!["There is something to do.".to_owned()],
            nodes: ["n1", "n2", "n3"].into_iter().zip(gets).map(node).collect(),
            shards: vec![ShardStatus {
                commit: 10,
                replicas: vec![replica("n1", 10), replica("n2", 7)],
                ..ShardStatus::default()
            }],
            ..ClusterStatus::default()
        }
    }

    #[test]
    fn rates_between_two_moments() {
        let (before, now) = (status([100, 0, 0]), status([120, 600, 0]));
        let seen = Sample::new(&before, &now, Duration::from_secs(2), Sort::Gets);
        let want = "\
DEGRADED: n3 is down
There is something to do.

  node  state     gets/s  hits    sets/s  clients  items  memory  behind
  n2    follower  300     50.0 %  0       1        7      0 MiB   3
  n1    follower  10      50.0 %  0       1        7      0 MiB   0
  n3    down      -       -       -       -        -      -       -
";
        assert_eq!(seen.text(0), want);
        let reset = Sample::new(&now, &before, Duration::from_secs(2), Sort::Name);
        assert_eq!(reset.nodes.first().map(|row| row.gets_per_s), Some(0.0), "after stats reset");
    }
}
