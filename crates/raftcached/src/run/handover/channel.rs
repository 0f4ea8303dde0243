//! Sends sockets to another process, one for each message, in the words of `sd_notify(3)`.
//!
//! A socket's name is its [`Kind`], a dot, and the time at which its sender stopped accepting
//! clients, in milliseconds since boot. Two agents talk like this:
//!
//! ```text
//!   old ── listeners, READY ──▶ new;   new ── READY, when it accepts clients ──▶ old;
//!   old ── connections, end of stream ──▶ new
//! ```

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStringExt as _;
use std::sync::Weak;
use std::time::Duration;

use frontend::{ClientState, RespVersion};
use nix::time::{ClockId, clock_gettime};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg, sockopt,
};
use socket2::{Domain, SockAddr, Socket, Type};

/// The role of a socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Listener,
    Client(ClientState),
}

impl Kind {
    /// The names are short, because systemd passes all of them in one environment variable.
    const NAMES: [(Self, &str); 7] = [
        (Self::Listener, "l"),
        (Self::client(false, None), "c"),
        (Self::client(true, None), "u"),
        (Self::client(false, Some(RespVersion::Two)), "c2"),
        (Self::client(true, Some(RespVersion::Two)), "u2"),
        (Self::client(false, Some(RespVersion::Three)), "c3"),
        (Self::client(true, Some(RespVersion::Three)), "u3"),
    ];

    const fn client(is_authenticated: bool, resp: Option<RespVersion>) -> Self {
        Self::Client(ClientState { is_authenticated, resp })
    }

    /// The kind in a socket's name, and the time since its last process stopped accepting clients.
    pub(super) fn parse(name: &str) -> Option<(Self, Duration)> {
        let (kind, at_ms) = name.split_once('.')?;
        let (kind, _) = Self::NAMES.into_iter().find(|known| known.1 == kind)?;
        Some((kind, since_boot().checked_sub(Duration::from_millis(at_ms.parse().ok()?))?))
    }
}

/// One end of a connection to another agent, or to systemd.
pub(super) struct Channel {
    socket: Socket,
    opened_ms: u128,
}

/// The abstract Unix socket at which a successor finds the agent that has a client address.
pub(super) struct Door(pub(super) Socket);

impl Door {
    pub(super) fn address(first_client_address: &str) -> io::Result<SockAddr> {
        let hash = xxhash_rust::xxh3::xxh3_64(first_client_address.as_bytes());
        SockAddr::unix(format!("\0raftcached-agent-{hash:016x}"))
    }

    pub(super) fn open(address: &SockAddr) -> io::Result<Self> {
        let socket = Socket::new(Domain::UNIX, Type::SEQPACKET, None)?;
        socket.bind(address)?;
        socket.listen(4)?;
        Ok(Self(socket))
    }

    /// Offers `listeners` and the door itself to each caller, until one takes over or this agent stops.
    pub(super) fn wait_for_successor(self, listeners: &Weak<[OwnedFd]>) -> Option<Channel> {
        while listeners.strong_count() != 0 {
            let offer = |(socket, _)| {
                let channel = Channel::to_agent(socket)?;
                channel.send(Kind::Listener, &self.0)?;
                for socket in listeners.upgrade().as_deref().unwrap_or_default() {
                    channel.send(Kind::Listener, socket)?;
                }
                channel.send_ready()?;
                channel.receive_until_ready().map(|_| channel)
            };
            match self.0.accept().and_then(offer) {
                Ok(successor) => return Some(successor),
                Err(error) => tracing::warn!(%error, "another agent has failed to take over"),
            }
            std::thread::sleep(RETRY_AFTER);
        }
        None
    }
}

impl Channel {
    /// `None` unless a service manager has started this process.
    pub(super) fn to_service_manager() -> Option<Self> {
        let mut path = std::env::var_os("NOTIFY_SOCKET")?.into_vec();
        if let Some(first @ b'@') = path.first_mut() {
            *first = 0;
        }
        let socket = Socket::new(Domain::UNIX, Type::DGRAM, None).ok()?;
        socket.connect(&SockAddr::unix(std::ffi::OsString::from_vec(path)).ok()?).ok()?;
        Self::new(socket).ok()
    }

    /// Connects to a [`Door`]; `None` if no agent is there.
    pub(super) fn to_predecessor(door: &SockAddr) -> io::Result<Option<Self>> {
        let socket = Socket::new(Domain::UNIX, Type::SEQPACKET, None)?;
        socket.set_write_timeout(Some(SEND_WITHIN))?;
        match socket.connect(door) {
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Ok(None),
            connected => connected.and_then(|()| Self::to_agent(socket)).map(Some),
        }
    }

    /// Refuses other users, because an abstract socket has no file mode. The credentials of a
    /// listener are those of the process that opened it.
    fn to_agent(socket: Socket) -> io::Result<Self> {
        let user = sockopt::socket_peercred(&socket)?.uid;
        if user != rustix::process::geteuid() {
            let why =
                format!("the other process belongs to user {}: use the same user", user.as_raw());
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
        Self::new(socket)
    }

    fn new(socket: Socket) -> io::Result<Self> {
        socket.set_read_timeout(Some(RECEIVE_WITHIN))?;
        socket.set_write_timeout(Some(SEND_WITHIN))?;
        Ok(Self { socket, opened_ms: since_boot().as_millis() })
    }

    pub(super) fn send(&self, kind: Kind, socket: &impl AsFd) -> io::Result<()> {
        let name = Kind::NAMES.into_iter().find(|known| known.0 == kind).map_or("", |it| it.1);
        let text = format!("FDSTORE=1\nFDNAME={name}.{}", self.opened_ms);
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let (mut control, sockets) = (SendAncillaryBuffer::new(&mut space), [socket.as_fd()]);
        control.push(SendAncillaryMessage::ScmRights(&sockets));
        let text = [IoSlice::new(text.as_bytes())];
        rustix::io::retry_on_intr(|| {
            sendmsg(&self.socket, &text, &mut control, SendFlags::NOSIGNAL)
        })?;
        Ok(())
    }

    /// Has systemd close its own handles of the sockets with this name.
    pub(super) fn release(&self, name: &str) -> io::Result<()> {
        self.socket.send(format!("FDSTOREREMOVE=1\nFDNAME={name}").as_bytes()).map(drop)
    }

    pub(super) fn send_ready(&self) -> io::Result<()> {
        self.socket.send(READY.as_bytes()).map(drop)
    }

    pub(super) fn receive_until_ready(&self) -> io::Result<Vec<OwnedFd>> {
        std::iter::from_fn(|| self.receive().transpose()).map(|it| Ok(it?.1)).collect()
    }

    /// The next socket; `None` for `READY`. The end of the stream is an error.
    pub(super) fn receive(&self) -> io::Result<Option<(Kind, OwnedFd)>> {
        let (mut text, mut space) =
            ([0; 256], [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))]);
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let received = rustix::io::retry_on_intr(|| {
            let text = &mut [IoSliceMut::new(&mut text)];
            recvmsg(&self.socket, text, &mut control, RecvFlags::CMSG_CLOEXEC)
        })?;
        let text = String::from_utf8_lossy(text.get(..received.bytes).unwrap_or_default());
        if text == READY {
            return Ok(None);
        }
        let kind = text.split_once("FDNAME=").and_then(|(_, name)| Kind::parse(name));
        match (kind, control.drain().next()) {
            (Some((kind, _)), Some(RecvAncillaryMessage::ScmRights(mut sockets))) => {
                Ok(Some((kind, sockets.next().ok_or(io::ErrorKind::InvalidData)?)))
            }
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

fn since_boot() -> Duration {
    clock_gettime(ClockId::CLOCK_BOOTTIME).map_or(Duration::ZERO, Duration::from)
}

const READY: &str = "READY=1";
/// Longer than a new agent may look for the cluster, and than an old one may drain.
const RECEIVE_WITHIN: Duration = Duration::from_secs(20);
const SEND_WITHIN: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_millis(100);
