//! The bytes of steps and of answers. `batch` has `mode` and `expiry`.
//!
//! ```text
//! step: a tag of one byte, then
//!   0 End      2 Type     3 Exists    4 Ttl    5 Delete    7 Get    16 FieldCount
//!   1 Require     is_prefix u8, bytes          11 HasField     bytes
//!   6 Expire      expiry, has_deadline maybe,  12 SetField     only_new u8, field, value: bytes
//!                 is_later maybe               13 DeleteField  bytes
//!   8 Set         mode, 0 | 1 expiry, bytes    14 CountField   by i64, bytes
//!   9 Count       by i64                       15 Fields       names u8, values u8
//!  10 GetField    bytes
//!
//! answer: a tag of one byte, then
//!   0 End   1 Null   2 Done   3 Number i64   4 Bytes bytes
//!   5 WrongType   6 NotAnInteger   7 FieldNotAnInteger   8 Overflow
//!
//! bytes  len u32, bytes
//! maybe  0 false, 1 true, 2 not set
//! ```

use operation::{Answer, ExpireIf, Step, StepError};

use crate::batch::{decode_expiry, decode_mode, encode_expiry, mode_byte, tagged};
use crate::codec::{Cursor, Put};

/// Appends a step to the `steps` of a [`Command::Edit`](crate::Command::Edit).
pub fn encode_step(step: Step<'_>, steps: &mut Vec<u8>) {
    match step {
        Step::End => steps.push(0),
        Step::Require { value, is_prefix } => {
            tagged(is_prefix.into(), tagged(1, steps)).put_sized(value);
        }
        Step::Type => steps.push(2),
        Step::Exists => steps.push(3),
        Step::Ttl => steps.push(4),
        Step::Delete => steps.push(5),
        Step::Expire { expiry, when: ExpireIf { has_deadline, is_later } } => {
            encode_expiry(expiry, tagged(6, steps));
            steps.extend([has_deadline, is_later].map(|maybe| maybe.map_or(2, u8::from)));
        }
        Step::Get => steps.push(7),
        Step::Set { mode, value, expiry } => {
            steps.extend([8, mode_byte(mode), expiry.is_some().into()]);
            expiry.into_iter().for_each(|expiry| encode_expiry(expiry, steps));
            steps.put_sized(value);
        }
        Step::Count(by) => tagged(9, steps).put_u64(by.cast_unsigned()),
        Step::GetField(field) => tagged(10, steps).put_sized(field),
        Step::HasField(field) => tagged(11, steps).put_sized(field),
        Step::SetField { field, value, only_new } => {
            tagged(only_new.into(), tagged(12, steps)).put_sized(field);
            steps.put_sized(value);
        }
        Step::DeleteField(field) => tagged(13, steps).put_sized(field),
        Step::CountField { field, by } => {
            tagged(14, steps).put_u64(by.cast_unsigned());
            steps.put_sized(field);
        }
        Step::Fields { names, values } => steps.extend([15, names.into(), values.into()]),
        Step::FieldCount => steps.push(16),
    }
}

pub(super) fn decode_step<'a>(cursor: &mut Cursor<'a>) -> Option<Step<'a>> {
    let maybe = |byte: u8| [Some(false), Some(true), None].get(usize::from(byte)).copied();
    Some(match cursor.u8()? {
        0 => Step::End,
        1 => Step::Require { is_prefix: cursor.bool()?, value: cursor.sized()? },
        2 => Step::Type,
        3 => Step::Exists,
        4 => Step::Ttl,
        5 => Step::Delete,
        6 => Step::Expire {
            expiry: decode_expiry(cursor).ok()?,
            when: ExpireIf { has_deadline: maybe(cursor.u8()?)?, is_later: maybe(cursor.u8()?)? },
        },
        7 => Step::Get,
        8 => Step::Set {
            mode: decode_mode(cursor).ok()?,
            expiry: if cursor.bool()? { Some(decode_expiry(cursor).ok()?) } else { None },
            value: cursor.sized()?,
        },
        9 => Step::Count(cursor.u64()?.cast_signed()),
        10 => Step::GetField(cursor.sized()?),
        11 => Step::HasField(cursor.sized()?),
        12 => Step::SetField {
            only_new: cursor.bool()?,
            field: cursor.sized()?,
            value: cursor.sized()?,
        },
        13 => Step::DeleteField(cursor.sized()?),
        14 => Step::CountField { by: cursor.u64()?.cast_signed(), field: cursor.sized()? },
        15 => Step::Fields { names: cursor.bool()?, values: cursor.bool()? },
        16 => Step::FieldCount,
        _ => return None,
    })
}

pub(super) fn encode_answer(answer: Answer<'_>, answers: &mut Vec<u8>) {
    match answer {
        Answer::End => answers.push(0),
        Answer::Null => answers.push(1),
        Answer::Done => answers.push(2),
        Answer::Number(number) => tagged(3, answers).put_u64(number.cast_unsigned()),
        Answer::Bytes(bytes) => tagged(4, answers).put_sized(bytes),
        Answer::Failed(StepError::WrongType) => answers.push(5),
        Answer::Failed(StepError::NotAnInteger) => answers.push(6),
        Answer::Failed(StepError::FieldNotAnInteger) => answers.push(7),
        Answer::Failed(StepError::Overflow) => answers.push(8),
    }
}

/// The answers in the outcome of a [`Command::Edit`](crate::Command::Edit), up to the first
/// malformed one.
pub fn answers_of(encoded: &[u8]) -> impl Iterator<Item = Answer<'_>> {
    let mut cursor = Cursor(encoded);
    std::iter::from_fn(move || {
        Some(match cursor.u8()? {
            0 => Answer::End,
            1 => Answer::Null,
            2 => Answer::Done,
            3 => Answer::Number(cursor.u64()?.cast_signed()),
            4 => Answer::Bytes(cursor.sized()?),
            5 => Answer::Failed(StepError::WrongType),
            6 => Answer::Failed(StepError::NotAnInteger),
            7 => Answer::Failed(StepError::FieldNotAnInteger),
            8 => Answer::Failed(StepError::Overflow),
            _ => return None,
        })
    })
}
