//! Writes, barriers and reads: exactly once, within their budget, and never late.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_lone_write_leaves_at_once_and_causes_no_other_call() {
    let mut script = Script::agent();
    let before = (script.connections.len(), script.polls.len());
    let set = script.set();
    let batch = script.batch();
    assert_eq!((batch.at, batch.until), (1, Some(UnixMillis(1_002_000))));
    script.apply(&batch);
    assert_eq!(set.now_or_never(), Some(STORED));
    script.pass(ms(4000)).await;
    assert_eq!((script.connections.len(), script.polls.len()), before);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_gets_the_same_batches_in_order() {
    let mut script = Script::node(&Arc::default());
    let sets = [script.set(), script.set()];
    let first = script.batches();
    script.tell(Event::Leader(leader(2)));
    let second = script.batches();
    let bodies = |batches: &[Batch]| batches.iter().map(|it| it.body.clone()).collect::<Vec<_>>();
    assert_eq!((second.len(), second[0].at, bodies(&second)), (2, 2, bodies(&first)));
    second.iter().for_each(|batch| script.apply(batch));
    assert_eq!(sets.map(FutureExt::now_or_never), [Some(STORED), Some(STORED)]);
}

#[tokio::test(start_paused = true)]
async fn a_late_verdict_is_not_taken_for_the_next_epoch() {
    let mut script = Script::agent();
    let mut set = script.set();
    let old = script.batch();
    script.pass(ms(1999)).await;
    assert_eq!((&mut set).now_or_never(), None);
    script.pass(ms(1)).await;
    assert_eq!(set.now_or_never(), Some(Err(Unavailable::OutcomeUnknown)));

    let mut set = script.set();
    let new = script.batch();
    assert_eq!((new.header.seq, new.header.origin.epoch), (1, old.header.origin.epoch + 1));
    script.apply(&old);
    assert_eq!((&mut set).now_or_never(), None);
    script.apply(&new);
    assert_eq!(set.now_or_never(), Some(STORED));
}

#[tokio::test(start_paused = true)]
async fn a_process_that_was_frozen_sends_nothing_late() {
    let mut script = Script::agent();
    let (sent, batch) = (script.set(), script.batch());
    let queued = script.batcher.propose(&Command::Tick, 0).unwrap();
    script.jump(ms(6000)).await;
    script.reply(batch.stream, Reply::Progress);
    assert_eq!(script.batches().len(), 0);
    let want = [Unavailable::OutcomeUnknown, Unavailable::Timeout].map(|it| Some(Err(it)));
    assert_eq!([sent, queued].map(FutureExt::now_or_never), want);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_refuses_is_tried_ever_less_often() {
    let mut script = Script::node(&Arc::default());
    let (_set, mut tries) = (script.set(), 0);
    for _ in 0..1900 {
        for batch in script.batches() {
            tries += 1;
            script.judge(&batch, Verdict::Retry);
        }
        script.pass(ms(1)).await;
    }
    assert!((10..20).contains(&tries), "{tries}");
    script.tell(Event::Leader(leader(2)));
    assert_eq!(script.batch().at, 2, "a new leader ends the pause");
}

#[tokio::test(start_paused = true)]
async fn deadlines_follow_a_clock_that_slews() {
    let mut script = Script::agent();
    let stream = script.streams[0].0;
    // For an hour, cluster time is slower by a millisecond a second.
    for second in (5..=3600).step_by(5) {
        script.pass(ms(5000)).await;
        script.reply(stream, Reply::Clock(UnixMillis(1_000_000 + second * 999)));
    }
    let (_set, want) = (script.set(), 1_000_000 + 3600 * 999 + 2000);
    assert_eq!(script.batch().until, Some(UnixMillis(want + 5)));
    script.reply(stream, Reply::Clock(UnixMillis(1_000_000)));
    let _set = script.set();
    assert_eq!(script.batch().until, Some(UnixMillis(want)), "one delayed message is ignored");
}

#[tokio::test(start_paused = true)]
async fn a_barrier_is_sent_again_until_it_has_a_proof() {
    let barrier = Arc::<Barrier>::default();
    let (mut script, mut read) = (Script::node(&barrier), barrier.pass().boxed());
    assert_eq!((&mut read).now_or_never(), None);
    script.run();
    let next = |script: &mut Script| match std::mem::take(&mut script.sent)[..] {
        [(stream, 1, Request::Barrier { number: 1 })] => stream,
        ref sent => panic!("{sent:?}"),
    };
    let silent = next(&mut script);
    script.pass(ms(510)).await;
    let refusing = next(&mut script);
    script.reply(refusing, Reply::Barrier { number: 1, proof: None });
    script.pass(ms(10)).await;
    let proof = |at| Reply::Barrier { number: 1, proof: Some(Proof { index: 9, at }) };
    script.reply(silent, proof(UnixMillis(1)));
    let last = next(&mut script);
    script.reply(last, proof(UnixMillis(2)));
    assert_eq!(read.now_or_never(), Some(Ok(UnixMillis(2))));
}

#[tokio::test(start_paused = true)]
async fn barriers_that_fail_do_not_take_the_turns_of_writes() {
    let barrier = Arc::<Barrier>::default();
    let (mut script, mut read) = (Script::node(&barrier), barrier.pass().boxed());
    assert_eq!((&mut read).now_or_never(), None);
    let _write = script.set();
    for round in 0..8 {
        script.run();
        let sent = std::mem::take(&mut script.sent);
        assert_eq!(sent.len(), 2, "round {round}: {sent:?}");
        sent.into_iter()
            .for_each(|(stream, ..)| script.tell(Event::Stream(stream, StreamEvent::Broken)));
        while script.sent.is_empty() {
            script.pass(ms(1)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn reads_fail_after_their_budget() {
    let barrier = Arc::<Barrier>::default();
    let (mut node, mut read) = (Script::node(&barrier), barrier.pass().boxed());
    assert_eq!((&mut read).now_or_never(), None);
    node.tell(Event::Leader(Leader::Nobody));
    node.pass(ms(2000)).await;
    assert_eq!(read.now_or_never(), Some(Err(Unavailable::Timeout)));

    let mut agent = Script::agent();
    let mut get = agent.get();
    agent.pass(ms(1999)).await;
    assert_eq!((&mut get).now_or_never(), None);
    agent.pass(ms(1)).await;
    assert_eq!(get.now_or_never(), Some(Err(Unavailable::Timeout)));
}

#[tokio::test(start_paused = true)]
async fn another_replica_is_asked_unless_a_reply_is_arriving() {
    let mut script = Script::agent();
    let get = script.get();
    let replicas = |script: &Script| script.asked.iter().map(|it| it.1).collect::<Vec<_>>();
    for _ in 0..5 {
        script.pass(ms(90)).await;
        script.reply(script.asked[0].0, Reply::Progress);
    }
    assert_eq!(replicas(&script), [1]);
    script.pass(ms(1100)).await;
    assert_eq!(replicas(&script), [1, 2]);
    script.find(script.asked[1].0, false);
    assert_eq!(replicas(&script), [1, 2, 3], "a refusal ends the wait");
    script.find(script.asked[2].0, true);
    assert!(get.now_or_never().unwrap().is_ok());
    let mut next = script.get();
    script.find(script.asked[0].0, true);
    assert_eq!((&mut next).now_or_never(), None, "that reply was stale");
}

#[tokio::test(start_paused = true)]
async fn streams_that_open_slowly_outlive_their_requests() {
    let mut script = Script::agent();
    script.set_state(1, Node::Slow(ms(1500)));
    for _ in 0..40 {
        let get = script.get();
        script.pass(ms(100)).await;
        std::mem::take(&mut script.asked).iter().rev().for_each(|it| script.find(it.0, true));
        assert!(get.now_or_never().unwrap().is_ok());
    }
    assert_eq!(script.opened_for_reads, [1, 2], "one stream to each node that was asked");
}

#[tokio::test(start_paused = true)]
async fn reads_reuse_a_stream_and_spare_ones_are_closed() {
    let mut script = Script::agent();
    // A stream that is still opening is not shared.
    script.set_state(1, Node::Slow(ms(10)));
    let _first = script.get();
    script.pass(ms(5)).await;
    let _second = script.get();
    script.pass(ms(20)).await;
    std::mem::take(&mut script.asked).into_iter().for_each(|it| script.find(it.0, true));
    let (connections, _get) = (script.connections.len(), script.get());
    script.find(script.asked[0].0, true);
    assert_eq!((script.connections.len(), script.streams.len()), (connections, 3));
    script.pass(ms(2000)).await;
    assert_eq!(script.streams.len(), 2, "one for writes, and one for reads");
}

#[tokio::test(start_paused = true)]
async fn reads_share_a_stream_and_a_late_reply_answers_no_other_read() {
    let mut script = Script::agent();
    let first = script.get();
    script.pass(ms(60)).await;
    let mut second = script.get();
    script.pass(ms(40)).await;
    let [(shared, 1), (same, 1), (other, 2)] = script.asked[..] else {
        panic!("{:?}", script.asked)
    };
    assert_eq!(shared, same);
    script.find(other, true);
    assert!(first.now_or_never().unwrap().is_ok());
    let _third = script.get();
    assert_ne!(script.asked[3].0, shared, "a stream that is late takes no more");
    script.find(shared, true);
    assert_eq!((&mut second).now_or_never(), None, "that was the reply to the first");
    script.find(shared, true);
    assert!(second.now_or_never().unwrap().is_ok());
}

#[tokio::test(start_paused = true)]
async fn all_reads_of_a_broken_stream_are_sent_again() {
    let mut script = Script::agent();
    let gets = [script.get(), script.get(), script.get()];
    script.asked.clear();
    script.set_state(1, Node::Killed);
    std::mem::take(&mut script.asked).into_iter().for_each(|it| script.find(it.0, true));
    assert_eq!(gets.map(|get| get.now_or_never().map(|it| it.is_ok())), [Some(true); 3]);
}

#[tokio::test(start_paused = true)]
async fn a_longer_path_has_more_requests_in_flight() {
    for (round_trip, want) in [(1, (16, 8)), (20, (40, 40)), (90, (64, 64))] {
        let mut script = Script::agent();
        let mut requests = vec![(script.set(), script.get())];
        script.pass(ms(round_trip)).await;
        let (batch, (stream, _)) = (script.batch(), script.asked.remove(0));
        script.apply(&batch);
        script.find(stream, true);
        for _ in 0..80 {
            requests.push((script.set(), script.get()));
            script.pass(ms(1)).await;
        }
        assert_eq!((script.batches().len(), script.asked.len()), want, "{round_trip} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn logged_reads_get_their_room_back_however_their_batch_ends() {
    let mut script = Script::agent();
    let read = Command::Read { key: b"k", len_max: 1 << 20, is_use: true };
    let fill =
        |script: &Script| (0..9).map_while(|_| script.batcher.propose(&read, 0).ok()).count();
    assert_eq!(fill(&script), 4);
    script.run();
    assert_eq!(fill(&script), 0);
    let batch = script.batch();
    script.judge(&batch, Verdict::NoSpace);
    assert_eq!(fill(&script), 4);
    script.run();
    script.pass(ms(2100)).await;
    assert_eq!(fill(&script), 4);
}
