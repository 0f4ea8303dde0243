//! An operator who grows and shrinks the clusters, the faults that hit slices, and the invariant
//! that no two clusters serve a key.

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::{MoveLimits, Share};
use replication::{MemberError, Resize, ResizeAction, ResizePlan};
use tokio::task::JoinHandle;

use crate::client::{self, Asking};
use crate::loss::Loss;
use crate::network::Network;
use crate::plan::{Fault, Name};
use crate::process::poll_task;
use crate::rng::Draw;
use crate::scenario::{Drill, Setup};
use crate::site::Site;

pub(crate) struct Resizer {
    draw: Draw,
    network: Network,
    end_ms: u64,
    /// Whether a recovery from a node that lags behind is still to come.
    plans_loss: bool,
    /// The keys of the clients, each with the milliseconds for which no cluster has served it.
    keys: BTreeMap<String, u64>,
    /// By site: the share of the replica that has got furthest, with the site's recoveries and its
    /// index.
    shares: BTreeMap<usize, ((u64, u64), Arc<Share>)>,
    /// Requests under way, each with the site that is to join or leave.
    requests: Vec<(usize, JoinHandle<Result<ResizePlan, MemberError>>)>,
    ask_at_ms: u64,
    heal_at_ms: u64,
    aim: Option<Aim>,
    /// The keys whose slices trigger `aim`. They are random, because keys move in a fixed order.
    aimed_keys: Vec<String>,
    loss: Loss,
}

/// The packets that are held back from the moment at which a slice closes, once in a run. Later
/// faults seldom make a copy fail, because it takes only a few milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Aim {
    /// The copies time out on their way to the receiver.
    Copies,
    /// The receiver stores the copies, and the giver does not learn of it.
    Replies,
    /// The giver's leader is replaced, and its copies arrive after those of its successor.
    Leader,
    /// A `flush_all` has reached the receiver, and its endpoint waits for the reply. The giver's
    /// leader could move more slices meanwhile.
    Flush,
}

impl Aim {
    pub(crate) fn draw(setup: &Setup) -> Option<Self> {
        let mut draw = Draw::new(setup.seed, 0x6169);
        let aim =
            draw.pick(&[Self::Copies, Self::Replies, Self::Leader]).filter(|_| draw.once_in(3));
        aim.or((setup.flushes && draw.once_in(2)).then_some(Self::Flush))
    }
}

impl Resizer {
    pub(crate) fn new(setup: &Setup, network: Network) -> Self {
        let mut key_draw = Draw::new(setup.seed, 0x616b);
        Self {
            draw: Draw::new(setup.seed, 0x7273),
            network,
            end_ms: setup.end_ms,
            plans_loss: setup.loses_writes(),
            keys: client::keys().map(|key| (key, 0)).collect(),
            shares: BTreeMap::new(),
            requests: Vec::new(),
            ask_at_ms: FIRST_MS,
            heal_at_ms: 0,
            aim: Aim::draw(setup),
            aimed_keys: client::keys().filter(|_| key_draw.once_in(3)).collect(),
            loss: Loss::draw(setup),
        }
    }

    /// One millisecond; an error is a violation.
    pub(crate) fn step(&mut self, sites: &mut [Site], now_ms: u64) -> Result<(), String> {
        self.watch(sites)?;
        let shares = self.shares.iter().map(|(place, (_, share))| (*place, &**share)).collect();
        self.loss.step(sites, &shares, now_ms < self.end_ms)?;
        self.shares.retain(|place, _| Some(*place) != self.loss.site());
        self.requests.retain_mut(|(party, task)| {
            let Some(result) = poll_task(task) else { return true };
            let result = result.map(|result| result.map(|plan| plan.steps));
            if let Some(site) = sites.get_mut(*party) {
                site.is_in_use |= matches!(result, Some(Ok(_))) && self.shares.contains_key(party);
                site.faults.note(&site.cluster, format!("resized: {result:?}"));
            }
            false
        });
        if now_ms == self.heal_at_ms {
            self.network.heal_between(self.network.hosts() / sites.len());
            // After the last fault, the run decides which links of a cluster heal.
            sites.iter().filter(|_| now_ms < self.end_ms).for_each(|it| it.cluster.network.heal());
        }
        if let [first, second] = sites
            && first.cluster.setup.drill == Some(Drill::StaleMap)
        {
            if self.rests() && second.is_in_use {
                first.cluster.under_test = Some(first.cluster.setup.nodes);
            } else if self.rests() {
                self.ask(sites, now_ms);
            }
        } else if now_ms < self.end_ms {
            self.ask(sites, now_ms);
            self.strike(sites, now_ms);
        }
        Ok(())
    }

    /// The reason why the map is not at rest.
    pub(crate) fn unmet_condition(&self) -> Option<String> {
        let (count, shares) = (self.requests.len(), &self.shares);
        (!self.rests()).then(|| format!("a move or {count} requests do not end\n{shares:?}"))
    }

    /// Whether the others may not reach a cluster at all: it is off, or has only new addresses.
    pub(crate) fn has_lost_cluster(&self) -> bool {
        self.loss.site().is_some() || matches!(self.loss, Loss::Moved)
    }

    fn rests(&self) -> bool {
        let shares = || self.shares.values().map(|(_, share)| share);
        let newest = shares().map(|share| share.map.version).max();
        let rests = |share: &Arc<Share>| {
            let is_current =
                Some(share.map.version) == newest || share.map.holder(share.id).is_none();
            share.is_settled() && !share.map.is_moving() && is_current
        };
        self.requests.is_empty() && self.loss.site().is_none() && shares().all(rests)
    }

    /// A lifetime does not run down while the item is on its way.
    pub(crate) fn longest_transit_us(&self) -> u64 {
        self.keys.values().max().map_or(0, |ms| ms * 1000)
    }

    fn watch(&mut self, sites: &[Site]) -> Result<(), String> {
        for (place, site) in sites.iter().enumerate() {
            // Nodes of the lost cluster may run for a while, without a quorum.
            let lost =
                |host| site.faults.operator.is_recovering() && site.cluster.is_forgotten(host);
            let hosts = site.cluster.hosts.iter().filter(|host| !lost(host.id));
            for node in hosts.filter_map(|host| host.node()) {
                let Some(share) = node.share() else { continue };
                let at = (site.recoveries, engine::Backend::engine_stats(&node.client()).applied);
                let is_newer = self.shares.get(&place).is_none_or(|(known, _)| *known < at);
                let is_known = self.shares.get(&place).is_some_and(|(known, _)| known.0 == at.0);
                if is_newer && (is_known || node.view().serving && node.view().leads) {
                    self.shares.insert(place, (at, share));
                }
            }
        }
        for (key, unserved_ms) in &mut self.keys {
            let serving = self.shares.values().filter(|(_, share)| share.serves(key.as_bytes()));
            match serving.count() {
                0 => *unserved_ms += u64::from(!self.shares.is_empty()),
                1 => {}
                _ => return Err(format!("two clusters serve {key}\n{:#?}", self.shares)),
            }
        }
        Ok(())
    }

    /// Asks a node to add or remove a cluster; now and then while another request or move is under
    /// way.
    fn ask(&mut self, sites: &[Site], now_ms: u64) -> Option<()> {
        if now_ms < self.ask_at_ms || !self.rests() && !self.draw.once_in(300) {
            return None;
        }
        self.ask_at_ms = now_ms + self.draw.between(1, 100);
        let places: Vec<_> = (0..sites.len()).collect();
        let (party, asked) = (self.draw.pick(&places)?, sites.get(self.draw.pick(&places)?)?);
        let asked = if asked.is_in_use { asked } else { sites.first()? };
        let share = self.shares.get(&party).map(|(_, share)| share.map.share_ppm(share.id));
        let party_hosts = &sites.get(party)?.cluster;
        let peers = party_hosts.hosts.iter().map(|it| party_hosts.network.address(it.id)).collect();
        let (action, clusters) = match share {
            _ if !self.rests() && self.draw.once_in(2) => (ResizeAction::Cancel, Vec::new()),
            Some(1..) if self.draw.once_in(8) => (ResizeAction::Rebalance, Vec::new()),
            Some(1..) => (ResizeAction::Shrink, vec![peers]),
            Some(0) | None => (ResizeAction::Grow, vec![peers]),
        };
        let request = Resize {
            action,
            clusters,
            limits: MoveLimits { bytes_per_second: 1 << 20, may_evict: false },
            dry_run: false,
        };
        let host = asked.cluster.hosts.get(self.draw.pick(&[0, 1, 2])?)?;
        self.requests.push((party, host.ask(|node| async move { node.resize(request).await })?));
        Some(())
    }

    fn hold_back(&mut self, aim: Aim, giver: &mut Site, now_ms: u64) -> Option<()> {
        let own = &giver.cluster.network;
        let leader = giver.cluster.leader().filter(|_| !giver.faults.operator.is_recovering());
        let leader = own.global(leader?);
        for host in 0..self.network.hosts() {
            match aim {
                Aim::Copies | Aim::Replies | Aim::Flush if own.hosts.contains(&host) => {}
                Aim::Copies | Aim::Leader => self.network.cut(leader, host),
                Aim::Replies => self.network.cut(host, leader),
                Aim::Flush => {
                    let endpoints = own.hosts.clone().filter(|endpoint| *endpoint != leader);
                    endpoints.for_each(|endpoint| self.network.cut(host, endpoint));
                }
            }
        }
        self.heal_at_ms = now_ms
            + match aim {
                Aim::Copies => 2300,
                Aim::Replies => 1200,
                Aim::Leader | Aim::Flush => 500,
            };
        let retried_ms = self.heal_at_ms + NEXT_ATTEMPT_MS;
        giver.aimed = match aim {
            Aim::Flush => Some((Asking::AfterFlush, self.heal_at_ms)),
            Aim::Replies if self.draw.once_in(2) => Some((Asking::Deleting, retried_ms)),
            Aim::Replies | Aim::Copies | Aim::Leader => None,
        };
        // The operator usually waits, because a cancelled move has no next attempt.
        if !self.draw.once_in(4) {
            self.ask_at_ms = retried_ms;
        }
        giver
            .faults
            .note(&giver.cluster, format!("held back until {} ms: {aim:?}", self.heal_at_ms));
        Some(())
    }

    /// Hits the giver or the receiver while a slice with a key of the clients is closed, which
    /// faults at random times would seldom do.
    fn strike(&mut self, sites: &mut [Site], now_ms: u64) -> Option<()> {
        let mut shares = self.shares.iter().map(|(place, (_, share))| (*place, share));
        let is_closed =
            |share: &Share| self.keys.keys().any(|key| share.is_in_slice(key.as_bytes()));
        let (giver, share) = shares.clone().find(|(_, it)| it.is_author() && is_closed(it))?;
        let (receiver, _) = shares.find(|(_, it)| Some(it.id) == share.map.receiver())?;
        let is_aimed = self.aimed_keys.iter().any(|key| share.is_in_slice(key.as_bytes()));
        if let Some(aim) = self.aim.take_if(|_| is_aimed && AIM_FROM_MS <= now_ms) {
            return self.hold_back(aim, sites.get_mut(giver)?, now_ms);
        }
        if now_ms < self.heal_at_ms || !self.draw.once_in(STRIKE_EVERY_MS) {
            return None;
        }
        let site = sites.get_mut(self.draw.pick(&[giver, giver, receiver])?)?;
        if site.faults.operator.is_recovering() {
            // Old nodes that cannot reach the survivor serve beside it: see `docs/guarantees.md`.
            return None;
        }
        let node = Name(site.cluster.leader()?);
        self.heal_at_ms = now_ms + self.draw.between(100, 1200);
        if std::mem::take(&mut self.plans_loss) {
            let survivor = Name((node.0 + 1) % site.cluster.hosts.len());
            site.faults.plan(now_ms, Fault::Cut { from: vec![node], to: vec![survivor] });
            site.faults.plan(now_ms + self.draw.between(5, 100), Fault::Disaster { survivor });
            return Some(());
        }
        match self.draw.between(0, 4) {
            0 => site.faults.plan(now_ms, Fault::Kill { node }),
            1 => {
                site.faults.plan(now_ms, Fault::Pause { node });
                site.faults.plan(self.heal_at_ms, Fault::Resume { node });
            }
            kind => {
                // The packets arrive when the cut ends, perhaps behind those of a new leader.
                let own = &site.cluster.network;
                let cut_off =
                    (0..self.network.hosts()).filter(|host| kind != 2 || !own.hosts.contains(host));
                cut_off.for_each(|host| self.network.cut(own.global(node.0), host));
                let whom = if kind == 2 { "other clusters" } else { "all hosts" };
                let what =
                    format!("packets from {node:?} to {whom} wait until {} ms", self.heal_at_ms);
                site.faults.note(&site.cluster, what);
            }
        }
        Some(())
    }
}

/// The clusters have formed by then.
const FIRST_MS: u64 = 200;
/// Most keys have an item by then.
const AIM_FROM_MS: u64 = 600;
/// The time after a cut in which its packets arrive, and the slice is copied again.
const NEXT_ATTEMPT_MS: u64 = 600;
/// About one slice in four is hit.
const STRIKE_EVERY_MS: u64 = 40;
