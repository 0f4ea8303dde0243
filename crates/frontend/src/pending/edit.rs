//! The reply to an edit.

use engine::{Answer, answers_of};
use protocol::{RespName, RespReply, Shape};
use smallvec::SmallVec;

/// How the answers of an edit are sent.
#[derive(Debug)]
pub(crate) struct EditReply {
    pub(crate) reply: RespReply,
    /// The command, for the log.
    pub(crate) name: RespName,
    pub(crate) shapes: Shapes,
}

/// The shapes of the replies to an edit's commands.
#[derive(Debug)]
pub(crate) enum Shapes {
    One(Shape),
    /// Those of a transaction, whose replies form an array.
    All(Vec<Shape>),
}

impl EditReply {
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
            self.reply.answers(*shape, &of_command.collect::<SmallVec<[_; 16]>>(), out);
        }
    }
}
