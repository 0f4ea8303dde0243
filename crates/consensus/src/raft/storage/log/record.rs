//! Bytes of votes and entries on disk.
//!
//! # Format, version 1
//!
//! Numbers are little-endian. The index of an entry is in the frame of crate `wal`, and so are
//! lengths and checksums.
//!
//! ```text
//! offset  bytes  entry
//!      0      1  kind: 1 blank, 2 batch, 3 membership
//!      1      8  term
//!      9      8  replica id of the term's leader
//!     17      8  batch only: stamped_at, milliseconds
//!     25      -  batch: body, see crate `engine`, module `batch`
//!     17      -  membership: `Membership` of proto/peer.proto
//!
//! offset  bytes  register 0: vote            offset  bytes  register 1: committed
//!      0      8  term                         0      8  term
//!      8      8  replica id                   8      8  replica id
//!     16      1  committed: 0 or 1           16      8  index
//!
//! offset  bytes  value of a purge point
//!      0      8  term
//!      8      8  replica id
//! ```
//!
//! A kind that is none of these was written by a newer version: the node stops, it never skips.

use std::io;

use bytes::{Buf, Bytes};
use engine::UnixMillis;
use openraft::EntryPayload;
use prost::Message;
use transport::pb;

use crate::raft::convert;
use crate::raft::types::{BatchEntry, Entry, LeaderId, LogId, Vote};

/// The latest vote.
pub(super) const REGISTER_VOTE: u8 = 0;
/// The latest index known to be committed.
pub(super) const REGISTER_COMMITTED: u8 = 1;

const KIND_BLANK: u8 = 1;
const KIND_BATCH: u8 = 2;
const KIND_MEMBERSHIP: u8 = 3;

/// Encodes an entry as header and body, so that the batch need not be copied.
pub(super) fn encode_entry(entry: &Entry) -> (Vec<u8>, Bytes) {
    let (kind, stamped_at, body) = match &entry.payload {
        EntryPayload::Blank => (KIND_BLANK, None, Bytes::new()),
        EntryPayload::Normal(proposal) => {
            (KIND_BATCH, Some(proposal.stamped_at.0), proposal.body.clone())
        }
        EntryPayload::Membership(membership) => {
            let membership = convert::membership_to(membership);
            (KIND_MEMBERSHIP, None, membership.encode_to_vec().into())
        }
    };
    let mut head = Vec::with_capacity(HEAD_LEN_MAX);
    head.push(kind);
    head.extend(encode_leader(&entry.log_id.leader_id));
    head.extend(stamped_at.into_iter().flat_map(u64::to_le_bytes));
    (head, body)
}

pub(super) fn decode_entry(index: u64, mut rest: Bytes) -> io::Result<Entry> {
    let corrupt = |what: &str| {
        let why = format!("log entry {index}: {what}");
        io::Error::new(io::ErrorKind::InvalidData, why)
    };
    let cut = || corrupt("the entry is incomplete");
    let kind = rest.try_get_u8().map_err(|_| cut())?;
    let log_id = LogId::new(take_leader(&mut rest).ok_or_else(cut)?, index);
    let payload = match kind {
        KIND_BLANK if rest.is_empty() => EntryPayload::Blank,
        KIND_BATCH => {
            let stamped_at = UnixMillis(rest.try_get_u64_le().map_err(|_| cut())?);
            EntryPayload::Normal(BatchEntry { stamped_at, body: rest })
        }
        KIND_MEMBERSHIP => {
            let membership = pb::Membership::decode(rest);
            let membership = membership.map_err(|error| corrupt(&error.to_string()))?;
            let membership = convert::membership_from(membership);
            EntryPayload::Membership(membership.map_err(|error| corrupt(&error.to_string()))?)
        }
        other => {
            return Err(corrupt(&format!(
                "unknown type {other}, written by a newer version of raftcached"
            )));
        }
    };
    Ok(Entry { log_id, payload })
}

pub(super) fn encode_vote(vote: &Vote) -> Vec<u8> {
    [&encode_leader(&vote.leader_id)[..], &[u8::from(vote.committed)]].concat()
}

pub(super) fn decode_vote(mut bytes: Bytes) -> io::Result<Vote> {
    let vote = take_leader(&mut bytes).zip(bytes.try_get_u8().ok());
    match vote {
        Some((leader_id, committed @ 0..=1)) if bytes.is_empty() => {
            Ok(Vote { leader_id, committed: committed == 1 })
        }
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, "the vote is damaged")),
    }
}

pub(super) fn encode_log_id(log_id: &LogId) -> Vec<u8> {
    [&encode_leader(&log_id.leader_id)[..], &log_id.index.to_le_bytes()].concat()
}

pub(super) fn decode_log_id(mut bytes: Bytes) -> io::Result<LogId> {
    let parts = take_leader(&mut bytes).zip(bytes.try_get_u64_le().ok());
    match parts {
        Some((leader_id, index)) if bytes.is_empty() => Ok(LogId::new(leader_id, index)),
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, "the committed index is damaged")),
    }
}

pub(super) fn encode_leader(leader_id: &LeaderId) -> Vec<u8> {
    [leader_id.term.to_le_bytes(), leader_id.node_id.to_le_bytes()].concat()
}

pub(super) fn decode_leader(mut bytes: Bytes) -> io::Result<LeaderId> {
    match take_leader(&mut bytes) {
        Some(leader_id) if bytes.is_empty() => Ok(leader_id),
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, "the purge point is damaged")),
    }
}

fn take_leader(bytes: &mut Bytes) -> Option<LeaderId> {
    let term = bytes.try_get_u64_le().ok()?;
    let node_id = bytes.try_get_u64_le().ok()?;
    Some(LeaderId { term, node_id })
}

const HEAD_LEN_MAX: usize = 25;

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use transport::peer::member::Member;

    use super::*;
    use crate::raft::types::Membership;

    fn entries() -> [Entry; 3] {
        let leader_id = LeaderId { term: 3, node_id: u64::MAX };
        let body = Bytes::from_static(b"body");
        let nodes = BTreeMap::from([(7, Member { name: "n1".to_owned(), ..Member::default() })]);
        let membership = Membership::new(vec![BTreeSet::from([7])], nodes).unwrap();
        let payloads = [
            EntryPayload::Blank,
            EntryPayload::Normal(BatchEntry { stamped_at: UnixMillis(5), body }),
            EntryPayload::Membership(membership),
        ];
        payloads.map(|payload| Entry { log_id: LogId::new(leader_id, 9), payload })
    }

    fn bytes(entry: &Entry) -> Vec<u8> {
        let (mut head, body) = encode_entry(entry);
        head.extend_from_slice(&body);
        head
    }

    #[test]
    fn entries_survive_the_disk() {
        for entry in entries() {
            assert_eq!(decode_entry(9, bytes(&entry).into()).unwrap(), entry);
        }
    }

    /// Files of version 1 stay readable.
    #[test]
    fn the_bytes_of_version_1() {
        let [blank, batch, _] = entries();
        let leader = [3, 0, 0, 0, 0, 0, 0, 0, 255, 255, 255, 255, 255, 255, 255, 255];
        assert_eq!(bytes(&blank), [&[1][..], &leader].concat());
        let stamp = [5, 0, 0, 0, 0, 0, 0, 0];
        assert_eq!(bytes(&batch), [&[2][..], &leader, &stamp, b"body"].concat());
        let vote = Vote { leader_id: batch.log_id.leader_id, committed: true };
        assert_eq!(encode_vote(&vote), [&leader[..], &[1]].concat());
    }

    #[test]
    fn votes_and_log_ids_survive_the_disk() {
        let leader_id = LeaderId { term: 1, node_id: 2 };
        for committed in [false, true] {
            let vote = Vote { leader_id, committed };
            assert_eq!(decode_vote(encode_vote(&vote).into()).unwrap(), vote);
        }
        let log_id = LogId::new(leader_id, 3);
        assert_eq!(decode_log_id(encode_log_id(&log_id).into()).unwrap(), log_id);
        assert_eq!(decode_leader(encode_leader(&leader_id).into()).unwrap(), leader_id);
    }

    #[test]
    fn what_is_cut_or_unknown_is_refused_by_name() {
        for entry in entries() {
            let whole = bytes(&entry);
            for len in 0..17 {
                let cut = Bytes::copy_from_slice(&whole[..len]);
                assert!(decode_entry(9, cut).is_err(), "{entry:?} cut at {len}");
            }
        }
        let mut newer = bytes(&entries()[0]);
        newer[0] = 77;
        let error = decode_entry(9, newer.into()).unwrap_err().to_string();
        assert!(error.contains("log entry 9") && error.contains("newer version"), "{error}");
        assert!(decode_vote(Bytes::from_static(&[0; 18])).is_err());
        assert!(decode_log_id(Bytes::from_static(&[0; 25])).is_err());
        assert!(decode_leader(Bytes::from_static(&[0; 15])).is_err());
    }
}
