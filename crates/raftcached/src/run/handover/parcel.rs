//! Packs any number of connections into one socket, as messages that wait to be received.
//!
//! systemd compares each socket that it stores with all others, which takes seconds for a few
//! thousand. A parcel is stored under the name of a listener, so that version 0.2 closes it, and
//! with it the connections, whose clients would otherwise wait for ever.

use std::io;
use std::os::fd::AsFd as _;

use frontend::OpenConnection;
use socket2::{Domain, Socket, Type};

use super::channel::{Channel, Kind, SOCKETS_PER_MESSAGE};

/// Returns the parcel and the number of connections in it. With Linux's default buffers, it holds
/// about 270 messages, each with connections of one user and protocol. The rest are closed.
pub(super) fn pack(mut connections: Vec<OpenConnection>) -> io::Result<(Socket, usize)> {
    let (writer, parcel) = Socket::pair(Domain::UNIX, Type::STREAM, None)?;
    writer.set_nonblocking(true)?;
    let channel = Channel::new(writer.try_clone()?)?;
    // The parcel holds its own writing end, because systemd drops a socket whose peer is closed.
    channel.send(Kind::Listener, &writer)?;
    connections.sort_by_key(|OpenConnection { client, .. }| {
        (client.login.map(|id| id.0), client.resp.map(|version| version as u8))
    });
    let alike = connections.chunk_by(|one, other| one.client == other.client);
    let send = |some: &[OpenConnection]| {
        let sockets: Vec<_> = some.iter().map(|it| it.socket.as_fd()).collect();
        channel.send_many(Kind::Client(some.first()?.client), &sockets).ok().map(|()| some.len())
    };
    let count = alike.flat_map(|all| all.chunks(SOCKETS_PER_MESSAGE)).map_while(send).sum();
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
