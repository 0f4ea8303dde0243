//! `raftcached member recover`: starts a new cluster from the state of one node.

use std::time::{Duration, Instant};

use replication::Survivor;
use serde_json::{Value, json};

use super::{Exit, LOOK_EVERY, Tool, confirmed, read};
use crate::commands::{http, status};
use crate::config::values::HostPort;

/// Shows the state of the node called `from`, and after confirmation starts a new cluster from it.
pub(super) async fn recover(
    tool: &Tool<'_>,
    from: &str,
    discard: &[String],
    yes: bool,
    dry_run: bool,
) -> anyhow::Result<Exit> {
    let (address, exit, answer) = ask(tool, from, None).await;
    let survivor = answer.get("survivor").cloned().map(serde_json::from_value::<Survivor>);
    let (Some(address), Some(Ok(survivor))) = (address, survivor) else {
        let exit = if exit == Exit::Done { Exit::NotDone } else { exit };
        return Ok(tool.end(exit, &answer));
    };
    warn(tool, &survivor);
    if dry_run {
        tool.print_step("dry run: nothing was changed");
        return Ok(tool.end(Exit::Done, &answer));
    }
    if !yes && !confirmed("the name of the node", from) {
        let why = "not confirmed, nothing was changed: answer at a terminal, or add \
                   --yes-some-writes-may-be-lost";
        return Ok(tool.end(Exit::Unsafe, &json!({ "error": why })));
    }
    let (_, exit, answer) = ask(tool, from, Some(discard)).await;
    if exit != Exit::Done {
        return Ok(tool.end(exit, &answer));
    }
    let (exit, verdict) = wait_for_leader(address, from).await;
    tool.print_step(&verdict);
    if exit == Exit::Done && !survivor.others.is_empty() {
        tool.print_step(&next_steps(&survivor.others));
    }
    let begun = json!({
        "survivor": answer.get("survivor"),
        "begun": exit == Exit::Done,
        "verdict": verdict,
    });
    Ok(tool.end(exit, &begun))
}

/// Posts to each address until the node called `from` answers. Without `discard` the node only
/// reports its state; with `discard` it recovers, and gives up the items of the listed nodes.
async fn ask<'a>(
    tool: &Tool<'a>,
    from: &str,
    discard: Option<&[String]>,
) -> (Option<&'a HostPort>, Exit, Value) {
    let request = match discard {
        None => json!({ "from": from }),
        Some(names) => json!({ "from": from, "lose_writes": true, "discard": names }),
    };
    let request = request.to_string();
    let mut why_not = Vec::new();
    for address in tool.cluster {
        match http::post(address, "/v1/members/recover", &request, SAVE_LIMIT).await {
            Ok(reply) if reply.status == FORBIDDEN => {
                let why = reply.error().unwrap_or_default();
                let error = format!("run the command as root on the machine of {from}: {why}");
                return (Some(address), Exit::Unsafe, json!({ "error": error }));
            }
            Ok(reply) if reply.status != MISDIRECTED => {
                let (exit, answer) = read(&reply);
                return (Some(address), exit, answer);
            }
            Ok(reply) => {
                let (_, answer) = read(&reply);
                let why = answer.get("error").and_then(Value::as_str).unwrap_or_default();
                why_not.push(format!("{address}: {why}"));
            }
            Err(error) => why_not.push(format!("{address}: {error:#}")),
        }
    }
    let error =
        format!("{from} does not respond ({}): run the command on its machine", why_not.join("; "));
    (None, Exit::NotDone, json!({ "error": error }))
}

/// Tells the operator how the other nodes of the old cluster come back.
fn next_steps(others: &[String]) -> String {
    if others.is_empty() {
        return String::new();
    }
    format!(
        "start {} again if stopped: each node joins the new cluster and catches up; if it has \
         a data directory, its old files are kept there in the folder old-1",
        others.join(" and ")
    )
}

fn count_of_items(count: u64) -> String {
    if count == 1 { "1 item".to_owned() } else { format!("{count} items") }
}

fn warn(tool: &Tool<'_>, survivor: &Survivor) {
    let Survivor { name, last_index, last_term, applied, items, .. } = survivor;
    let items = count_of_items(*items);
    tool.print_step(&format!(
        "{name} holds {items}. Its log ends at index {last_index}, and is applied up to \
         {applied} (term {last_term}).\n\
         If you continue, {name} starts a new cluster from this state. Acknowledged writes that\n\
         {name} has not received ARE LOST. If other nodes of the old cluster can come back with\n\
         their memory or disk, start them instead: then nothing is lost."
    ));
    survivor.living.iter().for_each(|living| tool.print_step(&living.to_string()));
}

async fn wait_for_leader(address: &HostPort, name: &str) -> (Exit, String) {
    let deadline = Instant::now() + BEGIN_LIMIT;
    while Instant::now() < deadline {
        if let Ok(status) = status::ask_one(address).await
            && status.quorum
        {
            let own = status.nodes.iter().find(|node| node.name == name);
            let items = count_of_items(own.map_or(0, |node| node.items));
            return (Exit::Done, format!("{name} leads a new cluster and holds {items}"));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    let seconds = BEGIN_LIMIT.as_secs();
    (Exit::NotDone, format!("{name} does not lead a new cluster after {seconds} s, see its log"))
}

const FORBIDDEN: u16 = 403;
const MISDIRECTED: u16 = 421;
/// Longer than the node keeps an admin connection open.
const SAVE_LIMIT: Duration = Duration::from_secs(130);
const BEGIN_LIMIT: Duration = Duration::from_secs(600);
