//! Turns a command into the steps of an edit, and says how their answers become its reply.

use operation::{ExpireIf, Expiry, Step, StoreMode};

use super::command::{Command, KEYWORD_LEN_MAX, Options, Time, integer, keyword};
use super::{RespError, RespName, RespRequest, script};
use crate::{Request, RespReply, Shape};

/// A command that only an edit can execute. [`Request::compile`] checks its arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Edit<'a>(pub(super) Command<'a>);

/// Takes the steps of a command.
pub(super) type Give<'g, 'a> = &'g mut dyn FnMut(Step<'a>);

/// The key of a command, and the shape of its reply.
pub(super) type Compiled<'a> = Result<(&'a [u8], Shape), RespError>;

impl<'a> Request<'a> {
    /// Passes the steps of a Redis command on one key to `give`, without [`Step::End`]. Returns the
    /// key, and the shape of the reply.
    ///
    /// # Errors
    ///
    /// If the command is malformed, or does not name exactly one key. Some steps may have been given.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no other request names one key")]
    pub fn compile(&self, reply: RespReply, give: &mut dyn FnMut(Step<'a>)) -> Compiled<'a> {
        let mut all = |key: Option<&'a [u8]>, steps: &[Step<'a>], shape| {
            steps.iter().copied().for_each(&mut *give);
            Ok((key.ok_or(RespError::SeveralKeys)?, shape))
        };
        match self.clone() {
            Self::Resp(RespRequest::Edit(edit)) => edit.compile(give),
            Self::Get { mut keys } => all(keys.next(), &[Step::Get], Shape::First),
            Self::GetAndTouch { expiry, mut keys } => {
                all(keys.next(), &[Step::Get, expire(expiry)], Shape::First)
            }
            Self::Store(it) => {
                let set = Step::Set { mode: it.mode, value: it.value, expiry: Some(it.expiry) };
                all(Some(it.key), &[set], if reply.is_counted { Shape::Sum } else { Shape::First })
            }
            Self::Touch { key, expiry } => all(Some(key), &[expire(expiry)], Shape::First),
            Self::Delete(delete) => all(Some(delete.key), &[Step::Delete], Shape::First),
            Self::Resp(RespRequest::DeleteIfEqual { key, value }) => {
                all(Some(key), &[require(value), Step::Delete], Shape::Sum)
            }
            Self::Resp(RespRequest::Exists(mut keys)) if keys.len() == 1 => {
                all(keys.next(), &[Step::Exists], Shape::First)
            }
            Self::Resp(RespRequest::Persist(key)) => {
                all(Some(key), &[expire_if_ttl(Expiry::Never, true)], Shape::First)
            }
            Self::Resp(RespRequest::Ttl { key, unit_ms }) => all(
                Some(key),
                &[Step::Ttl],
                if unit_ms == 1 { Shape::First } else { Shape::Seconds },
            ),
            _ => Err(RespError::SeveralKeys),
        }
    }
}

impl<'a> Edit<'a> {
    /// The name of the command.
    pub fn name(&self) -> RespName {
        RespName::of(self.0.word)
    }

    fn compile(self, give: Give<'_, 'a>) -> Compiled<'a> {
        let (mut command, mut buffer) = (self.0, [0; KEYWORD_LEN_MAX]);
        let name = keyword(command.word, &mut buffer);
        if let b"EVAL" | b"EVALSHA" = name {
            return script::compile(name == b"EVALSHA", command, give);
        }
        let [key] = command.take()?;
        let shape = match name {
            [b'H', ..] => on_hash(name, command, give)?,
            b"TYPE" => on_any(name, command, give).map(|()| Shape::Status)?,
            _ => on_any(name, command, give).map(|()| Shape::First)?,
        };
        let may_create = matches!(
            name,
            b"SET"
                | b"INCR"
                | b"INCRBY"
                | b"DECR"
                | b"DECRBY"
                | b"HSET"
                | b"HMSET"
                | b"HSETNX"
                | b"HINCRBY"
        );
        Ok((if may_create { command.checked(key)? } else { command.database.sought(key) }, shape))
    }
}

/// The reply of each of these commands is its first answer.
fn on_any<'a>(name: &[u8], mut command: Command<'a>, give: Give<'_, 'a>) -> Result<(), RespError> {
    let step = match name {
        b"TYPE" => command.exactly().map(|[]| Step::Type)?,
        b"INCR" => command.exactly().map(|[]| Step::Count(1))?,
        b"DECR" => command.exactly().map(|[]| Step::Count(-1))?,
        b"INCRBY" => Step::Count(command.exactly().and_then(|[by]| integer(by))?),
        b"DECRBY" => {
            let by = command.exactly().and_then(|[by]| integer(by))?;
            Step::Count(by.checked_neg().ok_or(RespError::NotAnInteger)?)
        }
        b"GETDEL" => {
            give(command.exactly().map(|[]| Step::Get)?);
            Step::Delete
        }
        b"SET" => {
            let [value] = command.take()?;
            let Options { mode, expiry, returns_old, keeps_ttl } = command.options(true)?;
            if returns_old {
                give(Step::Get);
            }
            Step::Set { mode, value, expiry: (!keeps_ttl).then(|| expiry.unwrap_or_default()) }
        }
        b"EXPIRE" => expire_on_condition(command, Time::Seconds)?,
        b"PEXPIRE" => expire_on_condition(command, Time::Millis)?,
        b"EXPIREAT" => expire_on_condition(command, Time::UnixSeconds)?,
        b"PEXPIREAT" => expire_on_condition(command, Time::UnixMillis)?,
        _ => return Err(RespError::UnsupportedCommand(RespName::of(name))),
    };
    give(step);
    Ok(())
}

fn on_hash<'a>(
    name: &[u8],
    mut command: Command<'a>,
    give: Give<'_, 'a>,
) -> Result<Shape, RespError> {
    let all = |names, values| move |[]: [&[u8]; 0]| Step::Fields { names, values };
    let count = command.arguments.len();
    let (step, shape) = match name {
        b"HSET" | b"HMSET" if count != 0 && count.is_multiple_of(2) => {
            while let Ok([field, value]) = command.take() {
                give(Step::SetField { field, value, only_new: false });
            }
            return Ok(if name == b"HSET" { Shape::Sum } else { Shape::Ok });
        }
        b"HMGET" if count != 0 => {
            command.arguments.map(Step::GetField).for_each(give);
            return Ok(Shape::Array);
        }
        b"HDEL" if count != 0 => {
            command.arguments.map(Step::DeleteField).for_each(give);
            return Ok(Shape::Sum);
        }
        b"HSETNX" => {
            let [field, value] = command.exactly()?;
            (Step::SetField { field, value, only_new: true }, Shape::First)
        }
        b"HINCRBY" => {
            let [field, by] = command.exactly()?;
            (Step::CountField { field, by: integer(by)? }, Shape::First)
        }
        b"HGET" => (command.exactly().map(|[field]| Step::GetField(field))?, Shape::First),
        b"HEXISTS" => (command.exactly().map(|[field]| Step::HasField(field))?, Shape::First),
        b"HLEN" => (command.exactly().map(|[]| Step::FieldCount)?, Shape::First),
        b"HGETALL" => (command.exactly().map(all(true, true))?, Shape::Map),
        b"HKEYS" => (command.exactly().map(all(true, false))?, Shape::Array),
        b"HVALS" => (command.exactly().map(all(false, true))?, Shape::Array),
        _ => return Err(command.wrong_count()),
    };
    give(step);
    Ok(shape)
}

fn expire_on_condition(mut command: Command<'_>, time: Time) -> Result<Step<'static>, RespError> {
    let ([number], mut when) = (command.take()?, ExpireIf::default());
    for option in command.arguments {
        let (part, value) = match keyword(option, &mut [0; KEYWORD_LEN_MAX]) {
            b"NX" => (&mut when.has_deadline, false),
            b"XX" => (&mut when.has_deadline, true),
            b"GT" => (&mut when.is_later, true),
            b"LT" => (&mut when.is_later, false),
            _ => return Err(RespError::Syntax),
        };
        if part.replace(value) == Some(!value) {
            return Err(RespError::Syntax);
        }
    }
    if when.has_deadline == Some(false) && when.is_later.is_some() {
        return Err(RespError::Syntax);
    }
    Ok(Step::Expire { expiry: command.expiry(time, number)?, when })
}

pub(super) fn expire(expiry: Expiry) -> Step<'static> {
    Step::Expire { expiry, when: ExpireIf::default() }
}

pub(super) fn expire_if_ttl(expiry: Expiry, has_deadline: bool) -> Step<'static> {
    Step::Expire { expiry, when: ExpireIf { has_deadline: Some(has_deadline), is_later: None } }
}

pub(super) fn require(value: &[u8]) -> Step<'_> {
    Step::Require { value, is_prefix: false }
}

pub(super) fn set(mode: StoreMode, value: &[u8], expiry: Expiry) -> Step<'_> {
    Step::Set { mode, value, expiry: Some(expiry) }
}
