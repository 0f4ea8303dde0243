//! Whether a caller runs in the container of this process, which means in its PID namespace.
//!
//! Mount namespaces are not compared, because systemd gives one to each hardened service.
//!
//! # Source
//!
//! Manual pages proc_pid_status(5), proc_pid_fdinfo(5) and pid_namespaces(7).

use std::fs;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, PidfdFlags, pidfd_open};

use super::{LocalUser, OpenSocket};

/// Whether the process with these credentials of a Unix socket is known to be in this container.
pub(super) fn has_process(user: u32, pid: i32) -> bool {
    // The id is 0 unless the process is in this namespace or below it.
    let (Some(id), Some(own)) = (Pid::from_raw(pid), Process::own()) else { return false };
    let own_depth = depth(&own.status);
    if own_depth <= 1
        && let Some(caller) = Process::at(format!("/proc/{pid}").into())
    {
        return caller.has_user(user) && caller.shares_container(&own);
    }
    // `/proc` hides other users, or has the ids of an outer namespace.
    let Ok(handle) = pidfd_open(id, PidfdFlags::empty()) else { return false };
    fs::read_to_string(format!("/proc/self/fdinfo/{}", handle.as_raw_fd()))
        .is_ok_and(|info| depth(&info) == own_depth && field(&info, "Pid:").ne(["-1"]))
}

/// Searches all processes for the holder of a TCP socket, whose other end is `own_end`.
///
/// Without privileges, the descriptors of root cannot be read. Then the processes count that could
/// hold the socket, by their user, control group and network.
pub(super) fn find_holder(socket: OpenSocket, own_end: Option<OpenSocket>) -> LocalUser {
    let Some(own) = Process::own() else { return LocalUser::Ambiguous };
    // A hierarchy is used only if it gives the right result for this process.
    let own_group = own_end.and_then(|end| end.cgroup);
    let hierarchy = CGROUP_MOUNTS
        .into_iter()
        .find(|mount| own_group.is_some() && own.cgroup(mount) == own_group);
    let mut may_be_inside = false;
    let mut may_be_outside = false;
    for process in Process::all().filter(|process| process.has_user(socket.user)) {
        let is_inside = process.shares_container(&own);
        let group = hierarchy.and_then(|mount| process.cgroup(mount));
        match process.holds(socket.inode) {
            Some(true) if is_inside => return LocalUser::Own,
            Some(true) => return LocalUser::OtherContainer,
            _ if group.is_some() && group != socket.cgroup => {}
            holds if is_inside => may_be_inside |= holds.is_none() && process.network().is_some(),
            // A process can hide a socket from the search, in a message to itself.
            _ => may_be_outside |= process.network() == own.network(),
        }
    }
    let hides_processes = Process::at("/proc/1".into()).is_none();
    if hides_processes || (may_be_inside && may_be_outside) {
        LocalUser::Ambiguous
    } else if may_be_inside {
        LocalUser::Own
    } else {
        LocalUser::OtherContainer
    }
}

struct Process {
    dir: PathBuf,
    status: String,
}

impl Process {
    fn at(dir: PathBuf) -> Option<Self> {
        // The name of a process need not be UTF-8.
        let status = String::from_utf8_lossy(&fs::read(dir.join("status")).ok()?).into_owned();
        Some(Self { dir, status })
    }

    fn own() -> Option<Self> {
        Self::at("/proc/self".into())
    }

    /// The highest id comes first, because most callers have just started.
    fn all() -> impl Iterator<Item = Self> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let ids: Vec<u32> =
            entries.filter_map(|it| it.file_name().to_str()?.parse().ok()).collect();
        ids.into_iter().rev().filter_map(|id| Self::at(format!("/proc/{id}").into()))
    }

    fn has_user(&self, user: u32) -> bool {
        field(&self.status, "Uid:").any(|id| id.parse() == Ok(user))
    }

    /// `None` without the right to inspect the process.
    fn namespace(&self) -> Option<PathBuf> {
        fs::read_link(self.dir.join("ns/pid")).ok()
    }

    fn shares_container(&self, own: &Self) -> bool {
        match self.namespace() {
            Some(namespace) => Some(namespace) == own.namespace(),
            None => depth(&self.status) == depth(&own.status),
        }
    }

    /// Whether the process has a descriptor of the socket; `None` if it cannot be inspected.
    fn holds(&self, inode: u32) -> Option<bool> {
        self.namespace()?;
        let socket = PathBuf::from(format!("socket:[{inode}]"));
        let mut descriptors = fs::read_dir(self.dir.join("fd")).ok()?.flatten();
        Some(descriptors.any(|it| fs::read_link(it.path()).is_ok_and(|target| target == socket)))
    }

    /// An id of the network namespace that every user can read; `None` if the process has ended.
    fn network(&self) -> Option<u64> {
        Some(fs::metadata(self.dir.join("net/dev")).ok()?.ino())
    }

    /// The id of the control group, in the hierarchy of version 2 at `mount`.
    fn cgroup(&self, mount: &str) -> Option<u64> {
        let groups = fs::read_to_string(self.dir.join("cgroup")).ok()?;
        let path = groups.lines().find_map(|line| line.strip_prefix("0::/"))?;
        let dir = Path::new(mount).join(path);
        if path.starts_with("..") || !dir.join("cgroup.controllers").exists() {
            return None;
        }
        Some(fs::metadata(dir).ok()?.ino())
    }
}

/// The number of PID namespaces from that of `/proc` down to that of a process.
fn depth(status: &str) -> usize {
    field(status, "NSpid:").count()
}

fn field<'t>(text: &'t str, name: &str) -> impl Iterator<Item = &'t str> + use<'t> {
    text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default().split_whitespace()
}

const CGROUP_MOUNTS: [&str; 2] = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"];
