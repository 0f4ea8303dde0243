//! A replica's reply to the reads of an agent, in which each client has a share of the bytes.
//!
//! For `HGET` and similar reads of an item over 16 KiB, a node sends the answer instead of the
//! item. It sends no value that the agent's client has already, or has not asked for.

use engine::{Head, Inspection, Lookup, Omit, Reader, UnixMillis, Wanted, encode_lookup, inspect};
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
    // The bytes of the reply, and a part of the bytes that were inspected for it.
    let mut spent = 0;
    let mut keys = (0..).zip(&request.keys);
    for key_count in key_counts {
        let (mut client, start) = (pb::Served::default(), spent);
        for (position, key) in keys.by_ref().take(*key_count as usize) {
            if client.next_len != 0 || reply_len <= spent {
                continue;
            }
            // The size comes before the lookup, so that a skipped item does not count as used.
            let len = reader.item_bytes(key);
            let room = share.saturating_sub(spent - start);
            let is_use = request.looks.binary_search(&position).is_err();
            let steps = request.steps.get(position as usize).filter(|_| ANSWERS_LEN_MAX < len);
            let omit = request.omits.get(position as usize).copied().map(Omit::from_wire);
            let before_len = findings.len();
            if let Some(omit) = omit.filter(|omit| *omit != Omit::Never && room != 0)
                && let Some(head) = head(reader, key, omit, at, is_use)
            {
                encode_lookup(&Lookup::Head(Box::new(head)), &mut findings);
            } else if let Some(steps) = steps
                && (client.count == 0 || len / INSPECTED_PER_SENT <= room)
                && let Some(inspection) = inspection(reader, key, steps, at, is_use)
            {
                spent += len / INSPECTED_PER_SENT;
                encode_lookup(&Lookup::Inspected(Box::new(inspection)), &mut findings);
            } else if len <= room {
                encode_lookup(&reader.look(key, at, is_use), &mut findings);
            } else {
                client.next_len = len;
                continue;
            }
            spent += (findings.len() - before_len) as u64;
            client.count += 1;
        }
        served.push(client);
        if reply_len <= spent {
            break;
        }
    }
    if served.iter().all(|client| client.next_len == 0) {
        served.clear();
    }
    pb::ReadReply { proven: true, at: at.0, findings: findings.into(), served }
}

/// The head of the item, if there is one whose value may be omitted.
fn head(reader: &Reader, key: &[u8], omit: Omit, at: UnixMillis, is_use: bool) -> Option<Head> {
    let Lookup::Hit(item, usage) = reader.look(key, at, false) else { return None };
    omit.covers(&item).then(|| {
        reader.look(key, at, is_use);
        Head::of(item, usage)
    })
}

/// The answers of `steps`; `None` if there are none, or they are too long to pass other reads.
fn inspection(
    reader: &Reader,
    key: &[u8],
    steps: &[u8],
    at: UnixMillis,
    is_use: bool,
) -> Option<Inspection> {
    if !(1..=Wanted::STEPS_LEN_MAX).contains(&steps.len()) {
        return None;
    }
    let Lookup::Hit(item, _) = reader.look(key, at, false) else { return None };
    let answers = inspect(Some(&item), steps, at, ANSWERS_LEN_MAX / 2)?;
    // The use counts only now, because a read without answers is repeated for the whole item.
    reader.look(key, at, is_use);
    Some(Inspection { value_len: item.value().len(), steps: steps.to_vec(), answers })
}

const ANSWERS_LEN_MAX: u64 = Wanted::WHOLE_LEN_MAX as u64;
/// A reply is charged one byte for this many inspected bytes, so that its size limit also limits
/// its CPU time to a few milliseconds.
const INSPECTED_PER_SENT: u64 = 32;
/// A reply ends with the item that makes it longer than this.
const REPLY_LEN: u64 = 256 * 1024;

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use engine::{
        Answer, BatchBuilder, Command, LogIndex, Origin, StateMachine, Step, answers_of,
        decode_lookups, encode_step,
    };

    use super::*;

    fn encoded(step: Step<'_>) -> Bytes {
        let mut steps = Vec::new();
        encode_step(step, &mut steps);
        steps.into()
    }

    #[test]
    fn a_large_hash_is_inspected_within_the_share_of_each_client() {
        let mut batch = BatchBuilder::new();
        for (field, value) in [(b"s", &b"short"[..]), (b"l", &[0; 300_000])] {
            let steps = &encoded(Step::SetField { field, value, only_new: false });
            batch.push(&Command::Edit { key: b"h", steps });
        }
        let mut state = StateMachine::new();
        state.apply(LogIndex(1), UnixMillis(1), &batch.finish(Origin::default(), 1, 0)).unwrap();
        // A pipeline, a read of the long field, another short read, and a read without steps.
        let mut steps = vec![encoded(Step::GetField(b"s")); 12];
        steps[10] = encoded(Step::GetField(b"l"));
        let request = pb::ReadRequest {
            keys: vec![Bytes::from_static(b"h"); 13],
            key_counts: vec![10, 1, 1, 1],
            share: 32 * 1024,
            steps,
            ..Default::default()
        };
        let reply = find(&state.reader(), &request, UnixMillis(1));
        assert_eq!(reply.served.iter().map(|it| it.count).collect::<Vec<_>>(), [3, 0, 1, 0]);
        for lookup in decode_lookups(&reply.findings).unwrap() {
            let Lookup::Inspected(inspection) = lookup else { panic!("the whole item is sent") };
            assert_eq!(inspection.steps, request.steps[0]);
            assert!(answers_of(&inspection.answers).eq([Answer::Bytes(b"short")]));
        }
    }
}
