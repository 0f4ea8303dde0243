//! Connections between nodes: identity of the peer, encryption, and refusals.

pub mod accept;
pub mod call;
pub(crate) mod calls;
pub mod channels;
pub mod contact;
pub mod dial;
pub mod exchange;
pub mod frames;
mod handshakes;
pub mod identity;
pub mod leader;
pub mod local_user;
pub mod member;
mod messages;
pub mod own_call;
mod plaintext;
pub mod probe;
pub mod refusals;
pub mod stream;
pub mod tls;
pub mod trouble;
pub mod version;
