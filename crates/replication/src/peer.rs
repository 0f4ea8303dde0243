//! Connections between nodes: identity of the peer, encryption, and refusals.

pub(crate) mod accept;
pub(crate) mod call;
pub(crate) mod callers;
pub(crate) mod calls;
pub(crate) mod channels;
pub(crate) mod contact;
pub(crate) mod dial;
mod handshakes;
pub(crate) mod identity;
pub(crate) mod leader;
pub(crate) mod local_user;
pub(crate) mod member;
pub(crate) mod own_connection;
mod plaintext;
pub(crate) mod refusals;
pub(crate) mod stream;
pub mod tls;
pub(crate) mod trouble;
pub(crate) mod version;
