//! Functions for the fuzz targets alone; see `fuzz/README.md`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use transport::pb;

use crate::raft::convert;
use crate::raft::packed::{Packed, Packer};
use crate::raft::storage::snapshot_file::{SnapshotStore, WriteSpeed};

pub use crate::raft::storage::data_dir::fuzzing::identity;
pub use crate::raft::storage::log::fuzzing::{entry, leader, log_id, vote};

/// Reads the newest snapshot of a disk; if there is one, writes it to `copy` and reads it again.
///
/// # Errors
///
/// A snapshot that is damaged.
///
/// # Panics
///
/// If the copy is not the same.
pub fn snapshot(disk: Arc<dyn wal::Disk>, copy: Arc<dyn wal::Disk>) -> io::Result<bool> {
    let (_, Some(found)) = SnapshotStore::open(disk)? else { return Ok(false) };
    let (meta, digest) = (found.meta, found.restored.digest());
    let mut engine = engine::StateMachine::new();
    engine.install(found.restored);
    let (store, nothing) = SnapshotStore::open(Arc::clone(&copy))?;
    assert!(nothing.is_none());
    store.save(&meta, engine.freeze(), WriteSpeed::Full)?;
    let (_, again) = SnapshotStore::open(copy).expect("a snapshot that was just written");
    if 0 < engine.applied().0 {
        let again = again.expect("a snapshot that was just written");
        assert_eq!((again.meta, again.restored.digest()), (meta, digest));
    }
    Ok(true)
}

/// Gives a snapshot file valid checksums and numbers, so that its blocks are read.
pub fn mend_snapshot(file: &mut [u8]) {
    let Some((_, mut blocks)) = file.split_first_chunk_mut::<8>() else { return };
    let mut number = 0_u32;
    while let Some((head, rest)) = blocks.split_first_chunk_mut::<16>() {
        let [_, _, _, _, n @ .., _, _, _, _, l0, l1, l2, l3] = head;
        let (number_at, _) = n.split_at_mut(4);
        number_at.copy_from_slice(&number.to_le_bytes());
        let len = u32::from_le_bytes([*l0, *l1, *l2, *l3]) as usize;
        let Some((bytes, next)) = rest.split_at_mut_checked(len) else { return };
        let (checksum, fields) = head.split_at_mut(4);
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(fields);
        hasher.update(bytes);
        checksum.copy_from_slice(&hasher.finalize().to_le_bytes());
        (blocks, number) = (next, number + 1);
    }
}

/// Unpacks a snapshot chunk as a peer sends it; `None` if the chunk is invalid.
///
/// # Panics
///
/// If the chunk does not survive a round trip.
pub fn unpack(raw_len: u32, bytes: &[u8]) -> Option<Vec<u8>> {
    let raw = Packed { raw_len, bytes: Bytes::copy_from_slice(bytes) }.unpack().ok()?;
    let again = Packer::default().pack(raw.to_vec()).and_then(Packed::unpack);
    assert_eq!(again.as_ref(), Ok(&raw));
    Some(raw.into())
}

/// Round-trips an append request; `None` if it is invalid.
pub fn append(bytes: &[u8]) -> Option<()> {
    let from = pb::AppendRequest::decode(bytes).ok()?;
    let request = convert::append_from(from).ok()?;
    let sent = convert::append_to(request.clone());
    let again = convert::append_from(sent).expect("what was just encoded");
    assert_eq!(again.vote, request.vote);
    assert_eq!(again.prev_log_id, request.prev_log_id);
    assert_eq!(again.entries, request.entries);
    assert_eq!(again.leader_commit, request.leader_commit);
    // Each entry passes these functions on its way to the state machine.
    for entry in &request.entries {
        crate::raft::types::log_index(&entry.log_id);
        if let openraft::EntryPayload::Normal(proposal) = &entry.payload {
            let _checked = engine::BatchHeader::check(&proposal.body);
        }
    }
    Some(())
}

/// Round-trips the reply to an append request; `None` if it is invalid.
pub fn append_reply(bytes: &[u8]) -> Option<()> {
    let from = pb::AppendReply::decode(bytes).ok()?;
    let (short, lease) = (from.short_of_space, Duration::from_millis(from.lease_ms.into()));
    let result = convert::append_result_from(from).ok()?;
    let sent = convert::append_result_to(result.clone(), short, lease);
    assert_eq!(convert::append_result_from(sent).ok(), Some(result));
    Some(())
}

/// Round-trips a vote request; `None` if it is invalid.
pub fn vote_request(bytes: &[u8]) -> Option<()> {
    let request = convert::vote_request_from(pb::VoteRequest::decode(bytes).ok()?).ok()?;
    let sent = convert::vote_request_to(&request, engine::UnixMillis(0));
    assert_eq!(convert::vote_request_from(sent), Ok(request));
    Some(())
}

/// Round-trips the reply to a vote request; `None` if it is invalid.
pub fn vote_reply(bytes: &[u8]) -> Option<()> {
    let reply = convert::vote_reply_from(pb::VoteReply::decode(bytes).ok()?).ok()?;
    assert_eq!(
        convert::vote_reply_from(convert::vote_reply_to(&reply, engine::UnixMillis(0))),
        Ok(reply)
    );
    Some(())
}

/// Round-trips a request to transfer leadership; `None` if it is invalid.
pub fn transfer(bytes: &[u8]) -> Option<()> {
    let request = convert::transfer_from(pb::TransferLeaderRequest::decode(bytes).ok()?).ok()?;
    let sent = convert::transfer_to(&request, engine::UnixMillis(0));
    assert_eq!(convert::transfer_from(sent), Ok(request));
    Some(())
}

/// Round-trips a part of a snapshot; `None` if it is invalid.
pub fn snapshot_part(bytes: &[u8]) -> Option<()> {
    use pb::snapshot_part::Part;
    match pb::SnapshotPart::decode(bytes).ok()?.part? {
        Part::Header(header) => {
            let (vote, meta) = convert::snapshot_header_from(header).ok()?;
            let sent = convert::snapshot_header_to(&vote, &meta);
            assert_eq!(convert::snapshot_header_from(sent), Ok((vote, meta)));
        }
        Part::Packed(pb::Packed { raw_len, bytes }) => {
            unpack(raw_len, &bytes)?;
        }
    }
    Some(())
}
