//! Servers under the same load, in turn.
//!
//! All systems run at the same time, and their order rotates with each turn. A slow phase of the
//! machine therefore slows all systems alike, and the median of many ratios is accurate to a few
//! percent.

use std::cell::RefCell;
use std::fmt::Debug;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, ensure};
use cluster_tests::Hosts;
use load::{Dialect, Items, Load, Operation, Shape, Work};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::cluster::{Cluster, Roles, Setup};
use crate::interrupt;
use crate::summary::{Phase, Row, Sample};

/// A cluster, and the items that it must hold.
#[derive(Debug)]
pub(crate) struct Side {
    pub(crate) cluster: Cluster,
    pub(crate) roles: Roles,
    items: Rc<RefCell<Items>>,
}

/// A system under load, with its name in the table.
#[derive(Debug)]
pub(crate) struct Contender {
    pub(crate) name: &'static str,
    /// The processes whose CPU time is measured.
    pids: Vec<Pid>,
    /// Whether the processes are suspended between their turns, because an idle JVM uses CPU time.
    rests: bool,
    asked: Box<dyn Asked>,
}

/// A system that can be put under load.
pub(crate) trait Asked: Debug {
    /// Opens the connections of `work`.
    fn connect(&self, work: Work) -> anyhow::Result<Box<dyn Busy + '_>>;
}

/// Open connections.
pub(crate) trait Busy {
    /// Keeps the connections busy for `length`, and checks every reply.
    fn run(&mut self, length: Duration) -> anyhow::Result<Phase>;

    /// Checks that all copies have what was written.
    fn check(&mut self) -> anyhow::Result<()>;
}

/// The number and the length of each contender's measurements.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Turns {
    pub(crate) count: u32,
    pub(crate) length: Duration,
}

/// Measures all contenders under the same load.
///
/// # Errors
///
/// If a process has ended, or a reply is wrong.
pub(crate) fn contest(
    contenders: &[&Contender],
    work: Work,
    turns: Turns,
) -> anyhow::Result<Vec<Row>> {
    eprintln!("{}", title(work));
    let mut busy = Vec::new();
    for contender in contenders {
        busy.push(contender.awake(|| contender.asked.connect(work))?);
    }
    let mut rows: Vec<_> = contenders.iter().map(|one| Row::new(work, one.name)).collect();
    for turn in 0..=turns.count {
        let first = turn as usize % contenders.len();
        for index in (first..contenders.len()).chain(0..first) {
            let parts = contenders.get(index).zip(busy.get_mut(index)).zip(rows.get_mut(index));
            let ((contender, busy), row) = parts.context("one of each")?;
            let measure = || Sample::measure(&contender.pids, || busy.run(turns.length));
            let sample = contender.awake(measure).with_context(|| contender.name)?;
            // Otherwise a wrapper that starts the server as its child would look free of cost.
            ensure!(0.0 < sample.cpu_us, "{}: replies without CPU time", contender.name);
            // The first turn warms up.
            if 0 < turn {
                row.samples.push(sample);
            }
        }
    }
    for (contender, busy) in contenders.iter().zip(&mut busy) {
        let checked = contender.awake(|| busy.check());
        checked.with_context(|| format!("reading back {} on {}", title(work), contender.name))?;
    }
    Ok(rows)
}

/// The load in words.
pub(crate) fn title(Work { connections, depth, gets_percent, .. }: Work) -> String {
    let operation = match gets_percent {
        0 => "set".to_owned(),
        100 => "get".to_owned(),
        some => format!("{some} % gets"),
    };
    format!("{operation}, {connections} connections, {depth} deep")
}

impl Contender {
    pub(crate) fn new(name: &'static str, pids: Vec<Pid>, asked: impl Asked + 'static) -> Self {
        Self { name, pids, rests: false, asked: Box::new(asked) }
    }

    /// Suspends the contender's processes, which then run only during its own turns.
    ///
    /// # Errors
    ///
    /// If a process has ended.
    pub(crate) fn rest(self) -> anyhow::Result<Self> {
        let resting = Self { rests: true, ..self };
        resting.awake(|| Ok(()))?;
        Ok(resting)
    }

    fn awake<T>(&self, work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
        let tell = |signal| self.pids.iter().try_for_each(|pid| kill(*pid, signal));
        if !self.rests {
            return work();
        }
        tell(Signal::SIGCONT)?;
        let done = work();
        tell(Signal::SIGSTOP)?;
        done
    }
}

impl Side {
    /// Stores all items in a cluster that is empty.
    ///
    /// # Errors
    ///
    /// If a reply is wrong.
    pub(crate) fn fill(cluster: Cluster, value_len: u16, dialect: Dialect) -> anyhow::Result<Self> {
        let value_len = usize::from(value_len);
        let shape = Shape { count: ITEM_COUNT, value_len: value_len..=value_len, ttl: 0 };
        let mut items = Items::new(shape, dialect);
        let client = cluster.client(0)?;
        cluster.hosts.at(0, || visit(client, &mut items, Operation::Set))?;
        Ok(Self { roles: cluster.roles()?, cluster, items: Rc::new(RefCell::new(items)) })
    }

    /// Starts nodes of raftcached, and stores all items.
    ///
    /// # Errors
    ///
    /// If a node does not start.
    pub(crate) fn start(
        hosts: &Hosts,
        program: &Path,
        directory: &Path,
        setup: Setup,
        value_len: u16,
    ) -> anyhow::Result<Self> {
        let cluster = Cluster::start_raftcached(hosts, program, directory, setup)?;
        Self::fill(cluster, value_len, Dialect::Text)
    }

    /// A contender whose clients use the leader, or the first server of a system without a leader.
    ///
    /// # Errors
    ///
    /// If a process has ended.
    pub(crate) fn leader(&self, name: &'static str) -> anyhow::Result<Contender> {
        let leader = self.roles.leader;
        self.through(name, leader, vec![self.cluster.client(leader)?], &[])
    }

    /// A contender whose clients use a follower.
    ///
    /// # Errors
    ///
    /// If a process has ended.
    pub(crate) fn follower(&self, name: &'static str) -> anyhow::Result<Contender> {
        let follower = self.roles.follower;
        self.through(name, follower, vec![self.cluster.client(follower)?], &[])
    }

    /// A contender whose clients connect from `machine` to `clients`. The CPU time of the processes
    /// in `also` is added to that of the nodes.
    ///
    /// # Errors
    ///
    /// If a process has ended.
    pub(crate) fn through(
        &self,
        name: &'static str,
        machine: usize,
        clients: Vec<SocketAddr>,
        also: &[Pid],
    ) -> anyhow::Result<Contender> {
        let pids = [&self.cluster.pids()?, also].concat();
        let (hosts, holders) = (self.cluster.hosts.clone(), self.cluster.holders());
        let items = Rc::clone(&self.items);
        Ok(Contender::new(name, pids, Ways { hosts, machine, clients, holders, items }))
    }

    /// Checks that the leader is unchanged: an election without a fault is a defect, and spoils the
    /// figures.
    ///
    /// # Errors
    ///
    /// If a leader changed.
    pub(crate) fn check_roles(&self) -> anyhow::Result<()> {
        ensure!(self.cluster.roles()? == self.roles, "a leader changed: repeat the run");
        Ok(())
    }
}

/// Addresses that lead to the same items.
#[derive(Debug)]
struct Ways {
    hosts: Hosts,
    /// The index of the machine on which the clients run.
    machine: usize,
    clients: Vec<SocketAddr>,
    /// The addresses at which all items must be readable.
    holders: Vec<SocketAddr>,
    items: Rc<RefCell<Items>>,
}

struct BusyWays<'a> {
    ways: &'a Ways,
    load: Load,
    work: Work,
}

impl Asked for Ways {
    fn connect(&self, work: Work) -> anyhow::Result<Box<dyn Busy + '_>> {
        let clients = &self.clients;
        let load = self.hosts.at(self.machine, || Load::connect(clients, work))?;
        Ok(Box::new(BusyWays { ways: self, load, work }))
    }
}

impl Busy for BusyWays<'_> {
    fn run(&mut self, length: Duration) -> anyhow::Result<Phase> {
        let mut items = self.ways.items.borrow_mut();
        Ok(self.load.run(&mut items, length, &mut |_| interrupt::check())?.into())
    }

    fn check(&mut self) -> anyhow::Result<()> {
        let Ways { hosts, holders, items, .. } = self.ways;
        let items = &mut *items.borrow_mut();
        for (machine, holder) in holders.iter().enumerate().filter(|_| self.work.gets_percent < 100)
        {
            hosts.at(machine, || visit(*holder, items, Operation::Get))?;
        }
        Ok(())
    }
}

/// Stores every item, or checks that `address` holds all of them.
fn visit(address: SocketAddr, items: &mut Items, operation: Operation) -> anyhow::Result<()> {
    load::visit(address, items, operation, true, &mut |_| Ok(())).map(drop)
}

/// Keys in each server; all of them fit in memory many times over.
pub(crate) const ITEM_COUNT: usize = 10_000;
/// The default length of a value in bytes. The limits of `--assert` apply to this length only.
pub(crate) const VALUE_LEN: u16 = 100;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::MEMORY_MIB;

    /// Method: two independent memcacheds pose as replicas. The server under load always replies
    /// correctly, so only reading back from the other server can reveal the missing writes.
    #[test]
    fn servers_that_do_not_replicate_give_no_figure() {
        if cluster_tests::lacks("memcached") {
            return;
        }
        let directory = tempfile::tempdir().unwrap();
        let (program, directory) = (Path::new("memcached"), directory.path());
        let start = |name| Cluster::start_memcached(program, name, directory, MEMORY_MIB);
        let (one, other) = (start("one").unwrap(), start("other").unwrap());
        let other = Side::fill(other, VALUE_LEN, Dialect::Text).unwrap();
        let mut holders = one.holders();
        holders.extend(other.cluster.holders());
        let one = Side::fill(one, VALUE_LEN, Dialect::Text).unwrap();
        let (pids, clients) = (one.cluster.pids().unwrap(), one.cluster.holders());
        let (hosts, items) = (Hosts::Here, Rc::clone(&one.items));
        let poser =
            Contender::new("poser", pids, Ways { hosts, machine: 0, clients, holders, items });
        let turns = Turns { count: 1, length: Duration::from_millis(10) };
        let ask = |operation| contest(&[&poser], Work::only(operation, 2, 2), turns);
        assert!(0.0 < ask(Operation::Get).unwrap()[0].samples[0].cpu_us);
        let error = format!("{:#}", ask(Operation::Set).unwrap_err());
        assert!(error.contains("reading back set, 2 connections, 2 deep on poser"), "{error}");
        assert!(error.contains("wrong reply"), "{error}");
    }
}
