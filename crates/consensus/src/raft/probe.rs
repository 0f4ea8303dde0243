//! Finds the end of a follower's log in one round trip.
//!
//! If a follower's log is shorter than that of a new leader, openraft bisects it, and each of a
//! dozen probes would resend entries on a new connection. Instead, a series of empty appends asks
//! for entries up to the last one of an earlier term. A log that has an entry has all before it, so
//! the last one that is confirmed answers the probes.
//!
//! Only entries of earlier terms are acknowledged in this way. They never count towards a commit, so
//! an outdated answer costs one conflict at worst.

use futures_util::stream;
use tonic::transport::Channel;
use transport::pb;
use transport::peer::channels::Envelope;

use crate::raft::convert;
use crate::raft::network::Network;
use crate::raft::types::{AppendAnswer as Answer, AppendRequest, LogId};

/// The search of one leader in the log of one follower.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// The last confirmed entry. It is forgotten as soon as a request has to be sent.
    known: Option<LogId>,
}

impl Search {
    /// The answer to `request`; `None` if it has to be sent. `ask` gets the request's last entry of
    /// an earlier term.
    pub(super) async fn answer<F: Future<Output = Option<Answer>>>(
        &mut self,
        request: &AppendRequest,
        ask: impl FnOnce(LogId) -> F,
    ) -> Option<Answer> {
        let (known, prev) = (self.known.take(), request.prev_log_id);
        let last = request.entries.iter().rfind(|it| it.log_id.leader_id < request.vote.leader_id);
        let last = last?.log_id;
        let answer = if known.is_some() && prev <= known { Ok(known) } else { ask(last).await? };
        let Ok(known) = answer else { return Some(answer) };
        self.known = known.filter(|known| prev < Some(*known));
        self.known.map(|known| Ok(Some(known.min(last))))
    }
}

/// Asks for the entry before `request`, for `last`, and for some later ones. Returns the last that
/// the follower has, or its refusal of the first.
pub(super) async fn ask(
    request: &AppendRequest,
    last: LogId,
    network: &Network,
    channel: Channel,
    envelope: Envelope,
) -> Option<Answer> {
    let AppendRequest { vote, prev_log_id, .. } = *request;
    let mut wanted = network.log.samples_before(vote.leader_id);
    wanted.insert(last);
    let later = wanted.into_iter().map(Some).filter(|id| prev_log_id < *id);
    let question =
        |prev_log_id| AppendRequest { vote, prev_log_id, entries: Vec::new(), leader_commit: None };
    let questions = std::iter::once(prev_log_id).chain(later).map(question);
    let questions: Vec<_> = questions.map(|it| network.message(it)).collect();
    let count = questions.len();
    let exchange = async {
        let questions = envelope.wrap(stream::iter(questions));
        let mut replies = pb::APPEND.open(channel, questions).await.ok()?.into_inner();
        let mut confirmed = None;
        for _ in 0..count {
            let answer = convert::append_result_from(replies.message().await.ok()??).ok()?;
            if answer.is_err() {
                return confirmed.or(Some(answer));
            }
            confirmed = Some(answer);
        }
        confirmed
    };
    tokio::time::timeout(network.channels.timing.late(), exchange).await.ok()?
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use openraft::EntryPayload;
    use openraft::raft::AppendError::Conflict;

    use super::*;
    use crate::raft::types::{Entry, LeaderId, Vote};

    /// The leader's own entries begin at index 100.
    fn id(index: u64) -> LogId {
        LogId::new(LeaderId { term: 1 + index / 100, node_id: 1 }, index)
    }

    /// Probes the eight entries after `prev`. Returns the answer, and whether the follower was asked.
    fn probe(search: &mut Search, prev: u64, reply: Option<Answer>) -> (Option<Answer>, bool) {
        let entry = |index| Entry { log_id: id(index), payload: EntryPayload::Blank };
        let request = AppendRequest {
            vote: Vote::new_committed(2, 1),
            prev_log_id: Some(id(prev)),
            entries: (prev + 1..=prev + 8).map(entry).collect(),
            leader_commit: None,
        };
        let mut was_asked = false;
        let ask = |_| {
            was_asked = true;
            std::future::ready(reply)
        };
        (search.answer(&request, ask).now_or_never().unwrap(), was_asked)
    }

    fn has(index: u64) -> Option<Answer> {
        Some(Ok(Some(id(index))))
    }

    #[test]
    fn one_question_answers_all_probes_of_earlier_terms() {
        let search = &mut Search::default();
        assert_eq!(probe(search, 47, has(99)), (has(55), true));
        assert_eq!(probe(search, 79, None), (has(87), false));
        assert_eq!(probe(search, 95, None), (has(99), false));
        assert_eq!(probe(search, 99, has(107)), (None, false), "the leader's own entries are sent");
        assert_eq!(probe(search, 47, None), (None, true), "the follower may have lost its log");
    }

    #[test]
    fn entries_that_a_follower_lacks_are_not_acknowledged() {
        let search = &mut Search::default();
        let conflict = || Some(Err(Conflict { log_id: id(79), hint: None }));
        assert_eq!(probe(search, 47, has(68)), (has(55), true));
        assert_eq!(probe(search, 79, conflict()), (conflict(), true));
        assert_eq!(probe(search, 63, has(68)), (has(68), true));
        assert_eq!(probe(search, 68, None), (None, false));
    }
}
