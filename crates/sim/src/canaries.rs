//! Which scenarios are likely to show a planted bug, so that a search can try them first.

use canary::Canary;

use crate::drawn::{Drawn, Kind, kills_twice};
use crate::resizer::Aim;
use crate::scenario::{Drill, Load, Setup, Storage};

/// Whether `setup` has the faults or the load that `canary` needs. A wrong guess only costs time.
#[expect(clippy::wildcard_enum_match_arm, reason = "most scenarios can show the other bugs")]
pub fn is_promising(canary: Canary, setup: &Setup) -> bool {
    let is = |drill| setup.drill == Some(drill);
    let draws = |kind| Drawn::new(setup).draws(kind);
    let asks_nodes = !setup.agent || !setup.only_agent;
    let aims = |aim| Aim::draw(setup) == Some(aim) && !setup.flushes && !setup.loses_writes();
    match canary {
        Canary::AckBeforeFsync | Canary::VoteNotPersisted | Canary::NoDirectorySync => {
            is(Drill::Power)
        }
        Canary::LeaseKeptInTransfer | Canary::LimitOfLeader => is(Drill::Transfer) && asks_nodes,
        Canary::LeaseBackTooSoon => {
            is(Drill::Transfer) && asks_nodes && !setup.election_ms.is_empty()
        }
        Canary::VoteNotWaitedFor | Canary::HeartbeatBehindDisk | Canary::PendingStampIgnored => {
            is(Drill::SlowDisks)
        }
        Canary::OldImageTrusted | Canary::CopyTrusted => is(Drill::Disks),
        Canary::SuccessorIgnored | Canary::RenewedTooSoon => is(Drill::Recovery),
        Canary::StaleChange => is(Drill::Removal),
        Canary::OneMajority | Canary::RemovedCalledBack | Canary::ServesWithoutVote => {
            is(Drill::Heir)
        }
        Canary::LateBatchAccepted => is(Drill::LatePackets),
        Canary::LeaderNeverSilent => is(Drill::PartialLinks),
        Canary::DatesByClusterTime => is(Drill::WrongDates),
        Canary::SlowLeaderStays | Canary::BusyLeaderLeaves => is(Drill::Sick),
        Canary::OwnClockTrusted => is(Drill::ClockAhead),
        Canary::AddressesForgotten => setup.dns.is_some(),
        Canary::OpenConnectionsTrusted => setup.audits && draws(Kind::Block),
        Canary::StopsUnannounced => setup.audits,
        Canary::VoteOvertaken => setup.audits && setup.storage == Storage::Fsync,
        Canary::LastCopiesGiveUp => is(Drill::LastCopies) && setup.imports,
        Canary::AgentsBeforeVote => is(Drill::LastCopies) && setup.kills,
        Canary::StrangerFollowed | Canary::StrangerInvited => is(Drill::ReusedAddress),
        Canary::HandshakesWasted => is(Drill::Storm),
        Canary::ReadOvertaken => setup.has_mixed_pipelines() && asks_nodes,
        Canary::ReleasedWithoutToken | Canary::ReleasedAtDrain => setup.has_lockers(),
        Canary::ReleasedBeforeSave => setup.has_slow_saves(),
        Canary::FoundersHurry => is(Drill::NamedNodes),
        Canary::AnyDiskSucceeds => is(Drill::LongSyncs),
        Canary::BulkWritersUnpaced => is(Drill::BulkWriter),
        Canary::LeaverGivesUp => is(Drill::Stops),
        Canary::LocalEviction => setup.load == Load::Flood,
        Canary::BadChecksumAccepted => draws(Kind::FlipBit),
        Canary::ReplicaIdReused => draws(Kind::Wipe),
        Canary::OlderLearnerStays => kills_twice(setup) && draws(Kind::Kill),
        Canary::UnlistedForms => Drawn::new(setup).hits_bootstrap(),
        Canary::RepliesUnbounded => setup.fetches,
        Canary::LocalReadForAgent => setup.agent && asks_nodes && is(Drill::Transfer),
        Canary::FlushForgotten => {
            setup.flushes && setup.load == Load::Mixed && asks_nodes && !setup.far
        }
        Canary::FollowerAheadIgnored => setup.uneven && asks_nodes && setup.load == Load::Mixed,
        Canary::SliceSlipsPastFlush => {
            Aim::draw(setup) == Some(Aim::Flush) && !setup.loses_writes()
        }
        Canary::RecoveredMapTrusted => setup.loses_writes(),
        Canary::EarlierCopiesKept => aims(Aim::Replies),
        Canary::GivenBeforeCopied => aims(Aim::Copies),
        Canary::LateCopyAccepted => aims(Aim::Leader),
        _ => true,
    }
}
