use engine::Delete;
use transport::timing::Timing;

use super::*;
use crate::route::testing::{SKIPPED, Scripted};

const NOT_FOUND: u8 = 3;
const DELETED: u8 = 4;
const ELSEWHERE: u8 = 14;

fn connection(script: &[u8]) -> impl Fn(&[u8]) -> Result<RoutedProposal, Full> {
    let home = Scripted::target(script, Vec::new());
    let writes =
        Writes::new(Router::new(Some(home), Vec::new(), Arc::default(), Timing::default().budget));
    move |key| writes.propose(&Command::Delete(Delete { key, ..Delete::default() }), Instant::now())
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

#[tokio::test(start_paused = true)]
async fn a_connection_is_charged_for_the_items_that_it_has_rewritten() {
    let home = Scripted::target(&[DELETED; 5], Vec::new());
    let writes =
        Writes::new(Router::new(Some(home), Vec::new(), Arc::default(), Timing::default().budget));
    let likely = |writes: &Writes| writes.0.pending.lock().backlog.likely_item_bytes();
    let edit = |key| Command::Edit { key, steps: &[] };
    let first = writes.propose(&edit(b"small"), Instant::now()).unwrap();
    assert_ne!(likely(&writes), 0, "a new connection pays nothing");
    first.await.unwrap();
    let delete = Command::Delete(Delete { key: b"small", ..Delete::default() });
    let steps = [
        (edit(b"small"), 0),
        (edit(b"large"), 800_000),
        (delete, 800_000),
        (edit(b"small"), 700_000),
    ];
    for (command, want) in steps {
        writes.propose(&command, Instant::now()).unwrap().await.unwrap();
        assert_eq!(likely(&writes), want, "{command:?}");
    }
    assert_eq!(likely(&writes.clone()), 32_768, "another connection pays");
}

#[tokio::test(start_paused = true)]
async fn a_connection_has_few_rewrites_in_flight() {
    let home = Scripted::target(&[DELETED; 200], Vec::new());
    let writes =
        Writes::new(Router::new(Some(home), Vec::new(), Arc::default(), Timing::default().budget));
    let edit = || writes.propose(&Command::Edit { key: b"k", steps: &[] }, Instant::now()).ok();
    let mut pipeline: Vec<_> = (0..100).map_while(|_| edit()).collect();
    assert_eq!(pipeline.len(), 64);
    pipeline.remove(0).await.unwrap();
    assert!(edit().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_returned_write_does_not_pass_a_logged_read_of_another_key() {
    let cases = [(SKIPPED, Ok(Outcome::Deleted)), (NOT_FOUND, Err(Unavailable::Elsewhere))];
    for (of_read, want) in cases {
        let home = Scripted::target(&[ELSEWHERE, of_read, DELETED], Vec::new());
        let budget = Timing::default().budget;
        let writes = Writes::new(Router::new(Some(home), Vec::new(), Arc::default(), budget));
        let delete = Command::Delete(Delete { key: b"lock", ..Delete::default() });
        let read = Command::Read { key: b"k", len_max: 9, is_use: true };
        let [first, _second] =
            [delete, read].map(|it| writes.propose(&it, Instant::now()).unwrap());
        assert_eq!(first.await, want);
        assert!(writes.propose(&delete, Instant::now()).is_err(), "the chain goes on");
    }
}
