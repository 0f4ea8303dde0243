//! The commands that real applications send for one page, and the replies that they must get.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use cluster_tests::RespClient;
use rand::RngExt as _;
use serde::Serialize;

use super::browser::Browser;

/// A logged-in request of one framework. Each step waits for the reply to the last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) struct Page {
    pub(crate) name: &'static str,
    pub(crate) steps: &'static [Step],
    /// Whether each page opens a connection of its own.
    pub(super) reconnects: bool,
    pub(super) needs_redis: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) enum Step {
    /// The application does something else.
    Work,
    /// A whole page of a real application.
    Visit,
    Get,
    Set,
    Lock,
    Unlock,
    UnlockByScript,
    SetInTransaction,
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
    /// `WAIT` for this many replicas follows each write, in the same packet.
    Wait(usize),
    Http,
    FastCgi,
}

/// A request, and all replies that are right.
struct Exchange {
    request: Vec<u8>,
    replies: Vec<Vec<u8>>,
}

/// One user's session, as the store must return it.
pub(super) struct Session {
    key: String,
    data: Vec<u8>,
    /// The time of the last access: Tomcat's validity record, or a field of Spring's hash.
    access: Vec<u8>,
    /// The right replies to the command in flight.
    replies: Vec<Vec<u8>>,
    /// Set if a real application keeps the session.
    browser: Option<Browser>,
}

impl Page {
    pub(crate) const RAILS: Self = Self::new("Rails", &[Step::Get, Step::Work, Step::Set]);
    pub(crate) const EXPRESS: Self = Self::redis("Express", Self::RAILS.steps);
    /// An unchanged session in one of our packages for Node, Python and Ruby.
    pub(super) const PACKAGES: Self = Self::new("packages", &[Step::Get]);
    pub(crate) const PHP: Self =
        Self::reconnecting("PHP", &[Step::Lock, Step::Get, Step::Work, Step::Set, Step::Unlock]);
    pub(crate) const SPRING: Self = Self::redis(
        "Spring",
        &[
            Step::GetHash,
            Step::Exists,
            Step::Work,
            Step::SetField,
            Step::Expire,
            Step::GetHash,
            Step::Exists,
        ],
    );
    pub(crate) const TRANSACTION: Self =
        Self::redis("transaction", &[Step::Get, Step::Work, Step::SetInTransaction]);
    pub(crate) const LOCK_SCRIPT: Self = Self::redis(
        "lock script",
        &[Step::Lock, Step::Get, Step::Work, Step::Set, Step::UnlockByScript],
    );
    pub(super) const VISIT: Self = Self::reconnecting("visit", &[Step::Visit]);
    /// The pages whose users have a connection each.
    pub(crate) const ALL: [Self; 5] = [
        Self::reconnecting("Django", &[Step::Get]),
        Self::RAILS,
        Self::PHP,
        Self::new(
            "Tomcat",
            &[Step::Get, Step::Work, Step::GetValidity, Step::SetValidity, Step::Set],
        ),
        Self::SPRING,
    ];

    const fn new(name: &'static str, steps: &'static [Step]) -> Self {
        Self { name, steps, reconnects: false, needs_redis: false }
    }

    const fn reconnecting(name: &'static str, steps: &'static [Step]) -> Self {
        Self { reconnects: true, ..Self::new(name, steps) }
    }

    const fn redis(name: &'static str, steps: &'static [Step]) -> Self {
        Self { needs_redis: true, ..Self::new(name, steps) }
    }

    /// The steps that store what this page reads.
    pub(super) fn login(self) -> impl Iterator<Item = Step> {
        let pairs = [
            (Step::Get, Step::Set),
            (Step::GetValidity, Step::SetValidity),
            (Step::GetHash, Step::CreateHash),
            (Step::Visit, Step::Visit),
        ];
        pairs.into_iter().filter(|(read, _)| self.steps.contains(read)).map(|(_, write)| write)
    }

    /// The time of the round trips and syncs alone: one round trip for a read, and two and a sync
    /// for a write.
    pub(crate) fn limit_ms(self, round_trip_ms: f64, sync_ms: f64) -> f64 {
        let remote = self.steps.iter().filter(|step| **step != Step::Work);
        let write_ms = 2.0 * round_trip_ms + sync_ms;
        remote.map(|step| if step.is_write() { write_ms } else { round_trip_ms }).sum()
    }
}

impl Step {
    pub(crate) fn is_write(self) -> bool {
        !matches!(self, Self::Work | Self::Get | Self::GetValidity | Self::GetHash | Self::Exists)
    }
}

impl Session {
    pub(super) fn new(len: usize) -> Self {
        let key = format!("sess:{:032x}", rand::random::<u128>());
        Self {
            key,
            data: vec![0; len],
            access: vec![0; ACCESS_LEN],
            replies: Vec::new(),
            browser: None,
        }
    }

    /// The request of a step. A real application is asked to work for the time `work`.
    pub(super) fn request(
        &mut self,
        step: Step,
        protocol: Protocol,
        work: Duration,
    ) -> Result<Vec<u8>> {
        match protocol {
            Protocol::Http => Ok(self.browser.get_or_insert_default().http(work)),
            Protocol::FastCgi => self.browser.get_or_insert_default().fast_cgi(work),
            Protocol::Text | Protocol::Redis | Protocol::Wait(_) => {
                let exchange =
                    self.exchange(step, protocol).context("the protocol lacks a step")?;
                self.replies = exchange.replies;
                Ok(exchange.request)
            }
        }
    }

    /// Takes the reply from the front of `input` if it is complete, and returns the store's part
    /// of the time `elapsed`.
    ///
    /// # Errors
    ///
    /// If the reply is an error, a miss or stale.
    pub(super) fn accept(
        &mut self,
        input: &mut &[u8],
        elapsed: Duration,
    ) -> Result<Option<Duration>> {
        if let Some(browser) = &mut self.browser {
            return browser.accept(input);
        }
        if let Some(rest) = self.replies.iter().find_map(|right| input.strip_prefix(&right[..])) {
            *input = rest;
            return Ok(Some(elapsed));
        }
        let may_be_right = self.replies.iter().any(|right| right.starts_with(input));
        ensure!(may_be_right, "a wrong reply: \"{:.120}\"", input.escape_ascii().to_string());
        Ok(None)
    }

    /// The next command, which changes the session if it writes; `None` if the protocol has none.
    fn exchange(&mut self, step: Step, protocol: Protocol) -> Option<Exchange> {
        if matches!(step, Step::Set | Step::SetInTransaction | Step::CreateHash) {
            rand::rng().fill(&mut self.data[..]);
        } else if matches!(step, Step::SetValidity | Step::SetField) {
            rand::rng().fill(&mut self.access[..]);
        }
        let (key, value) = if matches!(step, Step::Lock | Step::Unlock | Step::UnlockByScript) {
            (format!("lock:{}", self.key), &b"1"[..])
        } else if matches!(step, Step::GetValidity | Step::SetValidity) {
            (format!("validity:{}", self.key), &self.access[..])
        } else {
            (self.key.clone(), &self.data[..])
        };
        if protocol == Protocol::Text {
            return text(step, &key, value);
        }
        let Exchange { mut request, mut replies } = self.redis(step, key.as_bytes(), value)?;
        if let Protocol::Wait(count) = protocol
            && step.is_write()
        {
            request.extend(RespClient::encode(&["WAIT", &count.to_string(), "0"]));
            let reply = |replicas| [replies.concat(), format!(":{replicas}\r\n").into()].concat();
            replies = (count..=2).map(reply).collect();
        }
        Some(Exchange { request, replies })
    }

    fn redis(&self, step: Step, key: &[u8], value: &[u8]) -> Option<Exchange> {
        let ask = |words: &[&[u8]], reply: &[u8]| {
            Some(Exchange { request: RespClient::encode(words), replies: vec![reply.to_vec()] })
        };
        match step {
            Step::Work | Step::Visit => None,
            Step::Get | Step::GetValidity => {
                ask(&[b"GET", key], &block(&format!("${}", value.len()), value))
            }
            Step::Set | Step::SetValidity => ask(&[b"SETEX", key, b"1800", value], OK),
            Step::Lock => ask(&[b"SET", key, value, b"NX", b"EX", b"30"], OK),
            Step::Unlock => ask(&[b"DEL", key], ONE),
            Step::UnlockByScript => ask(&[b"EVALSHA", UNLOCK, b"1", key, value], ONE),
            Step::SetInTransaction => {
                let commands: [&[&[u8]]; 4] =
                    [&[b"MULTI"], &[b"SET", key, value], &[b"EXPIRE", key, b"1800"], &[b"EXEC"]];
                let replies = vec![[OK, b"+QUEUED\r\n+QUEUED\r\n*2\r\n", OK, ONE].concat()];
                Some(Exchange { request: commands.map(RespClient::encode).concat(), replies })
            }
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
        Step::Work
        | Step::Visit
        | Step::UnlockByScript
        | Step::SetInTransaction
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
/// The digest of the script with which phpredis releases a lock.
const UNLOCK: &[u8] = b"b70c2384248f88e6b75b9f89241a180f856ad852";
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
            (Step::SetField, Step::GetHash, Protocol::Wait(1)),
        ] {
            let mut session = Session::new(700);
            let before = session.exchange(read, protocol).unwrap().replies;
            session.exchange(write, protocol).unwrap();
            session.request(read, protocol, Duration::ZERO).unwrap();
            for reply in before {
                assert!(session.accept(&mut &reply[..], Duration::ZERO).is_err(), "{read:?}");
            }
        }
    }

    #[test]
    fn a_user_takes_only_a_whole_reply_of_its_own() {
        let mut session = Session::new(700);
        session.request(Step::Set, Protocol::Wait(2), Duration::ZERO).unwrap();
        let mut rest = |mut input: &'static [u8]| {
            session.accept(&mut input, Duration::ZERO).map(|taken| taken.map(|_| input))
        };
        assert_eq!(rest(OK).unwrap(), None);
        assert_eq!(rest(b"+OK\r\n:2\r\n+OK\r\n").unwrap(), Some(OK));
        assert!(rest(b"+OK\r\n:1\r\n").is_err());
    }
}
