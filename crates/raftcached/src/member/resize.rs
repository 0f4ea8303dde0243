//! `raftcached grow` and `raftcached shrink`: begin a move of keys, and show it until it has ended.

use std::time::{Duration, Instant};

use replication::status::ClusterStatus;
use serde_json::json;

use super::{Exit, Tool, read, steps_of};
use crate::output::Output;
use crate::progress::{EXIT_INTERRUPTED, catch_interrupt, is_interrupted};
use crate::values::{HostPort, HostPorts};
use crate::{http, status};

/// Options of `grow` and `shrink`.
#[derive(Debug, clap::Args)]
pub(crate) struct ResizeOptions {
    /// Peer addresses of the cluster that joins or leaves
    ///
    /// If agents have shared the keys among several clusters by their own --cluster, name those first,
    /// in the same way. That is needed once.
    #[arg(long = "cluster", value_name = "HOST:PORT,...", value_delimiter = ';', required = true)]
    clusters: Vec<HostPorts>,

    /// Admin addresses of nodes that are in use; the first that replies is asked
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',')]
    #[arg(default_value = "127.0.0.1:31211", env = "RAFTCACHED_CLUSTER", hide_env_values = true)]
    admin: Vec<HostPort>,

    /// Move at most so many MiB of items in a second, as -m counts them
    #[arg(long, value_name = "MIB", default_value_t = 40, value_parser = clap::value_parser!(u16).range(1..))]
    rate: u16,

    /// Let a full cluster evict items to make room for those that arrive
    #[arg(long)]
    allow_eviction: bool,

    /// Show the plan, and change nothing
    #[arg(long)]
    dry_run: bool,

    /// End when the move has begun; `raftcached status` shows its progress
    #[arg(long)]
    no_wait: bool,

    /// Output format: text for people, json for programs
    #[arg(short = 'o', long, value_name = "FORMAT", default_value = "text")]
    output: Output,
}

/// Runs `command`, which is `grow` or `shrink`, and returns the exit status.
pub(crate) fn run(command: &str, options: &ResizeOptions) -> anyhow::Result<u8> {
    catch_interrupt()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let tool = Tool { cluster: &options.admin, output: options.output };
    let exit = runtime.block_on(resize(&tool, command, options))?;
    Ok(if is_interrupted() { EXIT_INTERRUPTED } else { exit as u8 })
}

async fn resize(tool: &Tool<'_>, command: &str, options: &ResizeOptions) -> anyhow::Result<Exit> {
    let Some(address) = tool.first_alive().await else {
        let why = "no node responds: run the command on the machine of a node, or add --admin";
        return Ok(tool.end(Exit::NotDone, &json!({ "error": why })));
    };
    let addresses = |HostPorts(one): &HostPorts| one.iter().map(ToString::to_string).collect();
    let request = json!({
        "clusters": options.clusters.iter().map(addresses).collect::<Vec<Vec<_>>>(),
        "rate_mib": options.rate,
        "allow_eviction": options.allow_eviction,
        "dry_run": options.dry_run,
    });
    let witnesses = tool.witnesses(None).await;
    let reply =
        http::post(address, &format!("/v1/{command}"), &request.to_string(), PLAN_LIMIT).await?;
    let (exit, mut answer) = read(&reply);
    if exit != Exit::Done {
        return Ok(tool.end(exit, &answer));
    }
    steps_of(&answer).for_each(|step| tool.print_step(step));
    let waits = !options.dry_run && !options.no_wait;
    let is_done = waits && follow(tool, &witnesses).await;
    tool.print_step(match (is_done, command) {
        (false, _) if options.dry_run => "dry run: nothing was changed",
        (false, _) => "the move goes on by itself: raftcached status shows its progress",
        (true, "grow") => "done: the new cluster holds its share of the keys",
        (true, _) => {
            "done: the cluster holds no keys; stop it when no application and no agent names it"
        }
    });
    if let Some(fields) = answer.as_object_mut() {
        fields.insert("done".to_owned(), is_done.into());
    }
    Ok(tool.end(if waits && !is_done { Exit::NotDone } else { Exit::Done }, &answer))
}

/// Shows the progress until the move has ended. False after Ctrl-C, or if no node replies any more.
async fn follow(tool: &Tool<'_>, witnesses: &[HostPort]) -> bool {
    let (mut answered, mut shown) = (Instant::now(), Instant::now());
    while !is_interrupted() && answered.elapsed() < SILENCE_MAX {
        // A node that has just restarted may not know yet which cluster holds which keys.
        let status = status::ask(witnesses).await.ok().filter(|status| status.quorum);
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

const PLAN_LIMIT: Duration = Duration::from_secs(60);
/// Longer than a node takes to restart.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const SHOW_EVERY: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(200);
