//! `raftcached grow`, `shrink` and `shard`: change the map of the keys, and show a move until it has
//! ended.

use std::time::{Duration, Instant};

use replication::ResizeAction;
use replication::status::ClusterStatus;
use replication::status::Severity;
use serde_json::{Value, json};

use super::{Exit, Tool, ask_witnesses, confirmed, read, steps_of};
use crate::commands::http;
use crate::commands::output::Output;
use crate::commands::progress::{EXIT_INTERRUPTED, catch_interrupt, is_interrupted};
use crate::config::values::{HostPort, HostPorts};
use crate::run::admin::members::{RATE_MIB, route_of};

/// Options of `grow` and `shrink`.
#[derive(Debug, clap::Args)]
pub(crate) struct ResizeOptions {
    /// Peer addresses of the shard that joins or leaves
    #[arg(long = "cluster", value_name = "HOST:PORT,...", value_delimiter = ';', required = true)]
    clusters: Vec<HostPorts>,

    #[command(flatten)]
    moving: MoveOptions,
}

/// The action of `shard`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ShardCommand {
    /// Reshard so that each shard's share is proportional to its -m
    Rebalance(MoveOptions),
    /// Cancel the resharding in progress
    ///
    /// The range in flight returns to its source, and completed ranges stay. A shard without keys
    /// leaves.
    Cancel(MoveOptions),
    /// Give up a permanently lost shard, with all its items
    ///
    /// The other shards take over its key ranges, empty. The command shows the loss and asks
    /// first. Name all lost shards at once, with one --cluster each.
    WriteOff {
        #[command(flatten)]
        named: NamedOptions,

        /// Do not ask for confirmation
        #[arg(long)]
        yes_its_items_are_lost: bool,
    },
    /// Tell the shards each other's new addresses
    ///
    /// Needed only if no shard reaches the others at the addresses that it knows. Give one --cluster
    /// for each shard that has moved.
    Locate(NamedOptions),
    /// Release the addresses of a removed shard
    ///
    /// Until then, an empty cluster at these addresses forwards its requests to the remaining
    /// shards.
    Forget(NamedOptions),
}

/// Options of the commands that move keys.
#[derive(Debug, clap::Args)]
pub(crate) struct MoveOptions {
    /// Rate limit in MiB of item memory per second
    #[arg(long, value_name = "MIB", default_value_t = RATE_MIB, value_parser = clap::value_parser!(u16).range(1..))]
    rate: u16,

    /// Let a full target shard evict items to make room
    #[arg(long)]
    allow_eviction: bool,

    /// Exit once resharding has begun; `raftcached status` shows its progress
    #[arg(long)]
    no_wait: bool,

    #[command(flatten)]
    common: CommonOptions,
}

/// Options of the commands that name clusters and move no keys.
#[derive(Debug, clap::Args)]
pub(crate) struct NamedOptions {
    /// Peer addresses of the shard; may be repeated
    #[arg(long = "cluster", value_name = "HOST:PORT,...", value_delimiter = ';', required = true)]
    clusters: Vec<HostPorts>,

    #[command(flatten)]
    common: CommonOptions,
}

#[derive(Debug, clap::Args)]
struct CommonOptions {
    /// Admin addresses of existing nodes, tried in order
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',')]
    #[arg(default_value = "127.0.0.1:31211", env = "RAFTCACHED_CLUSTER", hide_env_values = true)]
    admin: Vec<HostPort>,

    /// Show the plan, and change nothing
    #[arg(long)]
    dry_run: bool,

    /// Output format
    #[arg(short = 'o', long, value_name = "FORMAT", default_value = "text")]
    output: Output,
}

/// One of the commands, with its options.
struct Order<'a> {
    action: ResizeAction,
    clusters: &'a [HostPorts],
    moving: Option<&'a MoveOptions>,
    common: &'a CommonOptions,
    must_ask: bool,
}

/// Runs `grow` or `shrink`, and returns the exit status.
pub(crate) fn run(action: ResizeAction, options: &ResizeOptions) -> anyhow::Result<u8> {
    Order { clusters: &options.clusters, ..Order::moving(action, &options.moving) }.run()
}

/// Runs `shard`, and returns the exit status.
pub(crate) fn run_shard(command: &ShardCommand) -> anyhow::Result<u8> {
    let order = match command {
        ShardCommand::Rebalance(options) => Order::moving(ResizeAction::Rebalance, options),
        ShardCommand::Cancel(options) => Order::moving(ResizeAction::Cancel, options),
        ShardCommand::WriteOff { named, yes_its_items_are_lost: yes } => {
            Order { must_ask: !yes, ..Order::naming(ResizeAction::WriteOff, named) }
        }
        ShardCommand::Locate(options) => Order::naming(ResizeAction::Locate, options),
        ShardCommand::Forget(options) => Order::naming(ResizeAction::Forget, options),
    };
    order.run()
}

impl<'a> Order<'a> {
    fn moving(action: ResizeAction, options: &'a MoveOptions) -> Self {
        Self {
            action,
            clusters: &[],
            moving: Some(options),
            common: &options.common,
            must_ask: false,
        }
    }

    fn naming(action: ResizeAction, NamedOptions { clusters, common }: &'a NamedOptions) -> Self {
        Self { action, clusters, moving: None, common, must_ask: false }
    }

    fn run(&self) -> anyhow::Result<u8> {
        // Ctrl-C at a question must end the process at once.
        self.moving.map_or(Ok(()), |_| catch_interrupt())?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let tool = Tool { cluster: &self.common.admin, output: self.common.output };
        let exit = runtime.block_on(self.carry_out(&tool))?;
        Ok(if is_interrupted() { EXIT_INTERRUPTED } else { exit as u8 })
    }

    async fn carry_out(&self, tool: &Tool<'_>) -> anyhow::Result<Exit> {
        let address = match tool.first_alive().await {
            Ok(address) => address,
            Err(why) => {
                let why = format!("{why}: the command needs the admin port of a node, see --admin");
                return Ok(tool.end(Exit::NotDone, &json!({ "error": why })));
            }
        };
        let (witnesses, dry_run) = (tool.witnesses(None).await, self.common.dry_run);
        let (mut exit, mut answer) = self.post(address, dry_run || self.must_ask).await?;
        steps_of(&answer).for_each(|step| tool.print_step(step));
        if exit == Exit::Done && self.must_ask && !dry_run {
            if !confirmed("the word", "lost") {
                let why = "not confirmed, nothing was changed: answer at a terminal, or add \
                           --yes-its-items-are-lost";
                return Ok(
                    tool.end(Exit::Unsafe, &json!({ "error": why, "steps": answer.get("steps") }))
                );
            }
            (exit, answer) = self.post(address, false).await?;
        }
        if exit != Exit::Done {
            return Ok(tool.end(exit, &answer));
        }
        let waits = !dry_run && self.moving.is_some_and(|options| !options.no_wait);
        let is_done = if waits {
            follow(tool, &witnesses, !self.clusters.is_empty()).await
        } else {
            !dry_run && self.moving.is_none()
        };
        let missed = if waits && is_done { self.missed_goal(&witnesses).await } else { None };
        if waits && is_done && missed.is_none() && self.action == ResizeAction::Shrink {
            self.await_agents(tool, &witnesses).await;
        }
        tool.print_step(match (is_done, self.action) {
            _ if dry_run => "dry run: nothing was changed",
            _ if missed.is_some() => "the move was cancelled",
            (false, _) => "the move goes on by itself: raftcached status shows its progress",
            (true, ResizeAction::Grow) => "done: the new shard holds its share of the keys",
            (true, ResizeAction::Shrink) => {
                "done: the shard holds no keys; stop it when no application and no agent names it"
            }
            (true, _) => "done: raftcached status shows the shards",
        });
        let is_done = is_done && missed.is_none();
        if let Some(fields) = answer.as_object_mut() {
            fields.insert("done".to_owned(), is_done.into());
        }
        Ok(tool.end(if waits && !is_done { Exit::NotDone } else { Exit::Done }, &answer))
    }

    async fn post(&self, address: &HostPort, dry_run: bool) -> anyhow::Result<(Exit, Value)> {
        let clusters = self.addresses();
        let request = match self.moving {
            Some(MoveOptions { rate, allow_eviction, .. }) => json!({
                "clusters": clusters, "rate_mib": rate, "allow_eviction": allow_eviction, "dry_run": dry_run,
            }),
            None => json!({ "clusters": clusters, "lose_items": true, "dry_run": dry_run }),
        };
        let reply =
            http::post(address, route_of(self.action), &request.to_string(), PLAN_LIMIT).await?;
        if reply.status == NOT_FOUND && reply.error().is_none_or(|why| why == "unknown path") {
            let why = format!("{address} is an agent: ask a node with --admin");
            return Ok((Exit::Unsafe, json!({ "error": why })));
        }
        Ok(read(&reply))
    }

    fn addresses(&self) -> Vec<Vec<String>> {
        let addresses = |HostPorts(one): &HostPorts| one.iter().map(ToString::to_string).collect();
        self.clusters.iter().map(addresses).collect()
    }

    /// Waits until no agent has the shard that has left on its map. A request that an old map sends
    /// there would fail when the operator stops the shard.
    async fn await_agents(&self, tool: &Tool<'_>, witnesses: &[HostPort]) {
        let began = Instant::now();
        while !is_interrupted() {
            let status = ask_witnesses(witnesses).await;
            let late = status.as_ref().map_or(Some("an agent".to_owned()), agent_with_old_map);
            let Some(late) = late else { return };
            if AGENTS_WITHIN <= began.elapsed() {
                return tool.print_step(&format!("{late} may still send requests to the shard"));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// `Some` if the move has ended, and the cluster that was to join or leave has not.
    async fn missed_goal(&self, witnesses: &[HostPort]) -> Option<()> {
        let (party, keys) = (self.addresses().pop()?, ask_witnesses(witnesses).await?.keys?);
        let is_party = |peers: &Vec<String>| peers.iter().any(|peer| party.contains(peer));
        let has_missed = if self.action == ResizeAction::Grow {
            keys.former.iter().any(is_party)
        } else {
            keys.clusters.iter().any(|cluster| is_party(&cluster.peers))
        };
        has_missed.then_some(())
    }
}

/// An agent whose last report names more shards than there are.
fn agent_with_old_map(status: &ClusterStatus) -> Option<String> {
    let shard_count = status.keys.as_ref()?.clusters.len();
    let mut agents = status.agents.iter();
    Some(agents.find(|agent| shard_count < agent.reached.len() + agent.unreached.len())?.label())
}

/// Shows the progress until the move has ended. False after Ctrl-C, or if no node replies any more.
/// Unless it is known that the cluster `has_map`, it may never have grown.
async fn follow(tool: &Tool<'_>, witnesses: &[HostPort], has_map: bool) -> bool {
    let (mut answered, mut shown) = (Instant::now(), Instant::now());
    while !is_interrupted() && answered.elapsed() < SILENCE_MAX {
        // A node that has just restarted may not know yet which cluster holds which keys.
        let status = ask_witnesses(witnesses).await.filter(|status| status.quorum);
        if !has_map
            && status.as_ref().is_some_and(|it| it.keys.is_none() && it.severity() == Severity::Ok)
        {
            return true;
        }
        if let Some(ClusterStatus { keys: Some(keys), verdict, .. }) = status {
            answered = Instant::now();
            if keys.moving.is_none() && keys.clusters.iter().all(|it| it.problem.is_none()) {
                return true;
            }
            if SHOW_EVERY <= shown.elapsed() {
                tool.print_step(&keys.moving.map_or(verdict, |moving| moving.to_string()));
                shown = Instant::now();
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    false
}

const NOT_FOUND: u16 = 404;
const PLAN_LIMIT: Duration = Duration::from_secs(60);
/// Longer than a node takes to restart.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// An agent reports every second, and a silent one is listed for 12 s.
const AGENTS_WITHIN: Duration = Duration::from_secs(15);
const SHOW_EVERY: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(200);
