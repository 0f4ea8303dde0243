//! Keeps a new leader from resending entries that a follower already has.
//!
//! openraft finds the end of a follower's log by bisection, and each probe is a full append on a
//! new connection. A failover would put megabytes on the link before its first commit. So an empty
//! append first asks for the last entry of an earlier term; a log that has it has all before it.

use futures_util::stream;
use tonic::transport::Channel;
use transport::pb;
use transport::peer::channels::Envelope;

use crate::raft::convert;
use crate::raft::network::Network;
use crate::raft::types::{AppendRequest, entry_len};

/// Removes the entries of earlier terms from `request`, if the follower confirms that it has them.
/// Returns whether it has. After any other answer, the whole request gets the same one.
pub(super) async fn skip_known_entries(
    request: &mut AppendRequest,
    network: &Network,
    channel: Channel,
    envelope: Envelope,
) -> bool {
    let AppendRequest { vote, entries, .. } = request;
    let count = entries.partition_point(|entry| entry.log_id.leader_id < vote.leader_id);
    if entries.iter().take(count).map(entry_len).sum::<usize>() < BYTES_MIN {
        return false;
    }
    let last = entries.iter().take(count).next_back().map(|entry| entry.log_id);
    let question =
        AppendRequest { vote: *vote, prev_log_id: last, entries: Vec::new(), leader_commit: None };
    let question = envelope.wrap(stream::iter([network.message(question)]));
    let ask = async {
        let mut replies = pb::APPEND.open(channel, question).await.ok()?.into_inner();
        convert::append_result_from(replies.message().await.ok()??).ok()?.ok()
    };
    let has_them =
        tokio::time::timeout(network.channels.timing.late(), ask).await == Ok(Some(last));
    if has_them {
        entries.drain(..count);
        request.prev_log_id = last;
    }
    has_them
}

/// Fewer bytes cost less than a round trip.
const BYTES_MIN: usize = 16 * 1024;
