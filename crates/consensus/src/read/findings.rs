//! A replica's reply to the reads of an agent, in which each client has a share of the bytes.

use engine::{Reader, UnixMillis, encode_lookup};
use transport::pb;

/// Looks up the keys of `request` at the time `at`, as far as the reply has room.
pub fn find(reader: &Reader, request: &pb::ReadRequest, at: UnixMillis) -> pb::ReadReply {
    let reply_len =
        if request.reply_len == 0 { REPLY_LEN } else { request.reply_len.min(REPLY_LEN) };
    let (key_counts, share) = match &request.key_counts[..] {
        [] => (&[u32::MAX][..], u64::MAX),
        key_counts => (key_counts, request.share),
    };
    let (mut findings, mut served) = (Vec::new(), Vec::with_capacity(key_counts.len()));
    let is_full = |findings: &[u8]| reply_len <= findings.len() as u64;
    let mut keys = (0..).zip(&request.keys);
    for key_count in key_counts {
        let (mut client, start) = (pb::Served::default(), findings.len());
        for (position, key) in keys.by_ref().take(*key_count as usize) {
            if client.next_len != 0 || is_full(&findings) {
                continue;
            }
            // The size comes before the lookup, so that a skipped item does not count as used.
            let len = reader.item_bytes(key);
            if share.saturating_sub((findings.len() - start) as u64) < len {
                client.next_len = len;
                continue;
            }
            let is_use = request.looks.binary_search(&position).is_err();
            encode_lookup(&reader.look(key, at, is_use), &mut findings);
            client.count += 1;
        }
        served.push(client);
        if is_full(&findings) {
            break;
        }
    }
    if served.iter().all(|client| client.next_len == 0) {
        served.clear();
    }
    pb::ReadReply { proven: true, at: at.0, findings: findings.into(), served }
}

/// A reply ends with the item that makes it longer than this.
const REPLY_LEN: u64 = 256 * 1024;
