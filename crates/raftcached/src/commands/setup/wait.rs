//! Waits until this machine serves, or says why it does not.
//!
//! The wait lasts while there is news, such as the progress of a copy, and 30 s beyond that. The
//! services go on trying after its end.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::ensure;
use replication::status::Severity;

use super::Setup;
use super::peers::Peers;
use super::site::local;
use super::systemd::Service;
use crate::commands::http;
use crate::streams::print_line;

/// Returns when the agent serves, or when a new cluster waits for machines that have no node yet.
///
/// # Errors
///
/// If a service ends, a peer is in trouble, or nothing changes for too long.
pub(super) fn until_served(setup: &Setup) -> anyhow::Result<()> {
    let (mut known, mut news_at, mut shown_at) = (BTreeSet::new(), Instant::now(), Instant::now());
    let mut shown = String::new();
    while let Some(Obstacle { text, applied, has_started }) = obstacle(setup)? {
        let peers = Peers::visit(&setup.site.peers, &setup.secrets)?;
        if has_started
            && let hosts = peers.awaited()?
            && !hosts.is_empty()
        {
            print_line(format_args!(
                "This machine is set up. The cluster serves once `setup node` has run on {}.",
                hosts.join(" and ")
            ));
            return Ok(());
        }
        let pause = if text == shown { REPEATED_EVERY } else { SHOWN_EVERY };
        if pause < shown_at.elapsed() {
            print_line(format_args!("{text}"));
            (shown, shown_at) = (text.clone(), Instant::now());
        }
        if known.insert((text.clone(), applied)) {
            news_at = Instant::now();
        }
        ensure!(news_at.elapsed() < PATIENCE, "{text}{}", causes(setup, &peers));
        std::thread::sleep(LOOK_EVERY);
    }
    report(setup)
}

/// The reason why this machine does not serve yet.
struct Obstacle {
    text: String,
    /// Rises while the node catches up.
    applied: u64,
    /// Whether the services of this machine have opened their ports.
    has_started: bool,
}

fn obstacle(Setup { site, secrets, node, agent, .. }: &Setup) -> anyhow::Result<Option<Obstacle>> {
    let service = |unit: String| {
        let service = Service::ask(&unit)?;
        ensure!(
            !service.has_ended,
            "{unit} has stopped: {}\n  its log: sudo journalctl --unit {unit}",
            service.text
        );
        Ok(service)
    };
    let is_agent_active = service(site.agent_unit())?.is_active;
    if let Some(node) = node
        && let service = service(site.node_unit())?
        && !service.is_active
    {
        let own = Peers::visit(&[local(site.peer_listen().port)], secrets)?;
        let own = own.nodes().next();
        let doing = match own {
            Some(own) if !own.loading.is_empty() => own.loading.clone(),
            Some(own) if !own.waiting.is_empty() => format!("waiting {}", own.waiting),
            Some(_) => "joining the cluster".to_owned(),
            None if service.text.is_empty() => "starting".to_owned(),
            None => format!("starting: {}", service.text),
        };
        return Ok(Some(Obstacle {
            text: format!("{} is {doing}", node.name),
            applied: own.map_or(0, |own| own.applied),
            has_started: is_agent_active && own.is_some(),
        }));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let why = match runtime.block_on(http::get(&agent.admin, "/readyz", ASK_WITHIN)) {
        Ok(reply) if reply.status == 200 => return Ok(None),
        Ok(reply) => String::from_utf8_lossy(&reply.body).trim().to_owned(),
        Err(error) => format!("{error:#}"),
    };
    let text = format!("the agent is not ready: {why}");
    Ok(Some(Obstacle { text, applied: 0, has_started: is_agent_active }))
}

/// Lines with what may keep this machine from serving.
fn causes(setup: &Setup, peers: &Peers) -> String {
    let waiting = peers.nodes().filter(|node| !node.waiting.is_empty());
    let mut lines: Vec<_> =
        waiting.map(|it| format!("{} is waiting {}", it.name, it.waiting)).collect();
    lines.extend(peers.status().map(|status| status.verdict));
    if setup.node.is_some() {
        let port = setup.site.peer_listen().port;
        lines.push(format!(
            "if the others cannot reach this machine, open its TCP port {port} to them"
        ));
    }
    lines.push("the services keep trying: repeat this command to wait again".to_owned());
    format!("{}\n  {}", peers.troubles(), lines.join("\n  "))
}

/// Prints the verdict. The other nodes of a new cluster may need a moment longer than this one.
fn report(Setup { site, secrets, agent, .. }: &Setup) -> anyhow::Result<()> {
    let began = Instant::now();
    let peers = loop {
        let peers = Peers::visit(&site.peers, secrets)?;
        let is_well = peers.status().is_some_and(|status| status.severity() == Severity::Ok);
        if is_well || SETTLES_WITHIN < began.elapsed() {
            break peers;
        }
        std::thread::sleep(LOOK_EVERY);
    };
    print_line(format_args!("This machine serves applications on {}.", local(agent.port)));
    if let Some(status) = peers.status() {
        print_line(format_args!("{}{}", status.verdict, peers.troubles()));
        status.notes.iter().for_each(|note| print_line(format_args!("{note}")));
    }
    Ok(())
}

const PATIENCE: Duration = Duration::from_secs(30);
const SETTLES_WITHIN: Duration = Duration::from_secs(3);
const ASK_WITHIN: Duration = Duration::from_secs(3);
const SHOWN_EVERY: Duration = Duration::from_secs(2);
const REPEATED_EVERY: Duration = Duration::from_secs(15);
const LOOK_EVERY: Duration = Duration::from_millis(200);
