//! The work of a leader: it stamps and proposes batches, proves to readers that it leads, and slows
//! writers down for followers that are behind.

use std::sync::Arc;

use transport::env::flow::Progress;

use crate::raft::replica::Replica;
use crate::time::stamps::Stamps;

pub mod admission;
pub mod backpressure;
pub(crate) mod forwarded;
pub(crate) mod given_up;
pub(crate) mod propose;
pub(crate) mod prove;
pub mod upload;

use admission::FlushGuard;
use backpressure::Backpressure;
use given_up::GivenUp;
use upload::LogRoom;

/// The leader's role on this node; cheap to clone. Requests are refused while another node leads.
#[derive(Clone)]
pub struct Lead {
    /// This node's replica.
    pub replica: Arc<Replica>,
    /// Slows writers down for followers that are behind.
    pub backpressure: Arc<Backpressure>,
    /// This node's options, as in `StatusReply::client_options`.
    client_options: Arc<[String]>,
    flush_guard: Arc<dyn FlushGuard>,
    given_up: Arc<GivenUp>,
    stamps: Arc<Stamps>,
    log_room: LogRoom,
    /// Keeps the order of the batches that wait for delayed heartbeats or the first commit.
    held: Arc<tokio::sync::Mutex<()>>,
    /// Noted when a large batch has been applied.
    progress: Arc<Progress>,
}

impl Lead {
    /// Takes the leader's role for `replica`.
    pub fn new(
        replica: Arc<Replica>,
        client_options: Arc<[String]>,
        flush_guard: Arc<dyn FlushGuard>,
    ) -> Self {
        let replication = Arc::clone(&replica.leading.streams.progress);
        let stamps = Arc::new(Stamps::new(Arc::clone(&replica.clock), replication));
        let (backpressure, given_up, log_room, held, progress) = Default::default();
        Self {
            replica,
            backpressure,
            client_options,
            flush_guard,
            given_up,
            stamps,
            log_room,
            held,
            progress,
        }
    }
}
