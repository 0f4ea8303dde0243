//! The Redis protocol, in versions 2 and 3.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use super::{ClientError, PATIENCE, Result, connect};

/// A client of the Redis protocol.
#[derive(Debug)]
pub struct RespClient {
    stream: BufReader<TcpStream>,
}

/// One reply, with enough of its form to tell the versions of the protocol apart.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum RespValue {
    /// An array, or the keys and values of a map.
    Array(Vec<Self>),
    /// A bulk string or a verbatim string.
    Bulk(Vec<u8>),
    /// An error, without its minus sign.
    Error(String),
    /// An integer.
    Integer(i64),
    /// The null of RESP2.
    Nil,
    /// The null of RESP3.
    Null,
    /// A simple string, such as `OK`.
    Status(String),
}

impl From<TcpStream> for RespClient {
    fn from(stream: TcpStream) -> Self {
        Self { stream: BufReader::new(stream) }
    }
}

impl RespClient {
    /// Connects to a port of this machine.
    ///
    /// # Errors
    ///
    /// [`ClientError::Connect`].
    pub fn connect(port: u16) -> Result<Self> {
        Self::connect_within(port, PATIENCE)
    }

    /// As [`Self::connect`], with `patience` as the timeout for connecting and for each reply.
    ///
    /// # Errors
    ///
    /// [`ClientError::Connect`].
    pub fn connect_within(port: u16, patience: Duration) -> Result<Self> {
        connect(port, patience).map(Self::from)
    }

    /// The bytes of a command.
    pub fn encode(words: &[impl AsRef<[u8]>]) -> Vec<u8> {
        let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
        for word in words.iter().map(AsRef::as_ref) {
            bytes.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
        }
        bytes
    }

    /// Sends the words of `line` as one command, and returns the reply.
    ///
    /// # Errors
    ///
    /// [`ClientError::Refused`] for an error reply, and see [`Self::reply`].
    pub fn ask(&mut self, line: &str) -> Result<RespValue> {
        self.send(&Self::encode(&line.split(' ').collect::<Vec<_>>()))?;
        let reply = self.reply()?;
        if let RespValue::Error(text) = reply { Err(ClientError::Refused(text)) } else { Ok(reply) }
    }

    /// Sends bytes as they are.
    ///
    /// # Errors
    ///
    /// When the connection is closed, or the server does not read.
    pub fn send(&self, bytes: &[u8]) -> Result<()> {
        Ok(self.stream.get_ref().write_all(bytes)?)
    }

    /// Reads the next reply.
    ///
    /// # Errors
    ///
    /// When the connection is closed, no reply arrives in time, or the bytes are no reply.
    pub fn reply(&mut self) -> Result<RespValue> {
        let mut line = String::new();
        if self.stream.read_line(&mut line)? == 0 {
            return Err(ClientError::Closed("end of stream".to_owned()));
        }
        let unexpected = || ClientError::Unexpected(line.clone());
        let parts = line.strip_suffix("\r\n").and_then(|line| line.split_at_checked(1));
        let (kind, rest) = parts.ok_or_else(unexpected)?;
        Ok(match (kind, rest, rest.parse::<usize>()) {
            ("+", ..) => RespValue::Status(rest.to_owned()),
            ("-", ..) => RespValue::Error(rest.to_owned()),
            (":", ..) => RespValue::Integer(rest.parse().map_err(|_| unexpected())?),
            ("$", "-1", _) => RespValue::Nil,
            ("_", "", _) => RespValue::Null,
            ("$" | "=", _, Ok(len)) => {
                let mut bytes = vec![0; len + 2];
                self.stream.read_exact(&mut bytes)?;
                RespValue::Bulk(bytes.strip_suffix(b"\r\n").ok_or_else(unexpected)?.to_vec())
            }
            ("*" | "%", _, Ok(count)) => {
                let count = if kind == "%" { 2 * count } else { count };
                RespValue::Array((0..count).map(|_| self.reply()).collect::<Result<_>>()?)
            }
            _ => return Err(unexpected()),
        })
    }
}
