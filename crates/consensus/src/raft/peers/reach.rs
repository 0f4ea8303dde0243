//! Whether a member is reachable: the evidence, the events that change it, and the questions that
//! it answers.
//!
//! The evidence is of five kinds, which may disagree:
//!
//! | Evidence | Shows that |
//! |---|---|
//! | calls of this replica | the open connection works, or the process has ended |
//! | probes | a new connection works |
//! | call-backs | a member that answers no heartbeat has returned |
//! | accepted appends | the member follows this leader |
//! | calls of the member | it lives, even if this replica cannot reach it |
//!
//! # Invariants
//!
//! - An event changes only the evidence of its own kind.
//! - Signs that the process has ended exist only while calls fail.
//! - A member has a round trip only if it was reached, and a failed probe only if it was probed.

use std::time::Duration;

use tokio::time::Instant;

/// The evidence on one member. Callers bring their own time limits.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reach {
    calls: Calls,
    probe: Probe,
    call_backs: CallBacks,
    /// When the member last accepted an append or a heartbeat of this replica.
    accepted_at: Option<Instant>,
    /// When the member last called this replica.
    called_at: Option<Instant>,
}

/// An observation of a member. Each `String` is the cause of a failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A greeting that began at this time has ended.
    Greeted(Instant, Result<(), String>),
    /// A question for the status that began at this time has ended.
    Asked(Instant, Answer),
    /// A call on a new connection begins.
    ProbeBegun,
    /// That call has ended.
    Probed(Result<(), String>),
    /// A member that answers no heartbeat was called, and has answered or not.
    CalledBack(bool),
    /// The member has accepted an append or a heartbeat.
    Accepted,
    /// The member has called this replica.
    Called,
    /// This replica has begun to lead.
    TermBegun,
}

/// The result of a question for the status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The member has replied at once.
    Prompt,
    /// The member has called others first, so that the call measures no round trip.
    AfterCalls,
    /// The connection was closed or refused.
    Closed(String),
    /// A newer replica of the same name has replied.
    Replaced(String),
    /// The call has failed in another way.
    Failed(String),
}

/// The results of greetings and of questions for the status.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Calls {
    /// Since when all calls have failed, and the cause of the last failure.
    failure: Option<(Instant, String)>,
    end: End,
    /// When a call that measured a round trip last succeeded.
    reached_at: Option<Instant>,
    /// The durations of the last two such calls.
    durations: [Option<Duration>; 2],
}

/// The signs that the member's process has ended, and has not only paused.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum End {
    #[default]
    None,
    /// Each question since then has met a closed connection. This node itself closes its
    /// connection to a paused member, so only a question that began later is proof.
    Closed {
        since: Instant,
        is_proven: bool,
    },
    Replaced,
}

/// The last call on a new connection. Its failure never costs a vote.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Probe {
    begun: Option<Instant>,
    failure: Option<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum CallBacks {
    #[default]
    NeverFailed,
    Failing,
    AnsweredSince(Instant),
}

impl Calls {
    fn succeed(&mut self, begun: Instant, now: Instant) {
        let [_, last] = self.durations;
        (self.failure, self.end, self.reached_at) = (None, End::None, Some(now));
        self.durations = [last, Some(now - begun)];
    }

    fn fail(&mut self, begun: Instant, cause: String) {
        let since = self.failure.take().map_or(begun, |(since, _)| since);
        self.failure = Some((since, cause));
    }

    fn hear(&mut self, begun: Instant, answer: Answer, now: Instant) {
        self.end = match (&answer, self.end) {
            (Answer::Closed(_), End::Closed { since, .. }) => {
                End::Closed { since, is_proven: since < begun }
            }
            (Answer::Closed(_), _) => End::Closed { since: now, is_proven: false },
            (Answer::Replaced(_), _) => End::Replaced,
            (Answer::Prompt | Answer::AfterCalls | Answer::Failed(_), _) => End::None,
        };
        match answer {
            Answer::Prompt => self.succeed(begun, now),
            Answer::AfterCalls => self.failure = None,
            Answer::Closed(cause) | Answer::Replaced(cause) | Answer::Failed(cause) => {
                self.fail(begun, cause);
            }
        }
    }
}

impl Reach {
    /// Notes `event`, which happens at `now`.
    pub fn note(&mut self, event: Event, now: Instant) {
        match event {
            Event::Greeted(begun, Ok(())) => self.calls.succeed(begun, now),
            Event::Greeted(begun, Err(cause)) => self.calls.fail(begun, cause),
            Event::Asked(begun, answer) => self.calls.hear(begun, answer, now),
            Event::ProbeBegun => self.probe.begun = Some(now),
            Event::Probed(result) => {
                // The record of a former member may have been dropped during the probe.
                self.probe.begun.get_or_insert(now);
                self.probe.failure = result.err();
            }
            Event::CalledBack(false) => self.call_backs = CallBacks::Failing,
            Event::CalledBack(true) if self.call_backs == CallBacks::Failing => {
                self.call_backs = CallBacks::AnsweredSince(now);
            }
            Event::CalledBack(true) => {}
            Event::Accepted => self.accepted_at = Some(now),
            Event::Called => self.called_at = Some(now),
            // Earlier silence does not count, because this replica may have been cut off itself.
            Event::TermBegun => self.calls.failure.iter_mut().for_each(|(since, _)| *since = now),
        }
        self.check();
    }

    fn check(&self) {
        let Calls { failure, end, reached_at, durations: [earlier, last] } = &self.calls;
        debug_assert!(*end == End::None || failure.is_some(), "{self:?}");
        debug_assert_eq!(reached_at.is_some(), last.is_some(), "{self:?}");
        debug_assert!(earlier.is_none() || last.is_some(), "{self:?}");
        debug_assert!(self.probe.failure.is_none() || self.probe.begun.is_some(), "{self:?}");
    }

    /// The cause, if the last call has failed.
    pub fn failure(&self) -> Option<&str> {
        self.calls.failure.as_ref().map(|(_, cause)| cause.as_str())
    }

    /// Whether the last call has failed.
    pub fn is_failing(&self) -> bool {
        self.calls.failure.is_some()
    }

    /// Whether the last call has failed, and the member has accepted no append within `limit`.
    pub fn is_unresponsive(&self, limit: Duration, now: Instant) -> bool {
        self.is_failing() && !self.has_accepted_within(limit, now)
    }

    /// Whether calls have failed for `time`, and the member has accepted no append meanwhile.
    pub(super) fn is_silent_for(&self, time: Duration, now: Instant) -> bool {
        self.failing_since().is_some_and(|since| time <= now - since)
            && !self.has_accepted_within(time, now)
    }

    /// Whether the process has ended, or for `patience` has neither answered calls nor made any.
    pub fn is_lost(&self, patience: Duration, now: Instant) -> bool {
        let has_ended =
            matches!(self.calls.end, End::Replaced | End::Closed { is_proven: true, .. });
        self.failing_since().is_some_and(|since| {
            has_ended || patience <= now - since && !self.has_called_within(patience, now)
        })
    }

    /// Whether a newer replica of the member's name has given the last answer at its address.
    pub fn is_replaced(&self) -> bool {
        matches!(self.calls.end, End::Replaced)
    }

    /// When a member that is down was last reached, or else since when calls have failed.
    pub fn down_since(&self) -> Option<Instant> {
        self.calls.reached_at.or(self.failing_since())
    }

    fn failing_since(&self) -> Option<Instant> {
        self.calls.failure.as_ref().map(|(since, _)| *since)
    }

    /// Whether a call to the member has succeeded within `limit`.
    pub(super) fn was_reached_within(&self, limit: Duration, now: Instant) -> bool {
        is_within(self.calls.reached_at, limit, now)
    }

    /// The shorter of the last two calls, because one may have opened a connection or been queued.
    pub fn round_trip(&self) -> Option<Duration> {
        let [one, other] = self.calls.durations;
        Some(one?.min(other?))
    }

    /// The cause, if the last call on a new connection has failed.
    pub(super) fn probe_failure(&self) -> Option<&str> {
        self.probe.failure.as_deref()
    }

    /// Whether the last probe has failed, and none has begun within `pause`.
    pub fn needs_probe(&self, pause: Duration, now: Instant) -> bool {
        self.probe.failure.is_some() && !is_within(self.probe.begun, pause, now)
    }

    /// Whether no call-back has ever failed, or all have been answered for `time`.
    pub(super) fn is_back_for(&self, time: Duration, now: Instant) -> bool {
        match self.call_backs {
            CallBacks::NeverFailed => true,
            CallBacks::Failing => false,
            CallBacks::AnsweredSince(at) => time <= now - at,
        }
    }

    /// When the member last accepted an append or a heartbeat of this replica.
    pub fn accepted_at(&self) -> Option<Instant> {
        self.accepted_at
    }

    /// Whether the member has accepted an append or a heartbeat within `limit`.
    pub(super) fn has_accepted_within(&self, limit: Duration, now: Instant) -> bool {
        is_within(self.accepted_at, limit, now)
    }

    /// Whether the member has called this replica within `limit`.
    pub fn has_called_within(&self, limit: Duration, now: Instant) -> bool {
        is_within(self.called_at, limit, now)
    }
}

fn is_within(at: Option<Instant>, limit: Duration, now: Instant) -> bool {
    at.is_some_and(|at| now - at < limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const LIMIT: Duration = Duration::from_secs(3);

    /// One event a second. A word names the event, `-` is none, and `slow` is a closed connection
    /// for a question that began at the start. Returns the evidence, and the time of the last word.
    fn after(words: &str) -> (Reach, Instant) {
        let (mut reach, start, why) = (Reach::default(), Instant::now(), String::new);
        let mut now = start;
        for word in words.split_whitespace() {
            now += SECOND;
            let event = match word {
                "-" => continue,
                "greeted" => Event::Greeted(now, Ok(())),
                "ignored" => Event::Greeted(now, Err(why())),
                "status" => Event::Asked(now, Answer::Prompt),
                "checked" => Event::Asked(now, Answer::AfterCalls),
                "closed" => Event::Asked(now, Answer::Closed(why())),
                "slow" => Event::Asked(start, Answer::Closed(why())),
                "replaced" => Event::Asked(now, Answer::Replaced(why())),
                "timeout" => Event::Asked(now, Answer::Failed(why())),
                "probing" => Event::ProbeBegun,
                "blocked" => Event::Probed(Err(why())),
                "open" => Event::Probed(Ok(())),
                "away" => Event::CalledBack(false),
                "back" => Event::CalledBack(true),
                "accepted" => Event::Accepted,
                "called" => Event::Called,
                "term" => Event::TermBegun,
                _ => panic!("no event is called {word}"),
            };
            reach.note(event, now);
        }
        (reach, now)
    }

    #[test]
    fn each_history_answers_each_question() {
        let cases = [
            ("", ""),
            ("status", "reached"),
            ("status - - -", ""),
            ("timeout checked", ""),
            ("ignored", "failing unresponsive"),
            ("ignored greeted", "reached"),
            ("timeout - - ignored", "failing unresponsive silent lost"),
            ("timeout accepted - timeout", "failing lost accepted"),
            ("timeout called - timeout", "failing unresponsive silent called"),
            ("timeout - - term - -", "failing unresponsive"),
            ("timeout - status timeout", "failing unresponsive reached"),
            ("closed", "failing unresponsive"),
            ("closed slow", "failing unresponsive"),
            ("closed closed", "failing unresponsive lost"),
            ("closed closed timeout", "failing unresponsive"),
            ("closed ignored closed", "failing unresponsive lost"),
            ("closed status closed", "failing unresponsive reached"),
            ("closed closed greeted ignored", "failing unresponsive reached"),
            ("called replaced", "failing unresponsive lost called"),
            ("probing blocked -", ""),
            ("probing blocked - -", "probe"),
            ("probing blocked - - probing", ""),
            ("probing blocked probing open - -", ""),
            ("back", ""),
            ("away", "away"),
            ("away back back back", "away"),
            ("away back back back back", ""),
        ];
        for (words, want) in cases {
            let (reach, now) = after(words);
            let answers = [
                ("failing", reach.is_failing()),
                ("unresponsive", reach.is_unresponsive(LIMIT, now)),
                ("silent", reach.is_silent_for(LIMIT, now)),
                ("lost", reach.is_lost(LIMIT, now)),
                ("reached", reach.was_reached_within(LIMIT, now)),
                ("accepted", reach.has_accepted_within(LIMIT, now)),
                ("called", reach.has_called_within(LIMIT, now)),
                ("probe", reach.needs_probe(LIMIT, now)),
                ("away", !reach.is_back_for(LIMIT, now)),
            ];
            let have: Vec<_> = answers.iter().filter(|it| it.1).map(|it| it.0).collect();
            assert_eq!(have.join(" "), want, "after {words}");
        }
    }

    #[test]
    fn a_member_is_down_since_it_was_last_reached() {
        for (words, want) in
            [("", None), ("timeout - timeout", Some(2)), ("status - - timeout", Some(3))]
        {
            let (reach, now) = after(words);
            assert_eq!(reach.down_since().map(|at| (now - at).as_secs()), want, "after {words}");
        }
    }

    #[test]
    fn one_slow_call_is_no_long_round_trip() {
        let (mut reach, begun) = (Reach::default(), Instant::now());
        let round_trips = [3, 1, 5, 4].map(|seconds| {
            reach.note(Event::Greeted(begun, Ok(())), begun + seconds * SECOND);
            reach.round_trip().map(|it| it.as_secs())
        });
        assert_eq!(round_trips, [None, Some(1), Some(1), Some(4)]);
    }
}
