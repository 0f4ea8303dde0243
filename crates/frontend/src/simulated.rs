//! Serves the connections of the simulation, which has no sockets, threads or real clocks.

use std::pin::Pin;
use std::sync::Arc;

use engine::{Backend, UnixMillis};
use tokio::io::DuplexStream;

use crate::clock::WALL_CLOCK;
use crate::connection;
use crate::listener::Address;
use crate::options::FrontendConfig;
use crate::registry::SocketRecord;
use crate::state::{IoThreadState, ServerState};

/// The state that the connections of one simulated endpoint share.
#[derive(Debug)]
pub struct SimulatedServer(Arc<ServerState>);

/// The server's end of an in-memory connection.
#[derive(Debug)]
pub struct SimulatedConnection {
    stream: DuplexStream,
    context: IoThreadState,
    wall_clock: UnixMillis,
}

impl SimulatedServer {
    /// Creates a server without listeners.
    pub fn new(options: FrontendConfig) -> Self {
        Self(Arc::new(ServerState::new(options)))
    }

    /// Notes that the process runs `now_ms` after the start of the simulation, so that it notices
    /// when it has stood still.
    pub fn tick(&self, now_ms: u64) {
        // The offset keeps the ticks ahead of the real clock, at which connections also look.
        self.0.standstills.tick(u64::MAX / 2 + now_ms);
    }

    /// Accepts a connection whose absolute exptimes are all measured from `wall_clock`.
    pub fn accept(
        &self,
        stream: DuplexStream,
        wall_clock: UnixMillis,
        is_redis: bool,
    ) -> SimulatedConnection {
        let mut context = IoThreadState::new(&self.0, 0);
        context.client.resp = is_redis.then_some(protocol::RespVersion::Two);
        SimulatedConnection { stream, context, wall_clock }
    }
}

impl SimulatedConnection {
    /// Returns the task that serves the connection until either side closes it.
    pub fn serve(self, backend: impl Backend) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let Self { mut stream, context, wall_clock } = self;
        let entry = Arc::new(SocketRecord::new(-1, Address::Unix("simulated".into()), None));
        Box::pin(WALL_CLOCK.scope(wall_clock, async move {
            // The client sees an error as the end of the stream.
            let _ = connection::serve(&mut stream, backend, context, entry).await;
        }))
    }
}
