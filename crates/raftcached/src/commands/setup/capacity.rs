//! The `-m` that this machine can hold.

use std::fs;

use anyhow::{Context as _, ensure};

use super::site::Site;
use crate::commands::layout::bytes;

/// What is left for a new node, in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Capacity {
    memory: u64,
    disk: u64,
}

impl Capacity {
    /// `other_limits` are the `-m` of this machine's other nodes, which may not be full yet.
    pub(super) fn of_machine(site: &Site, other_limits: Vec<u64>) -> anyhow::Result<Self> {
        let info = fs::read_to_string("/proc/meminfo").context("/proc/meminfo")?;
        let total =
            info.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"));
        let total = total.and_then(|kib| kib.trim().parse::<u64>().ok());
        let total = total.context("/proc/meminfo has no MemTotal")? * 1024;
        // Only a container has this file at the root of its control groups.
        let of_container = fs::read_to_string("/sys/fs/cgroup/memory.max").unwrap_or_default();
        let memory = of_container.trim().parse().map_or(total, |limit| total.min(limit));
        let data = site.data_dir();
        let dir = data.ancestors().find(|dir| dir.exists()).unwrap_or(&data);
        let system = rustix::fs::statvfs(dir).with_context(|| dir.display().to_string())?;
        Ok(Self {
            memory: other_limits.into_iter().map(memory_for).fold(memory, u64::saturating_sub),
            disk: system.f_bavail.saturating_mul(system.f_frsize),
        })
    }

    /// The largest power of two that leaves half of the memory and of the free disk to an
    /// application, with all backups. It is never below memcached's default.
    pub(super) fn choose(self) -> u64 {
        let larger = (1..=14).map(|doublings| SMALLEST << doublings);
        let fitting = larger.take_while(|limit| {
            memory_for(*limit) <= self.memory / 2
                && disk_for(*limit) + BACKUPS * limit <= self.disk / 2
        });
        fitting.last().unwrap_or(SMALLEST)
    }

    /// Fails unless a full node with this `-m` fits.
    pub(super) fn check(self, limit: u64) -> anyhow::Result<()> {
        for (what, needed, left) in
            [("memory", memory_for(limit), self.memory), ("free disk", disk_for(limit), self.disk)]
        {
            ensure!(
                needed <= left,
                "a node with {} for items needs {} of {what}, and this machine has {}: the largest \
                 -m applies to all nodes, so use a larger machine, or give the cluster a smaller -m",
                bytes(limit),
                bytes(needed),
                bytes(left)
            );
        }
        Ok(())
    }
}

/// The rule of docs/planning.md. A small node has small buffers, so `-m 64` fits into 320 MiB.
fn memory_for(limit: u64) -> u64 {
    limit.saturating_mul(2).saturating_add(512 * MIB).min(limit.saturating_mul(5))
}

/// The rule of docs/planning.md.
fn disk_for(limit: u64) -> u64 {
    limit.saturating_mul(4).saturating_add(128 * MIB).max(1024 * MIB)
}

const MIB: u64 = 1 << 20;
const SMALLEST: u64 = 64 * MIB;
/// The files that the timer keeps, and the one that it writes.
const BACKUPS: u64 = 8;

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(memory_mib: u64, disk_gib: u64) -> Capacity {
        Capacity { memory: memory_mib * MIB, disk: disk_gib << 30 }
    }

    #[test]
    fn the_scarcer_of_memory_and_disk_decides() {
        for (memory_mib, disk_gib, want_mib) in
            [(470, 8, 64), (1960, 20, 128), (3900, 40, 512), (16_000, 200, 2048), (16_000, 8, 256)]
        {
            let machine = machine(memory_mib, disk_gib);
            assert_eq!(machine.choose(), want_mib * MIB, "{machine:?}");
            machine.check(machine.choose()).unwrap();
        }
    }

    #[test]
    fn a_machine_that_cannot_hold_the_limit_is_refused_with_the_figures() {
        let refusal = |machine: Capacity, limit| machine.check(limit).unwrap_err().to_string();
        assert!(refusal(machine(470, 8), 128 * MIB).contains("640 MiB of memory"));
        assert!(refusal(machine(300, 8), 64 * MIB).contains("this machine has 300 MiB"));
        assert!(refusal(machine(16_000, 4), 1024 * MIB).contains("4.1 GiB of free disk"));
        assert!(refusal(machine(16_000, 4), u64::MAX).contains("of memory"));
    }
}
