//! Runs the documented operating procedures in random order, while a session must never be lost.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{
    FileSystem, Fleet, LoopDisk, Partitions, Rng, TextClient, Violations, count, data_files,
    last_release, pause, previous_binary, seed, wait_for,
};
use nix::sys::signal::Signal;

/// Something that an operator does, or that machines do by themselves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Machines are added, so that there are three or five.
    Grow,
    /// `member remove`, typed twice.
    Shrink,
    /// A node is stopped in order, and started again; without a disk perhaps under another name.
    Restart,
    /// A node is stopped with `drain`, and started again.
    Drain,
    /// A machine loses its power and comes back before its network does.
    Reboot,
    /// A machine is lost, and an empty one takes its name and address.
    Replace,
    /// A machine gets an earlier image of its disk, taken now or some steps ago.
    SetBack,
    /// A node dies, and its newest log segment is cut in half. If the node then refuses to start,
    /// it gets an empty disk.
    CutShort,
    /// The power fails everywhere, and the machines come back in any order.
    Blackout,
    /// A disk is full for a while.
    FillDisk,
    /// The cluster is given an earlier version of the program, node by node, and then this one
    /// again.
    Upgrade,
    /// All machines but one seem lost for good, and the operator runs `member recover` on the
    /// survivor. Then the others come back.
    Recover,
}

struct Operator<'a> {
    fleet: &'a Fleet,
    partitions: &'a Partitions,
    /// The disk of each node; empty if the nodes have no data directories.
    disks: Vec<LoopDisk>,
    /// Images of disks by node, each with the number of recoveries since it was taken.
    images: BTreeMap<usize, (PathBuf, u32)>,
    /// An earlier version of the program.
    earlier: Option<PathBuf>,
    members: BTreeSet<usize>,
    /// The current names of renamed nodes.
    names: BTreeMap<usize, String>,
    rng: Rng,
    /// The last acknowledged value of the session; no later read may return less.
    written: &'a AtomicU64,
}

/// Method: after each step all nodes must report a healthy cluster again, with only the documented
/// actions. Meanwhile clients keep reading one session through each node. No read may miss or be
/// stale.
#[test]
#[ignore = "run by tests/run"]
fn years_of_operation_forget_nothing() -> Result<()> {
    // Build first, because the nodes' network reaches no package registry. The build takes minutes.
    let earlier =
        if count("UPGRADES", 1, 0) == 0 { None } else { previous_binary(last_release())? };
    let Some(partitions) = Partitions::prepare_if_possible(POOL) else { return Ok(()) };
    let mut rng = Rng::new(seed());
    for has_disks in [false, true] {
        let (fleet, written) = (Fleet::apart(POOL)?, AtomicU64::new(0));
        let disk = |node| {
            LoopDisk::create(fleet.dir(), &format!("disk{node}"), FileSystem::Ext4, DISK_LEN)
        };
        let disks = (0..POOL).filter(|_| has_disks).map(disk).collect::<Result<_>>()?;
        let mut operator = Operator {
            fleet: &fleet,
            partitions: &partitions,
            disks,
            images: BTreeMap::new(),
            earlier: earlier.clone(),
            members: BTreeSet::new(),
            names: BTreeMap::new(),
            rng: Rng::new(rng.bits()),
            written: &written,
        };
        operator.begin()?;
        let (stop, violations) = (AtomicBool::new(false), Violations::default());
        let lived = thread::scope(|scope| {
            for node in 0..POOL {
                let port = fleet.client_port(node);
                let (stop, written, violations) = (&stop, &written, &violations);
                scope.spawn(move || ask_again_and_again(port, stop, written, violations));
            }
            let lived = (0..count("STEPS", 100, 8)).try_for_each(|number| {
                let step = operator.draw();
                println!(
                    "\n==== disks {has_disks}, step {number}: {step:?}, {:?}",
                    operator.members
                );
                operator
                    .take(step)
                    .with_context(|| format!("disks {has_disks}, {number}: {step:?}"))?;
                violations.check()
            });
            stop.store(true, Ordering::SeqCst);
            lived
        });
        violations.check()?;
        lived?;
        // Unmount the disks, so that the fleet can remove its directory.
        drop(operator);
        fleet.finish()?;
    }
    Ok(())
}

/// Reads and checks the session until `stop`, and reconnects after an error.
fn ask_again_and_again(port: u16, stop: &AtomicBool, written: &AtomicU64, violations: &Violations) {
    while !stop.load(Ordering::SeqCst) {
        pause();
        let Ok(mut client) = TextClient::connect(port) else { continue };
        while !stop.load(Ordering::SeqCst) {
            let least = written.load(Ordering::SeqCst);
            let Ok(found) = client.get(SESSION) else { break };
            let found = found.and_then(|item| String::from_utf8(item.value).ok()?.parse().ok());
            if found.is_none_or(|found: u64| found < least) {
                violations.record(format!("port {port} says {found:?} after {least}"));
                return;
            }
            pause();
        }
    }
}

impl Operator<'_> {
    /// Starts either one node, or three in random order. Only a cluster that the earlier version
    /// has formed can roll back to it, and a single node without a disk cannot be upgraded.
    fn begin(&mut self) -> Result<()> {
        let first = if self.rng.below(2) == 0 { vec![0] } else { self.shuffled(&[0, 1, 2]) };
        self.members = first.iter().copied().collect();
        self.earlier = self.earlier.take().filter(|_| 1 < first.len());
        for node in &first {
            self.start_version(*node, self.earlier.as_deref())?;
            self.hesitate();
        }
        self.settle()?;
        if self.earlier.is_some() { self.roll(&first, None) } else { Ok(()) }
    }

    fn draw(&mut self) -> Step {
        let choices: &[_] = match self.members.len() {
            0..3 => return Step::Grow,
            3 => &[Step::Grow, Step::Recover],
            _ => &[Step::Shrink, Step::Shrink],
        };
        let always = [Step::Restart, Step::Drain, Step::Reboot, Step::Replace];
        let of_disks = [Step::Blackout, Step::FillDisk, Step::SetBack, Step::CutShort];
        let of_disks = of_disks.into_iter().filter(|_| self.has_disks());
        let upgrade = self.earlier.is_some().then_some(Step::Upgrade);
        let choices = choices.iter().copied().chain(always).chain(of_disks).chain(upgrade);
        let choices: Vec<_> = choices.collect();
        choices.get(self.rng.index(choices.len())).copied().unwrap_or(Step::Restart)
    }

    fn take(&mut self, step: Step) -> Result<()> {
        let members: Vec<_> = self.members.iter().copied().collect();
        let node = members.get(self.rng.index(members.len())).copied().context("no members")?;
        match step {
            Step::Grow => {
                let wanted = if members.len() < 3 { 3 } else { 5 };
                let new: Vec<_> = (0..POOL).filter(|node| !members.contains(node)).collect();
                for node in new.into_iter().take(wanted - members.len()) {
                    self.lose_files(node)?;
                    self.start(node)?;
                    self.members.insert(node);
                    self.hesitate();
                }
            }
            Step::Shrink => self.shrink(node, &members)?,
            Step::Restart => {
                self.fleet.signal(node, Signal::SIGTERM)?;
                ensure!(self.fleet.wait_exit(node, SOON)?.code() == Some(0), "after SIGTERM");
                if !self.has_disks() && self.rng.below(2) == 0 {
                    let name = format!("pod-{}", self.rng.below(1_000_000));
                    self.names.insert(node, name);
                }
                self.hesitate();
                self.start(node)?;
            }
            Step::Drain => {
                self.fleet.drain(node, "")?.check(0, "stopped")?;
                self.fleet.wait_exit(node, SOON)?;
                self.start(node)?;
            }
            Step::Reboot => {
                self.fleet.kill(node)?;
                self.hesitate();
                self.partitions.mute(node)?;
                self.partitions.deafen(node)?;
                self.start(node)?;
                self.hesitate();
                self.partitions.heal()?;
            }
            Step::Replace => {
                self.fleet.kill(node)?;
                self.lose_files(node)?;
                self.hesitate();
                self.start(node)?;
            }
            Step::Blackout => {
                members.iter().try_for_each(|node| self.fleet.kill(*node))?;
                for node in self.shuffled(&members) {
                    self.start(node)?;
                    self.hesitate();
                }
            }
            Step::SetBack => self.set_back(node)?,
            Step::CutShort => self.cut_short(node)?,
            Step::FillDisk => self.fill_disk(node)?,
            Step::Upgrade => self.upgrade(&members)?,
            Step::Recover => self.recover(node, &members)?,
        }
        self.settle()
    }

    fn shrink(&mut self, node: usize, members: &[usize]) -> Result<()> {
        let others: Vec<_> = members.iter().copied().filter(|other| *other != node).collect();
        let via = others.get(self.rng.index(others.len())).copied().context("alone")?;
        let words = format!("remove {}", self.name(node));
        self.fleet.member(via, &words)?.check(0, "removed")?;
        self.fleet.member(via, &words)?.check(4, "there is no voter called")?;
        ensure!(self.fleet.wait_exit(node, SOON)?.code() == Some(0), "a removed node");
        self.members.remove(&node);
        Ok(())
    }

    /// Takes an image of the node's data or, if there is one, restarts the node from that image.
    /// The other nodes must notice the rollback.
    fn set_back(&mut self, node: usize) -> Result<()> {
        let dir = self.data_dir(node).context("no disk")?;
        self.fleet.kill(node)?;
        let Some((image, recoveries)) = self.images.remove(&node) else {
            let image = self.fleet.dir().join(format!("image{node}"));
            data_files::copy(&dir, &image)?;
            self.images.insert(node, (image, 0));
            return self.start(node);
        };
        fs::remove_dir_all(&dir)?;
        data_files::copy(&image, &dir)?;
        fs::remove_dir_all(&image)?;
        self.start(node)?;
        if 1 < recoveries {
            // A known issue in docs/guarantees.md: a cluster knows only its direct predecessor.
            wait_for("a node that refuses service", SOON, || {
                let verdict = self.fleet.status(node)?.verdict;
                ensure!(verdict.starts_with("NO QUORUM"), "{verdict}");
                Ok(())
            })?;
            self.fleet.kill(node)?;
            self.lose_files(node)?;
            self.start(node)?;
        }
        self.fleet.wait_ready(node, SOON)?;
        remove_old(&dir)
    }

    /// Truncates a node's log. The node may serve, or exit and be restarted with an empty disk.
    fn cut_short(&mut self, node: usize) -> Result<()> {
        self.fleet.kill(node)?;
        cut_log(&self.data_dir(node).context("no disk")?)?;
        self.start(node)?;
        wait_for("it to serve, or to end", SOON, || {
            if self.fleet.is_up(node) { self.fleet.check_ready(node) } else { Ok(()) }
        })?;
        if !self.fleet.is_up(node) {
            self.lose_files(node)?;
            self.start(node)?;
        }
        Ok(())
    }

    /// Fills a node's disk, checks that writes through another node succeed, and frees the space.
    fn fill_disk(&mut self, node: usize) -> Result<()> {
        let disk = self.disks.get(node).context("no disk")?;
        disk.fill(Some(0))?;
        let other = self.members.iter().find(|member| **member != node).context("alone")?;
        let mut client = TextClient::connect(self.fleet.client_port(*other))?;
        for number in 0..FILLER_COUNT {
            let key = format!("filler{}", number % FILLER_KEYS);
            let stored = client.set(&key, 0, 0, &vec![b'x'; FILLER_LEN]);
            stored.context("one disk is full")?;
        }
        disk.fill(None)
    }

    fn upgrade(&mut self, members: &[usize]) -> Result<()> {
        self.roll(members, self.earlier.clone().as_deref())?;
        self.roll(members, None)
    }

    fn roll(&mut self, members: &[usize], earlier: Option<&Path>) -> Result<()> {
        for node in self.shuffled(members) {
            self.fleet.signal(node, Signal::SIGTERM)?;
            self.fleet.wait_exit(node, SOON)?;
            self.start_version(node, earlier)?;
            self.settle()?;
        }
        Ok(())
    }

    fn recover(&mut self, node: usize, members: &[usize]) -> Result<()> {
        // The new cluster has the newest state version.
        self.earlier = None;
        self.images.values_mut().for_each(|(_, recoveries)| *recoveries += 1);
        let lost: Vec<_> = members.iter().copied().filter(|other| *other != node).collect();
        // A write that this node has not received is lost, as the command says.
        let newest = self.written.load(Ordering::SeqCst).to_string();
        self.fleet.expect(&[node], newest.as_bytes())?;
        lost.iter().try_for_each(|node| self.fleet.kill(*node))?;
        let words = format!("recover --from {} --yes-some-writes-may-be-lost", self.name(node));
        wait_for("the loss to be seen", SOON, || {
            self.fleet.member(node, &words)?.check(0, "leads a new cluster")
        })?;
        self.hesitate();
        self.shuffled(&lost).into_iter().try_for_each(|node| self.start(node))?;
        wait_for("the others to be back", SOON, || {
            lost.iter().try_for_each(|node| self.fleet.check_ready(*node))
        })?;
        lost.iter().filter_map(|node| self.data_dir(*node)).try_for_each(|dir| remove_old(&dir))
    }

    /// Starts a node as documented: with its own name, and all members in `--join`.
    fn start(&self, node: usize) -> Result<()> {
        self.start_version(node, None)
    }

    fn start_version(&self, node: usize, earlier: Option<&Path>) -> Result<()> {
        let members = self.members.iter().map(|member| self.fleet.peer(*member));
        let join = members.collect::<Vec<_>>().join(",");
        let mut options = format!("--name {} --join {join}", self.name(node));
        if let Some(dir) = self.data_dir(node) {
            options = format!("{options} --data-dir {} --durability os", dir.display());
        }
        match earlier {
            Some(earlier) => self.fleet.start_version(earlier, node, &options),
            None => self.fleet.start(node, &format!("{options} --insecure-peers")),
        }
    }

    /// Waits until all is well, as an operator does before the next step, and writes the session.
    fn settle(&mut self) -> Result<()> {
        let names: BTreeSet<_> = self.members.iter().map(|node| self.name(*node)).collect();
        wait_for(&format!("a whole cluster of {names:?}"), SOON, || {
            for node in &self.members {
                self.fleet.check_ready(*node)?;
                let status = self.fleet.status(*node)?;
                status.check_healthy(&names, 0)?;
                ensure!(status.verdict.starts_with("OK: "), "{}", status.verdict);
                status.check_digests()?;
            }
            Ok(())
        })?;
        let node = self.members.first().copied().context("no members")?;
        let next = self.written.load(Ordering::SeqCst) + 1;
        let mut client = TextClient::connect(self.fleet.client_port(node))?;
        client.set(SESSION, 0, 0, next.to_string().as_bytes())?;
        self.written.store(next, Ordering::SeqCst);
        Ok(())
    }

    fn name(&self, node: usize) -> String {
        self.names.get(&node).cloned().unwrap_or_else(|| self.fleet.name(node).to_owned())
    }

    fn has_disks(&self) -> bool {
        !self.disks.is_empty()
    }

    fn data_dir(&self, node: usize) -> Option<PathBuf> {
        Some(self.disks.get(node)?.path().join("files"))
    }

    /// Deletes the files of a node that is down, and the image of its disk.
    fn lose_files(&mut self, node: usize) -> Result<()> {
        if let Some((image, _)) = self.images.remove(&node) {
            fs::remove_dir_all(image)?;
        }
        match self.data_dir(node) {
            Some(dir) if dir.exists() => Ok(fs::remove_dir_all(dir)?),
            Some(_) | None => Ok(()),
        }
    }

    fn shuffled(&mut self, nodes: &[usize]) -> Vec<usize> {
        let mut left = nodes.to_vec();
        let mut shuffled = Vec::new();
        while !left.is_empty() {
            shuffled.push(left.swap_remove(self.rng.index(left.len())));
        }
        shuffled
    }

    /// Sleeps for a random time, as people and machines do between steps.
    fn hesitate(&mut self) {
        thread::sleep(Duration::from_millis(self.rng.below(1500)));
    }
}

/// Cuts the newest segment of a log in half.
fn cut_log(data_dir: &Path) -> Result<()> {
    let newest = data_files::segments(data_dir)?.pop().context("no log")?;
    let file = fs::OpenOptions::new().write(true).open(&newest)?;
    Ok(file.set_len(file.metadata()?.len() / 2)?)
}

/// Deletes the files of earlier replicas, as the documentation says.
fn remove_old(data_dir: &Path) -> Result<()> {
    for entry in fs::read_dir(data_dir)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with("old-") {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

const POOL: usize = 5;
const SESSION: &str = "session";
/// Enough filler writes to exceed a log segment.
const FILLER_COUNT: usize = 100;
/// Few enough filler keys that the session is not evicted.
const FILLER_KEYS: usize = 30;
const FILLER_LEN: usize = 1_000_000;
const DISK_LEN: u64 = 1024 * 1024 * 1024;
const SOON: Duration = Duration::from_secs(30);
