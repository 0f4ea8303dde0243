//! A scripted cluster for the tests of routing.

use std::collections::VecDeque;
use std::sync::Arc;

use engine::{
    Command, Full, Listing, Origin, Outcomes, Page, Part, Scope, Share, Unavailable, Wanted,
};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use transport::env::lanes::Lane;

use super::target::Target;
use crate::link::explanation::NodeAnswer;
use crate::read::fetcher::Fetched;
use crate::write::batcher::Batcher;
use crate::write::proposal::{Answer, Proposal, Returned};
use crate::write::queue::{Source, UnderWay};

pub(super) const SKIPPED: u8 = 15;

pub(super) type Pages = Vec<Result<Page, Unavailable>>;

/// Answers each command at once with the next outcome tag, and each listing with the next pages.
pub(super) struct Scripted {
    tags: Mutex<VecDeque<u8>>,
    listings: Mutex<VecDeque<Pages>>,
}

impl Scripted {
    pub(super) fn target(tags: &[u8], listings: Vec<Pages>) -> Arc<dyn Target> {
        Arc::new(Self {
            tags: Mutex::new(tags.to_vec().into()),
            listings: Mutex::new(listings.into()),
        })
    }
}

impl Target for Scripted {
    fn propose(&self, command: &Command<'_>, _: Source) -> Result<Proposal, Full> {
        let batcher = Arc::<Batcher>::default();
        let proposal = batcher.propose(command, 0);
        let batch = batcher.take(UnderWay::default(), tokio::time::Instant::now()).unwrap();
        let tag = self.tags.lock().pop_front().expect("one command too many");
        let item_len = if tag == SKIPPED { &[0; 4][..] } else { &[] };
        let outcomes =
            Outcomes::decode(&[&[0; 8][..], &[1, 0, 0, 0, tag], item_len].concat()).unwrap();
        let body = batch.builder.finish(Origin::default(), 1, 0).into();
        let returned = Some(Box::new(Returned { body, born: batch.born }));
        let item_bytes = (command.key() == b"large").then(|| Arc::new(vec![800_000]));
        batch.cell.complete(Ok(Answer {
            write_rate: None,
            outcomes: Arc::new(outcomes),
            returned,
            item_bytes,
        }));
        proposal
    }

    fn ready(&self, _: Option<Lane>, _: u8) -> BoxFuture<'_, Result<(), Unavailable>> {
        unreachable!()
    }

    fn fetch(&self, _: Vec<Wanted>) -> BoxFuture<'_, Result<Fetched, Unavailable>> {
        unreachable!()
    }

    fn list(self: Arc<Self>, _: Scope) -> Listing {
        stream::iter(self.listings.lock().pop_front().expect("one listing too many")).boxed()
    }

    fn explain<'a>(&'a self, _key: &'a [u8]) -> BoxFuture<'a, Vec<NodeAnswer>> {
        Box::pin(async { Vec::new() })
    }

    fn endings(
        &self,
        _keys: Vec<bytes::Bytes>,
    ) -> BoxFuture<'_, Result<Vec<engine::Ending>, Unavailable>> {
        Box::pin(async { Err(Unavailable::Timeout) })
    }

    fn outage(&self) -> Option<Unavailable> {
        None
    }

    fn part(&self) -> Option<Part> {
        None
    }

    fn share(&self) -> Option<Arc<Share>> {
        None
    }

    fn state_version(&self) -> u8 {
        engine::STATE_VERSION
    }

    fn peers(&self) -> Vec<String> {
        Vec::new()
    }
}
