//! A client's bytes through parser, lowering and state machine, beside the plain model.
//!
//! Input: a byte for how many commands go into one entry, then the bytes of a connection. A
//! `verbosity N` moves the clock, a `version` replaces a replica by its own snapshot.
#![no_main]

use engine::fuzzing::{Entry, Oracle, outcomes};
use engine::{Command, Delete, KEY_LEN_MAX, Origin, Outcome, Settings, UnixMillis};
use frontend::fuzzing::{flush_all, is_existence_probe, replace_dates};
use harness::input::Input;
use protocol::{Admin, Compat, Limits, Parser, Request, decode_key};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let mut input = Input(data);
    let together = input.below(4) + 1;
    let mut stream = input.rest();
    let mut node = Node::new();
    let mut parser = Parser::new();
    let mut batch = Vec::new();
    loop {
        match parser.parse(stream, &LIMITS) {
            Ok(None) => break,
            Ok(Some(parsed)) => {
                let is_meta = matches!(parsed.reply_to, protocol::ReplyTo::Meta(_));
                if is_meta {
                    // Propose a meta command alone, because its decoded key borrows `buffer`.
                    node.propose(&mut batch);
                    let mut buffer = [0; KEY_LEN_MAX];
                    let mut alone = Vec::new();
                    node.request(parsed.request.with_decoded_key(&mut buffer), &mut alone);
                    node.propose(&mut alone);
                } else {
                    node.request(parsed.request, &mut batch);
                }
                stream = &stream[parsed.consumed..];
            }
            Err(refusal) => {
                if let Some(key) = refusal.delete {
                    node.propose(&mut batch);
                    let mut buffer = [0; KEY_LEN_MAX];
                    let key = decode_key(key, refusal.base64, &mut buffer);
                    node.propose(&mut vec![Command::Delete(Delete { key, ..Delete::default() })]);
                }
                if refusal.close || stream.len() < refusal.consumed {
                    break;
                }
                stream = &stream[refusal.consumed..];
            }
        }
        if together <= batch.len() {
            node.propose(&mut batch);
        }
    }
    node.propose(&mut batch);
    node.oracle.check();
});

struct Node {
    oracle: Oracle,
    index: u64,
    clock: u64,
}

impl Node {
    fn new() -> Self {
        let mut node = Self { oracle: Oracle::new(), index: 0, clock: START };
        let settings = Settings { memory_limit: 2500, evict: true, item_len_max: ITEM_LEN_MAX };
        node.propose(&mut vec![Command::Configure(settings)]);
        node
    }

    fn request<'a>(&mut self, mut request: Request<'a>, batch: &mut Vec<Command<'a>>) {
        replace_dates(&mut request, UnixMillis(self.clock));
        match request {
            Request::Get { keys } => {
                self.propose(batch);
                keys.for_each(|key| drop(self.oracle.get(key, self.clock)));
            }
            Request::GetAndTouch { expiry, keys } => {
                batch.extend(keys.take(8).map(|key| Command::GetAndTouch { key, expiry }));
            }
            Request::Admin(Admin::Verbosity { level }) => {
                self.propose(batch);
                self.clock += u64::from(level % 700_000);
            }
            Request::Admin(Admin::Version) => {
                self.propose(batch);
                self.oracle.restart();
            }
            Request::Store(store) if is_existence_probe(&store) => {
                let key = store.key;
                self.propose(batch);
                let there = self.oracle.get(key, self.clock).is_some();
                batch.push(Command::Store(store));
                let outcome = self.propose(batch);
                // An existence probe is served as a read, so the read must agree with the command.
                let took_place = matches!(outcome[..], [Outcome::Stored(_)]);
                let refused = matches!(outcome[..], [Outcome::NotStored]);
                let fits = took_place != there && refused == there;
                assert!(fits || outcome == [Outcome::TooLarge], "{there} {outcome:?}");
                assert_eq!(self.oracle.get(key, self.clock).is_some(), there);
            }
            Request::Arithmetic(arithmetic) => batch.push(Command::Arithmetic(arithmetic)),
            Request::Delete(delete) => batch.push(Command::Delete(delete)),
            Request::FlushAll { expiry } => {
                batch.push(flush_all(expiry));
            }
            Request::MetaGet { get, .. } => batch.push(Command::MetaGet(get)),
            Request::Store(store) => batch.push(Command::Store(store)),
            Request::Touch { key, expiry } => batch.push(Command::Touch { key, expiry }),
            _ => {}
        }
    }

    fn propose(&mut self, batch: &mut Vec<Command<'_>>) -> Vec<Outcome> {
        if batch.is_empty() {
            return Vec::new();
        }
        self.index += 1;
        let entry = Entry {
            index: self.index,
            stamp: self.clock,
            origin: Origin { node: 1, epoch: 1 },
            seq: self.index,
            acked: self.index - 1,
            commands: batch,
        };
        let mut applied = self.oracle.apply(&entry);
        if let engine::Applied::Gap { .. } = applied {
            // The engine has forgotten the idle origin, which starts a new epoch.
            let origin = Origin { node: 1, epoch: self.index };
            self.index += 1;
            let (index, seq, acked) = (self.index, 1, 0);
            applied = self.oracle.apply(&Entry { index, origin, seq, acked, ..entry });
        }
        batch.clear();
        outcomes(&applied).to_vec()
    }
}

/// The initial clock, in 2025, so that ten-digit absolute exptimes can lie in the future.
const START: u64 = 1_735_700_000_000;
const ITEM_LEN_MAX: u64 = 400;
const LIMITS: Limits = Limits { item_len_max: ITEM_LEN_MAX, compat: Compat::V1_6_18 };
