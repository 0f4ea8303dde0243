//! Connections over pipes: no socket, and pipes as narrow as one byte.

mod admin;
mod bounds;
mod budget;
mod dates;
mod deadline;
mod handover;
mod holds;
mod idle;
mod logged;
mod meta;
mod order;
mod reads;
mod resp;
mod standstill;
mod writes;

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::task::JoinHandle;

use crate::client_state::ClientState;
use crate::connection::{ClientStream, End, serve};
use crate::listener::Address;
use crate::options::FrontendConfig;
use crate::registry::SocketRecord;
use crate::state::{IoThreadState, ServerState};
use crate::testing::OneNode;

/// The timeout of every wait, so long that only a hang reaches it.
const DEADLINE: Duration = Duration::from_secs(20);

/// A node, and the state that its connections share.
struct Fixture {
    node: OneNode,
    shared: Arc<ServerState>,
}

impl Fixture {
    fn new() -> Self {
        Self::with_options(FrontendConfig { threads: 1, ..FrontendConfig::default() })
    }

    fn with_options(options: FrontendConfig) -> Self {
        Self { node: OneNode::default(), shared: Arc::new(ServerState::new(options)) }
    }

    /// A client on a pipe that holds `width` bytes in each direction.
    fn connect(&self, width: usize) -> DuplexStream {
        self.connect_as(ClientState::default(), width)
    }

    fn connect_as(&self, state: ClientState, width: usize) -> DuplexStream {
        let context = IoThreadState { client: state, ..IoThreadState::new(&self.shared, 0) };
        self.connect_in(context, width).0
    }

    /// Also returns the server's task, with its end of the pipe if that was handed over.
    fn connect_in(
        &self,
        context: IoThreadState,
        width: usize,
    ) -> (DuplexStream, JoinHandle<Option<DuplexStream>>) {
        let (client, mut server) = tokio::io::duplex(width);
        let entry = Arc::new(SocketRecord::new(-1, Address::Unix("client".into()), None));
        let node = self.node.clone();
        let serving = tokio::spawn(async move {
            let end = serve(&mut server, node, context, entry).await;
            matches!(end, Ok(End::HandedOver(_))).then_some(server)
        });
        (client, serving)
    }

    /// Sends all of `input` and no more, and returns everything that comes back.
    async fn talk(&self, width: usize, input: &[u8]) -> String {
        exchange(self.connect(width), input).await
    }

    /// Waits until `condition` holds.
    async fn until(&self, what: &str, condition: impl Fn(&Self) -> bool) {
        let poll = async {
            while !condition(self) {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(DEADLINE, poll).await.unwrap_or_else(|_| panic!("never: {what}"));
    }

    /// Lets every connection do all it can.
    async fn settle(&self) {
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
    }
}

/// Sends all of `input` on `client` and no more, and returns everything that comes back.
async fn exchange(client: DuplexStream, input: &[u8]) -> String {
    let (mut from_server, mut to_server) = tokio::io::split(client);
    let send = async {
        // The server may close before it has read everything.
        let _ = to_server.write_all(input).await;
        let _ = to_server.shutdown().await;
    };
    let mut replies = Vec::new();
    let both = async { tokio::join!(send, from_server.read_to_end(&mut replies)) };
    tokio::time::timeout(DEADLINE, both).await.expect("no end of the replies").1.unwrap();
    String::from_utf8_lossy(&replies).into_owned()
}

/// Reads exactly `want` from the server.
async fn expect(client: &mut impl ClientStream, want: &str) {
    let mut have = vec![0; want.len()];
    let read = tokio::time::timeout(DEADLINE, client.read_exact(&mut have));
    read.await.unwrap_or_else(|_| panic!("no reply, wanted {want:?}")).unwrap();
    assert_eq!(String::from_utf8_lossy(&have), want);
}

/// Checks that nothing has been sent that was not expected.
async fn expect_silence(fixture: &Fixture, client: &mut DuplexStream) {
    fixture.settle().await;
    let mut byte = [0];
    let read = std::future::poll_fn(|cx| {
        let mut buffer = tokio::io::ReadBuf::new(&mut byte);
        let read =
            tokio::io::AsyncRead::poll_read(std::pin::Pin::new(&mut *client), cx, &mut buffer);
        std::task::Poll::Ready(read.is_ready())
    });
    assert!(!read.await, "an early reply: {:?}", char::from(byte[0]));
}
