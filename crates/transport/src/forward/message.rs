//! Messages between a node and the leader.

use std::sync::Arc;

use bytes::Bytes;
use engine::{BatchHeader, Outcomes, SharedOutcomes, UnixMillis};

use crate::pb;
use crate::peer::member::{ReplicaId, unshare};

/// A request to the leader.
#[derive(Debug, Clone)]
pub enum Request {
    /// Asks the leader to have a batch applied.
    Batch {
        /// The batch's number under its origin.
        seq: u64,
        /// The encoded batch.
        body: Bytes,
        /// The cluster time at which the sender gives the batch up, if it does.
        until: Option<UnixMillis>,
    },
    /// Asks the leader to prove that it leads, for reads that wait.
    Barrier {
        /// Returned in the reply.
        number: u64,
    },
    /// The next bytes of an upload, which has `left` more.
    Part {
        /// The bytes of this part.
        bytes: Bytes,
        /// The bytes that follow this part.
        left: u64,
    },
    /// As `Batch`, for the uploaded bytes under this header.
    Uploaded {
        /// The batch's encoded header.
        header: Bytes,
        /// The cluster time at which the sender gives the batch up, if it does.
        until: Option<UnixMillis>,
    },
    /// The answer to [`Reply::Probe`].
    Probed(pb::Probed),
}

/// A reply of the leader.
#[derive(Debug, Clone)]
pub enum Reply {
    /// The answer to a batch.
    Batch {
        /// The batch's number under its origin.
        seq: u64,
        /// The batch's fate.
        verdict: Verdict,
        /// As [`pb::BatchReply::item_bytes`].
        item_bytes: Vec<u64>,
        /// As [`pb::BatchReply::write_rate`].
        write_rate: u32,
    },
    /// The answer to a barrier.
    Barrier {
        /// The number of the request.
        number: u64,
        /// `None` if the node could not prove that it leads.
        proof: Option<Proof>,
    },
    /// Confirms a part; the last part of an upload, when the log has room for the batch.
    PartReceived,
    /// The sender's batches wait behind bytes that are moving.
    Progress,
    /// The leader's cluster time.
    Clock(UnixMillis),
    /// Asks the sender to try a new connection to each voter.
    Probe(pb::Probe),
}

/// The fate of a batch, as far as its sender must know.
#[derive(Debug, Clone)]
pub enum Verdict {
    /// The batch was applied, now or when it came before, with these outcomes.
    Done(SharedOutcomes),
    /// The batch was applied; the sender's own replica has the outcomes once it has applied the log
    /// up to `index`.
    ReadLocally {
        /// The log index to wait for.
        index: u64,
    },
    /// The batch was applied and acknowledged so long ago that the outcomes are gone.
    Forgotten,
    /// The batch was not applied, because an earlier one is missing: send again from this number.
    Gap {
        /// The number that the leader expects.
        next_seq: u64,
    },
    /// The leader does not know the fate of the batch: send it again, perhaps to another leader. A
    /// batch is never applied twice.
    Retry,
    /// This copy of the batch was not appended, because too many disks are full. An earlier copy
    /// may have been.
    NoSpace,
}

/// The leader's answer to a read barrier.
#[derive(Debug, Clone, Copy)]
pub struct Proof {
    /// The reader's replica must have applied the entry with this index.
    pub index: u64,
    /// Expiry is judged at this time.
    pub at: UnixMillis,
}

impl From<Request> for pb::ForwardRequest {
    fn from(request: Request) -> Self {
        use pb::forward_request::What;
        let (what, until) = match request {
            Request::Batch { body, until, .. } => (What::Batch(body), until),
            Request::Barrier { number } => (What::Barrier(number), None),
            Request::Part { bytes, left } => (What::Part(pb::UploadPart { bytes, left }), None),
            Request::Uploaded { header, until } => (What::UploadHeader(header), until),
            Request::Probed(probed) => (What::Probed(probed), None),
        };
        Self { what: Some(what), until: until.unwrap_or_default().0 }
    }
}

impl Request {
    /// Reads a request of `sender`. `None` for a batch that [`check_batch`] refuses.
    pub(crate) fn read(request: pb::ForwardRequest, sender: ReplicaId) -> Option<Self> {
        use pb::forward_request::What;
        let until = (request.until != 0).then_some(UnixMillis(request.until));
        match request.what? {
            What::Batch(body) => {
                Some(Self::Batch { seq: check_batch(&body, sender)?, body: unshare(&body), until })
            }
            What::Barrier(number) => Some(Self::Barrier { number }),
            What::Part(pb::UploadPart { bytes, left }) => Some(Self::Part { bytes, left }),
            What::UploadHeader(header) => Some(Self::Uploaded { header, until }),
            What::Probed(probed) => Some(Self::Probed(probed)),
        }
    }
}

/// The number of a batch of `sender`. `None` for an unreadable batch, which every replica would have
/// to refuse, and for a batch under the origin of another sender, whose numbers it would use up.
pub fn check_batch(body: &[u8], sender: ReplicaId) -> Option<u64> {
    let header = BatchHeader::check(body);
    let header = header.inspect_err(|error| tracing::warn!(%error, "forwarded batch refused"));
    let BatchHeader { origin, seq, .. } = header.ok()?;
    if origin.node != sender {
        tracing::warn!("batch of replica {} refused: {sender} has sent it", origin.node);
        return None;
    }
    Some(seq)
}

impl From<Reply> for pb::ForwardReply {
    fn from(reply: Reply) -> Self {
        use pb::batch_reply::Result as R;
        use pb::forward_reply::What;
        let what = match reply {
            Reply::Batch { seq, verdict, item_bytes, write_rate } => {
                let no_space = matches!(verdict, Verdict::NoSpace);
                let result = match verdict {
                    Verdict::Done(outcomes) => {
                        let mut bytes = Vec::new();
                        outcomes.encode(&mut bytes);
                        R::Outcomes(bytes.into())
                    }
                    Verdict::Forgotten => R::Forgotten(true),
                    Verdict::Gap { next_seq } => R::NextSeq(next_seq),
                    Verdict::Retry | Verdict::NoSpace => R::Retry(true),
                    Verdict::ReadLocally { index } => R::AppliedAt(index),
                };
                What::Batch(pb::BatchReply {
                    seq,
                    no_space,
                    item_bytes,
                    write_rate,
                    result: Some(result),
                })
            }
            Reply::PartReceived => What::PartReceived(true),
            Reply::Progress => What::Progress(true),
            Reply::Clock(at) => What::Clock(at.0),
            Reply::Probe(probe) => What::Probe(probe),
            Reply::Barrier { number, proof } => {
                let proven = proof.is_some();
                let (index, at) = proof.map_or((0, 0), |proof| (proof.index, proof.at.0));
                What::Barrier(pb::BarrierReply { number, proven, index, at })
            }
        };
        Self { what: Some(what) }
    }
}

impl Reply {
    /// The bytes of the items in this reply.
    pub fn item_bytes(&self) -> u64 {
        let Self::Batch { verdict: Verdict::Done(outcomes), .. } = self else { return 0 };
        outcomes.item_bytes()
    }

    /// Reads a reply from another node.
    pub(crate) fn read(reply: pb::ForwardReply) -> Option<Self> {
        use pb::batch_reply::Result as R;
        use pb::forward_reply::What;
        match reply.what? {
            What::Batch(reply) => {
                let verdict = match reply.result? {
                    _ if reply.no_space => Verdict::NoSpace,
                    R::Outcomes(bytes) => Verdict::Done(Arc::new(Outcomes::decode(&bytes).ok()?)),
                    R::NextSeq(next_seq) => Verdict::Gap { next_seq },
                    R::Forgotten(_) => Verdict::Forgotten,
                    R::Retry(_) => Verdict::Retry,
                    R::AppliedAt(index) => Verdict::ReadLocally { index },
                };
                let pb::BatchReply { seq, item_bytes, write_rate, .. } = reply;
                Some(Self::Batch { seq, verdict, item_bytes, write_rate })
            }
            What::PartReceived(_) => Some(Self::PartReceived),
            What::Progress(_) => Some(Self::Progress),
            What::Clock(at) => Some(Self::Clock(UnixMillis(at))),
            What::Probe(probe) => Some(Self::Probe(probe)),
            What::Barrier(pb::BarrierReply { number, proven, index, at }) => {
                let proof = proven.then_some(Proof { index, at: UnixMillis(at) });
                Some(Self::Barrier { number, proof })
            }
        }
    }
}
