//! Service comes back: as soon as a quorum can talk, whatever the other nodes do, and with all
//! voters once every fault has ended.
//!
//! A machine that is too slow for the load is not probed, and no quorum is healed if none is
//! certain during a membership change. With `--moves`, the first shard is probed, and the others
//! are healed.
//!
//! A flood of slow machines ends with the faults. The voters then have 20 s to return, plus the
//! time that slow machines need for pending evictions.
//!
//! Each healed endpoint must serve within the operation budget and the allowances of `service`. In
//! the end, `status` must say `OK` without an operator.
//!
//! Source: the liveness mode of TigerBeetle's simulator.

use std::time::Duration;

use super::service::{allow_for, names};
use super::{Run, text};
use crate::client::IMPORTED_LEN;
use crate::cluster::{Cluster, TICK_US};
use crate::network::HostId;
use crate::plan::{Fault, Name};
use crate::promise::Promise;
use crate::rng::Draw;
use crate::site::Site;

impl Run {
    /// Heals a quorum and perhaps the agent, and makes all other faults permanent.
    pub(super) fn check_liveness(&mut self) -> Result<(), String> {
        let Self { sites, draw, setup, .. } = self;
        let Some(Site { cluster, faults, .. }) = sites.first_mut() else { return Ok(()) };
        faults.hold(cluster).map_err(text)?;
        let Some(quorum) = draw_quorum(cluster, draw) else {
            self.note("recovery is not tested: no quorum is certain".to_owned());
            return Ok(());
        };
        // A drill has checks of its own, which count on its faults being the only ones.
        if setup.drill.is_none() && setup.lists_all() {
            for other in (0..cluster.hosts.len()).filter(|it| !quorum.contains(it)) {
                for fault in draw_faults(cluster, draw, Name(other)) {
                    faults.inflict(cluster, &fault).map_err(text)?;
                }
            }
        }
        let mut endpoints = quorum.clone();
        let is_known = |host: &HostId| {
            cluster.agent.iter().zip(cluster.hosts.get(*host)).any(|(it, of)| it.knows(&of.name()))
        };
        endpoints.extend((quorum.iter().any(is_known) && !draw.once_in(4)).then_some(setup.nodes));
        faults.heal_among(cluster, &endpoints).map_err(text)?;
        let starts = |it: &Cluster| quorum.iter().map(|host| it.starts(*host)).collect::<Vec<_>>();
        let recovery = setup.timing().budget.max(setup.timing().heartbeat * START_HEARTBEATS);
        // An import that still waits for the quorum is among the entries that a follower will miss.
        let is_recent = |ms| Duration::from_millis(cluster.now_ms() - ms) < setup.timing().budget;
        let imports = faults
            .done
            .iter()
            .any(|it| matches!(it.fault, Fault::Import { .. }) && is_recent(it.ms));
        let within_us = allow_for(cluster, recovery, if imports { IMPORTED_LEN } else { 0 });
        let before = starts(cluster);
        let outage = self.await_service(&endpoints, within_us, HOLD_US)?;
        let cluster = &self.site().cluster;
        let is_up = |host: &HostId| cluster.hosts.get(*host).is_some_and(|host| host.is_up());
        if starts(cluster) != before || !quorum.iter().all(is_up) || !cluster.is_quorum(&quorum) {
            self.note("recovery is not tested: the quorum has not lasted".to_owned());
            return Ok(());
        }
        let healed = names(cluster, &endpoints);
        self.tested.insert(Promise::Recovery);
        let Some(text) = outage else { return Ok(()) };
        let text = format!("{healed} can talk, but {text}");
        Err(self.breach(Promise::Recovery, &text))
    }

    /// Checks that a group with enough machines gets all its voters within [`RENEWAL_US`].
    pub(super) fn check_renewal(&mut self) -> Result<(), String> {
        self.tested.insert(Promise::AllVoters);
        let due_us = self.now_us + RENEWAL_US;
        loop {
            let (voters, now_us, site) = (self.setup.voters, self.now_us, self.site());
            let Site { cluster, faults, .. } = &mut *site;
            let machines = cluster.size() + cluster.turned_away.len();
            if let Some(node) = cluster.free_hosts().first().filter(|_| machines < voters) {
                faults.inflict(cluster, &Fault::Launch { node: Name(*node) }).map_err(text)?;
            }
            let Some(missing) = site.unmet_condition() else { return Ok(()) };
            if due_us <= now_us {
                let text = format!("all faults have ended, but {missing}");
                return Err(self.breach(Promise::AllVoters, &text));
            }
            (0..LOOK_EVERY_US / TICK_US).try_for_each(|_| self.step(false))?;
        }
    }
}

/// Draws a quorum of the voters that have their state, now and then with one voter more.
fn draw_quorum(cluster: &Cluster, draw: &mut Draw) -> Option<Vec<HostId>> {
    let mut voters = cluster.intact_voters();
    draw.shuffle(&mut voters);
    let least =
        (1..=voters.len()).find(|n| voters.get(..*n).is_some_and(|it| cluster.is_quorum(it)));
    voters.truncate(least? + usize::from(draw.once_in(5)));
    voters.sort_unstable();
    cluster.is_quorum(&voters).then_some(voters)
}

/// Draws what becomes of a node outside of the quorum, beside the faults that it has.
fn draw_faults(cluster: &Cluster, draw: &mut Draw, node: Name) -> Vec<Fault> {
    let others = cluster.others(node);
    let cut_in = Fault::Cut { from: others.clone(), to: vec![node] };
    let cut_out = Fault::Cut { from: vec![node], to: others };
    match draw.between(0, 9) {
        _ if !cluster.hosts.get(node.0).is_some_and(|host| host.is_up()) => Vec::new(),
        0 => vec![Fault::Kill { node }],
        1 => vec![Fault::PowerLoss { node }],
        2 => vec![Fault::Pause { node }],
        3 => vec![cut_in],
        4 => vec![cut_out],
        5 => vec![cut_in, cut_out],
        6 => vec![Fault::StallSyncs { node }],
        _ => Vec::new(),
    }
}

/// A starting node waits for a silent peer up to seven times, for four heartbeats or more. Between
/// distant machines, that takes longer than the operation budget.
const START_HEARTBEATS: u32 = 28;
/// Service and term must stay for longer than followers wait for a silent leader.
const HOLD_US: u64 = 1_200_000;
/// A new machine waits two seconds for the vote of a dead one, and several may follow each other.
const RENEWAL_US: u64 = 10_000_000;
const LOOK_EVERY_US: u64 = 100_000;
