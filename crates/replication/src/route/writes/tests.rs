use engine::{Delete, Listing, Origin, Outcomes, Part, Scope, Share, Wanted};

use super::*;
use crate::link::fetcher::Fetched;
use crate::time::timing::Timing;
use crate::write::batcher::Batcher;
use crate::write::proposal::Answer;
use crate::write::queue::UnderWay;

/// A cluster that answers each command at once, with the next of these tags of outcomes.
struct Scripted(Mutex<VecDeque<u8>>);

const DELETED: u8 = 4;
const ELSEWHERE: u8 = 14;

impl Target for Scripted {
    fn propose(&self, command: &Command<'_>, _: Source) -> Result<Proposal, Full> {
        let batcher = Arc::<Batcher>::default();
        let proposal = batcher.propose(command, 0);
        let batch = batcher.take(UnderWay::default()).unwrap();
        let tag = self.0.lock().pop_front().expect("one command too many");
        let outcomes = Outcomes::decode(&[&[0; 8][..], &[1, 0, 0, 0, tag]].concat()).unwrap();
        let body = batch.builder.finish(Origin::default(), 1, 0).into();
        let returned = Some(Box::new(Returned { body, born: batch.born }));
        batch.cell.complete(Ok(Answer { outcomes: Arc::new(outcomes), returned }));
        proposal
    }

    fn ready(&self, _: Option<Lane>) -> BoxFuture<'_, Result<(), Unavailable>> {
        unreachable!()
    }

    fn fetch(&self, _: Vec<Wanted>) -> BoxFuture<'_, Result<Fetched, Unavailable>> {
        unreachable!()
    }

    fn list(self: Arc<Self>, _: Scope) -> Listing {
        unreachable!()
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

    fn peers(&self) -> Vec<String> {
        Vec::new()
    }
}

fn connection(script: &[u8]) -> impl Fn(&[u8]) -> Result<RoutedProposal, Full> {
    let home = Arc::new(Scripted(Mutex::new(script.iter().copied().collect())));
    let writes =
        Writes::new(Router::new(Some(home), Vec::new(), Arc::default(), Timing::default().budget));
    move |key| writes.propose(&Command::Delete(Delete { key, ..Delete::default() }), Duration::ZERO)
}

#[tokio::test(start_paused = true)]
async fn a_write_that_was_overtaken_is_not_sent_again() {
    let delete = connection(&[ELSEWHERE, DELETED]);
    let (first, second) = (delete(b"k").unwrap(), delete(b"k").unwrap());
    assert_eq!((first.await, second.await), (Err(Unavailable::Elsewhere), Ok(Outcome::Deleted)));
}

#[tokio::test(start_paused = true)]
async fn only_writes_of_the_same_key_wait_for_one_that_is_sent_again() {
    let delete = connection(&[ELSEWHERE, ELSEWHERE, DELETED, DELETED, DELETED]);
    let mut first = delete(b"k").unwrap();
    assert!((&mut first).now_or_never().is_none());
    assert!(delete(b"k").is_err() && delete(b"other").is_ok());
    assert_eq!(first.await, Ok(Outcome::Deleted));
    assert!(delete(b"k").is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_returned_pipeline_is_sent_again_at_once() {
    let script = [[ELSEWHERE; 200], [DELETED; 200]].concat();
    let (delete, begun) = (connection(&script), Instant::now());
    let mut pipeline: Vec<_> = (0..200).map(|key| delete(&[key]).unwrap()).collect();
    assert_eq!(pipeline.remove(0).await, Ok(Outcome::Deleted));
    let waited = begun.elapsed();
    for write in pipeline {
        assert_eq!(write.await, Ok(Outcome::Deleted));
    }
    assert_eq!(begun.elapsed(), waited);
}

#[tokio::test(start_paused = true)]
async fn a_key_that_no_cluster_serves_fails_within_the_budget() {
    let (delete, begun) = (connection(&[ELSEWHERE; 100]), Instant::now());
    assert_eq!(delete(b"k").unwrap().await, Err(Unavailable::Elsewhere));
    assert!(begun.elapsed() < Timing::default().budget);
}
