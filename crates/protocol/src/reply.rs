//! Replies in the dialect of the request they answer.

mod binary;
mod dump;
mod meta;
mod resp;
mod text;

use bytes::BufMut;

pub use self::binary::BinaryReply;
use self::binary::Status;
pub use self::dump::{DumpedItem, uri_encode};
pub(crate) use self::meta::{MetaCommand, Returned, Returns};
pub use self::meta::{MetaItem, MetaReply, MetaStatus};
pub use self::resp::{RespReply, RespVersion, Shape};
pub use self::text::TextReply;
use self::text::put_number;
use crate::opcode::is_quiet;
use crate::{DumpForm, ProtocolError, RespError};

/// How, and whether, to answer one request; small, and free of the input's lifetime, so that a
/// reply can be encoded long after the request's bytes are gone.
///
/// Every method appends one reply, or its part of one, to `out`, and appends nothing where the
/// client asked for silence (`noreply`, quiet opcodes). A success answered with a wrong method
/// (`deleted` for a `get`) is a bug of the caller, and goes out as it was asked for.
///
/// # Panics
///
/// As `BufMut` does when `out` cannot grow; `Vec<u8>` and `BytesMut` can.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ReplyTo {
    /// Answer in frames.
    Binary(BinaryReply),
    /// Answer in lines that begin with two letters. [`MetaReply`] itself encodes the reply to an
    /// executed request, because the methods here lack the item's fields.
    Meta(MetaReply),
    /// Answer in the Redis protocol. [`RespReply`] itself encodes the replies that memcached does
    /// not have.
    Resp(RespReply),
    /// Answer in lines.
    Text(TextReply),
}

/// Outcomes of writes.
impl ReplyTo {
    /// A store took place.
    pub fn stored(self, cas: u64, out: &mut impl BufMut) {
        match self {
            Self::Binary(reply) => reply.success(cas, b"", b"", out),
            Self::Meta(reply) => reply.status(MetaStatus::Hd, b"", out),
            Self::Resp(reply) => reply.stored(true, out),
            Self::Text(reply) => reply.line(b"STORED\r\n", out),
        }
    }

    /// The condition of an `add`, `replace`, `append` or `prepend` did not hold.
    pub fn not_stored(self, out: &mut impl BufMut) {
        match self {
            Self::Binary(reply) => reply.not_stored(out),
            Self::Meta(reply) => reply.status(MetaStatus::Ns, b"", out),
            Self::Resp(reply) => reply.stored(false, out),
            Self::Text(reply) => reply.line(b"NOT_STORED\r\n", out),
        }
    }

    /// The item has another cas unique.
    pub fn exists(self, out: &mut impl BufMut) {
        match self {
            Self::Binary(reply) => reply.exists(out),
            Self::Meta(reply) => reply.status(MetaStatus::Ex, b"", out),
            Self::Resp(reply) => reply.integer(0, out),
            Self::Text(reply) => reply.line(b"EXISTS\r\n", out),
        }
    }

    /// There is no such item. (For reads see [`miss`](Self::miss).)
    pub fn not_found(self, out: &mut impl BufMut) {
        match self {
            Self::Binary(reply) => reply.not_found(out),
            Self::Meta(reply) => reply.status(MetaStatus::Nf, b"", out),
            Self::Resp(reply) => reply.integer(0, out),
            Self::Text(reply) => reply.line(b"NOT_FOUND\r\n", out),
        }
    }

    /// An item was deleted.
    pub fn deleted(self, out: &mut impl BufMut) {
        match self {
            Self::Binary(reply) => reply.success(0, b"", b"", out),
            Self::Meta(reply) => reply.status(MetaStatus::Hd, b"", out),
            Self::Resp(reply) => reply.integer(1, out),
            Self::Text(reply) => reply.line(b"DELETED\r\n", out),
        }
    }

    /// An item has a new deadline.
    pub fn touched(self, flags: u32, cas: u64, out: &mut impl BufMut) {
        match self {
            Self::Binary(reply) => reply.success(cas, &flags.to_be_bytes(), b"", out),
            Self::Meta(reply) => reply.status(MetaStatus::Hd, b"", out),
            Self::Resp(reply) => reply.integer(1, out),
            Self::Text(reply) => reply.line(b"TOUCHED\r\n", out),
        }
    }

    /// Appends the result of an increment or decrement.
    pub fn number(self, value: u64, cas: u64, out: &mut impl BufMut) {
        match self {
            Self::Binary(reply) => reply.success(cas, b"", &value.to_be_bytes(), out),
            Self::Meta(reply) => reply.status(MetaStatus::Hd, b"", out),
            Self::Resp(reply) => reply.bulk(itoa::Buffer::new().format(value).as_bytes(), out),
            Self::Text(reply) => {
                reply.words(b"", itoa::Buffer::new().format(value).as_bytes(), out);
            }
        }
    }

    /// The item's value is not a number.
    pub fn non_numeric(self, out: &mut impl BufMut) {
        const LINE: &[u8] = b"CLIENT_ERROR cannot increment or decrement non-numeric value\r\n";
        match self {
            Self::Binary(reply) => reply.non_numeric(out),
            Self::Meta(_) => out.put_slice(LINE),
            Self::Resp(reply) => reply.error(ProtocolError::Resp(RespError::NotAnInteger), out),
            Self::Text(reply) => reply.line(LINE, out),
        }
    }

    /// There is no memory for the item, and eviction is off or did not help.
    pub fn out_of_memory(self, out: &mut impl BufMut) {
        match self {
            Self::Binary(reply) => reply.out_of_memory(out),
            Self::Meta(reply) => reply.out_of_memory(out),
            Self::Resp(reply) => reply.failure("OOM", "out of memory storing object", out),
            Self::Text(reply) => reply.line(OUT_OF_MEMORY, out),
        }
    }

    /// `flush_all`, `verbosity`, `stats detail on|off`, NOOP, `mn` or QUIT is done.
    pub fn done(self, out: &mut impl BufMut) {
        match self {
            Self::Binary(reply) => reply.success(0, b"", b"", out),
            Self::Meta(reply) => reply.done(out),
            Self::Resp(reply) => reply.ok(out),
            Self::Text(reply) => reply.line(b"OK\r\n", out),
        }
    }
}

/// Answers to reads.
impl ReplyTo {
    /// Appends a hit, with a copy of the value.
    pub fn hit(self, key: &[u8], flags: u32, cas: u64, value: &[u8], out: &mut impl BufMut) {
        self.hit_header(key, flags, cas, value.len(), out);
        out.put_slice(value);
        out.put_slice(self.hit_trailer());
    }

    /// Appends the part of a hit before the value, so that the value can be sent without a copy.
    #[inline]
    pub fn hit_header(
        self,
        key: &[u8],
        flags: u32,
        cas: u64,
        value_len: usize,
        out: &mut impl BufMut,
    ) {
        match self {
            Self::Binary(reply) => reply.hit_header(key, flags, cas, value_len, out),
            Self::Meta(_) => {
                out.put_slice(b"VA ");
                put_number(value_len as u64, out);
                out.put_slice(b"\r\n");
            }
            Self::Resp(reply) => reply.hit_header(value_len, out),
            Self::Text(reply) => reply.hit_header(key, flags, cas, value_len, out),
        }
    }

    /// Returns the bytes that follow the value of a hit.
    #[inline]
    pub fn hit_trailer(self) -> &'static [u8] {
        match self {
            Self::Binary(_) => b"",
            Self::Meta(_) | Self::Resp(_) | Self::Text(_) => b"\r\n",
        }
    }

    /// One key of a read is not there.
    pub fn miss(self, key: &[u8], out: &mut impl BufMut) {
        match self {
            Self::Binary(reply) => reply.miss(key, out),
            Self::Meta(reply) => reply.status(MetaStatus::En, key, out),
            Self::Resp(reply) => reply.null(out),
            Self::Text(_) => {}
        }
    }

    /// All keys of a read have been answered.
    pub fn end(self, out: &mut impl BufMut) {
        match self {
            Self::Binary(_) | Self::Meta(_) | Self::Resp(_) => {}
            Self::Text(reply) => reply.line(b"END\r\n", out),
        }
    }

    /// This server's version, such as `1.6.18`.
    pub fn version(self, version: &str, out: &mut impl BufMut) {
        match self {
            Self::Binary(reply) => reply.success(0, b"", version.as_bytes(), out),
            Self::Meta(_) | Self::Resp(_) => {}
            Self::Text(reply) => reply.words(b"VERSION ", version.as_bytes(), out),
        }
    }
}

/// Statistics.
impl ReplyTo {
    /// Appends one statistic. An empty `key` is skipped, because it would end the list early.
    pub fn stat(self, key: &[u8], value: &[u8], out: &mut impl BufMut) {
        match self {
            _ if key.is_empty() => {}
            Self::Binary(reply) => reply.stat(key, value, out),
            Self::Meta(_) | Self::Resp(_) => {}
            Self::Text(_) => text::put_stat(key, value, out),
        }
    }

    /// Ends the list of statistics.
    pub fn stats_end(self, out: &mut impl BufMut) {
        match self {
            Self::Binary(reply) => reply.success(0, b"", b"", out),
            Self::Meta(_) | Self::Resp(_) => {}
            Self::Text(reply) => reply.line(b"END\r\n", out),
        }
    }

    /// `stats reset` is done.
    pub fn stats_reset(self, out: &mut impl BufMut) {
        match self {
            Self::Binary(reply) => reply.success(0, b"", b"", out),
            Self::Meta(_) | Self::Resp(_) => {}
            Self::Text(reply) => reply.line(b"RESET\r\n", out),
        }
    }

    /// One key of `stats cachedump`; `deadline_s` is in unix seconds, 0 for none.
    ///
    /// Keys are sent as they are, so that a client can name them in its next command. Only spaces,
    /// line ends and NUL are sent as `%XX`, because one client could forge replies to another.
    pub fn cachedump_item(
        self,
        key: &[u8],
        value_len: usize,
        deadline_s: u64,
        out: &mut impl BufMut,
    ) {
        match self {
            // memcached has no cachedump in binary.
            Self::Binary(_) | Self::Meta(_) | Self::Resp(_) => {}
            Self::Text(_) => text::put_cachedump_item(key, value_len, deadline_s, out),
        }
    }
}

/// Dumps, which only text has.
impl ReplyTo {
    /// One item of a dump; `with_flags` as memcached does since 1.6.22 in `metadump`.
    pub fn dump_item(
        self,
        form: DumpForm,
        item: &DumpedItem<'_>,
        with_flags: bool,
        out: &mut impl BufMut,
    ) {
        if let Self::Text(_) = self {
            match form {
                DumpForm::Metadump => dump::meta(item, with_flags, out),
                DumpForm::Mgdump => dump::mg(item, out),
            }
        }
    }

    /// Ends a dump.
    pub fn dump_end(self, form: DumpForm, out: &mut impl BufMut) {
        if let Self::Text(_) = self {
            out.put_slice(match form {
                DumpForm::Metadump => b"END\r\n",
                DumpForm::Mgdump => b"EN\r\n",
            });
        }
    }
}

/// Errors.
impl ReplyTo {
    /// The request was refused.
    pub fn error(self, error: ProtocolError, out: &mut impl BufMut) {
        match self {
            Self::Binary(reply) => reply.error(error, out),
            Self::Resp(reply) => reply.error(error, out),
            Self::Text(reply) if reply.noreply => {}
            // A client that does not speak the protocol gets no reply.
            Self::Meta(_) | Self::Text(_) if error.text().is_empty() => {}
            Self::Meta(_) | Self::Text(_) => {
                out.put_slice(error.text().as_bytes());
                out.put_slice(b"\r\n");
            }
        }
    }

    /// Appends a SASL success; `text` is the list of mechanisms or the confirmation of a login.
    pub fn sasl(self, text: &str, out: &mut impl BufMut) {
        if let Self::Binary(reply) = self {
            reply.success(0, b"", text.as_bytes(), out);
        }
    }

    /// Asks the client for the next SASL step.
    pub fn sasl_continue(self, out: &mut impl BufMut) {
        if let Self::Binary(reply) = self {
            reply.frame(Status::AuthContinue, 0, b"", b"", 0, out);
        }
    }

    /// Replies that the node is unavailable, and has done nothing.
    ///
    /// Text and meta: `SERVER_ERROR <text>`; binary: status 0x84 with `text` as its body; Redis:
    /// `CLUSTERDOWN <text>`. `text` must be one line. With `noreply` nothing is sent, as a client
    /// that waits for no answer would take it for the answer to its next request; `q` and quiet
    /// opcodes do not hide it.
    pub fn server_error(self, text: &str, out: &mut impl BufMut) {
        debug_assert!(!text.bytes().any(|byte| byte < b' '), "one line: {text:?}");
        let lines = match self {
            Self::Binary(reply) => return reply.failure(Status::Internal, text.as_bytes(), out),
            Self::Meta(_) => TextReply { noreply: false, with_cas: false },
            Self::Resp(reply) => return reply.failure("CLUSTERDOWN", text, out),
            Self::Text(reply) => reply,
        };
        lines.words(b"SERVER_ERROR ", text.as_bytes(), out);
    }

    /// Replies that a write has failed, and may have had an effect. The reply differs from
    /// [`ReplyTo::server_error`] only in the Redis protocol, whose clients repeat a command after
    /// `CLUSTERDOWN`.
    pub fn uncertain(self, text: &str, out: &mut impl BufMut) {
        match self {
            Self::Resp(reply) => reply.failure("UNCERTAIN", text, out),
            Self::Binary(_) | Self::Meta(_) | Self::Text(_) => self.server_error(text, out),
        }
    }

    /// Whether the reply to a successful write is suppressed (`noreply`, `q`, a quiet opcode).
    pub fn is_quiet(self) -> bool {
        match self {
            Self::Binary(reply) => is_quiet(reply.opcode),
            Self::Meta(reply) => reply.is_quiet(),
            Self::Resp(_) => false,
            Self::Text(reply) => reply.noreply,
        }
    }
}

const OUT_OF_MEMORY: &[u8] = b"SERVER_ERROR out of memory storing object\r\n";

#[cfg(test)]
mod tests;
