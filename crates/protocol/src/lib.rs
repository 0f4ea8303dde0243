//! The client protocols, sans-io: bytes to requests, replies to bytes.
//!
//! ```text
//!   bytes read --> Parser::parse --> Request + ReplyTo --> (lowered and answered elsewhere)
//!                      |                        |
//!                      +--> Refusal             +--> ReplyTo::stored, hit, miss, ... --> bytes
//! ```
//!
//! Four dialects are parsed into one [`Request`] type: binary, detected by the first byte of a
//! connection; classic text and meta, detected by the first word of each line; and the Redis
//! protocol, which has listeners of its own. [`ReplyTo`] records the format of the reply, so that
//! no other module has to know the client's dialect.
//!
//! # Layout
//!
//! Read in this order: `parser` (the caller's contract), `request` and crate `operation` (what is
//! asked), `error`, `text`, `text/meta`, `binary` and `resp` (the parsers), `reply` with a module
//! for each dialect (the encoders).
//!
//! # Invariants
//!
//! 1. *Total.* Every sequence of bytes is parsed, waited on or refused; nothing panics, and a
//!    request or a refusal always consumes at least one byte.
//! 2. *Prefix.* A strict prefix of a valid request asks for more; it is never refused.
//! 3. *Splits.* How a stream is cut into reads does not change the requests that come out of it.
//!    (One exception, memcached's own: a line that is no `get` and longer than
//!    [`LINE_LEN_MAX`] is served if its end is already there, and ends the connection if not.)
//! 4. *Linear.* A partial request is not scanned again when more of it arrives.
//! 5. *In step.* After a refusal the stream goes on exactly where memcached's would; in the
//!    Redis protocol, at the next request.
//! 6. *No allocation.* Neither parsing requests nor encoding replies allocates,
//!    but for the output's growth.
//!
//! Not here: sockets, time (an exptime stays as relative as it was), items, raft, metrics.
//!
//! # Source
//!
//! memcached 1.6.18: `doc/protocol.txt`, `proto_text.c`, `proto_bin.c`, and where those leave a
//! choice, what the server does. Meta commands: memcached 1.6.45, where `text/meta` tells how the
//! two differ.

mod base64;
mod binary;
pub mod client;
mod error;
mod limits;
mod opcode;
mod parser;
mod reply;
mod request;
mod resp;
mod step;
mod summary;
mod text;
mod words;

pub use base64::KeyBuffer;
pub use error::{ProtocolError, Refusal};
pub use limits::{
    BINARY_BODY_LEN_MAX, Compat, ENDED_KEYS_LEN_MAX, ENDED_KEYS_MAX, GET_LINE_LEN_MAX,
    LINE_LEN_MAX, Limits, RESP_ARGUMENTS_MAX, RESP_REQUEST_EXTRA_LEN,
};
pub use parser::{Parser, Protocol};
pub use reply::{
    BinaryReply, DumpedItem, MetaItem, MetaReply, MetaStatus, ReplyTo, RespReply, RespVersion,
    Shape, TextReply, uri_encode,
};
pub use request::{
    Admin, DumpClasses, DumpForm, Keys, Request, StatsDetail, StatsTopic, WatchTopics, decode_key,
};
pub use resp::{
    Arguments, ArgumentsLeft, Edit, Extension, RespError, RespName, RespRequest, Scan, ScanForm,
};
pub use step::Parsed;
