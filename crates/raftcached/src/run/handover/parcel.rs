//! Packs many connections into few sockets, as messages that wait to be received.
//!
//! systemd compares each socket that it stores with all others, which takes seconds for a few
//! thousand. A parcel is stored under the name of a listener.

use std::io;
use std::os::fd::AsFd as _;

use frontend::OpenConnection;
use socket2::{Domain, Socket, Type};

use super::channel::{Channel, Kind, SOCKETS_PER_MESSAGE};

/// Passes parcels to `store`, each with the number of its connections. With Linux's default buffers,
/// a parcel holds about 270 messages, each with connections of one state.
///
/// # Errors
///
/// If a parcel cannot be made or stored. The remaining connections are closed.
pub(super) fn pack(
    mut connections: Vec<OpenConnection>,
    mut store: impl FnMut(&Socket, usize) -> io::Result<()>,
) -> io::Result<()> {
    connections.sort_by_key(|connection| connection.client);
    while !connections.is_empty() {
        let (parcel, count) = pack_first(&connections)?;
        store(&parcel, count)?;
        connections.drain(..count);
    }
    Ok(())
}

/// Returns a parcel with as many of the first connections as fit, and their number.
fn pack_first(connections: &[OpenConnection]) -> io::Result<(Socket, usize)> {
    let (writer, parcel) = Socket::pair(Domain::UNIX, Type::STREAM, None)?;
    writer.set_nonblocking(true)?;
    let channel = Channel::new(writer.try_clone()?)?;
    // The parcel holds its own writing end, because systemd drops a socket whose peer is closed.
    channel.send(Kind::Listener, &writer)?;
    let alike = connections.chunk_by(|one, other| one.client == other.client);
    let mut count = 0;
    for some in alike.flat_map(|all| all.chunks(SOCKETS_PER_MESSAGE)) {
        let Some(first) = some.first() else { continue };
        let sockets: Vec<_> = some.iter().map(|it| it.socket.as_fd()).collect();
        match channel.send_many(Kind::Client(first.client), &sockets) {
            Ok(()) => count += some.len(),
            Err(error) if count == 0 => return Err(error),
            Err(_) => break,
        }
    }
    Ok((parcel, count))
}

/// Whether a socket with the name of a listener is a parcel.
pub(super) fn is_parcel(socket: &Socket) -> bool {
    socket.local_addr().is_ok_and(|address| address.is_unnamed())
}

/// The connections of a parcel.
pub(super) fn unpack(parcel: Socket) -> impl Iterator<Item = OpenConnection> {
    let channel = parcel.set_nonblocking(true).and_then(|()| Channel::new(parcel));
    channel.into_iter().flat_map(Channel::into_connections)
}
