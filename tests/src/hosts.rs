//! The hosts that processes run on: this machine, or network namespaces with a link each.
//!
//! ```text
//!   host 0 ── link ──┐
//!   host 1 ── link ──┼── wire: a thread that delays, queues and drops packets
//!   host 2 ── link ──┘
//! ```
//!
//! Each host has its own loopback device, so local clients and admin ports use 127.0.0.1.

use std::fs::File;
use std::net::Ipv4Addr;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use nix::fcntl::OFlag;
use nix::sched::{CloneFlags, setns, unshare};

use crate::in_parallel;
use crate::wire::{Link, Traffic, Wire, address};

/// The hosts of a deployment, numbered from 0. Clones share the hosts.
#[derive(Debug, Clone)]
pub enum Hosts {
    /// All processes run on this machine.
    Here,
    /// Each host is a network namespace, which can reach only the other hosts.
    Apart(Arc<Network>),
}

/// Network namespaces and the wire between them.
#[derive(Debug)]
pub struct Network {
    namespaces: Vec<Namespace>,
    wire: Wire,
}

/// A network namespace, which exists until this handle and its last process are gone.
#[derive(Debug)]
pub(crate) struct Namespace(File);

impl Hosts {
    /// Creates up to 254 hosts with equal links.
    ///
    /// # Errors
    ///
    /// When root privileges, `/dev/net/tun`, `ip` or `python3` are missing.
    pub fn apart(count: usize, link: Link) -> Result<Self> {
        ensure!(count <= HOSTS_MAX, "{count} hosts are more than the limit of {HOSTS_MAX}");
        let (namespaces, devices) = in_parallel(count, create)?.into_iter().unzip();
        Ok(Self::Apart(Arc::new(Network { namespaces, wire: Wire::start(devices, link)? })))
    }

    /// Runs `work` on a host. Sockets, threads and processes that `work` creates stay there.
    ///
    /// # Errors
    ///
    /// When there is no such host, or `work` fails.
    pub fn at<T>(&self, host: usize, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let Self::Apart(network) = self else { return work() };
        network.namespaces.get(host).with_context(|| format!("no host {host}"))?.run(work)
    }

    /// The address at which other hosts reach a host.
    pub fn address(&self, host: usize) -> Ipv4Addr {
        match self {
            Self::Here => Ipv4Addr::LOCALHOST,
            Self::Apart(_) => address(host),
        }
    }

    /// Changes the link of a host. Packets that have passed the link still arrive.
    ///
    /// # Errors
    ///
    /// When there is no such link.
    pub fn set_link(&self, host: usize, link: Link) -> Result<()> {
        self.wire()?.set_link(host, link)
    }

    /// The bytes that the link of a host has carried so far.
    ///
    /// # Errors
    ///
    /// When there is no such link.
    pub fn traffic(&self, host: usize) -> Result<Traffic> {
        self.wire()?.traffic(host)
    }

    /// The TCP connections that a host has tried to open.
    ///
    /// # Errors
    ///
    /// When there is no such host.
    pub fn connections_opened(&self, host: usize) -> Result<u64> {
        let counters =
            self.at(host, || Ok(std::fs::read_to_string("/proc/thread-self/net/snmp")?))?;
        let mut lines =
            counters.lines().filter(|line| line.starts_with("Tcp:")).map(|it| it.split(' '));
        let (names, values) = lines.next().zip(lines.next()).context("no counters of TCP")?;
        let opened = names.zip(values).find(|(name, _)| *name == "ActiveOpens");
        Ok(opened.context("no ActiveOpens")?.1.parse()?)
    }

    fn wire(&self) -> Result<&Wire> {
        match self {
            Self::Here => bail!("processes on one machine have no links"),
            Self::Apart(network) => Ok(&network.wire),
        }
    }
}

impl Namespace {
    /// The namespace of the calling thread.
    pub(crate) fn current() -> Result<Self> {
        File::open("/proc/thread-self/ns/net").map(Self).context("opening a network namespace")
    }

    /// Runs `work` in this namespace. Needs no privileges if the thread is there already.
    pub(crate) fn run<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let home = Self::current()?;
        if home.0.metadata()?.ino() == self.0.metadata()?.ino() {
            return work();
        }
        setns(&self.0, CloneFlags::CLONE_NEWNET).context("entering a network namespace")?;
        let result = work();
        setns(&home.0, CloneFlags::CLONE_NEWNET).context("leaving a network namespace")?;
        result
    }
}

/// Moves the calling thread to a new namespace, and returns the namespace and its TUN device.
fn create(host: usize) -> Result<(Namespace, File)> {
    unshare(CloneFlags::CLONE_NEWNET).context("creating a network namespace, which needs root")?;
    let mut options = File::options();
    options.read(true).write(true).custom_flags(OFlag::O_NONBLOCK.bits());
    let device = options.open("/dev/net/tun").context("opening /dev/net/tun")?;
    run(Command::new("python3").args(["-ISc", ATTACH]).stdin(device.try_clone()?))?;
    let own_address = format!("address add {}/24 dev wire", address(host));
    for words in ["link set lo up", DEVICE_UP, &own_address] {
        run(Command::new("ip").args(words.split(' ')))?;
    }
    Ok((Namespace::current()?, device))
}

/// Runs a command to its end, and fails with its error output.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    run_tool(command).map(drop)
}

/// Runs a tool to its end, and returns its output.
///
/// # Errors
///
/// If the tool cannot be started, or fails.
pub fn run_tool(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {}: {}", output.status, said.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Makes a TUN device of standard input, in Python because Rust has no safe wrapper for the `ioctl`.
/// Segmentation offload keeps the wire from using more CPU time than the servers.
const ATTACH: &str = r#"
import fcntl, struct
TUNSETIFF, IFF_TUN, IFF_NO_PI, IFF_VNET_HDR = 0x400454CA, 0x1, 0x1000, 0x4000
TUNSETOFFLOAD, TUN_F_CSUM, TUN_F_TSO4 = 0x400454D0, 0x1, 0x2
fcntl.ioctl(0, TUNSETIFF, struct.pack("16sH22x", b"wire", IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
fcntl.ioctl(0, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
"#;
/// The device's own queue is long, so that only the wire drops packets.
const DEVICE_UP: &str = "link set wire gso_max_size 16384 txqueuelen 10000 up";
const HOSTS_MAX: usize = 254;
