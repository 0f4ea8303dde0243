//! Addresses that clients connect to.

use std::io;
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use socket2::{Domain, Protocol, SockAddr, SockRef, Socket, Type};

/// One address, reserved at start and opened when the node is ready.
///
/// ```text
///   bind ──▶ reserved ──listen──▶ open ──suspend──▶ reserved
///            (connections are refused)
/// ```
///
/// While a node cannot answer, the kernel refuses connections to it, so that clients fail over at
/// once.
#[derive(Debug)]
pub struct Listener {
    socket: Socket,
    address: Address,
    /// Whether clients speak TLS.
    tls: bool,
    /// Whether clients speak the Redis protocol.
    redis: bool,
    /// Whether the file of a Unix socket stays when the listener is dropped.
    keeps_file: bool,
}

/// The address of a [`Listener`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Address {
    /// A TCP port.
    Tcp(SocketAddr),
    /// A UDP port.
    Udp(SocketAddr),
    /// A Unix domain socket's file.
    Unix(PathBuf),
}

impl std::fmt::Display for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Tcp(address) | Self::Udp(address) => write!(f, "{address}"),
            Self::Unix(path) => write!(f, "{}", path.display()),
        }
    }
}

/// The way for an operator's tools into a running endpoint.
#[derive(Debug, Clone)]
pub struct OperatorSocket {
    /// The name of an abstract Unix socket. It is random, so that no other process can take it first.
    pub name: String,
    /// The TCP addresses for memcached clients, by which a tool recognizes the endpoint.
    pub clients: Vec<SocketAddr>,
}

/// Why an address cannot be listened on.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// Another process listens on the address.
    #[error("cannot listen on {address}: the address is in use by another process")]
    AddressInUse {
        /// The address asked for.
        address: Address,
    },
    /// The system refuses the address.
    #[error("cannot listen on {address}")]
    Refused {
        /// The address asked for.
        address: Address,
        /// The system's reason.
        source: io::Error,
    },
}

impl Listener {
    /// Takes a non-blocking socket that is bound to `address`, and may be open already. The file
    /// of a Unix socket is not removed, because another process may still serve there.
    pub fn of(socket: Socket, address: Address) -> Self {
        Self { socket, address, tls: false, redis: false, keeps_file: true }
    }

    /// A second handle of the socket, with which another process can go on. The caller removes the
    /// file of a Unix socket if none does.
    ///
    /// # Errors
    ///
    /// If the process has no file descriptor left.
    pub fn share(&mut self) -> io::Result<OwnedFd> {
        self.keeps_file = true;
        Ok(self.socket.try_clone()?.into())
    }

    /// Reserves a TCP address; port 0 takes a free port. Clients cannot connect yet.
    ///
    /// Linux lets two processes reserve the same address as long as none of them is open, so a
    /// second one may fail only in [`Listener::listen`].
    ///
    /// # Errors
    ///
    /// [`ListenError`], which names the address.
    pub fn bind(address: SocketAddr) -> Result<Self, ListenError> {
        let mut socket =
            bind_tcp(address).map_err(|error| error_at(error, Address::Tcp(address)))?;
        let bound = local_address(&socket).unwrap_or(address);
        if address.port() == 0 {
            // Bind again by number, because `suspend` would release a port that the kernel chose.
            drop(socket);
            socket = bind_tcp(bound).map_err(|error| error_at(error, Address::Tcp(bound)))?;
        }
        Ok(Self::of(socket, Address::Tcp(bound)))
    }

    /// Binds a UDP address (`-U`); port 0 takes a free port. Datagrams wait in the kernel until the
    /// node is ready.
    ///
    /// # Errors
    ///
    /// [`ListenError`], which names the address.
    pub fn bind_udp(address: SocketAddr) -> Result<Self, ListenError> {
        let bind = || {
            let socket =
                Socket::new(Domain::for_address(address), Type::DGRAM, Some(Protocol::UDP))?;
            if address.ip().is_ipv6() {
                socket.set_only_v6(true)?;
            }
            // A large buffer lets a reply of many datagrams leave at once. The kernel may clamp the
            // size.
            let _ = socket.set_send_buffer_size(UDP_SEND_BUFFER_LEN);
            socket.set_nonblocking(true)?;
            socket.bind(&address.into())?;
            Ok(socket)
        };
        let socket = bind().map_err(|error| error_at(error, Address::Udp(address)))?;
        let bound = local_address(&socket).unwrap_or(address);
        Ok(Self::of(socket, Address::Udp(bound)))
    }

    /// Reserves a Unix domain socket at `path` with the access bits `mode` (`-a`), in the place of
    /// a socket that is already there, as memcached does.
    ///
    /// # Errors
    ///
    /// [`ListenError`], which names the path.
    pub fn bind_unix(path: &Path, mode: u32) -> Result<Self, ListenError> {
        let address = Address::Unix(path.to_owned());
        let bind = || {
            if std::fs::symlink_metadata(path).is_ok_and(|meta| meta.file_type().is_socket()) {
                std::fs::remove_file(path)?;
            }
            let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
            socket.bind(&SockAddr::unix(path)?)?;
            // Set the mode before `listen`, so that no client can connect with wider access.
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))?;
            socket.set_nonblocking(true)?;
            Ok(socket)
        };
        match bind() {
            Ok(socket) => Ok(Self { socket, address, tls: false, redis: false, keeps_file: false }),
            Err(error) => Err(error_at(error, address)),
        }
    }

    /// Requires TLS on this address, with [`crate::FrontendConfig::tls`].
    #[must_use]
    pub fn with_tls(mut self) -> Self {
        self.tls = true;
        self
    }

    /// Whether clients speak TLS here.
    pub fn is_tls(&self) -> bool {
        self.tls
    }

    /// Serves the Redis protocol on this address, in the place of memcached's.
    #[must_use]
    pub fn with_redis(mut self) -> Self {
        self.redis = true;
        self
    }

    /// Whether clients speak the Redis protocol here.
    pub fn is_redis(&self) -> bool {
        self.redis
    }

    /// Where clients connect, with the port that was really taken.
    pub fn address(&self) -> &Address {
        &self.address
    }

    /// Opens the address: the kernel queues up to `backlog` connections until they are accepted.
    ///
    /// # Errors
    ///
    /// [`ListenError`], which names the address.
    pub fn listen(&self, backlog: i32) -> Result<(), ListenError> {
        if let Address::Udp(_) = self.address {
            return Ok(());
        }
        self.socket.listen(backlog).map_err(|error| error_at(error, self.address.clone()))
    }

    pub(crate) fn fd(&self) -> RawFd {
        self.socket.as_raw_fd()
    }

    /// Whether a client may be waiting to be accepted. This asks the kernel, because a runtime that
    /// stood still has yet to learn of such clients.
    pub(crate) fn has_waiting_client(&self) -> bool {
        poll(&mut [PollFd::new(self.socket.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO) != Ok(0)
    }

    /// Whether [`Listener::suspend`] can work here.
    pub(crate) fn can_suspend(&self) -> bool {
        matches!(self.address, Address::Tcp(_))
    }

    /// Closes the address but keeps it reserved; returns whether this succeeded.
    ///
    /// Linux leaves a listening TCP socket that is shut down bound, and able to listen again.
    pub(crate) fn suspend(&self) -> bool {
        self.can_suspend() && self.socket.shutdown(Shutdown::Read).is_ok()
    }

    /// The socket of a UDP address; `None` for others.
    pub(crate) fn datagrams(&self) -> Result<Option<std::net::UdpSocket>, ListenError> {
        match self.address {
            Address::Udp(_) => match self.socket.try_clone() {
                Ok(socket) => Ok(Some(socket.into())),
                Err(error) => Err(error_at(error, self.address.clone())),
            },
            Address::Tcp(_) | Address::Unix(_) => Ok(None),
        }
    }

    /// Registers the open socket with tokio; fails for UDP, which has no connections. Drop the
    /// result before [`Listener::suspend`].
    pub(crate) fn incoming(&self) -> io::Result<Incoming> {
        let socket = self.socket.try_clone()?;
        match self.address {
            Address::Tcp(_) => tokio::net::TcpListener::from_std(socket.into()).map(Incoming::Tcp),
            Address::Udp(_) => Err(io::ErrorKind::Unsupported.into()),
            Address::Unix(_) => {
                tokio::net::UnixListener::from_std(socket.into()).map(Incoming::Unix)
            }
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let (Address::Unix(path), false) = (&self.address, self.keeps_file) {
            let _ = std::fs::remove_file(path);
        }
    }
}

/// An open [`Listener`], within a runtime.
#[derive(Debug)]
pub(crate) enum Incoming {
    Tcp(tokio::net::TcpListener),
    Unix(tokio::net::UnixListener),
}

impl Incoming {
    /// Accepts a connection and detaches it from this runtime, so that another thread can serve it.
    pub(crate) async fn accept(&self) -> io::Result<Accepted> {
        match self {
            Self::Tcp(listener) => {
                let (stream, client) = listener.accept().await?;
                // Fails only on a connection that is already gone, which the first read notices.
                let _ = stream.set_nodelay(true);
                Ok(Accepted::Tcp(stream.into_std()?, client))
            }
            Self::Unix(listener) => {
                let (stream, _) = listener.accept().await?;
                stream.into_std().map(Accepted::Unix)
            }
        }
    }
}

/// A connection on its way to the thread that will serve it.
#[derive(Debug)]
pub(crate) enum Accepted {
    Tcp(std::net::TcpStream, SocketAddr),
    Unix(std::os::unix::net::UnixStream),
}

impl Accepted {
    /// Enables TCP keepalive, so that a client whose host has vanished does not count against `-c`
    /// for ever. The periods are those of the system, as in memcached.
    pub(crate) fn keep_alive(&self) {
        if let Self::Tcp(stream, _) = self {
            // Fails only on a connection that is already gone, which the first read notices.
            let _ = SockRef::from(stream).set_keepalive(true);
        }
    }

    /// The descriptor and the client's address.
    pub(crate) fn endpoint(&self) -> (RawFd, Address) {
        match self {
            Self::Tcp(stream, client) => (stream.as_raw_fd(), Address::Tcp(*client)),
            // A client on a Unix socket has no name. memcached shows the family, and AF_UNIX is 1
            // everywhere.
            Self::Unix(stream) => (stream.as_raw_fd(), Address::Unix("<AF 1>".into())),
        }
    }
}

fn bind_tcp(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // Connections of a predecessor that was killed may linger for a minute.
    socket.set_reuse_address(true)?;
    if address.ip().is_ipv6() {
        // `0.0.0.0` and `::` can then both be listened on.
        socket.set_only_v6(true)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

fn local_address(socket: &Socket) -> Option<SocketAddr> {
    socket.local_addr().ok()?.as_socket()
}

fn error_at(error: io::Error, address: Address) -> ListenError {
    if error.kind() == io::ErrorKind::AddrInUse {
        ListenError::AddressInUse { address }
    } else {
        ListenError::Refused { address, source: error }
    }
}

/// Half of the longest reply.
const UDP_SEND_BUFFER_LEN: usize = 512 * 1024;

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpStream};

    use super::*;

    fn any() -> SocketAddr {
        (Ipv4Addr::LOCALHOST, 0).into()
    }

    fn tcp(listener: &Listener) -> SocketAddr {
        match listener.address() {
            Address::Tcp(address) => *address,
            Address::Udp(_) | Address::Unix(_) => panic!("not a TCP listener"),
        }
    }

    #[test]
    fn refuses_connections_until_it_listens_and_again_while_suspended() {
        let listener = Listener::bind(any()).unwrap();
        let address = tcp(&listener);
        let refused = |when: &str| {
            let error = TcpStream::connect(address).expect_err(when);
            assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused, "{when}");
        };
        refused("before listen");
        for _ in 0..3 {
            listener.listen(16).unwrap();
            TcpStream::connect(address).unwrap();
            assert!(listener.suspend());
            refused("while suspended");
        }
    }

    #[test]
    fn a_port_in_use_is_named() {
        let listener = Listener::bind(any()).unwrap();
        listener.listen(1).unwrap();
        let error = Listener::bind(tcp(&listener)).expect_err("in use");
        assert_eq!(
            error.to_string(),
            format!(
                "cannot listen on {}: the address is in use by another process",
                tcp(&listener)
            ),
        );
    }

    /// Two processes that start at the same moment: both may reserve, one may listen.
    #[test]
    fn the_second_of_two_reservations_fails_when_it_listens() {
        let first = Listener::bind(any()).unwrap();
        let Ok(second) = Listener::bind(tcp(&first)) else { return };
        first.listen(1).unwrap();
        let error = second.listen(1).expect_err("in use");
        assert!(matches!(error, ListenError::AddressInUse { .. }), "{error}");
    }

    #[test]
    fn a_unix_socket_takes_the_place_of_a_stale_one_and_cleans_up() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        let listener = Listener::bind_unix(&path, 0o600).unwrap();
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        listener.listen(1).unwrap();
        std::os::unix::net::UnixStream::connect(&path).unwrap();
        drop(listener);
        assert!(!path.exists());
    }
}
