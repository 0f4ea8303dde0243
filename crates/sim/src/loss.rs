//! A whole cluster is lost to the others, once in a run: it gets new addresses, or it is written off
//! and returns with its disks.

use std::collections::{BTreeMap, BTreeSet};

use engine::{Holder, KeyMap, MoveLimits, Share};
use oracle::{Input, Operation, Output};
use replication::{MemberError, Resize, ResizeAction, ResizePlan};
use tokio::task::JoinHandle;

use crate::client;
use crate::plan::{Fault, Name};
use crate::process::poll_task;
use crate::rng::Draw;
use crate::scenario::{Setup, Storage};
use crate::site::Site;

/// The newest share of each site.
pub(crate) type Shares<'a> = BTreeMap<usize, &'a Share>;

pub(crate) enum Loss {
    /// Happens at the first chance from this time on.
    Planned {
        at_ms: u64,
        kind: Kind,
        draw: Box<Draw>,
    },
    WritingOff(Box<WriteOff>),
    /// The site is written off, and returns when the others are whole.
    Returning(usize),
    /// All nodes of a site have got new addresses.
    Moved,
    Over,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    NewAddresses,
    WriteOff,
}

pub(crate) struct WriteOff {
    site: usize,
    holder: Holder,
    since_us: u64,
    /// The keys that any map has given to the lost cluster since.
    keys: BTreeSet<String>,
    request: Option<JoinHandle<Result<ResizePlan, MemberError>>>,
    draw: Draw,
}

impl Kind {
    pub(crate) fn draw(setup: &Setup) -> Option<Self> {
        let kind = Draw::new(setup.seed, 0x6c6b).pick(&[
            Some(Self::NewAddresses),
            Some(Self::WriteOff),
            None,
        ]);
        kind.flatten().filter(|_| setup.storage != Storage::Memory && setup.drill.is_none())
    }
}

impl Loss {
    pub(crate) fn draw(setup: &Setup) -> Self {
        let mut draw = Draw::new(setup.seed, 0x6c6f);
        let at_ms = draw.between(FIRST_MS, setup.end_ms.saturating_sub(LAST_MS).max(FIRST_MS));
        Kind::draw(setup).map_or(Self::Over, |kind| Self::Planned {
            at_ms,
            kind,
            draw: Box::new(draw),
        })
    }

    /// The site whose machines are off.
    pub(crate) fn site(&self) -> Option<usize> {
        match self {
            Self::WritingOff(write_off) => Some(write_off.site),
            Self::Returning(site) => Some(*site),
            Self::Planned { .. } | Self::Moved | Self::Over => None,
        }
    }

    /// One millisecond; `has_faults` is false in the healing phase.
    pub(crate) fn step(
        &mut self,
        sites: &mut [Site],
        shares: &Shares<'_>,
        has_faults: bool,
    ) -> Result<(), String> {
        let now_ms = sites.first().map_or(0, |site| site.cluster.now_ms());
        let next = match self {
            Self::Planned { at_ms, kind, draw } if has_faults && *at_ms <= now_ms => {
                *at_ms = now_ms + LOOK_EVERY_MS;
                begin(*kind, draw, sites, shares)
            }
            Self::WritingOff(write_off) => {
                write_off.step(sites, shares).map(|()| Self::Returning(write_off.site))
            }
            // Nodes that reach no other cluster serve their old items: see `docs/guarantees.md`.
            Self::Returning(lost) if !has_faults && now_ms.is_multiple_of(LOOK_EVERY_MS) => {
                let mut others = sites.iter().enumerate().filter(|(place, _)| place != lost);
                let are_whole = others.all(|(_, site)| site.unmet_condition().is_none());
                let site = sites.get_mut(*lost).filter(|_| are_whole);
                let started = site.map(|site| site.faults.switch_on(&mut site.cluster));
                started.transpose().map_err(|why| format!("{why:#}"))?.map(|()| Self::Over)
            }
            Self::Planned { .. } | Self::Returning(_) | Self::Moved | Self::Over => None,
        };
        if let Some(next) = next {
            *self = next;
        }
        Ok(())
    }
}

/// Hits a whole cluster that holds keys, while each of the others knows it.
fn begin(kind: Kind, draw: &mut Draw, sites: &mut [Site], shares: &Shares<'_>) -> Option<Loss> {
    let place = draw.pick(&shares.keys().copied().collect::<Vec<_>>())?;
    let (own, site) = (shares.get(&place)?, sites.get_mut(place)?);
    let is_shared = |map: &KeyMap| (1..engine::ALL_PPM).contains(&map.share_ppm(own.id));
    let is_ready =
        shares.values().all(|share| is_shared(&share.map)) && site.unmet_condition().is_none();
    (is_ready && site.cluster.is_whole() && !site.faults.operator.is_recovering()).then_some(())?;
    if kind == Kind::NewAddresses {
        site.cluster.agent_knows_others().then_some(())?;
        for node in (0..site.cluster.hosts.len()).map(Name) {
            site.faults.plan(0, Fault::Move { node, place: NEW_PLACE });
        }
        return Some(Loss::Moved);
    }
    site.faults.switch_off(&mut site.cluster)?;
    Some(Loss::WritingOff(Box::new(WriteOff {
        site: place,
        holder: own.map.holder(own.id)?.clone(),
        since_us: site.cluster.now_us,
        keys: client::keys().filter(|key| own.map.holder_of(key.as_bytes()) == own.id).collect(),
        request: None,
        draw: Draw::new(draw.bits(), 0),
    })))
}

impl WriteOff {
    /// Repeats the request until it succeeds. The history then has a possible `delete` of each lost
    /// key, so that the oracle accepts a miss, and no older value.
    fn step(&mut self, sites: &mut [Site], shares: &Shares<'_>) -> Option<()> {
        let is_lost = |key: &String| {
            shares.values().any(|it| it.map.holder_of(key.as_bytes()) == self.holder.id)
        };
        self.keys.extend(client::keys().filter(is_lost));
        let Some(task) = &mut self.request else {
            self.request = self.ask(sites, shares);
            return None;
        };
        let result = poll_task(task)?.map(|result| result.map(|plan| plan.steps));
        self.request = None;
        let site = sites.get_mut(self.site)?;
        site.faults.note(&site.cluster, format!("written off: {result:?}"));
        result?.ok()?;
        let (call_us, return_us) = (self.since_us, Some(site.cluster.now_us));
        site.history.extend(self.keys.iter().map(|key| Operation {
            client: u32::MAX / 2,
            key: key.clone(),
            call_us,
            return_us,
            input: Input::Delete,
            output: Output::Unknown,
        }));
        Some(())
    }

    fn ask(
        &mut self,
        sites: &[Site],
        shares: &Shares<'_>,
    ) -> Option<JoinHandle<Result<ResizePlan, MemberError>>> {
        let others: Vec<_> = shares.iter().filter(|(place, _)| **place != self.site).collect();
        let (place, share) =
            self.draw.pick(&others).filter(|_| self.draw.once_in(LOOK_EVERY_MS))?;
        let peers = share.map.holder(self.holder.id).unwrap_or(&self.holder).peers.clone();
        let limits = MoveLimits { bytes_per_second: 1 << 20, may_evict: false };
        let request = Resize {
            action: ResizeAction::WriteOff,
            clusters: vec![peers],
            limits,
            dry_run: false,
        };
        let host = sites.get(*place)?.cluster.hosts.get(self.draw.pick(&[0, 1, 2])?)?;
        host.ask(|node| async move { node.resize(request).await })
    }
}

const FIRST_MS: u64 = 500;
/// Clients go on for at least this long after the loss.
const LAST_MS: u64 = 800;
const LOOK_EVERY_MS: u64 = 20;
/// No other fault draws this number of an address.
const NEW_PLACE: u32 = 200;
