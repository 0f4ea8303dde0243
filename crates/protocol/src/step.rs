//! The result of one call of a dialect's parser.

use crate::{ProtocolError, Refusal, ReplyTo, Request, TextReply};

/// A whole request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Parsed<'a> {
    /// The request.
    pub request: Request<'a>,
    /// The format of the reply.
    pub reply_to: ReplyTo,
    /// Bytes to drop from the front before parsing again: `0 < consumed <= input.len()`.
    pub consumed: usize,
}

/// Whether clients must authenticate, and whether this one has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AuthState {
    /// No authentication is required, or a text or Redis client has authenticated.
    Open,
    RespRequired,
    SaslPassed,
    /// Requests that are no part of SASL are refused.
    SaslRequired,
    TextRequired,
}

/// The result of one attempt to parse the input.
pub(crate) enum Step<'a> {
    /// A valid prefix.
    More {
        needed: usize,
        scanned: usize,
    },
    Refused(Refusal<'a>),
    Request(Parsed<'a>),
}

impl<'a> Step<'a> {
    pub(crate) fn request(request: Request<'a>, reply_to: ReplyTo, consumed: usize) -> Self {
        Self::Request(Parsed { request, reply_to, consumed })
    }

    /// Refuses the request; parsing resumes after `consumed` bytes.
    pub(crate) fn refused(error: ProtocolError, reply_to: ReplyTo, consumed: usize) -> Self {
        Self::Refused(Refusal::new(error, reply_to, consumed))
    }

    /// A value that is too large, whose `consumed` bytes are dropped as they arrive; `delete` and
    /// `base64` as in [`Refusal`].
    pub(crate) fn too_large(
        reply_to: ReplyTo,
        consumed: usize,
        delete: Option<&'a [u8]>,
        base64: bool,
    ) -> Self {
        let refusal = Refusal::new(ProtocolError::TooLarge, reply_to, consumed);
        Self::Refused(Refusal { delete, base64, ..refusal })
    }

    /// Refuses the request and closes, because the start of the next request is unknown.
    pub(crate) fn fatal(error: ProtocolError, reply_to: ReplyTo, consumed: usize) -> Self {
        Self::Refused(Refusal { close: true, ..Refusal::new(error, reply_to, consumed) })
    }

    /// Closes the connection without a reply.
    pub(crate) fn hang_up(consumed: usize) -> Self {
        let reply_to = ReplyTo::Text(TextReply { noreply: true, with_cas: false });
        Self::fatal(ProtocolError::NotMemcached, reply_to, consumed)
    }
}
