//! Members change while nodes are killed and cut off from each other: nothing is lost, and the
//! cluster never gets stuck between two memberships.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Fleet, Partitions, Rng, Said, Writers, count, http, seed, wait_for};

/// A membership change that the operator requests.
#[derive(Debug, Clone, Copy)]
enum Change {
    Add { new: usize },
    Remove { old: usize },
    Replace { old: usize, new: usize },
}

/// The fault that happens during a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// The node gets SIGKILL, and is restarted later.
    Kill,
    /// The node is cut off from all others in both directions.
    Cut,
    /// The node's outgoing packets are dropped.
    Mute,
    /// The node's incoming packets are dropped.
    Deafen,
}

/// The node that a fault targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Victim {
    Leader,
    Follower,
    Newcomer,
}

/// A cluster under chaos.
struct Chaos<'a> {
    fleet: &'a Fleet,
    partitions: &'a Partitions,
    /// Nodes have data directories.
    disks: bool,
    members: BTreeSet<usize>,
    /// The nodes that run without `--join`.
    invited: BTreeSet<usize>,
    rng: Rng,
    /// How often each node has started empty. The count is part of its data directory's name.
    blanks: [usize; POOL],
}

/// Method: roaming open-loop clients run throughout. In each round a random node is asked for a
/// change, and at a random moment one node, usually the leader, is killed or cut off. Afterwards
/// all members must agree whether the change happened, another change must work, no acknowledged
/// write may be lost, and all digests must be equal. Every run tests add, remove and replace with a
/// killed leader.
#[test]
#[ignore = "run by tests/run"]
fn changes_of_members_survive_kills_and_partitions() -> Result<()> {
    let Some(partitions) = Partitions::prepare_if_possible(POOL) else { return Ok(()) };
    let mut rng = Rng::new(seed());
    for disks in [false, true] {
        let fleet = Fleet::apart(POOL)?;
        let members = (0..MEMBERS).collect();
        let rng = Rng::new(rng.bits());
        let mut chaos = Chaos {
            fleet: &fleet,
            partitions: &partitions,
            disks,
            members,
            invited: BTreeSet::new(),
            rng,
            blanks: [0; POOL],
        };
        chaos.form()?;
        let writers = Writers::roaming(fleet.client_ports());
        writers.forgiving.store(true, Ordering::SeqCst);
        for round in 0..count("ROUNDS", 6, 3) {
            let drawn = chaos.draw(round)?;
            println!("\n==== disks {disks}, round {round}: {drawn:?}");
            chaos
                .under_load(&format!("r{round}"), &writers, drawn)
                .with_context(|| format!("disks {disks}, round {round}: {drawn:?}"))?;
        }
        println!(
            "disks {disks}: acknowledged {}, unknown {}, connections failed {}, closed {}",
            writers.journal.acknowledged(),
            writers.journal.unknown(),
            writers.partings.failed(),
            writers.partings.closed()
        );
        drop(chaos);
        fleet.finish()?;
    }
    Ok(())
}

impl Chaos<'_> {
    fn form(&mut self) -> Result<()> {
        for node in self.members.clone() {
            let options = self.options(node);
            self.fleet.start(node, &format!("{} {options}", self.fleet.join(MEMBERS)))?;
        }
        self.fleet.wait_members(&self.listed(), SOON)
    }

    /// The change and the fault of a round.
    fn draw(&mut self, round: u64) -> Result<(Change, Victim, Fault)> {
        let kind = if round < 3 { round } else { self.rng.below(3) };
        let old = self.pick_member();
        let new = (0..POOL).find(|node| !self.members.contains(node));
        let change = match (kind, new) {
            (0, Some(new)) => Change::Add { new },
            (2, Some(new)) => Change::Replace { old, new },
            _ => Change::Remove { old },
        };
        if round < 3 {
            return Ok((change, Victim::Leader, Fault::Kill));
        }
        let newcomer = !matches!(change, Change::Remove { .. });
        let victim = match self.rng.below(if newcomer { 6 } else { 5 }) {
            0..3 => Victim::Leader,
            3..5 => Victim::Follower,
            _ => Victim::Newcomer,
        };
        let fault = match self.rng.below(5) {
            0 | 1 => Fault::Kill,
            2 => Fault::Cut,
            3 => Fault::Mute,
            _ => Fault::Deafen,
        };
        Ok((change, victim, fault))
    }

    fn under_load(
        &mut self,
        prefix: &str,
        writers: &Writers,
        drawn: (Change, Victim, Fault),
    ) -> Result<()> {
        writers.during(prefix, || self.round(drawn, writers))?;
        self.fleet.wait_equal(&self.listed(), SOON)?;
        let ports = self.members.iter().map(|node| self.fleet.client_port(*node));
        writers.verify_through(&ports.collect::<Vec<_>>()).map(drop)
    }

    fn round(&mut self, drawn: (Change, Victim, Fault), writers: &Writers) -> Result<()> {
        writers.wait_more(100)?;
        let (change, victim, fault) = drawn;
        let before = self.members.clone();
        let (words, after) = self.prepare(change)?;
        let via = self.pick_member();
        let moment = Duration::from_millis(self.rng.below(MOMENT_MAX_MS));
        let lasts = Duration::from_millis(1000 + self.rng.below(2000));
        let fleet = self.fleet;
        let (victim, said) = thread::scope(|scope| {
            let tool = scope.spawn(move || fleet.member(via, &format!("{words} --timeout 8")));
            // The random delay lets the fault hit any phase of the change.
            thread::sleep(moment);
            let victim = self.inflict(change, victim, fault, lasts);
            (victim, tool.join())
        });
        let victim = victim?;
        let said: Said = said.ok().context("the tool's thread")??;
        println!("{} after {moment:?}, for {lasts:?}", self.fleet.name(victim));

        let mut outcomes = vec![before.clone(), after];
        if fault == Fault::Kill {
            self.start_again(victim, change)?;
            if !self.disks {
                // A node that restarts empty asks to join, whatever the change has decided.
                outcomes.push(outcomes.iter().flatten().copied().collect());
            }
        } else if !self.disks && matches!(change, Change::Add { new } if new != victim) {
            self.invite_if_displaced(victim, &outcomes)?;
        }
        self.settle(&outcomes, victim).with_context(|| format!("the tool said {}", said.text))?;
        self.give_up_newcomer(change, &outcomes, victim)?;
        self.clear_away()?;
        writers.wait_more(100)?;
        self.change_once_more()
    }

    /// Starts the newcomer, if any. Returns the arguments of `member`, and the resulting members.
    fn prepare(&mut self, change: Change) -> Result<(String, BTreeSet<usize>)> {
        let mut after = self.members.clone();
        let name = |node| self.fleet.name(node);
        let words = match change {
            Change::Add { new } => format!("add {} --peer {}", name(new), self.fleet.peer(new)),
            Change::Remove { old } => format!("remove {}", name(old)),
            Change::Replace { old, new } => {
                format!("replace {} {} --peer {}", name(old), name(new), self.fleet.peer(new))
            }
        };
        if let Change::Remove { old } | Change::Replace { old, .. } = change {
            after.remove(&old);
        }
        if let Change::Add { new } | Change::Replace { new, .. } = change {
            after.insert(new);
            self.invited.insert(new);
            if let Some(blanks) = self.blanks.get_mut(new) {
                *blanks += 1;
            }
            let options = self.options(new);
            self.fleet.start(new, &format!("--bootstrap-expect 0 {options}"))?;
            wait_for("the node that waits", SOON, || {
                let live = http::get(self.fleet.admin_port(new), "/livez")?;
                ensure!(live.code == 200, "{}", live.code);
                Ok(())
            })?;
        }
        Ok((words, after))
    }

    /// Injects a fault and returns the victim. A cut is healed here; a killed node stays down.
    fn inflict(
        &mut self,
        change: Change,
        victim: Victim,
        fault: Fault,
        lasts: Duration,
    ) -> Result<usize> {
        let leader = self.fleet.leader(self.pick_member())?;
        let victim = match (victim, change) {
            (Victim::Newcomer, Change::Add { new } | Change::Replace { new, .. }) => new,
            (Victim::Follower, _) => {
                let others: Vec<_> = self.members.iter().filter(|node| **node != leader).collect();
                **others.get(self.rng.index(others.len())).context("a follower")?
            }
            (Victim::Leader | Victim::Newcomer, _) => leader,
        };
        match fault {
            Fault::Kill => {
                // The victim may have been removed by now, and have exited.
                let _ = self.fleet.kill(victim);
                return Ok(victim);
            }
            Fault::Cut => {
                self.partitions.mute(victim)?;
                self.partitions.deafen(victim)?;
            }
            Fault::Mute => self.partitions.mute(victim)?,
            Fault::Deafen => self.partitions.deafen(victim)?,
        }
        thread::sleep(lasts);
        self.partitions.heal()?;
        Ok(victim)
    }

    /// Restarts a killed node, unless it has no disk and the change has removed it.
    fn start_again(&mut self, victim: usize, change: Change) -> Result<()> {
        let to_go = match change {
            Change::Remove { old } | Change::Replace { old, .. } => old == victim,
            Change::Add { .. } => false,
        };
        if to_go && !self.disks && !self.seen_members(victim)?.contains(&victim) {
            return Ok(());
        }
        let options = self.options(victim);
        let join = self.fleet.join(POOL);
        self.invited.remove(&victim);
        self.fleet.start(victim, &format!("--bootstrap-expect 0 {join} {options}"))
    }

    /// A newcomer takes the vote of a diskless node that is cut off for 2 s. If that node has no
    /// `--join`, the operator must add it again.
    fn invite_if_displaced(&self, victim: usize, outcomes: &[BTreeSet<usize>]) -> Result<()> {
        if !self.invited.contains(&victim) {
            return Ok(());
        }
        let via = *self.members.iter().find(|node| **node != victim).context("another member")?;
        let (name, peer) = (self.fleet.name(victim), self.fleet.peer(victim));
        wait_for("the victim to be a member", SOON, || {
            if self.fleet.members(via)?.contains(&victim) {
                return self.agreed(outcomes, victim).map(drop);
            }
            let said = self.fleet.member(via, &format!("add {name} --peer {peer} --timeout 30"))?;
            said.check(0, "OK: ")
        })
    }

    /// The members according to a running node, other than `not`, that knows a leader.
    fn seen_members(&self, not: usize) -> Result<BTreeSet<usize>> {
        wait_for("a node that knows the members", SOON, || {
            let mut up = (0..POOL).filter(|node| *node != not && self.fleet.is_up(*node));
            let seen = up.find_map(|node| {
                self.fleet.leader(node).ok()?;
                self.fleet.members(node).ok()
            });
            seen.context("nobody")
        })
    }

    /// Waits until all members agree on a membership that is one of `outcomes`.
    fn settle(&mut self, outcomes: &[BTreeSet<usize>], victim: usize) -> Result<()> {
        self.members = wait_for("done or not done", SOON, || self.agreed(outcomes, victim))?;
        println!("the members are {:?}", self.members);
        Ok(())
    }

    /// The one of `outcomes` on which all its members agree now.
    fn agreed(&self, outcomes: &[BTreeSet<usize>], victim: usize) -> Result<BTreeSet<usize>> {
        let mut refused = String::new();
        for outcome in outcomes {
            let nodes: Vec<_> = outcome.iter().copied().collect();
            match self.fleet.wait_members(&nodes, Duration::ZERO) {
                Ok(()) => return Ok(outcome.clone()),
                Err(why) => refused += &format!("\n{outcome:?}: {why:#}"),
            }
        }
        anyhow::bail!("{} was the victim{refused}", self.fleet.name(victim))
    }

    /// Kills a newcomer that has not become a member, because it may still be asking to join.
    /// Removes the newcomer too, in case it was admitted at the last moment.
    fn give_up_newcomer(
        &mut self,
        change: Change,
        outcomes: &[BTreeSet<usize>],
        victim: usize,
    ) -> Result<()> {
        let (Change::Add { new } | Change::Replace { new, .. }) = change else { return Ok(()) };
        if self.members.contains(&new) {
            return Ok(());
        }
        self.fleet.kill(new)?;
        let via = self.pick_member();
        let name = self.fleet.name(new);
        let said = self.fleet.member(via, &format!("remove {name} --timeout 30"))?;
        said.check(0, "OK: ").or_else(|_| said.check(4, "there is no voter called"))?;
        let without = |outcome: &BTreeSet<usize>| {
            outcome.iter().copied().filter(|node| *node != new).collect::<BTreeSet<_>>()
        };
        self.settle(&outcomes.iter().map(without).collect::<Vec<_>>(), victim)
    }

    /// Checks that every removed node exits by itself with status 0.
    fn clear_away(&self) -> Result<()> {
        for node in (0..POOL).filter(|node| !self.members.contains(node)) {
            if self.fleet.is_up(node) {
                let ended = self.fleet.wait_exit(node, SOON)?;
                ensure!(ended.code() == Some(0), "{}: {ended}", self.fleet.name(node));
            }
        }
        Ok(())
    }

    /// Makes one change without a fault, which leaves [`MEMBERS`] members.
    fn change_once_more(&mut self) -> Result<()> {
        let old = self.pick_member();
        let new = (0..POOL).find(|node| !self.members.contains(node));
        let change = match (new, self.members.len()) {
            (Some(new), 0..MEMBERS) => Change::Add { new },
            (Some(new), MEMBERS) => Change::Replace { old, new },
            _ => Change::Remove { old },
        };
        let (words, after) = self.prepare(change)?;
        // Ask a node that stays, because a removed node exits before it can report the result.
        let via = *self.members.intersection(&after).next().context("somebody stays")?;
        // Retry, because the change is refused, without effect, while the newcomer is not up yet or
        // a cut has left the leader's connection to its address half open.
        let change = || {
            let said = self.fleet.member(via, &format!("{words} --timeout 30"))?;
            said.check(0, "OK: ").context("nothing is wrong any more")
        };
        wait_for("a change", SOON, change)?;
        self.members = after;
        self.fleet.wait_members(&self.listed(), SOON)?;
        self.clear_away()
    }

    fn options(&self, node: usize) -> String {
        if !self.disks {
            return String::new();
        }
        let blanks = self.blanks.get(node).copied().unwrap_or_default();
        let dir = self.fleet.dir().join(format!("{}-{blanks}", self.fleet.name(node)));
        format!("--data-dir {} --durability os", dir.display())
    }

    fn listed(&self) -> Vec<usize> {
        self.members.iter().copied().collect()
    }

    fn pick_member(&mut self) -> usize {
        let members = self.listed();
        members.get(self.rng.index(members.len())).copied().unwrap_or_default()
    }
}

/// The members at the start of a round. Three remain after a removal, so that one may be killed.
const MEMBERS: usize = 4;
/// The number of nodes, members or not.
const POOL: usize = 5;
/// The latest start of a fault. An undisturbed change takes far less time.
const MOMENT_MAX_MS: u64 = 150;
const SOON: Duration = Duration::from_secs(30);
