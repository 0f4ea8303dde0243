//! The surroundings of a node: network, wall clock, files, threads for long work.
//!
//! [`World::real`] is the machine. A simulation has one of its own for each node, all of them on
//! one thread; monotonic time is tokio's in both, which a simulation stops and advances.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::BoxFuture;
use rustix::io::{Errno, fcntl_dupfd_cloexec};
use rustix::time::{ClockId, clock_gettime};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;

use crate::env::names::Names;
pub use crate::env::offload::{Effort, Offload};

/// Everything outside of the process that a node needs. Clones share the same resources.
#[derive(Clone)]
pub struct World {
    /// Connections to peers.
    pub net: Arc<dyn Net>,
    /// The wall clock.
    pub wall: WallClock,
    /// The clock of the read lease.
    pub uptime: Uptime,
    /// The file system that holds data directories.
    pub files: Arc<dyn Files>,
    /// Runs long work.
    pub offload: Offload,
}

/// Milliseconds since 1970, as a wall clock shows them: it may jump, in both directions.
pub type WallClock = Arc<dyn Fn() -> u64 + Send + Sync>;

/// A monotonic clock that, unlike tokio's, goes on while the machine is suspended.
pub type Uptime = Arc<dyn Fn() -> Duration + Send + Sync>;

/// Makes connections to peers.
pub trait Net: Send + Sync {
    /// Connects to `host:port`. The caller limits the time.
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Wire>>;

    /// The bytes that this process has sent to peers and agents so far.
    fn sent(&self) -> u64;

    /// Whether this process has enough file descriptors left for the connections of a failover.
    fn has_descriptors(&self) -> bool {
        true
    }

    /// Whether time is simulated, so that no timer of the kernel may be used.
    fn is_simulated(&self) -> bool {
        false
    }

    /// Resolves `host:port` to one address per machine. Returns `address` itself if there is
    /// nothing to resolve.
    fn resolve(&self, address: &str) -> BoxFuture<'static, Vec<String>> {
        let address = address.to_owned();
        Box::pin(async move { vec![address] })
    }

    /// As [`Names::confirm`]. An IP address needs no confirmation.
    fn confirm(&self, _address: &str) -> BoxFuture<'static, bool> {
        Box::pin(async { true })
    }

    /// As [`Names::is_stale`].
    fn is_stale(&self, _address: &str) -> bool {
        false
    }
}

/// Accepts connections of peers at one address.
pub trait Listen: Send + Sync {
    /// Accepts the next connection, and returns it with the remote address. Cancel safe.
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Wire, SocketAddr)>>;
}

/// The listener for connections of peers.
pub enum Listener {
    /// Sockets, bound by the caller: one for each address of the node.
    Tcp(Vec<std::net::TcpListener>),
    /// A listener of another kind, such as a simulation's.
    Other(Box<dyn Listen>),
}

/// The transport of a connection.
pub enum Wire {
    /// A socket.
    Tcp(TcpStream),
    /// A connection of another kind, such as a simulation's.
    Other(Box<dyn Duplex>),
}

/// A stream of bytes in both directions.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Duplex for T {}

/// Directories, each a [`wal::Disk`].
pub trait Files: Send + Sync {
    /// Locks a directory for this process, and creates the directory if it is missing.
    ///
    /// # Errors
    ///
    /// [`wal::Error::InUse`] if another process holds the lock, or the I/O error.
    fn open(&self, path: &Path) -> Result<Arc<dyn wal::Disk>, wal::Error>;

    /// Whether `path` is a directory.
    fn is_dir(&self, path: &Path) -> bool;

    /// The names in a directory.
    ///
    /// # Errors
    ///
    /// The I/O error.
    fn names(&self, path: &Path) -> io::Result<Vec<String>>;

    /// Removes a directory recursively. A missing directory is not an error.
    ///
    /// # Errors
    ///
    /// The I/O error.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// A text that changes whenever the operating system is started.
    ///
    /// # Errors
    ///
    /// The I/O error.
    fn boot_id(&self) -> io::Result<String>;

    /// The threads that write and sync the log.
    fn log_work(&self) -> wal::Work;
}

impl World {
    /// The machine that this program runs on.
    pub fn real() -> Self {
        Self {
            net: Arc::new(RealNet),
            wall: system_wall(),
            uptime: Arc::new(|| clock_gettime(ClockId::Boottime).try_into().unwrap_or_default()),
            files: Arc::new(RealFiles),
            offload: Offload::Threads,
        }
    }
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World").field("offload", &self.offload).finish_non_exhaustive()
    }
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(listener) => listener.fmt(f),
            Self::Other(_) => f.write_str("a listener"),
        }
    }
}

impl Wire {
    /// Returns whether the first byte received is `byte`. The byte is consumed only if it matches.
    pub(crate) async fn begins_with(self, byte: u8) -> io::Result<(bool, Self)> {
        let mut first = [0];
        match self {
            Self::Tcp(mut stream) => {
                if stream.peek(&mut first).await? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                let begins = first == [byte];
                if begins {
                    stream.read_exact(&mut first).await?;
                }
                Ok((begins, Self::Tcp(stream)))
            }
            Self::Other(mut stream) => {
                stream.read_exact(&mut first).await?;
                if first == [byte] {
                    return Ok((true, Self::Other(stream)));
                }
                let (rest, replies) = tokio::io::split(stream);
                let whole = io::Cursor::new(first).chain(rest);
                Ok((false, Self::Other(Box::new(tokio::io::join(whole, replies)))))
            }
        }
    }

    /// Registers the connection with the runtime of `handle`.
    pub(crate) fn move_to(&mut self, handle: &Handle) -> io::Result<()> {
        *self = match std::mem::replace(self, Self::Other(Box::new(tokio::io::empty()))) {
            Self::Tcp(stream) => {
                let stream = stream.into_std()?;
                let _runtime = handle.enter();
                Self::Tcp(TcpStream::from_std(stream)?)
            }
            Self::Other(stream) => Self::Other(stream),
        };
        Ok(())
    }
}

/// The wall clock of this machine.
pub fn system_wall() -> WallClock {
    Arc::new(|| {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    })
}

/// Disables Nagle's algorithm, and sets a timeout that ends the connection when the other machine
/// has gone.
pub(crate) fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    Ok(rustix::net::sockopt::set_tcp_user_timeout(stream, UNANSWERED_MS)?)
}

struct RealNet;

/// Connects to a numeric address.
async fn open(address: String) -> io::Result<Wire> {
    let stream = TcpStream::connect(address).await?;
    prepare(&stream)?;
    Ok(Wire::Tcp(stream))
}

/// The bytes that all sockets of [`Wire`] have taken.
static SENT: AtomicU64 = AtomicU64::new(0);

fn count_sent(len: usize) -> usize {
    SENT.fetch_add(len as u64, Ordering::Relaxed);
    len
}

impl Net for RealNet {
    fn has_descriptors(&self) -> bool {
        // Each copy takes the next free number and replaces the last one. Holding all of them would
        // take the node's last descriptors away from it.
        let last = UnixDatagram::unbound().map(OwnedFd::from).and_then(|first| {
            (1..SPARE_DESCRIPTORS)
                .try_fold(first, |last, _| Ok(fcntl_dupfd_cloexec(&last, last.as_raw_fd())?))
        });
        let errno = last.err().as_ref().and_then(Errno::from_io_error);
        !matches!(errno, Some(Errno::NFILE | Errno::MFILE))
    }

    fn sent(&self) -> u64 {
        SENT.load(Ordering::Relaxed)
    }

    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Wire>> {
        let address = address.to_owned();
        Box::pin(async move {
            if address.parse::<SocketAddr>().is_ok() {
                return open(address).await;
            }
            let stream = Names::of_system().connect(&address, open).await?;
            Ok(Wire::Other(Box::new(stream)))
        })
    }

    fn confirm(&self, address: &str) -> BoxFuture<'static, bool> {
        let address = address.to_owned();
        Box::pin(async move {
            address.parse::<SocketAddr>().is_ok() || Names::of_system().confirm(&address).await
        })
    }

    fn is_stale(&self, address: &str) -> bool {
        Names::of_system().is_stale(address)
    }

    /// Counts the addresses of one family only, because a single machine may have both an IPv4 and
    /// an IPv6 address.
    fn resolve(&self, address: &str) -> BoxFuture<'static, Vec<String>> {
        let address = address.to_owned();
        Box::pin(async move {
            let found = Names::of_system().resolve(&address).await.unwrap_or_default();
            let found: Vec<SocketAddr> = found.iter().filter_map(|it| it.parse().ok()).collect();
            let of_one_family = |other: &&SocketAddr| {
                found.first().is_some_and(|first| first.is_ipv4() == other.is_ipv4())
            };
            let machines: BTreeSet<_> = found.iter().filter(of_one_family).collect();
            match machines.len() {
                0 | 1 => vec![address],
                _ => machines.into_iter().map(ToString::to_string).collect(),
            }
        })
    }
}

struct RealFiles;

impl Files for RealFiles {
    fn open(&self, path: &Path) -> Result<Arc<dyn wal::Disk>, wal::Error> {
        Ok(Arc::new(wal::OsDisk::open(path)?))
    }

    fn is_dir(&self, path: &Path) -> bool {
        path.is_dir()
    }

    fn names(&self, path: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(path)? {
            // raftcached creates no file whose name is not UTF-8.
            names.extend(entry?.file_name().into_string().ok());
        }
        Ok(names)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        match std::fs::remove_dir_all(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| wal::sync_parent(path)),
        }
    }

    fn boot_id(&self) -> io::Result<String> {
        Ok(std::fs::read_to_string(BOOT_ID)?.trim().to_owned())
    }

    fn log_work(&self) -> wal::Work {
        wal::Work::Threads
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Tcp(stream) => Pin::new(stream).poll_read(context, buffer),
            Self::Other(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match &mut *self {
            Self::Tcp(stream) => Pin::new(stream).poll_write(context, bytes).map_ok(count_sent),
            Self::Other(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &mut *self {
            Self::Tcp(stream) => {
                Pin::new(stream).poll_write_vectored(context, slices).map_ok(count_sent)
            }
            Self::Other(stream) => Pin::new(stream).poll_write_vectored(context, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Tcp(stream) => stream.is_write_vectored(),
            Self::Other(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Tcp(stream) => Pin::new(stream).poll_flush(context),
            Self::Other(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Tcp(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Other(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}

/// `TCP_USER_TIMEOUT`: milliseconds for which sent bytes may stay unacknowledged. The system's
/// default is a quarter of an hour.
const UNANSWERED_MS: u32 = 10_000;

/// A failover among five voters takes about seven. The rest is for larger clusters, name lookups
/// and files.
const SPARE_DESCRIPTORS: usize = 32;

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
