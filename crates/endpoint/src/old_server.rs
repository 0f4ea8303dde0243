//! A memcached that items are moved out of: reads and deletes them one by one.
//!
//! Source: `doc/protocol.txt` of memcached.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use engine::{Expiry, KEY_LEN_MAX};
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// One old server, with a pool of idle connections.
#[derive(Debug)]
pub(crate) struct OldServer {
    /// `HOST:PORT`.
    pub(crate) address: String,
    login: Option<Vec<u8>>,
    tls: Option<Arc<ClientConfig>>,
    idle: Mutex<Vec<Connection>>,
}

#[derive(Debug)]
struct Connection {
    stream: BufReader<Box<dyn Duplex>>,
    /// Whether the server has meta commands (1.6 or newer), which report an item's lifetime.
    has_meta: bool,
}

/// A connection, encrypted or not.
trait Duplex: AsyncRead + AsyncWrite + fmt::Debug + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + fmt::Debug + Send + Unpin> Duplex for T {}

#[derive(Debug, Clone, Copy)]
enum Request {
    Get,
    Delete,
}

#[derive(Debug)]
enum Reply {
    Found(OldItem),
    Deleted,
    Nothing,
}

/// An item as read from an old server.
#[derive(Debug)]
pub(crate) struct OldItem {
    pub(crate) flags: u32,
    pub(crate) expiry: Expiry,
    pub(crate) value: Vec<u8>,
}

impl OldServer {
    pub(crate) fn new(
        address: String,
        login: Option<Vec<u8>>,
        tls: Option<Arc<ClientConfig>>,
    ) -> Self {
        Self { address, login, tls, idle: Mutex::default() }
    }

    pub(crate) async fn get(&self, key: &[u8]) -> io::Result<Option<OldItem>> {
        match self.ask(Request::Get, key).await? {
            (Reply::Found(item), _) => Ok(Some(item)),
            _ => Ok(None),
        }
    }

    /// Deletes the item and returns whether it existed. A retry counts as `true`, because the first
    /// attempt may have deleted the item and lost its reply.
    pub(crate) async fn delete(&self, key: &[u8]) -> io::Result<bool> {
        let (reply, is_repeated) = self.ask(Request::Delete, key).await?;
        Ok(matches!(reply, Reply::Deleted) || is_repeated)
    }

    /// Sends the request on an idle or a new connection. Returns the reply, and whether the request
    /// was retried.
    async fn ask(&self, request: Request, key: &[u8]) -> io::Result<(Reply, bool)> {
        // The server may have closed an idle connection, so a failure is retried on a new one.
        let idle = self.idle.lock().pop();
        let is_repeated = idle.is_some();
        if let Some(mut connection) = idle
            && let Ok(Ok(reply)) = timeout(REPLY_WITHIN, connection.ask(request, key)).await
        {
            self.idle.lock().push(connection);
            return Ok((reply, false));
        }
        let reply = async {
            let mut connection = self.connect().await?;
            let reply = connection.ask(request, key).await?;
            self.idle.lock().push(connection);
            Ok((reply, is_repeated))
        };
        timeout(REPLY_WITHIN, reply).await?
    }

    async fn connect(&self) -> io::Result<Connection> {
        let stream = TcpStream::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        let stream: Box<dyn Duplex> = match &self.tls {
            Some(tls) => {
                let host = self.address.rsplit_once(':').map_or("", |(host, _)| host);
                let host = host.trim_matches(['[', ']']).to_owned();
                let name = ServerName::try_from(host).map_err(io::Error::other)?;
                Box::new(TlsConnector::from(Arc::clone(tls)).connect(name, stream).await?)
            }
            None => Box::new(stream),
        };
        let mut connection = Connection { stream: BufReader::new(stream), has_meta: false };
        if let Some(login) = &self.login {
            let reply = connection.reply(login).await?;
            if reply != b"STORED" {
                return Err(io::Error::other("the server refuses the password"));
            }
        }
        connection.has_meta = connection.reply(b"mn\r\n").await? == b"MN";
        Ok(connection)
    }
}

impl Connection {
    async fn ask(&mut self, request: Request, key: &[u8]) -> io::Result<Reply> {
        let Some(key) = self.spell(key) else { return Ok(Reply::Nothing) };
        match request {
            Request::Get => self.get(&key).await,
            Request::Delete => {
                let command = if key.ends_with(BASE64_FLAG) { &b"md "[..] } else { b"delete " };
                match self.reply(&[command, &key, b"\r\n"].concat()).await?.as_slice() {
                    b"DELETED" | b"HD" => Ok(Reply::Deleted),
                    b"NOT_FOUND" | b"NF" => Ok(Reply::Nothing),
                    line if is_base64_refused(&key, line) => Ok(Reply::Nothing),
                    line => Err(unexpected(line)),
                }
            }
        }
    }

    /// The words that name `key` in a request; `None` if only the binary protocol can name the key.
    fn spell(&self, key: &[u8]) -> Option<Vec<u8>> {
        if key.iter().all(|byte| b' ' < *byte && *byte != 0x7f) {
            return Some(key.to_vec());
        }
        let encoded = STANDARD.encode(key);
        (self.has_meta && encoded.len() <= KEY_LEN_MAX)
            .then(|| [encoded.as_bytes(), BASE64_FLAG].concat())
    }

    async fn get(&mut self, key: &[u8]) -> io::Result<Reply> {
        let request = if self.has_meta {
            [b"mg ", key, b" v f t\r\n"].concat()
        } else {
            [b"get ", key, b"\r\n"].concat()
        };
        let line = self.reply(&request).await?;
        if line == b"EN" || line == b"END" || is_base64_refused(key, &line) {
            return Ok(Reply::Nothing);
        }
        let found = if self.has_meta { meta_header(&line) } else { header(&line) };
        let (flags, expiry, len) = found.ok_or_else(|| unexpected(&line))?;
        let mut value = vec![0; len];
        self.stream.read_exact(&mut value).await?;
        let end = if self.has_meta { &b"\r\n"[..] } else { b"\r\nEND\r\n" };
        let mut ended = vec![0; end.len()];
        self.stream.read_exact(&mut ended).await?;
        if ended != end {
            return Err(unexpected(&ended));
        }
        Ok(Reply::Found(OldItem { flags, expiry, value }))
    }

    /// Sends a request, and reads a line.
    async fn reply(&mut self, request: &[u8]) -> io::Result<Vec<u8>> {
        self.stream.write_all(request).await?;
        let mut line = Vec::new();
        (&mut self.stream).take(LINE_LEN_MAX).read_until(b'\n', &mut line).await?;
        match line.strip_suffix(b"\r\n") {
            Some(line) => Ok(line.to_vec()),
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

/// Early versions of memcached 1.6 have meta commands without base64.
fn is_base64_refused(key: &[u8], reply: &[u8]) -> bool {
    key.ends_with(BASE64_FLAG) && reply.starts_with(b"CLIENT_ERROR")
}

fn unexpected(line: &[u8]) -> io::Error {
    io::Error::other(format!("unexpected reply {:?}", line.escape_ascii().to_string()))
}

/// Flags, lifetime and length of `VA LENGTH fFLAGS tSECONDS`.
fn meta_header(line: &[u8]) -> Option<(u32, Expiry, usize)> {
    let words: Vec<_> = std::str::from_utf8(line).ok()?.split(' ').collect();
    let ["VA", len, flags, ttl, ..] = words[..] else { return None };
    let expiry = match ttl.strip_prefix('t')?.parse().ok()? {
        -1 => Expiry::Never,
        seconds => Expiry::AfterMillis(u64::try_from(seconds).ok()?.max(1).saturating_mul(1000)),
    };
    Some((flags.strip_prefix('f')?.parse().ok()?, expiry, checked(len)?))
}

/// Flags, lifetime and length of `VALUE KEY FLAGS LENGTH`. The line has no lifetime, so
/// `UNKNOWN_LIFETIME_MS` is used.
fn header(line: &[u8]) -> Option<(u32, Expiry, usize)> {
    let mut words = line.rsplitn(3, |byte| *byte == b' ');
    let mut word = || std::str::from_utf8(words.next()?).ok();
    let (len, flags) = (checked(word()?)?, word()?.parse().ok()?);
    words.next()?.starts_with(b"VALUE ").then_some((
        flags,
        Expiry::AfterMillis(UNKNOWN_LIFETIME_MS),
        len,
    ))
}

fn checked(len: &str) -> Option<usize> {
    len.parse().ok().filter(|len| *len <= VALUE_LEN_MAX)
}

/// The lifetime of an item whose server reports none: a day. Session stores renew the lifetime at
/// the next page view.
const UNKNOWN_LIFETIME_MS: u64 = 24 * 60 * 60 * 1000;
/// memcached's own limit for `-I`.
const VALUE_LEN_MAX: usize = 1 << 30;
const BASE64_FLAG: &[u8] = b" b";
const LINE_LEN_MAX: u64 = 2048;
/// The timeout of one attempt, shorter than a client waits for the cluster.
const REPLY_WITHIN: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_of_both_protocols() {
        let minute = Expiry::AfterMillis(60_000);
        assert_eq!(meta_header(b"VA 5 f7 t60"), Some((7, minute, 5)));
        assert_eq!(meta_header(b"VA 5 f7 t60 W"), Some((7, minute, 5)));
        assert_eq!(meta_header(b"VA 5 f7 t-1"), Some((7, Expiry::Never, 5)));
        let day = Expiry::AfterMillis(UNKNOWN_LIFETIME_MS);
        assert_eq!(header(b"VALUE k 7 5"), Some((7, day, 5)));
        for line in ["VA 5", "VA x f7 t60", "VA 99999999999 f7 t60", "SERVER_ERROR out of memory"] {
            assert_eq!(meta_header(line.as_bytes()), None, "{line}");
        }
        for line in ["VALUE k 7", "VALUE k 7 -5", "ERROR", "END OF WORLD 1"] {
            assert_eq!(header(line.as_bytes()), None, "{line}");
        }
    }

    /// Method: a server that knows no meta commands, as those of version 1.5, and closes
    /// connections.
    #[tokio::test]
    async fn a_server_of_version_1_5() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let serving = tokio::spawn(async move {
            for _ in 0..2 {
                let mut stream = BufReader::new(listener.accept().await.unwrap().0);
                for (asked, reply) in [
                    ("mn\r\n", "ERROR\r\n"),
                    ("get k\r\n", "VALUE k 7 5\r\nvalue\r\nEND\r\n"),
                    ("get none\r\n", "END\r\n"),
                ] {
                    let mut line = String::new();
                    stream.read_line(&mut line).await.unwrap();
                    assert_eq!(line, asked);
                    stream.write_all(reply.as_bytes()).await.unwrap();
                }
            }
        });
        let server = OldServer::new(address, None, None);
        for _ in 0..2 {
            let item = server.get(b"k").await.unwrap().unwrap();
            assert_eq!((item.flags, &item.value[..]), (7, &b"value"[..]));
            assert!(server.get(b"none").await.unwrap().is_none());
        }
        serving.await.unwrap();
        assert!(server.get(b"a key").await.unwrap().is_none(), "no item can have it");
        assert!(server.get(b"k").await.is_err(), "the server has ended");
    }
}
