//! A client's connection to a memcached, a Redis, a node or an agent, for everything that copies items:
//! `import`, `backup`, `restore` and `--move-from`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use engine::Database;
use protocol::client::Dialect;
use replication::names::Names;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::{TcpStream, UnixStream};
use tokio::runtime::Runtime;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::diagnosis::{NEEDS_PASSWORD, explain, refuse_binary_only};
use crate::old_server::{OldItem, Request};
use crate::redis::{Redis, RedisReply};

/// A user of a server.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// The name; `default` for a Redis that has only a password.
    pub user: String,
    /// The password.
    pub password: String,
}

/// Omits the password.
impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}

/// The way to a server.
#[derive(Debug, Clone)]
pub enum Route {
    /// A client port.
    Client {
        /// `HOST:PORT`, with an IPv6 address in brackets.
        address: String,
        /// The login with which the connection begins.
        login: Option<Login>,
        /// The TLS configuration, or `None` for plaintext.
        tls: Option<Arc<ClientConfig>>,
    },
    /// The name of a [`frontend::OperatorSocket`].
    Operator(String),
}

/// An open connection, on which the client has logged in. No method has a timeout.
pub(crate) struct Connection {
    stream: BufReader<Box<dyn Duplex>>,
    pub(crate) dialect: Dialect,
    /// Set for a Redis, whose `dialect` is `Full` because it can name every key.
    pub(crate) redis: Option<Redis>,
}

pub(crate) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

impl Connection {
    /// Finds out by the first reply what kind of server this is.
    pub(crate) async fn open(route: &Route) -> io::Result<Self> {
        let login = if let Route::Client { login, .. } = route { login.as_ref() } else { None };
        let mut connection = Self::connect(route).await?;
        // A Redis would execute the lines of a login, so it is asked something harmless first.
        let mut reply = connection.ask(Dialect::PROBE).await?;
        if reply.starts_with(b"-DENIED") {
            return Err(wrong_kind("the Redis is in protected mode, and serves only its own host"));
        }
        if reply.starts_with(b"-") {
            connection.dialect = Dialect::Full;
            return connection.greet_redis(login).await.map(|()| connection);
        }
        let is_error = reply.split(|it| *it == b' ').any(|it| it.ends_with(b"ERROR"));
        if Dialect::of(&reply).is_err() && !is_error {
            return Err(wrong_kind("the server is neither a memcached nor a Redis"));
        }
        // A server that needs no login would store the password as an item.
        if reply.starts_with(b"CLIENT_ERROR unauthenticated") {
            let Some(Login { user, password }) = login else {
                return Err(wrong_kind(NEEDS_PASSWORD));
            };
            let said = format!("{user} {password}");
            let request = format!("set login 0 0 {}\r\n{said}\r\n", said.len());
            connection = Self::connect(route).await?;
            if connection.ask(request.as_bytes()).await? != b"STORED" {
                return Err(wrong_kind("the server refuses the password"));
            }
            reply = connection.ask(Dialect::PROBE).await?;
        }
        // A proxy may answer an unknown command with any error.
        if Dialect::of(&reply) == Ok(Dialect::Meta) {
            connection.dialect = if connection.ask(Dialect::FULL_PROBE).await? == b"MN" {
                Dialect::Full
            } else if connection.ask(Dialect::BASE64_PROBE).await?.starts_with(b"CLIENT_ERROR") {
                Dialect::EarlyMeta
            } else {
                Dialect::Meta
            };
        }
        Ok(connection)
    }

    async fn connect(route: &Route) -> io::Result<Self> {
        connect(route).await.map(Self::over)
    }

    pub(crate) fn over(stream: Box<dyn Duplex>) -> Self {
        let stream = BufReader::with_capacity(BUFFER_LEN, stream);
        Self { stream, dialect: Dialect::Classic, redis: None }
    }

    pub(crate) async fn ask(&mut self, request: &[u8]) -> io::Result<Vec<u8>> {
        self.send(request).await?;
        self.line().await
    }

    pub(crate) async fn send(&mut self, requests: &[u8]) -> io::Result<()> {
        self.stream.write_all(requests).await?;
        self.stream.flush().await
    }

    /// The next line, without its end.
    pub(crate) async fn line(&mut self) -> io::Result<Vec<u8>> {
        let mut line = Vec::new();
        (&mut self.stream).take(Dialect::LINE_LEN_MAX).read_until(b'\n', &mut line).await?;
        if line.pop() != Some(b'\n') {
            return Err(io::Error::other("the server closed the connection"));
        }
        line.pop_if(|byte| *byte == b'\r');
        Ok(line)
    }

    /// Reads a value of `len` bytes and its end. Drops the value unless it `is_kept`.
    pub(crate) async fn value(&mut self, len: u64, is_kept: bool) -> io::Result<Option<Vec<u8>>> {
        // Allocate as bytes arrive, because the announced length may be wrong.
        let (mut value, mut bytes) = (Vec::new(), (&mut self.stream).take(len));
        if is_kept {
            bytes.read_to_end(&mut value).await?;
        } else {
            tokio::io::copy(&mut bytes, &mut tokio::io::sink()).await?;
        }
        let mut end = self.dialect.value_end().to_vec();
        self.stream.read_exact(&mut end).await?;
        if end != self.dialect.value_end() {
            return Err(io::Error::other("a value has another length than announced"));
        }
        Ok(is_kept.then_some(value))
    }
}

/// The error for a server that will not do, however often it is asked.
pub(crate) fn wrong_kind(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, why.into())
}

pub(crate) async fn connect(route: &Route) -> io::Result<Box<dyn Duplex>> {
    let (address, tls) = match route {
        Route::Client { address, tls, .. } => (address, tls),
        Route::Operator(name) => {
            return Ok(Box::new(UnixStream::connect(format!("\0{name}")).await?));
        }
    };
    let open = |address: String| async move {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true).map(|()| stream)
    };
    let stream = Names::of_system().connect(address, open).await?;
    let Some(tls) = tls else { return Ok(Box::new(stream)) };
    let host = address.rsplit_once(':').map_or("", |(host, _)| host);
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
    let name = name.map_err(io::Error::other)?;
    Ok(Box::new(TlsConnector::from(Arc::clone(tls)).connect(name, stream).await?))
}

/// The connection for commands without a runtime. Each method fails if the connection does, or if
/// the server takes too long; the connection is then of no further use.
pub struct BlockingConnection {
    connection: Connection,
    runtime: Runtime,
}

impl BlockingConnection {
    /// Connects, logs in, and finds out which commands the server knows. An error of the kind
    /// `Unsupported` has the cause, and names the options that begin with `option`.
    pub fn open(route: &Route, option: &str) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let opening = async {
            tokio::select! {
                opened = Connection::open(route) => opened,
                error = refuse_binary_only(route) => Err(error),
            }
        };
        let connection = wait(&runtime, OPEN_WITHIN, opening)
            .map_err(|error| runtime.block_on(explain(error, route, option, true)))?;
        Ok(Self { connection, runtime })
    }

    /// The number of databases, if the server is a Redis.
    pub fn redis_databases(&self) -> Option<u8> {
        self.connection.redis.map(|redis| redis.database_count)
    }

    /// Pipelines commands with short replies to a Redis, each in its database.
    pub fn redis_ask(
        &mut self,
        commands: &[(Database, Vec<&[u8]>)],
    ) -> io::Result<Vec<RedisReply>> {
        wait(&self.runtime, REPLY_WITHIN, self.connection.redis_ask(commands))
    }

    /// The next message of a Redis to a subscriber.
    pub fn redis_receive(&mut self) -> io::Result<RedisReply> {
        wait(&self.runtime, REPLY_WITHIN, self.connection.redis_receive(0))
    }

    /// The item that a Redis has under each key, or an error for a key that the user may not read.
    pub fn redis_read(&mut self, keys: &[&[u8]]) -> io::Result<Vec<io::Result<Option<OldItem>>>> {
        let mut requests = Vec::new();
        keys.iter().for_each(|key| self.connection.put(Request::Get, key, &mut requests));
        self.send(&requests)?;
        let items = keys.iter().map(|key| {
            let reply = self.connection.reply(Request::Get, key, u32::MAX.into());
            match wait(&self.runtime, REPLY_WITHIN, reply) {
                Err(error) if error.kind() != io::ErrorKind::PermissionDenied => Err(error),
                item => Ok(item),
            }
        });
        items.collect()
    }

    /// The commands that the server knows.
    pub fn dialect(&self) -> Dialect {
        self.connection.dialect
    }

    /// Sends requests without reading their replies.
    pub fn send(&mut self, requests: &[u8]) -> io::Result<()> {
        wait(&self.runtime, time_for(requests.len() as u64), self.connection.send(requests))
    }

    /// The next line, without its end.
    pub fn line(&mut self) -> io::Result<Vec<u8>> {
        wait(&self.runtime, REPLY_WITHIN, self.connection.line())
    }

    /// The value of `len` bytes that the last line has announced.
    pub fn value(&mut self, len: u64) -> io::Result<Vec<u8>> {
        let value = wait(&self.runtime, time_for(len), self.connection.value(len, true));
        value.map(Option::unwrap_or_default)
    }
}

fn wait<T>(
    runtime: &Runtime,
    limit: Duration,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let late = |_| io::Error::other(format!("no reply within {} s", limit.as_secs()));
    runtime.block_on(async { timeout(limit, work).await.map_err(late)? })
}

fn time_for(len: u64) -> Duration {
    REPLY_WITHIN + Duration::from_secs(len / BYTES_PER_SECOND_MIN)
}

const BUFFER_LEN: usize = 64 * 1024;
const OPEN_WITHIN: Duration = Duration::from_secs(15);
const REPLY_WITHIN: Duration = Duration::from_secs(30);
const BYTES_PER_SECOND_MIN: u64 = 16 * 1024;
