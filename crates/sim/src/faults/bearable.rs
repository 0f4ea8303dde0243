//! Keeps the faults within what Raft tolerates.

use crate::cluster::Cluster;
use crate::plan::Fault;

impl Fault {
    /// Whether at most a minority will have lost its state after this fault. A newly drawn fault
    /// (`is_new`) must also spare a learner that is just becoming the second voter.
    pub(super) fn is_bearable(&self, cluster: &Cluster, is_new: bool) -> bool {
        let (node, forgets) = match self {
            Self::Kill { node } | Self::Rename { node, .. } | Self::Move { node, .. } => {
                (node, cluster.forgets(false))
            }
            Self::PowerLoss { node } | Self::TornPowerLoss { node, .. } => {
                (node, cluster.forgets(true))
            }
            Self::Stop { node } => (node, cluster.forgets(false)),
            Self::Wipe { node }
            | Self::SetBack { node }
            | Self::CutShort { node, .. }
            | Self::CopyDisk { node, .. }
            | Self::FlipBit { node, .. }
            | Self::RemoveMember { node, .. }
            | Self::RetireMember { node, .. }
            | Self::ReplaceMember { old: node, .. } => (node, true),
            // A machine that was turned away holds nothing.
            Self::Terminate { node, .. } if cluster.is_away(node.0) => return true,
            Self::Terminate { node, .. } => (node, true),
            Self::Launch { node } => return cluster.free_hosts().contains(&node.0),
            // After a restart, the only voter has no other clock to tell it how long it was down.
            Self::WallJump { .. } => return !is_new || cluster.intact_voters().len() != 1,
            // Nodes that stop cleanly give up their votes first.
            Self::StopTogether { .. } => return cluster.is_whole(),
            Self::StopVoters { .. } => return !cluster.turned_away.is_empty(),
            // At least the survivor's disk must be intact.
            Self::Disaster { survivor } => {
                let may_lag = cluster.setup.loses_writes() && cluster.is_whole();
                return (may_lag || cluster.is_whole_under(survivor.0))
                    && !cluster.is_excused(survivor.0);
            }
            Self::Start { .. }
            | Self::KillStopping
            | Self::PassAddress { .. }
            | Self::TakeImage { .. }
            | Self::Cut { .. }
            | Self::Block { .. }
            | Self::HealLinks
            | Self::CostlyHandshakes { .. }
            | Self::Pause { .. }
            | Self::Freeze { .. }
            | Self::Resume { .. }
            | Self::StallSyncs { .. }
            | Self::ResumeSyncs { .. }
            | Self::Import { .. }
            | Self::Suspend { .. }
            | Self::JumpAhead { .. }
            | Self::DiskPace { .. }
            | Self::FullDisk { .. }
            | Self::FreeDisk { .. }
            | Self::SyncFailure { .. }
            | Self::LinkQuality { .. }
            | Self::AddMember { .. }
            | Self::Bandwidth { .. }
            | Self::Sick { .. }
            | Self::MoveLeaderTo { .. }
            | Self::MoveLeader { .. } => return true,
        };
        !forgets || cluster.may_forget(&[node.0]) && !(is_new && cluster.is_second_voter(node.0))
    }
}
