//! A snapshot on its way from the leader to a follower. Both ends work on threads of their own: the
//! raft thread only passes chunks on.

use std::sync::Arc;

use futures_util::future::Either;
use futures_util::{Stream, stream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use transport::env::world::Offload;
use transport::pb;
use transport::pb::snapshot_part::Part;
use transport::peer::call::Messages;

use crate::raft::packed::{Packed, Packer};
use crate::raft::replica::Replica;
use crate::raft::restore::{Restore, RestoreError};
use crate::raft::types::{SnapshotData, SnapshotMeta};

/// The messages of a snapshot.
pub(super) fn parts(
    header: pb::SnapshotHeader,
    frozen: engine::Frozen,
    offload: Offload,
) -> impl Stream<Item = pb::SnapshotPart> + Send + 'static {
    if matches!(offload, Offload::Inline(_)) {
        let parts: Vec<_> = encode(header, frozen).collect();
        return Either::Left(stream::iter(parts));
    }
    let (parts, outbound) = mpsc::channel(CHUNKS_AHEAD_MAX);
    let send = move || encode(header, frozen).try_for_each(|part| parts.blocking_send(part).ok());
    // If there is no thread, the stream ends early, and the follower refuses it.
    tokio::spawn(async move { offload.run("snapshot", send).await });
    Either::Right(ReceiverStream::new(outbound))
}

fn encode(
    header: pb::SnapshotHeader,
    frozen: engine::Frozen,
) -> impl Iterator<Item = pb::SnapshotPart> {
    let header = pb::SnapshotHeader { items: frozen.items(), ..header };
    let mut packer = Packer::default();
    let chunks = frozen.encode().map_while(move |chunk| {
        let packed = packer.pack(chunk);
        let packed = packed.inspect_err(|error| tracing::error!(%error, "snapshot")).ok()?;
        Some(Part::Packed(pb::Packed { raw_len: packed.raw_len, bytes: packed.bytes }))
    });
    let parts = std::iter::once(Part::Header(header)).chain(chunks);
    parts.map(|part| pb::SnapshotPart { part: Some(part) })
}

pub(super) async fn receive_header(
    parts: &mut Messages<pb::SnapshotPart>,
) -> Result<pb::SnapshotHeader, Status> {
    match parts.message().await?.and_then(|part| part.part) {
        Some(Part::Header(header)) => Ok(header),
        Some(Part::Packed(_)) | None => {
            Err(Status::invalid_argument("the snapshot does not begin with a header"))
        }
    }
}

/// Restores the state from the chunks that follow the header, which has announced `items`. With a
/// data directory, the chunks also go into a file as they come.
pub(super) async fn receive(
    replica: Arc<Replica>,
    meta: SnapshotMeta,
    items: u64,
    mut parts: Messages<pb::SnapshotPart>,
) -> Result<SnapshotData, Status> {
    let corrupt = |error: RestoreError| Status::data_loss(error.to_string());
    let _step = replica.loading.begin("receiving a snapshot");
    let mut restorer = Restore::new(engine::Restorer::beside(replica.reader.clone()));
    let mut file = replica.snapshots.as_ref().and_then(|store| store.receive(&meta));
    while let Some(part) = parts.message().await? {
        let Some(Part::Packed(pb::Packed { raw_len, bytes })) = part.part else {
            return Err(Status::invalid_argument("the snapshot contains an unexpected part"));
        };
        let packed = Packed { raw_len, bytes };
        file = file.and_then(|file| file.append(&packed));
        restorer.push(packed).map_err(corrupt)?;
        replica.loading.advance(restorer.items(), items);
    }
    let restored = restorer.finish().map_err(corrupt)?;
    tracing::info!(applied = restored.applied().0, "snapshot received");
    Ok(SnapshotData::Restored(
        Box::new(restored),
        file.and_then(|file| file.finish()).map(Box::new),
    ))
}

/// Chunks encoded ahead of the network.
const CHUNKS_AHEAD_MAX: usize = 4;
