//! The operator changes the members of a cluster, and begins a new cluster after a disaster.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use replication::{MemberChange, MemberError, Node, RecoveryImage};
use tempfile::NamedTempFile;
use tokio::task::JoinHandle;

use crate::cluster::Cluster;
use crate::host::Host;
use crate::network::HostId;
use crate::process::poll_task;
use crate::rng::Draw;
use crate::scenario::{Joins, Storage};

/// Commands of an operator that are under way.
#[derive(Default)]
pub struct Operator {
    removals: Vec<Removal>,
    /// The replacements that the cluster has accepted.
    replacements: Vec<Replacement>,
    /// Hosts whose removal may have begun at some time.
    removing: BTreeSet<HostId>,
    /// When to look again for nodes that wait for `member add`.
    look_at_us: u64,
    recovery: Option<Recovery>,
    has_begun_anew: bool,
}

/// A request to remove the node on `gone`, or to replace it.
struct Removal {
    gone: HostId,
    command: Command,
    replacement: Option<Replacement>,
}

/// One node is to take the place of another one.
#[derive(Clone, Copy)]
struct Replacement {
    /// The host and its start count, because a restarted process knows nothing of the replacement.
    old: (HostId, u64),
    new: (HostId, u64),
}

/// A membership request in flight.
type Command = JoinHandle<Result<Vec<String>, MemberError>>;

/// A recovery after the permanent loss of the quorum.
struct Recovery {
    survivor: HostId,
    begun_us: u64,
    /// The disk change at which the survivor loses power while founding the new cluster, if any.
    torn_at: Option<u64>,
    step: Step,
}

enum Step {
    /// The survivor notices that it is alone, and saves its state to the file. The task returns
    /// `false` if the survivor has already founded a new cluster.
    Saves(JoinHandle<bool>, NamedTempFile),
    /// The survivor is founding a cluster from the file, since the given time in microseconds.
    Begins(NamedTempFile, u64),
    /// The survivor was interrupted, and its supervisor has restarted it without the file.
    Returns,
    /// The other nodes come back with their old disks.
    Gathers,
}

impl Operator {
    /// Asks a node to remove another one.
    pub fn remove(&mut self, cluster: &mut Cluster, asked: HostId, removed: HostId) {
        let Some(name) = cluster.hosts.get(removed).map(Host::name) else { return };
        self.take_away(cluster, asked, removed, MemberChange::Remove { name }, None);
    }

    /// Like [`Self::remove`], but the machine stays off afterwards.
    pub fn retire(&mut self, cluster: &mut Cluster, asked: HostId, removed: HostId) {
        cluster.retire(removed);
        self.remove(cluster, asked, removed);
    }

    /// Starts the node on `new`, which is to take the place of the one on `old`.
    ///
    /// # Errors
    ///
    /// If the runtime cannot be built.
    pub fn replace(
        &mut self,
        cluster: &mut Cluster,
        asked: HostId,
        old: HostId,
        new: HostId,
    ) -> Result<()> {
        let names = [old, new].map(|host| cluster.hosts.get(host).map(Host::name));
        let [Some(old_name), Some(new_name)] = names else { return Ok(()) };
        start_waiting(cluster, new)?;
        let change = MemberChange::Replace {
            old: old_name,
            new: new_name,
            peer: cluster.network.address(new),
        };
        cluster.retire(old);
        let process = |id: HostId| (id, cluster.hosts.get(id).map_or(0, |host| host.starts));
        let replacement = Replacement { old: process(old), new: process(new) };
        // An old node that has just restarted without its state is a new member and may stay: the
        // command replaces its dead replica.
        let is_voter = cluster.hosts.get(old).is_some_and(Host::is_voter);
        self.take_away(cluster, asked, old, change, is_voter.then_some(replacement));
        Ok(())
    }

    /// Starts the node on `new` without `--join`, and sends `member add` to `asked`.
    ///
    /// # Errors
    ///
    /// If the runtime cannot be built.
    pub fn add(&mut self, cluster: &mut Cluster, asked: HostId, new: HostId) -> Result<()> {
        start_waiting(cluster, new)?;
        if let Some(asked) = cluster.hosts.get(asked) {
            ask_to_add(cluster, asked, new);
        }
        Ok(())
    }

    /// Starts a recovery from `survivor`, on the assumption that all other nodes are lost for good.
    pub fn recover(&mut self, cluster: &Cluster, survivor: HostId) -> Result<()> {
        let host = cluster.hosts.get(survivor).context("no survivor")?;
        let step = Step::save(host)?.context("the survivor is dead")?;
        let begun_us = cluster.now_us;
        let mut draw = Draw::new(cluster.setup.seed ^ begun_us, 0x7265);
        let is_torn = cluster.setup.drill.is_some() || draw.once_in(2);
        let torn_at = is_torn.then(|| draw.between(0, TORN_WITHIN_CHANGES));
        self.recovery = Some(Recovery { survivor, begun_us, torn_at, step });
        Ok(())
    }

    /// Describes an accepted replacement after which both nodes still run, if there is one.
    pub fn unfinished(&self, cluster: &Cluster) -> Option<String> {
        let runs = |(id, starts): (HostId, u64)| {
            cluster.hosts.get(id).is_some_and(|host| host.is_up() && host.starts == starts)
        };
        let left = self.replacements.iter().find(|left| runs(left.old) && runs(left.new))?;
        let [old, new] = [left.old.0 + 1, left.new.0 + 1];
        Some(format!("n{new} was to replace n{old}, and both are there"))
    }

    /// Whether a command to remove or replace the node on `host` has not returned yet.
    pub fn is_removing(&self, host: HostId) -> bool {
        self.removals.iter().any(|removal| removal.gone == host)
    }

    /// Whether a recovery is in progress, during which no faults are carried out.
    pub fn is_recovering(&self) -> bool {
        self.recovery.is_some()
    }

    /// Whether a new cluster has begun since the last call.
    pub fn take_beginning(&mut self) -> bool {
        std::mem::take(&mut self.has_begun_anew)
    }

    /// Advances all commands in progress, and returns lines for the log.
    ///
    /// # Errors
    ///
    /// If a cluster cannot be recovered.
    pub fn run(&mut self, cluster: &mut Cluster) -> Result<Vec<String>> {
        let mut told = self.end_removals(cluster);
        if self.look_at_us <= cluster.now_us {
            self.look_at_us = cluster.now_us + LOOKS_EVERY_US;
            add_waiting_nodes(cluster);
        }
        if let Some(recovery) = &mut self.recovery {
            let limit_us = recovery.begun_us + RECOVERY_US;
            ensure!(cluster.now_us < limit_us, "the cluster is not recovered");
            if let Some(next) = recovery.next(cluster)? {
                self.has_begun_anew |= matches!(next, Some(Step::Begins(..)));
                told.push(format!("recovery: {}", next.as_ref().map_or("done", Step::name)));
                match next {
                    Some(step) => recovery.step = step,
                    None => self.recovery = None,
                }
            }
        }
        Ok(told)
    }

    fn take_away(
        &mut self,
        cluster: &mut Cluster,
        asked: HostId,
        gone: HostId,
        change: MemberChange,
        replacement: Option<Replacement>,
    ) {
        let asked = cluster.hosts.get(asked);
        let command = asked.and_then(|host| host.ask(|node| retry_change(node, change)));
        self.removals.extend(command.map(|command| Removal { gone, command, replacement }));
        cluster.doom(gone);
        cluster.may_be_removed(gone);
    }

    fn end_removals(&mut self, cluster: &mut Cluster) -> Vec<String> {
        let mut told = Vec::new();
        self.removals.retain_mut(|Removal { gone, command, replacement }| {
            let Some(result) = poll_task(command) else { return true };
            told.push(format!("removal of n{}: {result:?}", *gone + 1));
            if matches!(result, Some(Ok(_))) {
                self.replacements.extend(*replacement);
            }
            let may_happen = match result {
                // The node that was asked has died.
                None => true,
                Some(result) => matches!(result, Ok(_) | Err(MemberError::Undecided(_))),
            };
            // A refusal does not spare the host if an earlier request may still remove it.
            if may_happen {
                self.removing.insert(*gone);
            } else if !self.removing.contains(gone) {
                cluster.spare(*gone);
            }
            false
        });
        told
    }
}

impl Step {
    fn name(&self) -> &'static str {
        match self {
            Self::Saves(..) => "the survivor writes down what it holds",
            Self::Begins(..) => "the survivor begins a new cluster",
            Self::Returns => "the survivor was interrupted, and starts as before",
            Self::Gathers => "the others come back",
        }
    }

    /// Asks the survivor to save its state; `None` if its node has not started.
    fn save(survivor: &Host) -> Result<Option<Self>> {
        let file = NamedTempFile::new()?;
        let path = file.path().to_owned();
        let save = |node: Node| async move {
            loop {
                let open = std::fs::File::create(&path);
                if let Ok(open) = open
                    && node.save_survivor(open, Vec::new()).await.is_ok()
                {
                    return true;
                }
                if node.view().voters.len() == 1 {
                    return false;
                }
                tokio::time::sleep(TRIES_EVERY).await;
            }
        };
        Ok(survivor.ask(save).map(|task| Self::Saves(task, file)))
    }
}

impl Recovery {
    /// The next step if it is due; `Some(None)` when the recovery is complete.
    fn next(&mut self, cluster: &mut Cluster) -> Result<Option<Option<Step>>> {
        let Self { survivor, torn_at, step, .. } = self;
        let survivor = *survivor;
        match step {
            Step::Saves(task, file) => {
                let Some(saved) = poll_task(task) else { return Ok(None) };
                if !saved.context("the survivor died")? {
                    return Ok(Some(Some(Step::Gathers)));
                }
                cluster.hosts.get_mut(survivor).context("no survivor")?.crash(false);
                let file = std::mem::replace(file, NamedTempFile::new()?);
                begin(cluster, survivor, &file)?;
                if let Some(change) = *torn_at {
                    cluster.excuse(survivor, 2 * TORN_FOR_US);
                    let host = cluster.hosts.get(survivor).context("no survivor")?;
                    host.files.lose_power_after(change);
                }
                Ok(Some(Some(Step::Begins(file, cluster.now_us))))
            }
            Step::Begins(file, since_us) => {
                let host = cluster.hosts.get_mut(survivor).context("no survivor")?;
                if *since_us + TORN_FOR_US <= cluster.now_us && torn_at.take().is_some() {
                    host.crash(true);
                    // A supervisor restarts the node without the file. Only `Fsync` keeps the state
                    // through a power loss; other storage needs the file again.
                    if cluster.setup.storage == Storage::Fsync {
                        cluster.start_host(survivor)?;
                        return Ok(Some(Some(Step::Returns)));
                    }
                }
                if host.is_serving() && torn_at.is_none() {
                    return Ok(Some(Some(Step::Gathers)));
                }
                if !host.is_up() {
                    // The survivor was interrupted or its disk failed, so the operator retries.
                    begin(cluster, survivor, file)?;
                }
                Ok(None)
            }
            Step::Returns => {
                let host = cluster.hosts.get(survivor).context("no survivor")?;
                Ok(Step::save(host)?.map(Some))
            }
            Step::Gathers => {
                for host in 0..cluster.hosts.len() {
                    cluster.start_host(host)?;
                }
                let views = cluster.views();
                let whole = views.iter().all(|(_, view)| {
                    view.serving && view.settled && view.voters.len() == cluster.hosts.len()
                });
                Ok((whole && views.len() == cluster.hosts.len()).then_some(None))
            }
        }
    }
}

/// Starts the survivor from its saved state.
fn begin(cluster: &mut Cluster, survivor: HostId, file: &NamedTempFile) -> Result<()> {
    let host = cluster.hosts.get_mut(survivor).context("no survivor")?;
    Ok(host.start(&cluster.setup, cluster.now_us, Some(RecoveryImage::read(file.path())?))?)
}

/// Retries a refused membership change, as an operator would.
async fn retry_change(node: Node, change: MemberChange) -> Result<Vec<String>, MemberError> {
    let mut tries = 0;
    loop {
        let result = node.change_members(change.clone(), false).await;
        tries += 1;
        if matches!(result, Ok(_) | Err(MemberError::Undecided(_))) || tries == TRIES_MAX {
            return result;
        }
        tokio::time::sleep(TRIES_EVERY).await;
    }
}

fn start_waiting(cluster: &mut Cluster, host: HostId) -> Result<()> {
    if let Some(host) = cluster.hosts.get_mut(host).filter(|host| !host.is_up()) {
        host.waits = true;
    }
    Ok(cluster.start_host(host)?)
}

fn ask_to_add(cluster: &Cluster, asked: &Host, new: HostId) {
    if let Some(name) = cluster.hosts.get(new).map(Host::name) {
        let change = MemberChange::Add { name, peer: cluster.network.address(new) };
        // The result is ignored, because the run checks at its end that all nodes serve.
        drop(asked.ask(|node| retry_change(node, change)));
    }
}

/// Adds nodes that have waited long to join, as an operator would who is told to retry or that an
/// address is unreachable.
fn add_waiting_nodes(cluster: &Cluster) {
    let Some(asked) = cluster.leader().and_then(|leader| cluster.hosts.get(leader)) else { return };
    let has_nobody = cluster.setup.joins == Joins::First && cluster.is_away(0);
    let has_waited = |host: &&Host| {
        (host.waits || has_nobody)
            && !host.is_serving()
            && host.is_blank()
            && host.is_older_than(WAITS_US, cluster.now_us)
    };
    for host in cluster.hosts.iter().filter(has_waited) {
        ask_to_add(cluster, asked, host.id);
    }
}

const TRIES_EVERY: Duration = Duration::from_millis(10);
/// More changes than a new cluster of one node makes before it serves.
const TORN_WITHIN_CHANGES: u64 = 60;
/// The time after which a torn power loss becomes a complete one.
const TORN_FOR_US: u64 = 30_000;
const TRIES_MAX: u32 = 100;
const LOOKS_EVERY_US: u64 = 1_000_000;
const WAITS_US: u64 = 3_000_000;
/// The time limit of a recovery.
const RECOVERY_US: u64 = 40_000_000;
