//! Which user of this machine is at the other end of a connection.
//!
//! Linux knows the user of each of the machine's sockets and shows it to all users, as `ss -e`
//! does. So neither operators nor nodes of one machine need a password.
//!
//! Containers that share a network also share user ids, but cannot read each other's files or memory.
//! A process that restricts its clients therefore trusts a user only within its own container.
//!
//! # Source
//!
//! Manual page sock_diag(7); Linux `inet_diag_find_one_icsk`.

mod container;

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::net::netlink::{SOCK_DIAG, SocketAddrNetlink};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};
use rustix::net::{recv, sendto, socket_with};
use tokio::sync::Semaphore;

/// The user at the other end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LocalUser {
    /// Root, or the user that runs this process.
    Own,
    /// Another user of this machine.
    OtherUser,
    /// Root, or the user that runs this process, in another container.
    OtherContainer,
    /// The caller may be in this container or in another one.
    Ambiguous,
    /// A process of this machine that has hung up.
    Gone,
    /// A caller on another machine.
    Elsewhere,
    /// The system does not report the user, or root has set up address translation.
    Unknown,
}

impl LocalUser {
    /// Makes this process tell other containers from its own. Until then, only the user counts.
    /// A node that `expects_peers` still admits them to its peer port, because they may run its peers.
    pub fn distrust_other_containers(expects_peers: bool) {
        DISTRUSTS_CONTAINERS.store(true, Ordering::Relaxed);
        EXPECTS_PEERS.store(expects_peers, Ordering::Relaxed);
    }

    /// Admits all users to a peer port without TLS, as callers from other machines are. The proxy of
    /// a service mesh is such a user, and all peers arrive through it.
    pub fn admit_all_as_peers() {
        ADMITS_ALL.store(true, Ordering::Relaxed);
    }

    /// Identifies the user behind a connection to a peer port without TLS.
    pub(super) async fn of_peer(caller: SocketAddr, node: SocketAddr) -> Self {
        if ADMITS_ALL.load(Ordering::Relaxed) {
            return Self::Elsewhere;
        }
        if EXPECTS_PEERS.load(Ordering::Relaxed) {
            return Self::at(caller, node);
        }
        Self::with_container_at(caller, node).await
    }

    /// Whether the process with these credentials of a Unix socket counts as [`Self::Own`].
    pub fn is_own_process(user: u32, pid: i32) -> bool {
        is_own(user)
            && (!DISTRUSTS_CONTAINERS.load(Ordering::Relaxed) || container::has_process(user, pid))
    }

    /// As [`Self::at`], and also finds the caller's container, which takes milliseconds.
    pub async fn with_container_at(caller: SocketAddr, node: SocketAddr) -> Self {
        static SEARCHES: Semaphore = Semaphore::const_new(SEARCHES_MAX);
        let user = Self::at(caller, node);
        let is_trusted = user == Self::Own || (user == Self::Unknown && is_supported());
        if !is_trusted || !DISTRUSTS_CONTAINERS.load(Ordering::Relaxed) {
            return user;
        }
        let Ok(Some(socket)) = socket_at(caller, node) else {
            return if user == Self::Own { Self::Gone } else { Self::Ambiguous };
        };
        let permit = SEARCHES.acquire().await;
        let search = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            container::find_holder(socket, socket_at(node, caller).ok().flatten())
        });
        let found = search.await.unwrap_or(Self::Ambiguous);
        // The search cannot find a caller that has ended meanwhile.
        if Self::at(caller, node) == Self::Own { found } else { Self::Gone }
    }

    /// Identifies the user behind a connection from `caller` to `node`, an address of this process,
    /// within microseconds.
    pub fn at(caller: SocketAddr, node: SocketAddr) -> Self {
        if !is_this_machine(caller.ip()) {
            return Self::Elsewhere;
        }
        match socket_at(caller, node) {
            Ok(Some(socket)) if is_own(socket.user) => Self::Own,
            Ok(Some(_)) => Self::OtherUser,
            // This process's end of a connection is open for as long as the other one.
            Ok(None) if matches!(socket_at(node, caller), Ok(None)) && is_supported() => Self::Gone,
            Ok(None) | Err(_) => Self::Unknown,
        }
    }
}

/// Whether the kernel routes `ip` to this machine. No packet is sent, and no privilege is needed.
///
/// A successful `bind` proves nothing, because `ip_nonlocal_bind` lets it succeed for any address.
/// An IPv6 address counts only if an interface has it, and not if it merely lies in a `local` route.
pub fn is_this_machine(ip: IpAddr) -> bool {
    let ip = ip.to_canonical();
    // Linux finds an IPv4 route only from a local address. It does not check an IPv6 source, but
    // chooses a local destination as its own source, which it does not for a secondary IPv4 address.
    let from = if ip.is_ipv4() { ip } else { Ipv6Addr::UNSPECIFIED.into() };
    let source = || {
        let socket = UdpSocket::bind((from, 0))?;
        socket.connect((ip, DISCARD_PORT))?;
        socket.local_addr()
    };
    ip.is_unspecified() || source().is_ok_and(|source| source.ip() == ip)
}

static ADMITS_ALL: AtomicBool = AtomicBool::new(false);
static DISTRUSTS_CONTAINERS: AtomicBool = AtomicBool::new(false);
static EXPECTS_PEERS: AtomicBool = AtomicBool::new(false);

fn is_own(user: u32) -> bool {
    user == 0 || user == rustix::process::geteuid().as_raw()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct OpenSocket {
    user: u32,
    inode: u32,
    /// The control group in which the socket was created; `None` before Linux 5.8.
    cgroup: Option<u64>,
}

/// The open socket that is at `local` and connected to `remote`.
fn socket_at(local: SocketAddr, remote: SocketAddr) -> io::Result<Option<OpenSocket>> {
    let socket = socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        Some(SOCK_DIAG),
    )?;
    sendto(&socket, &request(local, remote), SendFlags::empty(), &SocketAddrNetlink::new(0, 0))?;
    let mut reply = [0; 512];
    let (_, len) = recv(&socket, &mut reply, RecvFlags::empty())?;
    Ok(reply.get(..len).and_then(socket_in))
}

/// `struct nlmsghdr` and `struct inet_diag_req_v2`.
fn request(local: SocketAddr, remote: SocketAddr) -> Vec<u8> {
    let (local, remote) = (canonical(local), canonical(remote));
    let family = if local.is_ipv4() { AF_INET } else { AF_INET6 };
    let mut bytes = Vec::with_capacity(REQUEST_LEN);
    bytes.extend(u32::try_from(REQUEST_LEN).unwrap_or_default().to_ne_bytes());
    bytes.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    bytes.extend(NLM_F_REQUEST.to_ne_bytes());
    // Sequence number and port.
    bytes.extend([0; 8]);
    // Extensions, padding, and then the states, which do not matter for one socket.
    bytes.extend([family, IPPROTO_TCP, 0, 0]);
    bytes.extend(u32::MAX.to_ne_bytes());
    bytes.extend(local.port().to_be_bytes());
    bytes.extend(remote.port().to_be_bytes());
    for address in [local, remote] {
        let octets = match address.ip() {
            IpAddr::V4(ip) => ip.octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };
        bytes.extend(octets.iter().copied().chain(std::iter::repeat(0)).take(16));
    }
    // With this interface, sockets that are bound to it are found too. No cookie follows.
    bytes.extend(LOOPBACK_INTERFACE.to_ne_bytes());
    bytes.extend([0xff; 8]);
    bytes
}

/// The socket in a reply, if it is open: a process has it, and it is connected.
fn socket_in(reply: &[u8]) -> Option<OpenSocket> {
    let number = |at: usize| Some(u32::from_ne_bytes(*reply.get(at..)?.first_chunk()?));
    let kind = u16::from_ne_bytes(*reply.get(4..)?.first_chunk()?);
    let (state, user, inode) = (*reply.get(17)?, number(80)?, number(84)?);
    let socket = OpenSocket { user, inode, cgroup: cgroup_in(reply.get(88..)?) };
    (kind == SOCK_DIAG_BY_FAMILY && state == TCP_ESTABLISHED && inode != 0).then_some(socket)
}

/// The control group in a list of `struct rtattr`.
fn cgroup_in(mut attributes: &[u8]) -> Option<u64> {
    loop {
        let (len, rest) = attributes.split_first_chunk()?;
        let (kind, value) = rest.split_first_chunk()?;
        if u16::from_ne_bytes(*kind) == INET_DIAG_CGROUP_ID {
            return Some(u64::from_ne_bytes(*value.first_chunk()?));
        }
        let len = usize::from(u16::from_ne_bytes(*len)).max(4);
        attributes = attributes.get(len.next_multiple_of(4)..)?;
    }
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// Whether this system reports the users of sockets. Probed once, with a loopback connection.
fn is_supported() -> bool {
    static IS_TOLD: OnceLock<bool> = OnceLock::new();
    let try_out = || {
        let listener = TcpListener::bind(("127.0.0.1", 0))?;
        let caller = TcpStream::connect(listener.local_addr()?)?;
        socket_at(caller.local_addr()?, listener.local_addr()?)
    };
    *IS_TOLD.get_or_init(|| try_out().is_ok_and(|user| user.is_some()))
}

/// The number of threads that search `/proc` at the same time.
const SEARCHES_MAX: usize = 2;
const DISCARD_PORT: u16 = 9;
const LOOPBACK_INTERFACE: u32 = 1;
const INET_DIAG_CGROUP_ID: u16 = 21;
const REQUEST_LEN: usize = 72;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const IPPROTO_TCP: u8 = 6;
const TCP_ESTABLISHED: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_of_this_machine_has_a_user_until_it_hangs_up() {
        let [there, here] = ["192.0.2.1:1", "127.0.0.1:1"].map(|address| address.parse().unwrap());
        assert_eq!(LocalUser::at(there, here), LocalUser::Elsewhere);
        for address in ["127.0.0.1:0", "[::1]:0", "[::]:0"] {
            let Ok(listener) = TcpListener::bind(address) else { continue };
            let to = listener.local_addr().unwrap();
            let caller = TcpStream::connect(to).unwrap();
            let (accepted, from) = listener.accept().unwrap();
            let node = accepted.local_addr().unwrap();
            assert_eq!(LocalUser::at(from, node), LocalUser::Own, "{address}");
            assert_eq!(LocalUser::at(node, node), LocalUser::Gone, "{address}: no such socket");
            drop(caller);
            assert_eq!(LocalUser::at(from, node), LocalUser::Gone, "{address}: closed");
        }
    }

    #[test]
    fn loopback_and_wildcard_addresses_are_local_in_every_notation() {
        for (ip, want) in [
            ("127.0.0.1", true),
            ("127.0.0.2", true),
            ("::ffff:127.0.0.2", true),
            ("0.0.0.0", true),
            ("::", true),
            ("192.0.2.1", false),
            ("::ffff:192.0.2.1", false),
            ("2001:db8::1", false),
            // This address can be bound on every machine.
            ("255.255.255.255", false),
        ] {
            assert_eq!(is_this_machine(ip.parse().unwrap()), want, "case: {ip}");
        }
    }

    #[test]
    fn only_an_open_socket_has_a_user() {
        let reply = |state: u8, inode: u32| {
            let mut reply = vec![0; 88];
            reply[4..6].copy_from_slice(&SOCK_DIAG_BY_FAMILY.to_ne_bytes());
            reply[17] = state;
            reply[80..84].copy_from_slice(&1000_u32.to_ne_bytes());
            reply[84..88].copy_from_slice(&inode.to_ne_bytes());
            reply
        };
        assert_eq!(socket_in(&reply(TCP_ESTABLISHED, 7)).map(|it| it.user), Some(1000));
        assert_eq!(socket_in(&reply(6, 7)), None, "a connection that has ended");
        assert_eq!(socket_in(&reply(TCP_ESTABLISHED, 0)), None, "a socket without a process");
        for len in 0..88 {
            assert_eq!(socket_in(&reply(TCP_ESTABLISHED, 7)[..len]), None, "cut at {len}");
        }
    }
}
