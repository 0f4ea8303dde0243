//! Describes a request for the log, without values, fields, tokens or passwords.

use std::fmt;

use operation::{Arithmetic, Delete, Expiry, KEY_LEN_MAX, MetaGet};

use crate::{Extension, Parsed, ReplyTo, Request, RespName, RespReply, RespRequest, opcode};

impl Parsed<'_> {
    /// One line of printable ASCII with the command, its first keys, and the length and TTL of a
    /// stored value. `input` begins with the request.
    pub fn summary(&self, input: &[u8]) -> impl fmt::Display {
        fmt::from_fn(move |f| {
            if let (ReplyTo::Binary(_), [_, code, ..]) = (self.reply_to, input) {
                f.write_str(opcode::name(*code))?;
            } else {
                f.write_str(RespName::of_command(input).as_str())?;
            }
            arguments(self.request.clone().with_decoded_key(&mut [0; KEY_LEN_MAX]), f)
        })
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "arguments are hidden unless they are listed")]
fn arguments(request: Request<'_>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match request {
        Request::Get { keys } => list(keys, f),
        Request::GetAndTouch { expiry, keys } => list(keys, f).and_then(|()| ttl(expiry, f)),
        Request::Touch { key, expiry } => list([key], f).and_then(|()| ttl(expiry, f)),
        Request::Store(store) => {
            list([store.key], f)?;
            write!(f, " bytes={}", store.value.len())?;
            ttl(store.expiry, f)
        }
        Request::Arithmetic(Arithmetic { key, .. })
        | Request::Delete(Delete { key, .. })
        | Request::MetaDebug { key, .. }
        | Request::MetaGet { get: MetaGet { key, .. }, .. }
        | Request::Resp(RespRequest::Extend(Extension { key, .. })) => list([key], f),
        Request::Resp(
            RespRequest::DeleteAll(keys) | RespRequest::Exists(keys) | RespRequest::GetAll(keys),
        ) => list(keys, f),
        Request::Resp(RespRequest::Rename { key, to }) => list([key, to], f),
        Request::Resp(_) => {
            list(request.compile(RespReply::default(), &mut drop).map(|(key, _)| key), f)
        }
        _ => Ok(()),
    }
}

fn list<'a>(keys: impl IntoIterator<Item = &'a [u8]>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let mut keys = keys.into_iter();
    keys.by_ref().take(KEYS_MAX).try_for_each(|key| write!(f, " \"{}\"", key.escape_ascii()))?;
    match keys.count() {
        0 => Ok(()),
        count => write!(f, " and {count} more"),
    }
}

fn ttl(expiry: Expiry, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match expiry {
        Expiry::Never => Ok(()),
        Expiry::Now => f.write_str(" ttl=0s"),
        Expiry::AfterMillis(ms) => write!(f, " ttl={:?}", std::time::Duration::from_millis(ms)),
        Expiry::At(date) => write!(f, " expires_at={}", date.0 / 1000),
    }
}

/// The keys that one line names.
const KEYS_MAX: usize = 8;
