//! `raftcached top`: what the nodes and agents do, second by second.

use std::io::{Read as _, stdin};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use nix::sys::termios::{
    LocalFlags, SetArg, SpecialCharacterIndices, Termios, tcgetattr, tcsetattr,
};
use replication::status::{AgentStatus, ClusterStatus, NodeStatus};
use serde::Serialize;

use crate::commands::layout::{Page, Screen, bytes, duration};
use crate::commands::output::Output;
use crate::commands::status;
use crate::commands::status::text::{Shard, headlines, shards, state};
use crate::config::values::HostPort;
use crate::streams::print_line;

/// Options of `top`.
#[derive(Debug, clap::Args)]
pub(crate) struct TopOptions {
    /// Admin addresses of nodes, tried in order; also spelt --admin
    #[arg(long, alias = "admin", value_name = "HOST:PORT,...", value_delimiter = ',')]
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
    #[serde(skip)]
    headlines: Vec<String>,
    nodes: Vec<Row>,
    agents: Vec<AgentStatus>,
    total: Total,
}

/// The clients of all nodes and agents during one second.
#[derive(Debug, Default, Serialize)]
struct Total {
    gets_per_s: f64,
    sets_per_s: f64,
    others_per_s: f64,
    connections: u64,
}

/// One node during one second.
#[derive(Debug, Clone, PartialEq, Serialize)]
struct Row {
    name: String,
    /// The peer addresses of the node's cluster, unless that is the one that was asked.
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<String>,
    /// The short name of the node's shard, if there are shards.
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<String>,
    state: String,
    #[serde(skip)]
    shown_state: String,
    gets_per_s: f64,
    /// The share of gets that found an item; none without gets.
    hits_percent: Option<f64>,
    sets_per_s: f64,
    /// Touches, deletes, increments and decrements.
    others_per_s: f64,
    connections: u64,
    items: u64,
    bytes: u64,
    /// Committed entries that the node has not applied; `None` if the node does not reply.
    behind: Option<u64>,
}

/// Shows a table each second until `q` or Ctrl-C.
pub(crate) fn run(options: &TopOptions) -> anyhow::Result<u8> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let screen = || Screen::of_stdout().filter(|_| !options.once);
    let keys = screen().and_then(|_| Keys::take());
    runtime.block_on(async {
        let (mut before, mut asked) = (status::ask(&options.cluster).await?, Instant::now());
        let mut addresses = options.cluster.clone();
        loop {
            tokio::time::sleep(EVERY).await;
            if keys.as_ref().is_some_and(Keys::is_quit_pressed) {
                return Ok(0);
            }
            let seen = match ask_any(&mut addresses, &before).await {
                Ok(now) => {
                    let seen = Sample::new(&before, &now, asked.elapsed(), options.sort);
                    (before, asked) = (now, Instant::now());
                    seen
                }
                // Scripts rely on the exit status.
                Err(error) if screen().is_none() || options.output == Output::Json => {
                    return Err(error);
                }
                Err(error) => Sample::of_silence(&before, asked.elapsed(), &error),
            };
            match (options.output, screen()) {
                (Output::Json, _) => print_line(format_args!("{}", serde_json::to_string(&seen)?)),
                (Output::Text, None) => print_line(format_args!("{}\n", seen.text())),
                (Output::Text, Some(it)) => print_line(format_args!("{CLEAR}{}", seen.fitted(it))),
            }
            if options.once {
                return Ok(0);
            }
        }
    })
}

/// The status from `addresses`, or else from another node of `last`, which is asked first from
/// then on.
async fn ask_any(
    addresses: &mut Vec<HostPort>,
    last: &ClusterStatus,
) -> anyhow::Result<ClusterStatus> {
    let error = match status::ask(addresses).await {
        Ok(status) => return Ok(status),
        Err(error) => error,
    };
    for node in shards(last).iter().flat_map(|shard| shard.nodes) {
        let Some(address) = node.admin.parse().ok().filter(|it| !addresses.contains(it)) else {
            continue;
        };
        // A loopback address may lead to a node of another cluster.
        let is_same = |it: &ClusterStatus| it.nodes.iter().any(|other| other.id == node.id);
        if let Some(status) = status::ask_one(&address).await.ok().filter(is_same) {
            addresses.insert(0, address);
            return Ok(status);
        }
    }
    Err(error)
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
        let mut nodes = Vec::new();
        for shard in shards(now) {
            nodes.extend(shard.nodes.iter().map(|node| Row::new(before, &shard, node, took)));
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
        let mut total = Total::default();
        for node in &nodes {
            total.gets_per_s += node.gets_per_s;
            total.sets_per_s += node.sets_per_s;
            total.others_per_s += node.others_per_s;
            total.connections += node.connections;
        }
        for agent in &agents {
            total.gets_per_s += agent.per_second.gets as f64;
            total.sets_per_s += agent.per_second.sets as f64;
            total.others_per_s += agent.per_second.others as f64;
            total.connections += agent.connections;
        }
        let (verdict, notes) = (now.verdict.clone(), now.notes.clone());
        Self { verdict, notes, headlines: headlines(now), nodes, agents, total }
    }

    /// The nodes of `last` without figures, because no node has responded for `time`.
    fn of_silence(last: &ClusterStatus, time: Duration, error: &anyhow::Error) -> Self {
        let mut sample = Self::new(last, last, time, Sort::Name);
        let time = duration(time.as_secs());
        sample.headlines = vec![format!("unhealthy for {time}: {error:#}")];
        sample.agents.clear();
        for row in &mut sample.nodes {
            (row.shown_state, row.behind) = ("unknown".to_owned(), None);
        }
        sample
    }

    fn text(&self) -> String {
        let mut page = Page::new(None);
        self.headlines.iter().for_each(|line| page.say(line));
        self.tables(&mut page);
        page.text()
    }

    /// As much as fits on `screen`. The notes give way to the tables, but the verdict does not.
    fn fitted(&self, screen: Screen) -> String {
        let (mut head, mut tables) = (Page::new(Some(screen)), Page::new(Some(screen)));
        self.headlines.iter().for_each(|line| head.say(line));
        // A command that is cut short would name other addresses.
        let fold = |line: &String| {
            let chars: Vec<_> = line.chars().collect();
            chars.chunks(screen.columns).map(String::from_iter).collect::<Vec<_>>()
        };
        head.lines = head.lines.iter().flat_map(fold).collect();
        self.tables(&mut tables);
        // The last row has the cursor, and the one before has the footer.
        let rows = screen.rows.saturating_sub(2);
        let head_rows = rows.saturating_sub(tables.lines.len()).max(rows / 3);
        let all = head.lines.len() + tables.lines.len();
        let lines = head.lines.iter().take(head_rows).chain(&tables.lines).take(rows);
        let footer =
            if all <= rows { "q ends this." } else { "q ends this. More: raftcached top --once" };
        let clip = |line: &str| line.chars().take(screen.columns).collect::<String>();
        lines.map(String::as_str).chain([footer]).map(clip).collect::<Vec<_>>().join("\n")
    }

    fn tables(&self, page: &mut Page) {
        let head = [
            "node", "state", "gets/s", "hits", "sets/s", "other/s", "clients", "items", "memory",
            "behind",
        ];
        page.table(head, self.nodes.iter().map(Row::cells).collect());
        if !self.agents.is_empty() {
            let Total { gets_per_s: gets, sets_per_s: sets, others_per_s: others, connections } =
                self.total;
            let count = self.agents.len();
            page.lines.push(String::new());
            page.say(&format!(
                "In all: {gets:.0} gets/s, {sets:.0} sets/s, {others:.0} other/s, \
                 {connections} clients. Agents: {count}."
            ));
            let head = [
                "agent", "gets/s", "sets/s", "other/s", "clients", "errors", "p50", "p99",
                "address",
            ];
            page.table_below(head, self.agents.iter().map(agent_cells).collect());
        }
    }
}

fn agent_cells(agent: &AgentStatus) -> [String; 9] {
    let figure =
        |count: u64| if agent.version.is_empty() { "-".to_owned() } else { count.to_string() };
    let latency = |us: u64| {
        if us == 0 { "-".to_owned() } else { format!("{}.{} ms", us / 1000, us % 1000 / 100) }
    };
    [
        agent.name.clone(),
        figure(agent.per_second.gets),
        figure(agent.per_second.sets),
        figure(agent.per_second.others),
        figure(agent.connections),
        figure(agent.total.errors),
        latency(agent.latency_us_p50),
        latency(agent.latency_us_p99),
        agent.address.clone(),
    ]
}

impl Row {
    fn new(before: &ClusterStatus, shard: &Shard<'_>, node: &NodeStatus, took: Duration) -> Self {
        let others = before.others().flat_map(|(_, other)| &other.nodes);
        let old = before.nodes.iter().chain(others).find(|old| old.id == node.id);
        // A node that has not replied has counters of 0.
        let old = old.filter(|old| old.state != "down");
        let old = old.map_or(node.clients, |old| old.clients);
        // `stats reset` starts the counts again.
        #[expect(clippy::cast_precision_loss, reason = "the figures are only displayed")]
        let grown = |now: u64, before: u64| now.saturating_sub(before) as f64;
        let gets = grown(node.clients.gets, old.gets);
        let hits = grown(node.clients.hits, old.hits);
        let shards = shard.status.iter().flat_map(|status| &status.shards);
        let behind = shards.flat_map(|shard| {
            let own = shard.replicas.iter().filter(|replica| replica.node == node.name);
            own.map(|replica| shard.commit.saturating_sub(replica.applied))
        });
        Self {
            name: node.name.clone(),
            cluster: shard.holder.filter(|it| !it.is_own).map(|it| it.peers.join(",")),
            shard: shard.holder.map(|it| it.name.clone()),
            state: node.state.clone(),
            shown_state: state(node).to_owned(),
            gets_per_s: gets / took.as_secs_f64(),
            hits_percent: (0.0 < gets).then(|| 100.0 * hits / gets),
            sets_per_s: grown(node.clients.sets, old.sets) / took.as_secs_f64(),
            others_per_s: grown(node.clients.others, old.others) / took.as_secs_f64(),
            connections: node.clients.connections,
            items: node.items,
            bytes: node.bytes,
            behind: behind.min(),
        }
    }

    fn cells(&self) -> [String; 10] {
        let is_up = self.behind.is_some();
        let figure = |text: String| if is_up { text } else { "-".to_owned() };
        let hits = self.hits_percent.map_or_else(|| "-".to_owned(), |hits| format!("{hits:.1} %"));
        [
            // Nodes of different shards may have the same name.
            self.shard.as_ref().map_or(self.name.clone(), |it| format!("{} ({it})", self.name)),
            self.shown_state.clone(),
            figure(format!("{:.0}", self.gets_per_s)),
            hits,
            figure(format!("{:.0}", self.sets_per_s)),
            figure(format!("{:.0}", self.others_per_s)),
            figure(self.connections.to_string()),
            figure(self.items.to_string()),
            figure(bytes(self.bytes)),
            figure(self.behind.unwrap_or_default().to_string()),
        ]
    }
}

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
            clients: ClientFigures {
                connections: 1,
                gets,
                hits: gets / 2,
                others: gets / 10,
                ..Default::default()
            },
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

  node  state     gets/s  hits    sets/s  other/s  clients  items  memory  behind
  n2    follower  300     50.0 %  0       30       1        7      0 B     3
  n1    follower  10      50.0 %  0       1        1        7      0 B     0
  n3    down      -       -       -       -        -        -      -       -";
        assert_eq!(seen.text(), want);
        let reset = Sample::new(&now, &before, Duration::from_secs(2), Sort::Name);
        assert_eq!(reset.nodes.first().map(|row| row.gets_per_s), Some(0.0), "after stats reset");
    }

    #[test]
    fn the_verdict_and_the_nodes_stay_on_a_small_screen() {
        let mut now = status([0; 3]);
        now.notes = vec!["word ".repeat(40); 9];
        now.agents = vec![AgentStatus { name: "x".repeat(90), ..AgentStatus::default() }; 50];
        let text =
            Sample::new(&now, &now, EVERY, Sort::Name).fitted(Screen { columns: 80, rows: 24 });
        assert!(text.starts_with("DEGRADED") && text.contains("\n  n3    down"), "{text}");
        assert!(text.lines().count() < 24 && text.lines().all(|it| it.len() <= 80), "{text}");
    }
}
