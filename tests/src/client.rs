//! Small blocking clients. One connection each; they never reconnect or try again.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

pub use binary::{BinaryClient, BinaryReply};
pub use resp::{RespClient, RespValue};
pub use text::TextClient;

mod binary;
mod resp;
mod text;

/// Why a request failed. The connection remains usable only after [`ClientError::Refused`], or
/// after [`ClientError::Unexpected`] if the whole reply was read.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The connection was closed or reset, which is a violation if the node is up.
    #[error("connection closed: {0}")]
    Closed(String),
    /// The connection could not be established.
    #[error("no connection: {0}")]
    Connect(io::Error),
    /// An error line (`ERROR`, `CLIENT_ERROR ...`, `SERVER_ERROR ...`) or an error status.
    #[error("answered {0:?}")]
    Refused(String),
    /// No reply arrived within the client's timeout.
    #[error("no reply in time")]
    Timeout,
    /// A reply that the request does not allow.
    #[error("unexpected reply {0:?}")]
    Unexpected(String),
}

/// The item that a hit returns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Item {
    /// The client's opaque number.
    pub flags: u32,
    /// The stored bytes.
    pub value: Vec<u8>,
    /// The version of the item; zero if the reply has none.
    pub cas_unique: u64,
}

/// How a storage command ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Store {
    /// `STORED`
    Stored,
    /// `NOT_STORED`: an `add` found the item, or an `append` did not.
    NotStored,
    /// `EXISTS`: the item has changed since the `gets`.
    Exists,
    /// `NOT_FOUND`: a `cas` found no item.
    NotFound,
}

/// The two dialects that session managers speak.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// Classic text.
    Text,
    /// Binary.
    Binary,
}

/// A client of either dialect, which can read and write a session.
#[derive(Debug)]
pub enum Client {
    /// Classic text.
    Text(TextClient),
    /// Binary.
    Binary(BinaryClient),
}

pub(crate) type Result<T> = std::result::Result<T, ClientError>;

impl Client {
    /// Connects to a port of this machine.
    ///
    /// # Errors
    ///
    /// [`ClientError::Connect`].
    pub fn connect(protocol: Protocol, port: u16) -> Result<Self> {
        Ok(Self::new(protocol, connect(port, PATIENCE)?))
    }

    /// A client on a connection of [`connect`].
    pub fn new(protocol: Protocol, stream: TcpStream) -> Self {
        match protocol {
            Protocol::Text => Self::Text(stream.into()),
            Protocol::Binary => Self::Binary(stream.into()),
        }
    }

    /// `get`; `None` is a miss.
    ///
    /// # Errors
    ///
    /// Any error but [`ClientError::Connect`].
    pub fn get(&mut self, key: &str) -> Result<Option<Item>> {
        match self {
            Self::Text(client) => client.get(key),
            Self::Binary(client) => client.get(key),
        }
    }

    /// `set`.
    ///
    /// # Errors
    ///
    /// See [`Self::get`].
    pub fn set(&mut self, key: &str, flags: u32, exptime: i32, value: &[u8]) -> Result<()> {
        match self {
            Self::Text(client) => client.set(key, flags, exptime, value),
            Self::Binary(client) => client.set(key, flags, exptime, value),
        }
    }
}

impl From<io::Error> for ClientError {
    fn from(error: io::Error) -> Self {
        if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) {
            Self::Timeout
        } else {
            Self::Closed(error.to_string())
        }
    }
}

/// As [`connect_to`], to a port of this machine.
///
/// # Errors
///
/// [`ClientError::Connect`].
pub fn connect(port: u16, patience: Duration) -> Result<TcpStream> {
    connect_to((Ipv4Addr::LOCALHOST, port).into(), patience)
}

/// Opens the connection of any client, with `patience` as the timeout of each step.
///
/// # Errors
///
/// [`ClientError::Connect`].
pub fn connect_to(address: SocketAddr, patience: Duration) -> Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, patience).map_err(ClientError::Connect)?;
    let set = stream
        .set_nodelay(true)
        .and_then(|()| stream.set_read_timeout(Some(patience)))
        .and_then(|()| stream.set_write_timeout(Some(patience)));
    set.map_err(ClientError::Connect)?;
    Ok(stream)
}

/// The default timeout for a reply. A server must reply, at least with an error, within its
/// operation budget (two seconds by default), so a timeout is a violation too.
const PATIENCE: Duration = Duration::from_secs(5);
