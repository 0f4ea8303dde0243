//! `raftcached dev`: three real node processes on this machine, to try things out and kill.

mod commands;
mod page;
mod supervisor;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use replication::status::{ClusterStatus, NodeStatus};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::commands::cli::{Cli, CliCommand, DevOptions};
use crate::commands::http;
use crate::commands::status;
use crate::config::values::HostPort;
use crate::config::{ADMIN_PORT_OFFSET, Config, LOOPBACK, PEER_PORT_OFFSET};
use crate::failure::Failure;
use crate::run::addresses;
use crate::streams::{STDOUT, print_line};
use commands::Commands;
use page::Page;
use supervisor::{Event, Supervisor};

/// Runs three nodes until told to end.
///
/// # Errors
///
/// The error that keeps the nodes from starting, with the exit status.
pub(crate) fn run(options: &DevOptions) -> Result<(), Failure> {
    let started = Instant::now();
    // One thread reports events, restarts nodes and serves the page.
    STDOUT.detach();
    let (dir, _removed_at_the_end) = directory(options)?;
    let nodes = plan(options, &dir)?;
    check_ports(&nodes)?;
    let page = options.with_page.map(Page::bind).transpose().map_err(Failure::system)?;
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    let respawn = options.respawn.0.map(Duration::from_secs_f64);
    let commands = Commands::new(&program, &dir, respawn.is_some());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt()).context("SIGINT")?;
        let mut terminate = signal(SignalKind::terminate()).context("SIGTERM")?;
        let (events, mut seen) = mpsc::channel(EVENTS_MAX);
        let (stop, stopped) = watch::channel(());
        let mut supervisors = JoinSet::new();
        for node in &nodes {
            let dir = dir.join(&node.name);
            std::fs::create_dir_all(&dir).with_context(|| dir.display().to_string())?;
            let supervisor = Supervisor {
                node: node.clone(),
                program: program.clone(),
                dir,
                respawn,
                events: events.clone(),
                stopped: stopped.clone(),
            };
            supervisors.spawn(supervisor.run());
        }
        drop(events);
        let watched = async {
            let pids = all_ready(&nodes, &mut seen).await?;
            print_welcome(&nodes, &pids, &dir, &commands, started).await;
            let Some(page) = page else {
                report(&nodes, &commands, &mut seen).await;
                return Ok(());
            };
            print_line(format_args!(
                "Open {} and kill a node: the page goes on counting.\n",
                page.url()?
            ));
            tokio::select! {
                () = report(&nodes, &commands, &mut seen) => Ok(()),
                ended = page.serve(&nodes) => ended,
            }
        };
        let ended = tokio::select! {
            ended = watched => ended,
            _ = interrupt.recv() => Ok(()),
            _ = terminate.recv() => Ok(()),
        };
        // The events are not read any more, and must not block their senders.
        drop((stop, seen));
        while supervisors.join_next().await.is_some() {}
        ended
    })?;
    Ok(())
}

/// One node as it will be started.
#[derive(Debug, Clone)]
struct NodePlan {
    name: String,
    client: HostPort,
    redis: Option<HostPort>,
    peer: HostPort,
    admin: HostPort,
    /// The node's command-line arguments, without the program name.
    words: Vec<String>,
    /// The options with which a user would start the same node by hand.
    by_hand: Vec<String>,
}

fn plan(options: &DevOptions, dir: &Path) -> Result<Vec<NodePlan>, Failure> {
    let port = options.port;
    if port == 0 || PORT_MAX < port {
        let error = anyhow::anyhow!(
            "--port {port}: must be 1 to {PORT_MAX}, because the nodes also use the ports \
             {PEER_PORT_OFFSET} and {ADMIN_PORT_OFFSET} above it"
        );
        return Err(Failure::bad_option(error));
    }
    let address = |offset: u16| HostPort::new(LOOPBACK, port.saturating_add(offset));
    let peers: Vec<_> =
        (0..NODE_COUNT).map(|at| address(PEER_PORT_OFFSET + at).to_string()).collect();
    let nodes = (0..NODE_COUNT).map(|at| {
        let name = format!("n{}", at + 1);
        let (client, peer) = (address(at), address(PEER_PORT_OFFSET + at));
        let admin = address(ADMIN_PORT_OFFSET + at);
        // Name and addresses are all explicit, so that the environment cannot change them.
        let words = [
            "server".to_owned(),
            "--exit-on-stdin-eof".to_owned(),
            format!("--name={name}"),
            format!("--listen={LOOPBACK}"),
            format!("--port={}", client.port),
            format!("--peer-listen={peer}"),
            format!("--admin-listen={admin}"),
            format!("--advertise-client={client}"),
            format!("--advertise-peer={peer}"),
            format!("--advertise-admin={admin}"),
            format!("--join={}", peers.join(",")),
            format!("--bootstrap-expect={NODE_COUNT}"),
        ];
        let by_hand = [
            "server".to_owned(),
            format!("--name={name}"),
            format!("--port={}", client.port),
            format!("--join={}", peers.join(",")),
        ];
        let redis = redis_address(options, at)?;
        let redis_option = redis.as_ref().map(|address| format!("--redis-listen={address}"));
        let disk = format!("--data-dir={}", dir.join(&name).join("data").display());
        let passed_on = || {
            [disk.clone()].into_iter().chain(redis_option.clone()).chain(options.passed_on.words())
        };
        let words = words.into_iter().chain(passed_on()).collect();
        let by_hand = by_hand.into_iter().chain(passed_on()).collect();
        let node = NodePlan { name, client, redis, peer, admin, words, by_hand };
        node.check()?;
        Ok(node)
    });
    nodes.collect()
}

/// The address for Redis clients of the node with the index `at`.
fn redis_address(options: &DevOptions, at: u16) -> Result<Option<HostPort>, Failure> {
    let Some(first) = &options.redis_listen else { return Ok(None) };
    match first.port.checked_add(at).filter(|_| first.port != 0) {
        Some(port) => Ok(Some(HostPort::new(&first.host, port))),
        None => Err(Failure::bad_option(anyhow::anyhow!(
            "--redis-listen {first}: the port must be 1 to 65533, because n2 and n3 use the next two"
        ))),
    }
}

impl NodePlan {
    /// Refuses options here that the node would refuse, before anything is started.
    fn check(&self) -> Result<(), Failure> {
        let words = ["raftcached".to_owned()].into_iter().chain(self.words.iter().cloned());
        let cli = Cli::read(words).map_err(|error| {
            let text = error.to_string();
            let first = text.lines().next().unwrap_or_default();
            let first = first.strip_prefix("error: ").unwrap_or(first);
            Failure::bad_option(anyhow::anyhow!("{first}"))
        })?;
        if let CliCommand::Server(options) = cli.command {
            let options = options.with_secret().with_file().map_err(Failure::bad_option)?;
            Config::try_from(options).map_err(Failure::bad_option)?;
        }
        Ok(())
    }
}

fn check_ports(nodes: &[NodePlan]) -> Result<(), Failure> {
    let wanted: Vec<_> = nodes
        .iter()
        .flat_map(|node| [("client", &node.client), ("peer", &node.peer), ("admin", &node.admin)])
        .chain(nodes.iter().filter_map(|node| Some(("Redis", node.redis.as_ref()?))))
        .map(|(purpose, address)| (purpose, address.clone()))
        .collect();
    let refusals = addresses::in_use(&wanted);
    if refusals.is_empty() {
        return Ok(());
    }
    let refusals = refusals.join("; ");
    let has_redis = nodes.iter().any(|node| node.redis.is_some());
    let options = if has_redis { "--port or --redis-listen" } else { "--port" };
    Err(Failure::system(anyhow::anyhow!(
        "no node was started: {refusals}; choose other ports with {options}"
    )))
}

fn directory(options: &DevOptions) -> anyhow::Result<(PathBuf, Option<tempfile::TempDir>)> {
    if let Some(dir) = &options.dir {
        std::fs::create_dir_all(dir).with_context(|| format!("--dir {}", dir.display()))?;
        let dir = dir.canonicalize().with_context(|| format!("--dir {}", dir.display()))?;
        return Ok((dir, None));
    }
    let dir = tempfile::Builder::new().prefix("raftcached-dev-").tempdir();
    let dir = dir.context("cannot create a temporary directory")?;
    Ok((dir.path().to_owned(), Some(dir)))
}

/// Waits until every node answers clients, and returns their process ids.
async fn all_ready(
    nodes: &[NodePlan],
    seen: &mut mpsc::Receiver<Event>,
) -> anyhow::Result<Vec<u32>> {
    let ready = async {
        let mut pids = vec![None; nodes.len()];
        while let Some(event) = seen.recv().await {
            match event {
                Event::Ready { node, pid } => {
                    let at = nodes.iter().position(|known| known.name == node);
                    if let Some(known) = at.and_then(|at| pids.get_mut(at)) {
                        *known = Some(pid);
                    }
                }
                Event::Started { .. } => {}
                Event::Ended { node, how, log, .. } => {
                    let (shown, words) = (log.display(), log_tail(&log));
                    anyhow::bail!("{node} stopped before it was ready ({how}); {shown}:\n{words}");
                }
                Event::NotStarted { node, why } => anyhow::bail!("cannot start {node}: {why}"),
            }
            if let Some(pids) = pids.iter().copied().collect::<Option<Vec<u32>>>() {
                return Ok(pids);
            }
        }
        anyhow::bail!("the nodes have stopped")
    };
    match tokio::time::timeout(READY_LIMIT, ready).await {
        Ok(ready) => ready,
        Err(_) => anyhow::bail!("the nodes were not ready within {} s", READY_LIMIT.as_secs()),
    }
}

/// Prints the address of each node, and commands to paste.
async fn print_welcome(
    nodes: &[NodePlan],
    pids: &[u32],
    dir: &Path,
    commands: &Commands,
    started: Instant,
) {
    let admins: Vec<_> = nodes.iter().map(|node| node.admin.clone()).collect();
    let status = status::ask(&admins).await.ok();
    let leader = status.as_ref().and_then(leader_of);
    let head = ["node", "clients", "pid", "role"];
    let rows = nodes.iter().zip(pids).map(|(node, pid)| {
        let role = if leader == Some(node.name.as_str()) { "leader" } else { "follower" };
        let redis = node.redis.as_ref().map(|address| format!(", redis://{address}"));
        let clients = format!("{}{}", node.client, redis.unwrap_or_default());
        [node.name.clone(), clients, pid.to_string(), role.to_owned()]
    });
    let table = crate::commands::layout::table(head, rows.collect(), usize::MAX).join("\n") + "\n";

    let led = |node: &&NodePlan| leader.is_none_or(|leader| leader == node.name);
    let Some(victim) = nodes.iter().find(led) else { return };
    let others: Vec<_> = nodes.iter().filter(|node| node.name != victim.name).collect();
    let [one, other, ..] = others.as_slice() else { return };
    let seconds = started.elapsed().as_secs_f32();
    let write = shell_command(r"set greeting 0 0 5\r\nhello\r\nquit\r\n", &one.client);
    let read = shell_command(r"get greeting\r\nquit\r\n", &other.client);
    let (kill, status) = (commands.kill(&victim.name), commands.status(&one.admin));
    let (dir, victim) = (dir.display(), &victim.name);
    print_line(format_args!(
        "raftcached: three nodes are ready ({seconds:.1} s)\n\n\
         {table}\n\
         To store a value through {one}, kill the leader {victim}, and read the value through \
         {other},\n\
         paste these lines into another terminal:\n\n  \
         {write}\n  \
         {kill}\n  \
         {read}\n  \
         {status}\n\n\
         Two of three nodes are the quorum. If you kill two, clients get errors until one is back.\n\
         To watch the nodes, open http://{console} in a browser.\n\
         The log of n1 is {dir}/n1/log. Ctrl-C stops all three nodes.\n",
        one = one.name,
        console = one.admin,
        other = other.name,
    ));
}

/// A shell command that sends `request` and shows the reply.
fn shell_command(request: &str, to: &HostPort) -> String {
    let HostPort { host, port } = to;
    let path = std::env::var_os("PATH").unwrap_or_default();
    if std::env::split_paths(&path).any(|dir| dir.join("nc").is_file()) {
        format!("printf '{request}' | nc {host} {port}")
    } else {
        format!("bash -c 'exec 3<>/dev/tcp/{host}/{port}; printf \"{request}\" >&3; cat <&3'")
    }
}

/// Prints the events of the nodes until all supervisors have ended.
async fn report(nodes: &[NodePlan], commands: &Commands, seen: &mut mpsc::Receiver<Event>) {
    // Whether a node has died since the leader was last reported.
    let mut has_lost = false;
    loop {
        let event = tokio::select! {
            event = seen.recv() => event,
            // Each event restarts the search, so that the advice reflects the latest failure.
            leader = describe_leader(nodes, commands), if has_lost => {
                has_lost = false;
                print_line(format_args!("{leader}"));
                continue;
            }
        };
        match event {
            Some(Event::Started { node, pid }) => {
                print_line(format_args!("{node} restarted, pid {pid}"))
            }
            Some(Event::Ready { node, .. }) => {
                print_line(format_args!("{node} has caught up and is ready for clients"));
            }
            Some(Event::NotStarted { node, why }) => {
                print_line(format_args!("cannot start {node}: {why}"));
            }
            Some(Event::Ended { node, pid, how, again, .. }) => {
                let again = match again {
                    Some(after) => format!("restarting it in {} s", after.as_secs_f32()),
                    None => "not restarting it".to_owned(),
                };
                print_line(format_args!("{node} (pid {pid}) stopped ({how}); {again}"));
                has_lost = true;
            }
            None => return,
        }
    }
}

/// Names the leader after a node has died; without a leader, returns the commands that help.
async fn describe_leader(nodes: &[NodePlan], commands: &Commands) -> String {
    let deadline = tokio::time::Instant::now() + LEADER_LIMIT;
    while tokio::time::Instant::now() < deadline {
        for node in nodes {
            let status = status::ask_one(&node.admin).await.ok();
            if let Some(leader) = status.as_ref().and_then(leader_of) {
                return format!("{leader} leads");
            }
        }
        tokio::time::sleep(POLL).await;
    }
    let mut dead = Vec::new();
    for node in nodes {
        if status::ask_one(&node.admin).await.is_err() {
            dead.push(node);
        }
    }
    commands.without_leader(nodes, &dead)
}

/// The node that leads and knows it; a node that others have just voted for may yet fail.
fn leader_of(status: &ClusterStatus) -> Option<&str> {
    let leader = status.shards.first()?.leader.as_deref()?;
    let leads = |node: &NodeStatus| node.name == leader && node.state == "leader";
    (status.quorum && status.nodes.iter().any(leads)).then_some(leader)
}

/// Whether the node at `admin` answers clients.
async fn is_ready(admin: &HostPort) -> bool {
    let reply = http::get(admin, "/readyz", Duration::from_secs(1)).await;
    reply.is_ok_and(|reply| reply.status == 200)
}

/// The last words of a node that stopped: the last lines of its log, or those of a panic without
/// the trace below it.
fn log_tail(log: &Path) -> String {
    let text = std::fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<_> = text.lines().collect();
    let panic = lines.iter().rposition(|line| line.contains("panicked at"));
    let first = panic.unwrap_or(lines.len().saturating_sub(LAST_WORDS));
    let words = lines.get(first..).unwrap_or_default();
    words.iter().take(LAST_WORDS).map(|line| format!("  {line}\n")).collect()
}

const NODE_COUNT: u16 = 3;
const PORT_MAX: u16 = u16::MAX - ADMIN_PORT_OFFSET - NODE_COUNT + 1;
const EVENTS_MAX: usize = 16;
const READY_LIMIT: Duration = Duration::from_secs(30);
const LEADER_LIMIT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(20);
const LAST_WORDS: usize = 5;
