//! Requests in datagrams (`-U`): off unless a listener asks for it.
//!
//! Each datagram begins with eight bytes, numbers in network order:
//!
//! | bytes | request | reply |
//! |---|---|---|
//! | 0..2 | the client's number of the request | the same |
//! | 2..4 | 0 | which datagram of the reply this is, from 0 |
//! | 4..6 | 1: requests of several datagrams are dropped | how many there are |
//! | 6..8 | reserved | 0 |
//!
//! The header is followed by a request, as on a connection of its own. A reply can be lost, and a
//! client that asks again because of it may have its write applied twice.
//!
//! # Source
//!
//! memcached's `doc/protocol.txt`, "UDP protocol".

use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use engine::Backend;
use tokio::io::AsyncWrite;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

use crate::budget::{Account, Buffers};
use crate::connection;
use crate::output::{NO_ROOM, OUTPUT_LEN_MAX};
use crate::registry::Registered;
use crate::state::IoThreadState;

/// Serves `socket` until the node shuts down, then finishes the requests in flight.
pub(crate) async fn serve<B: Backend>(
    socket: UdpSocket,
    backend: B,
    context: IoThreadState,
    registered: Registered,
) {
    let socket = Arc::new(socket);
    let shared = Arc::clone(&context.shared);
    let mut drain = pin!(shared.drain_started());
    let mut exchanges = JoinSet::new();
    let mut datagram = vec![0; DATAGRAM_LEN_MAX];
    let mut past = context.standstills_past;
    let mut more = pin!(shared.standstills.more_than(past));
    loop {
        tokio::select! {
            // Datagrams are polled before `more`, because after a standstill only an empty socket
            // proves that later datagrams are new.
            biased;
            () = &mut drain => break,
            Some(_) = exchanges.join_next(), if !exchanges.is_empty() => {}
            received = socket.recv_from(&mut datagram), if exchanges.len() < EXCHANGE_COUNT_MAX => {
                let Ok((len, client)) = received else {
                    tokio::time::sleep(FAILURE_PAUSE).await;
                    continue;
                };
                let request = datagram.get(..len).unwrap_or_default();
                if !(backend.is_agent() || backend.accepting()) {
                    // Without an answer the client asks another node.
                    shared.admissions.lock().unaccepted += 1;
                } else if let Some((number, request)) = request_in(request) {
                    let (socket, backend) = (Arc::clone(&socket), backend.clone());
                    let context = IoThreadState { standstills_past: past, udp_client: Some(client), ..context.clone() };
                    let entry = Arc::clone(registered.entry());
                    let (request, mut reply) = (request.to_vec(), Reply::new(&context));
                    exchanges.spawn(async move {
                        // The datagram is served like a connection that sends one request and
                        // closes.
                        let mut stream = tokio::io::join(request.as_slice(), &mut reply);
                        let _ = connection::serve(&mut stream, backend, context, entry).await;
                        // A reply that cannot be sent is lost, as datagrams are.
                        let _ = send(&socket, client, number, &reply.bytes).await;
                    });
                }
            }
            count = &mut more, if exchanges.len() < EXCHANGE_COUNT_MAX => {
                past = count;
                more.set(shared.standstills.more_than(past));
            }
        }
    }
    while exchanges.join_next().await.is_some() {}
}

/// The number of the request in a datagram, and the request; `None` if there is no whole one.
fn request_in(datagram: &[u8]) -> Option<([u8; 2], &[u8])> {
    let (header, request) = datagram.split_first_chunk::<HEADER_LEN>()?;
    let [high, low, _, _, count_high, count_low, _, _] = *header;
    let whole = [count_high, count_low] == [0, 1] && !request.is_empty();
    whole.then_some(([high, low], request))
}

async fn send(
    socket: &UdpSocket,
    client: SocketAddr,
    number: [u8; 2],
    reply: &[u8],
) -> io::Result<()> {
    let pieces = reply.chunks(REPLY_LEN_MAX - HEADER_LEN);
    let count = u16::try_from(pieces.len()).unwrap_or(u16::MAX);
    let mut datagram = Vec::with_capacity(REPLY_LEN_MAX);
    for (piece, index) in pieces.zip(0_u16..) {
        datagram.clear();
        datagram.extend_from_slice(&number);
        datagram.extend_from_slice(&index.to_be_bytes());
        datagram.extend_from_slice(&count.to_be_bytes());
        datagram.extend_from_slice(&[0, 0]);
        datagram.extend_from_slice(piece);
        socket.send_to(&datagram, client).await?;
    }
    Ok(())
}

/// Collects the reply to one request.
#[derive(Debug)]
struct Reply {
    bytes: Vec<u8>,
    len_max: usize,
    account: Account,
}

impl Reply {
    fn new(context: &IoThreadState) -> Self {
        // Allow one item plus a connection's output limit, but no more datagrams than the header
        // can number.
        let len = context.shared.options.item_len_max.saturating_add(OUTPUT_LEN_MAX);
        let len_max = len.min(usize::from(u16::MAX) * (REPLY_LEN_MAX - HEADER_LEN));
        Self { bytes: Vec::new(), len_max, account: context.open_account() }
    }
}

impl AsyncWrite for Reply {
    fn poll_write(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let held = Buffers { input: 0, output: self.bytes.len() + bytes.len() };
        if self.len_max < held.output || !self.account.allows(held) {
            self.bytes = format!("SERVER_ERROR {NO_ROOM}\r\n").into_bytes();
            return Poll::Ready(Err(io::ErrorKind::FileTooLarge.into()));
        }
        self.bytes.extend_from_slice(bytes);
        let held = Buffers { input: 0, output: self.bytes.capacity() };
        self.account.settle(held);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

const HEADER_LEN: usize = 8;
/// Longest datagram sent, with its header: fits into a frame of Ethernet.
const REPLY_LEN_MAX: usize = 1400;
/// An upper bound for the length of any UDP datagram.
const DATAGRAM_LEN_MAX: usize = 65_536;
/// The limit of requests in flight. Further datagrams wait in the kernel, which drops them when its
/// buffer is full.
const EXCHANGE_COUNT_MAX: usize = 256;
/// The pause after a failure to receive.
const FAILURE_PAUSE: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests;
