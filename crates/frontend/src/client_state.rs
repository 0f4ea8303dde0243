//! What a connection takes along when another process goes on with it.

use std::os::fd::OwnedFd;

use protocol::RespVersion;

/// A client's socket on its way from one process to the next.
#[derive(Debug)]
pub struct OpenConnection {
    /// The socket, whose next byte begins a request.
    pub socket: OwnedFd,
    /// The state with which the next process goes on.
    pub client: ClientState,
}

/// The state of a connection between two requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClientState {
    /// Whether the client has given a password.
    pub is_authenticated: bool,
    /// The version of the Redis protocol; `None` for a memcached client.
    pub resp: Option<RespVersion>,
}
