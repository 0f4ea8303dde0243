//! The binary protocol, as far as session managers use it.

use std::io::{Read, Write};
use std::net::TcpStream;

use super::{ClientError, Item, PATIENCE, Result, connect};

/// A client of the binary protocol.
#[derive(Debug)]
pub struct BinaryClient {
    stream: TcpStream,
    /// Sent with each request and asserted in its reply, as spymemcached does.
    opaque: u32,
}

/// A parsed reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BinaryReply {
    /// The status code; zero means success.
    pub status: u16,
    /// The version of the item; zero where there is none.
    pub cas_unique: u64,
    /// The extras, which hold the item's flags in a hit.
    pub extras: Vec<u8>,
    /// A value, a number, or the text of an error.
    pub value: Vec<u8>,
}

impl From<TcpStream> for BinaryClient {
    fn from(stream: TcpStream) -> Self {
        Self { stream, opaque: 0 }
    }
}

impl BinaryClient {
    /// Connects to a port of this machine.
    ///
    /// # Errors
    ///
    /// [`ClientError::Connect`].
    pub fn connect(port: u16) -> Result<Self> {
        connect(port, PATIENCE).map(Self::from)
    }

    /// GET (0x00); `None` is a miss.
    ///
    /// # Errors
    ///
    /// Any error but [`ClientError::Connect`].
    pub fn get(&mut self, key: &str) -> Result<Option<Item>> {
        let reply = self.exchange(0x00, &[], key, b"")?;
        match reply.status {
            OK => {
                let flags = reply.extras.as_slice().try_into().map(u32::from_be_bytes);
                let flags = flags.map_err(|_| ClientError::Unexpected("a hit, no flags".into()))?;
                Ok(Some(Item { flags, value: reply.value, cas_unique: reply.cas_unique }))
            }
            NOT_FOUND => Ok(None),
            _ => Err(reply.refused()),
        }
    }

    /// SET (0x01).
    ///
    /// # Errors
    ///
    /// See [`Self::get`].
    pub fn set(&mut self, key: &str, flags: u32, exptime: i32, value: &[u8]) -> Result<()> {
        let reply = self.exchange(0x01, &storage(flags, exptime), key, value)?;
        if reply.status == OK { Ok(()) } else { Err(reply.refused()) }
    }

    /// INCREMENT (0x05) without an initial value; `None` if the item does not exist.
    ///
    /// # Errors
    ///
    /// See [`Self::get`].
    pub fn incr(&mut self, key: &str, delta: u64) -> Result<Option<u64>> {
        let mut extras = delta.to_be_bytes().to_vec();
        extras.extend_from_slice(&[0; 8]);
        extras.extend_from_slice(&u32::MAX.to_be_bytes());
        let reply = self.exchange(0x05, &extras, key, b"")?;
        let value = reply.value.as_slice().try_into().map(u64::from_be_bytes);
        match (reply.status, value) {
            (OK, Ok(value)) => Ok(Some(value)),
            (NOT_FOUND, _) => Ok(None),
            _ => Err(reply.refused()),
        }
    }

    fn exchange(
        &mut self,
        opcode: u8,
        extras: &[u8],
        key: &str,
        value: &[u8],
    ) -> Result<BinaryReply> {
        self.ask(opcode, 0, extras, key, value)
    }

    /// Sends any request and returns the reply, whatever its status. A `cas_unique` of zero means
    /// that no version is compared.
    ///
    /// # Errors
    ///
    /// Any but [`ClientError::Connect`] and [`ClientError::Refused`].
    pub fn ask(
        &mut self,
        opcode: u8,
        cas_unique: u64,
        extras: &[u8],
        key: &str,
        value: &[u8],
    ) -> Result<BinaryReply> {
        self.opaque = self.opaque.wrapping_add(1);
        let too_long = |_| ClientError::Unexpected("a request too long for its header".into());
        let extras_len = u8::try_from(extras.len()).map_err(too_long)?;
        let key_len = u16::try_from(key.len()).map_err(too_long)?;
        let body_len = extras.len() + key.len() + value.len();
        let body_len = u32::try_from(body_len).map_err(too_long)?;

        let mut request = vec![0x80, opcode];
        request.extend_from_slice(&key_len.to_be_bytes());
        request.extend_from_slice(&[extras_len, 0, 0, 0]);
        request.extend_from_slice(&body_len.to_be_bytes());
        request.extend_from_slice(&self.opaque.to_be_bytes());
        request.extend_from_slice(&cas_unique.to_be_bytes());
        for part in [extras, key.as_bytes(), value] {
            request.extend_from_slice(part);
        }
        self.stream.write_all(&request)?;
        self.reply(opcode)
    }

    fn reply(&mut self, want: u8) -> Result<BinaryReply> {
        let mut header = [0; 24];
        self.stream.read_exact(&mut header)?;
        // Like memcached, a full server refuses a connection in text, before it knows the protocol.
        if TOO_MANY.as_bytes().starts_with(&header) {
            return Err(ClientError::Refused(TOO_MANY.to_owned()));
        }
        let [magic, opcode, k0, k1, extras_len, _, s0, s1, b0, b1, b2, b3, rest @ ..] = header;
        let [o0, o1, o2, o3, cas @ ..] = rest;
        let key_len = usize::from(u16::from_be_bytes([k0, k1]));
        let body_len = u32::from_be_bytes([b0, b1, b2, b3]) as usize;
        let opaque = u32::from_be_bytes([o0, o1, o2, o3]);
        let value_at = usize::from(extras_len) + key_len;
        if magic != 0x81 || opcode != want || opaque != self.opaque || body_len < value_at {
            return Err(ClientError::Unexpected(format!("header {header:02x?}")));
        }
        let mut extras = vec![0; body_len];
        self.stream.read_exact(&mut extras)?;
        let value = extras.split_off(value_at);
        extras.truncate(usize::from(extras_len));
        let status = u16::from_be_bytes([s0, s1]);
        Ok(BinaryReply { status, cas_unique: u64::from_be_bytes(cas), extras, value })
    }
}

impl BinaryReply {
    /// The reply as an error.
    pub fn refused(&self) -> ClientError {
        let text = String::from_utf8_lossy(&self.value);
        ClientError::Refused(format!("status {:#x} {text}", self.status))
    }
}

fn storage(flags: u32, exptime: i32) -> Vec<u8> {
    [flags.to_be_bytes(), exptime.to_be_bytes()].concat()
}

const OK: u16 = 0x00;
const NOT_FOUND: u16 = 0x01;
const TOO_MANY: &str = "ERROR Too many open connections";
