//! Faults as data, which a file can keep.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::network::HostId;

/// One thing that is done to the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "fault", rename_all = "snake_case", deny_unknown_fields)]
#[expect(missing_docs, reason = "each fault says what its fields are")]
pub enum Fault {
    /// The process is killed.
    Kill { node: Name },
    /// The machine loses power: what was not synced may be gone.
    PowerLoss { node: Name },
    /// The disk fails as if the power had gone, at this change from now; `PowerLoss` must follow.
    TornPowerLoss { node: Name, change: u64 },
    /// The process is told to end.
    Stop { node: Name },
    /// These processes are told to end at the same moment, as an orchestrator does.
    StopTogether { nodes: Vec<Name> },
    /// All voters of a group are told to end beside its standbys; with `for_good`, their machines go.
    StopVoters { for_good: bool },
    /// The grace period ends: all processes that were told to end are killed.
    KillStopping,
    /// The process is started, if it does not run.
    Start { node: Name },
    /// All files are removed.
    Wipe { node: Name },
    /// An image of all files is taken.
    TakeImage { node: Name },
    /// The process is killed, and comes back with the files of the image.
    SetBack { node: Name },
    /// The process is killed, and the second half of a file is lost; the number wraps around.
    CutShort { node: Name, file: u64 },
    /// The process is killed, and restarts with the name and a copy of the disk of the running node
    /// `of`.
    CopyDisk { node: Name, of: Name },
    /// One bit of a file changes; both numbers wrap around.
    FlipBit { node: Name, file: u64, bit: u64 },
    /// Packets from the nodes in `from` to the nodes in `to` are held back.
    Cut { from: Vec<Name>, to: Vec<Name> },
    /// As `Cut`, for new connections only: a stateful firewall, or an expired certificate.
    Block { from: Vec<Name>, to: Vec<Name> },
    /// All cuts and blocks end.
    HealLinks,
    /// From now on, each connection of an agent costs its node this CPU time, as with TLS.
    CostlyHandshakes { cost_ms: u64 },
    /// The process is paused, as by SIGSTOP.
    Pause { node: Name },
    /// The node or the agent is paused in the middle of its work, after so many polls of its tasks.
    Freeze { node: Name, polls: u32 },
    /// A paused, frozen or suspended process resumes.
    Resume { node: Name },
    /// The machine is suspended, and its monotonic clock stands still; `Resume` ends it.
    Suspend { node: Name },
    /// The wall clock jumps.
    WallJump { node: Name, by_ms: i64 },
    /// The monotonic clock jumps ahead.
    JumpAhead { node: Name, by_ms: u32 },
    /// The process is killed, and comes back under another name.
    Rename { node: Name, to: String },
    /// The process is killed, and comes back at its address of this number.
    Move { node: Name, place: u32 },
    /// The address of a node that is down goes to its namesake in another installation.
    PassAddress { node: Name },
    /// Syncs take this long from now on.
    DiskPace { node: Name, least_us: u64, most_us: u64 },
    /// No sync returns, until `ResumeSyncs`.
    StallSyncs { node: Name },
    /// Stalled syncs return.
    ResumeSyncs { node: Name },
    /// The disk has no room for more than it holds.
    FullDisk { node: Name },
    /// The disk has room again.
    FreeDisk { node: Name },
    /// The next sync of the log fails.
    SyncFailure { node: Name },
    /// All links have this latency and packet loss from now on.
    #[serde(alias = "weather")]
    LinkQuality { least_us: u64, most_us: u64, loss_per_mille: u32 },
    /// The link of a node or the agent carries this many Mbit/s in each direction from now on.
    Bandwidth { node: Name, mbit: usize },
    /// These nodes are alive, but slow, from now on.
    Sick { nodes: Vec<Name>, how: Sickness },
    /// An operator transfers leadership to this node.
    MoveLeaderTo { node: Name },
    /// An operator asks this node to transfer leadership.
    MoveLeader { asked: Name },
    /// An operator asks a node to remove a member, which ends and comes back as a new one.
    RemoveMember { asked: Name, node: Name },
    /// An operator asks a node to remove a member, whose machine then stays off.
    RetireMember { asked: Name, node: Name },
    /// A machine that was away is started, and an operator asks a node to take it in.
    AddMember { asked: Name, node: Name },
    /// A machine that was away is started, and takes the place of another one.
    ReplaceMember { asked: Name, old: Name, new: Name },
    /// A batch job stores megabytes through this node, which a node that is away then lacks.
    Import { node: Name },
    /// A new machine with a new name and address takes a free host, and joins by itself.
    Launch { node: Name },
    /// The machine goes away for good; its process is first told to end, or else loses power.
    Terminate { node: Name, gracefully: bool },
    /// All other machines lose power, and return after the operator has recovered from `survivor`.
    Disaster { survivor: Name },
}

impl Fault {
    /// Whether this step ends a fault instead of beginning one.
    pub fn is_repair(&self) -> bool {
        matches!(
            self,
            Self::Start { .. }
                | Self::HealLinks
                | Self::Resume { .. }
                | Self::ResumeSyncs { .. }
                | Self::FreeDisk { .. }
        )
    }
}

/// A way to be slow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Sickness {
    /// The link loses 5 % of the packets in each direction.
    Loss,
    /// The link takes 12 ms longer in each direction.
    Delay,
    /// The process runs for 5 ms of every 50.
    Pauses,
    /// As `Pauses`, but only while the node leads: a CPU quota that is enough for a follower.
    Quota,
    /// Each sync takes 100 ms.
    Syncs,
    /// Each sync takes from 0.6 to 1.3 s, so that the disk often counts as stuck.
    LongSyncs,
}

/// A fault and its time, in milliseconds since the cluster was started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Planned {
    /// The time of the fault.
    pub ms: u64,
    /// The fault.
    #[serde(flatten)]
    pub fault: Fault,
}

/// The name of a host's node: `n1` on host 0.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Name(pub HostId);

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0 + 1)
    }
}

impl From<Name> for String {
    fn from(name: Name) -> Self {
        format!("{name:?}")
    }
}

impl TryFrom<String> for Name {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let number = text.strip_prefix('n').and_then(|number| number.parse::<HostId>().ok());
        let host = number.and_then(|number| number.checked_sub(1));
        host.map(Self).ok_or_else(|| format!("`{text}` is not the name of a node, such as n1"))
    }
}
