//! The reply to an edit.

use engine::{Answer, Outcome, answers_of};
use protocol::{ReplyTo, RespName, RespReply, Shape};
use smallvec::SmallVec;

use super::{Failure, Kind, count, unavailable, write_reply};
use crate::budget::Reservation;
use crate::counters::Counters;
use crate::output::{NO_ROOM, Output};

/// How the answers of an edit are sent.
#[derive(Debug)]
pub(crate) struct EditReply {
    pub(crate) reply: RespReply,
    /// The command, for the log.
    pub(crate) name: RespName,
    pub(crate) shapes: Shapes,
    /// `None` for a short reply.
    pub(crate) reserved: Option<Reservation>,
}

/// The shapes of the replies to an edit's commands.
#[derive(Debug)]
pub(crate) enum Shapes {
    One(Shape),
    /// Those of a transaction, whose replies form an array.
    All(Vec<Shape>),
}

impl EditReply {
    /// The longest reply for answers that have `values_len` bytes of names and values, as
    /// [`values_len`] counts them.
    pub(crate) fn len_max(&self, values_len: usize) -> usize {
        let command_count = match &self.shapes {
            Shapes::One(_) => 1,
            Shapes::All(shapes) => shapes.len(),
        };
        values_len.saturating_add(command_count * ERROR_LEN_MAX)
    }

    /// Appends the reply for the outcome of an edit that went through the log.
    pub(super) fn send(self, outcome: Outcome, output: &mut Output, counters: &Counters) {
        let reply_to = ReplyTo::Resp(self.reply);
        let Outcome::Value(answers) = outcome else {
            count(Kind::Store, &outcome, counters);
            return write_reply(reply_to, outcome, output);
        };
        // The item may have grown since the reservation.
        let reserved_len = self.reserved.as_ref().map_or(0, |reserved| reserved.len);
        let len = self.len_max(values_len(answers.value()));
        if output.may_keep(len.saturating_sub(reserved_len)) {
            self.write(answers.value(), output.bytes());
        } else {
            unavailable(Failure { text: NO_ROOM, is_uncertain: true }, reply_to, output, counters);
        }
    }

    /// Appends the reply for the `encoded` answers.
    pub(crate) fn write(&self, encoded: &[u8], out: &mut Vec<u8>) {
        let shapes = match &self.shapes {
            Shapes::One(shape) => std::slice::from_ref(shape),
            Shapes::All(shapes) => {
                self.reply.array(shapes.len(), out);
                shapes
            }
        };
        let mut answers = answers_of(encoded);
        for shape in shapes {
            let of_command = answers.by_ref().take_while(|answer| *answer != Answer::End);
            self.reply.answers(*shape, &of_command.collect::<SmallVec<_, 16>>(), out);
        }
    }
}

/// About the bytes that the names, values and nulls among the `encoded` answers take in a reply.
pub(crate) fn values_len(encoded: &[u8]) -> usize {
    let len = |answer| match answer {
        Answer::Bytes(bytes) => FRAMING_LEN + bytes.len(),
        Answer::Null => FRAMING_LEN,
        Answer::Done | Answer::End | Answer::Failed(_) | Answer::Number(_) => 0,
    };
    answers_of(encoded).map(len).sum()
}

const FRAMING_LEN: usize = 8;
/// The longest reply to one command without its values, which is an error.
const ERROR_LEN_MAX: usize = 72;
