//! Partitions between nodes of one machine.
//!
//! ```text
//!   n1 ──connects──▶ 127.77.0.2      as group 60001, so that its source becomes 127.77.0.1
//!        ◀─answers──                 rule: -s 127.77.0.1 -d 127.77.0.2 -j DROP
//! ```
//!
//! Every node has its own peer address and Unix group. A node does not choose the source address of
//! its connections, so the firewall sets the address by the group. A packet then names both nodes:
//! in the INPUT chain if the connecting node sent it, in the OUTPUT chain if the accepting node
//! did.

use std::fs;
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sched::{CloneFlags, unshare};

use crate::{hosts, skip, wait_for};

/// Cuts and heals the links between nodes, in a network namespace that ends with the test.
#[derive(Debug)]
pub struct Partitions {
    nodes: usize,
}

/// A bandwidth limit for all packets, which is removed on drop.
#[derive(Debug)]
pub struct Narrow(());

/// A firewall rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule(String);

impl Rule {
    /// Drops the packets that `from` sends to `to`, but not those in the other direction.
    pub fn cut(from: usize, to: usize) -> Self {
        let (from, to) = (Partitions::host(from), Partitions::host(to));
        Self(format!("-s {from} -d {to} -j DROP"))
    }

    /// Drops the attempts of `from` to connect to `to`. Open connections keep working.
    pub fn drop_new(from: usize, to: usize) -> Self {
        Self(format!("-p tcp --syn {}", Self::cut(from, to).0))
    }

    /// As [`Self::drop_new`], but answers each attempt with a reset.
    pub fn reject_new(from: usize, to: usize) -> Self {
        let (from, to) = (Partitions::host(from), Partitions::host(to));
        Self(format!("-p tcp --syn -s {from} -d {to} -j REJECT --reject-with tcp-reset"))
    }

    /// Drops all packets between `node` and the other nodes.
    pub fn isolate(node: usize) -> [Self; 2] {
        let host = Partitions::host(node);
        [(host.to_string(), NETWORK.to_owned()), (NETWORK.to_owned(), host.to_string())]
            .map(|(from, to)| Self(format!("-s {from} -d {to} -j DROP")))
    }

    /// Drops `percent` percent of the packets between nodes.
    pub fn lose(percent: u8) -> Self {
        Self(format!(
            "-s {NETWORK} -d {NETWORK} -m statistic --mode random --probability {:.2} -j DROP",
            f64::from(percent) / 100.0
        ))
    }

    /// Answers packets to `port` with a reset, which closes the client's side of a connection only.
    pub fn reset_clients(port: u16) -> Self {
        Self(format!("-p tcp -d 127.0.0.1 --dport {port} -j REJECT --reject-with tcp-reset"))
    }

    /// Drops all packets to and from the client port `port`.
    pub fn cut_clients(port: u16) -> [Self; 2] {
        let way = |end| Self(format!("-p tcp -d 127.0.0.1 --{end} {port} -j DROP"));
        ["dport", "sport"].map(way)
    }

    /// Answers packets from `node` to other nodes with a reset.
    pub fn reset(node: usize) -> Self {
        let host = Partitions::host(node);
        Self(format!("-p tcp -s {host} -d {NETWORK} -j REJECT --reject-with tcp-reset"))
    }
}

impl Partitions {
    /// Moves the calling thread, and all that it starts from now on, to a network of its own, with
    /// loopback alone, in which `nodes` nodes can be cut off from each other.
    ///
    /// # Errors
    ///
    /// When root privileges, `ip` or `iptables` are missing.
    pub fn prepare(nodes: usize) -> Result<Self> {
        unshare(CloneFlags::CLONE_NEWNET).context("a network of its own")?;
        run("ip", "link set lo up")?;
        iptables(&format!("-N {CHAIN}"))?;
        iptables(&format!("-A INPUT -p tcp -j {CHAIN}"))?;
        iptables(&format!("-A OUTPUT -p tcp -j {CHAIN}"))?;
        for node in 0..nodes {
            let (host, group) = (Self::host(node), Self::group(node));
            iptables(&format!(
                "-t nat -A POSTROUTING -p tcp -d {NETWORK} -m owner --gid-owner {group} \
                 -j SNAT --to-source {host}"
            ))?;
        }
        Ok(Self { nodes })
    }

    /// As [`Self::prepare`], but on failure prints that the test is skipped and returns `None`.
    pub fn prepare_if_possible(nodes: usize) -> Option<Self> {
        let prepared = Self::prepare(nodes);
        if let Err(why) = &prepared {
            skip(format_args!("cannot partition nodes: {why:#}"));
        }
        prepared.ok()
    }

    /// The peer address of a node.
    pub fn host(node: usize) -> Ipv4Addr {
        let [high, low] = u16::try_from(node + 1).unwrap_or(u16::MAX).to_be_bytes();
        Ipv4Addr::new(127, 77, high, low)
    }

    /// The command prefix that runs a node under its own group.
    pub fn wrapper(node: usize) -> String {
        let group = Self::group(node);
        // A change of group clears the parent-death signal, so the signal is set again.
        format!("setpriv --regid {group} --clear-groups --pdeathsig KILL --")
    }

    /// Waits until no connection between nodes is retransmitting. All packets that a cut delayed
    /// have then arrived, even if their sender closed the connection long ago.
    ///
    /// # Errors
    ///
    /// When retransmissions go on after `within`, perhaps because of another cut.
    pub fn wait_arrived(&self, within: Duration) -> Result<()> {
        wait_for("late packets", within, || {
            let sockets = fs::read_to_string("/proc/thread-self/net/tcp")?;
            // The fields: number, local and remote address, state, queues, timer, retransmissions.
            let is_late = |line: &&str| {
                let fields: Vec<_> = line.split_whitespace().collect();
                fields
                    .get(1..3)
                    .is_some_and(|ends| ends.iter().any(|end| end.contains(NETWORK_HEX)))
                    && fields.get(6).is_some_and(|times| *times != "00000000")
            };
            let late = sockets.lines().skip(1).filter(is_late).count();
            ensure!(late == 0, "{late} connections");
            Ok(())
        })
    }

    fn group(node: usize) -> usize {
        60_001 + node
    }

    /// Drops the packets that `from` sends to `to`, but not those in the other direction.
    ///
    /// # Errors
    ///
    /// When iptables fails.
    pub fn cut(&self, from: usize, to: usize) -> Result<()> {
        self.begin(&Rule::cut(from, to))
    }

    /// Installs a rule.
    ///
    /// # Errors
    ///
    /// When iptables fails.
    pub fn begin(&self, rule: &Rule) -> Result<()> {
        iptables(&format!("-A {CHAIN} {}", rule.0))
    }

    /// Removes a rule that [`Self::begin`] installed.
    ///
    /// # Errors
    ///
    /// When iptables fails, for example because [`Self::heal`] has removed the rule.
    pub fn end(&self, rule: &Rule) -> Result<()> {
        iptables(&format!("-D {CHAIN} {}", rule.0))
    }

    /// Drops what `node` sends to any other one.
    ///
    /// # Errors
    ///
    /// When iptables fails.
    pub fn mute(&self, node: usize) -> Result<()> {
        self.others(node).try_for_each(|other| self.cut(node, other))
    }

    /// Drops what any other node sends to `node`.
    ///
    /// # Errors
    ///
    /// When iptables fails.
    pub fn deafen(&self, node: usize) -> Result<()> {
        self.others(node).try_for_each(|other| self.cut(other, node))
    }

    /// Limits all traffic, including that of clients, to `kbit` kilobits per second. Returns `None`
    /// if the kernel lacks the `tbf` queueing discipline.
    ///
    /// # Errors
    ///
    /// When `tc` fails, for example because a limit is set already.
    pub fn narrow(&self, kbit: u32) -> Result<Option<Narrow>> {
        let queue = format!("tbf rate {kbit}kbit burst 64kbit latency 100ms");
        match run("tc", &format!("qdisc add dev lo root {queue}")) {
            Ok(()) => Ok(Some(Narrow(()))),
            Err(why) if why.to_string().contains("kind is unknown") => Ok(None),
            Err(why) => Err(why),
        }
    }

    /// Ends all cuts and all rules.
    ///
    /// # Errors
    ///
    /// When iptables fails.
    pub fn heal(&self) -> Result<()> {
        iptables(&format!("-F {CHAIN}"))
    }

    fn others(&self, node: usize) -> impl Iterator<Item = usize> {
        (0..self.nodes).filter(move |other| *other != node)
    }
}

impl Drop for Narrow {
    fn drop(&mut self) {
        if let Err(error) = run("tc", "qdisc del dev lo root") {
            println!("{error:#}");
        }
    }
}

fn iptables(words: &str) -> Result<()> {
    // With nftables, `-w` takes no lock. Two faults that end equal rules at once would then both
    // delete the first, and one of them would fail.
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    run("iptables", &format!("-w {words}"))
}

fn run(program: &str, words: &str) -> Result<()> {
    hosts::run(Command::new(program).args(words.split_whitespace()))
}

const CHAIN: &str = "CLUSTER-TESTS";
/// The subnet of all peer addresses.
const NETWORK: &str = "127.77.0.0/16";
/// The end of a peer address in `/proc/net/tcp`: 127.77 in little-endian hex, and the colon.
const NETWORK_HEX: &str = "4D7F:";
