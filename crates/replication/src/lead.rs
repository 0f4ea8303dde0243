//! The work of a leader: it stamps and proposes batches, proves to readers that it leads, and slows
//! writers down for followers that are behind.

use std::sync::Arc;

use crate::raft::replica::Replica;
use crate::time::stamps::Stamps;

pub(crate) mod admission;
pub(crate) mod backpressure;
pub(crate) mod forwarded;
pub(crate) mod given_up;
pub(crate) mod propose;
pub(crate) mod prove;
pub(crate) mod window;

use backpressure::Backpressure;
use given_up::GivenUp;
use window::ProposalWindow;

/// The leader's role on this node; cheap to clone. Requests are refused while another node leads.
#[derive(Clone)]
pub(crate) struct Lead {
    pub(crate) replica: Arc<Replica>,
    pub(crate) backpressure: Arc<Backpressure>,
    given_up: Arc<GivenUp>,
    window: Arc<ProposalWindow>,
    stamps: Arc<Stamps>,
}

impl Lead {
    pub(crate) fn new(replica: Arc<Replica>) -> Self {
        let stamps = Arc::new(Stamps::new(Arc::clone(&replica.clock)));
        let (backpressure, given_up, window) = Default::default();
        Self { replica, backpressure, given_up, window, stamps }
    }
}
