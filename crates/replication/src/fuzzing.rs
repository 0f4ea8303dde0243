//! Functions for the fuzz targets alone; see `fuzz/README.md`.

use consensus::fuzzing::{append, append_reply, snapshot_part, transfer, vote_reply, vote_request};
use prost::Message;
use transport::pb;
use transport::peer::member::{members_from, members_to};

use crate::members::change::{change_from, change_to};

pub use consensus::fuzzing::{
    entry, identity, leader, log_id, mend_snapshot, snapshot, unpack, vote,
};

pub use transport::fuzzing::pem;

/// Decodes one message of `proto/peer.proto`, or frames, chosen by `kind`. Returns whether it was valid.
///
/// # Panics
///
/// If a valid message does not survive a round trip.
pub fn peer_message(kind: u8, bytes: &[u8]) -> bool {
    type Check = fn(&[u8]) -> Option<()>;
    const CHECKS: [Check; 12] = [
        append,
        append_reply,
        vote_request,
        vote_reply,
        transfer,
        snapshot_part,
        members,
        change,
        forwarded,
        forward_reply,
        page,
        transport::fuzzing::frames,
    ];
    CHECKS.get(usize::from(kind) % CHECKS.len()).is_some_and(|check| check(bytes).is_some())
}

fn page(bytes: &[u8]) -> Option<()> {
    let page = engine::Page::decode(&pb::ListReply::decode(bytes).ok()?.page)?;
    assert_eq!(engine::Page::decode(&page.encode()), Some(page));
    Some(())
}

fn members(bytes: &[u8]) -> Option<()> {
    let from = pb::FormRequest::decode(bytes).ok()?;
    let members = members_from(from.members).ok()?;
    let sent = members_to(members.iter());
    assert_eq!(members_from(sent), Ok(members));
    Some(())
}

fn change(bytes: &[u8]) -> Option<()> {
    let from = pb::ChangeMemberRequest::decode(bytes).ok()?;
    let (change, dry_run) = change_from(from).ok()?;
    let sent = change_to(&change, dry_run);
    assert_eq!(change_from(sent), Ok((change, dry_run)));
    Some(())
}

fn forwarded(bytes: &[u8]) -> Option<()> {
    use pb::forward_request::What;
    match pb::ForwardRequest::decode(bytes).ok()?.what? {
        What::Batch(body) => {
            engine::BatchHeader::check(&body).ok()?;
        }
        What::Barrier(_) | What::Part(_) | What::UploadHeader(_) | What::Probed(_) => {}
    }
    Some(())
}

fn forward_reply(bytes: &[u8]) -> Option<()> {
    use pb::batch_reply::Result as R;
    use pb::forward_reply::What;
    let What::Batch(reply) = pb::ForwardReply::decode(bytes).ok()?.what? else { return Some(()) };
    let R::Outcomes(outcomes) = reply.result? else { return Some(()) };
    let outcomes = engine::Outcomes::decode(&outcomes).ok()?;
    let mut sent = Vec::new();
    outcomes.encode(&mut sent);
    assert_eq!(engine::Outcomes::decode(&sent), Ok(outcomes));
    Some(())
}
