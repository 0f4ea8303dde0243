//! The commands that real applications send for one page, and the replies that they must get.

use std::time::{Duration, SystemTime};

use cluster_tests::RespClient;
use rand::RngExt as _;
use serde::Serialize;

/// A logged-in request of one framework. Each step waits for the reply to the last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) struct Page {
    pub(crate) name: &'static str,
    pub(crate) steps: &'static [Step],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) enum Step {
    Connect,
    Get,
    Set,
    Lock,
    Unlock,
    GetValidity,
    SetValidity,
    CreateHash,
    GetHash,
    Exists,
    SetField,
    Expire,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Text,
    Redis,
    /// `WAIT 1` follows each write, in the same packet.
    Wait,
    /// The same with `WAITAOF 1 1`.
    WaitAof,
}

/// A request, and all replies that are right.
pub(super) struct Exchange {
    pub(super) request: Vec<u8>,
    pub(super) replies: Vec<Vec<u8>>,
}

/// One user's session, as the store must return it.
pub(super) struct Session {
    key: String,
    data: Vec<u8>,
    /// The time of the last access: Tomcat's validity record, or a field of Spring's hash.
    access: Vec<u8>,
}

impl Page {
    pub(crate) const RAILS: Self = Self { name: "Rails", steps: &[Step::Get, Step::Set] };
    pub(crate) const PHP: Self = Self {
        name: "PHP",
        steps: &[Step::Connect, Step::Lock, Step::Get, Step::Set, Step::Unlock],
    };
    pub(crate) const SPRING: Self = Self {
        name: "Spring",
        steps: &[
            Step::GetHash,
            Step::Exists,
            Step::SetField,
            Step::Expire,
            Step::GetHash,
            Step::Exists,
        ],
    };
    pub(crate) const ALL: [Self; 5] = [
        Self { name: "Django", steps: &[Step::Connect, Step::Get] },
        Self::RAILS,
        Self::PHP,
        Self {
            name: "Tomcat",
            steps: &[Step::Get, Step::GetValidity, Step::SetValidity, Step::Set],
        },
        Self::SPRING,
    ];

    /// The steps that store what this page reads.
    pub(super) fn login(self) -> impl Iterator<Item = Step> {
        let pairs = [
            (Step::Get, Step::Set),
            (Step::GetValidity, Step::SetValidity),
            (Step::GetHash, Step::CreateHash),
        ];
        pairs.into_iter().filter(|(read, _)| self.steps.contains(read)).map(|(_, write)| write)
    }

    /// The time of the round trips and syncs alone: one round trip for a read, and two and a sync
    /// for a write.
    pub(crate) fn limit_ms(self, round_trip_ms: f64, sync_ms: f64) -> f64 {
        let remote = self.steps.iter().filter(|step| **step != Step::Connect);
        let write_ms = 2.0 * round_trip_ms + sync_ms;
        remote.map(|step| if step.is_write() { write_ms } else { round_trip_ms }).sum()
    }
}

impl Step {
    pub(crate) fn is_write(self) -> bool {
        !matches!(
            self,
            Self::Connect | Self::Get | Self::GetValidity | Self::GetHash | Self::Exists
        )
    }
}

impl Session {
    pub(super) fn new(len: usize) -> Self {
        let key = format!("sess:{:032x}", rand::random::<u128>());
        Self { key, data: vec![0; len], access: vec![0; ACCESS_LEN] }
    }

    /// The next command, which changes the session if it writes; `None` if the protocol has none.
    pub(super) fn exchange(&mut self, step: Step, protocol: Protocol) -> Option<Exchange> {
        if matches!(step, Step::Set | Step::CreateHash) {
            rand::rng().fill(&mut self.data[..]);
        } else if matches!(step, Step::SetValidity | Step::SetField) {
            rand::rng().fill(&mut self.access[..]);
        }
        let (key, value) = if matches!(step, Step::Lock | Step::Unlock) {
            (format!("lock:{}", self.key), &b"1"[..])
        } else if matches!(step, Step::GetValidity | Step::SetValidity) {
            (format!("validity:{}", self.key), &self.access[..])
        } else {
            (self.key.clone(), &self.data[..])
        };
        let (wait, head): (&[&str], _) = match protocol {
            Protocol::Text => return text(step, &key, value),
            Protocol::Wait if step.is_write() => (&["WAIT", "1", "0"], ""),
            Protocol::WaitAof if step.is_write() => (&["WAITAOF", "1", "1", "0"], "*2\r\n:1\r\n"),
            Protocol::Redis | Protocol::Wait | Protocol::WaitAof => {
                return self.redis(step, key.as_bytes(), value);
            }
        };
        let Exchange { request, replies } = self.redis(step, key.as_bytes(), value)?;
        let reply = |replicas| [replies.concat(), format!("{head}:{replicas}\r\n").into()].concat();
        let request = [request, RespClient::encode(wait)].concat();
        Some(Exchange { request, replies: vec![reply(1), reply(2)] })
    }

    fn redis(&self, step: Step, key: &[u8], value: &[u8]) -> Option<Exchange> {
        let ask = |words: &[&[u8]], reply: &[u8]| {
            Some(Exchange { request: RespClient::encode(words), replies: vec![reply.to_vec()] })
        };
        match step {
            Step::Connect => None,
            Step::Get | Step::GetValidity => {
                ask(&[b"GET", key], &block(&format!("${}", value.len()), value))
            }
            Step::Set | Step::SetValidity => ask(&[b"SETEX", key, b"1800", value], OK),
            Step::Lock => ask(&[b"SET", key, value, b"NX", b"EX", b"30"], OK),
            Step::Unlock => ask(&[b"DEL", key], ONE),
            Step::CreateHash => ask(&[b"HMSET", key, CONTEXT, value, ACCESS, &self.access], OK),
            Step::Exists => ask(&[b"EXISTS", key], ONE),
            Step::SetField => ask(&[b"HMSET", key, ACCESS, &self.access], OK),
            Step::Expire => {
                let at = SystemTime::UNIX_EPOCH.elapsed().ok()? + Duration::from_secs(1800);
                ask(&[b"PEXPIREAT", key, at.as_millis().to_string().as_bytes()], ONE)
            }
            Step::GetHash => Some(Exchange {
                request: RespClient::encode(&[b"HGETALL", key]),
                replies: vec![
                    RespClient::encode(&[CONTEXT, value, ACCESS, &self.access]),
                    RespClient::encode(&[ACCESS, &self.access, CONTEXT, value]),
                ],
            }),
        }
    }
}

fn text(step: Step, key: &str, value: &[u8]) -> Option<Exchange> {
    let len = value.len();
    let (request, reply) = match step {
        Step::Get | Step::GetValidity => {
            let item = block(&format!("VALUE {key} 0 {len}"), value);
            (format!("get {key}\r\n").into(), [&item[..], b"END\r\n"].concat())
        }
        Step::Set | Step::SetValidity => {
            (block(&format!("set {key} 0 1800 {len}"), value), "STORED\r\n".into())
        }
        Step::Lock => (block(&format!("add {key} 0 30 {len}"), value), "STORED\r\n".into()),
        Step::Unlock => (format!("delete {key}\r\n").into(), "DELETED\r\n".into()),
        Step::Connect
        | Step::CreateHash
        | Step::GetHash
        | Step::Exists
        | Step::SetField
        | Step::Expire => return None,
    };
    Some(Exchange { request, replies: vec![reply] })
}

fn block(line: &str, value: &[u8]) -> Vec<u8> {
    [line.as_bytes(), b"\r\n", value, b"\r\n"].concat()
}

const OK: &[u8] = b"+OK\r\n";
const ONE: &[u8] = b":1\r\n";
const CONTEXT: &[u8] = b"sessionAttr:SPRING_SECURITY_CONTEXT";
const ACCESS: &[u8] = b"lastAccessedTime";
/// The bytes of a `Long` in Java's serialization.
const ACCESS_LEN: usize = 82;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_counts_round_trips_and_syncs() {
        assert_eq!(Page::ALL.map(|page| page.limit_ms(1.0, 100.0)), [1., 103., 307., 206., 208.]);
    }

    #[test]
    fn a_stale_session_is_a_wrong_reply() {
        for (write, read, protocol) in [
            (Step::Set, Step::Get, Protocol::Text),
            (Step::SetField, Step::GetHash, Protocol::Wait),
        ] {
            let mut session = Session::new(700);
            let before = session.exchange(read, protocol).unwrap().replies;
            session.exchange(write, protocol).unwrap();
            let after = session.exchange(read, protocol).unwrap().replies;
            assert!(before.iter().all(|reply| !after.contains(reply)), "{read:?}");
        }
    }
}
