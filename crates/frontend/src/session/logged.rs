//! Sends reads through the log, so that the reads and writes of a connection are in flight together.
//!
//! A read that waits for the writes before it also holds up the writes behind it, so a connection
//! that many users share would get one page for each commit. The log keeps the same order without
//! the wait. A read goes there only together with a write, so that it costs no log entry of its own:
//! with the write just before it, or with the next one as soon as that arrives.

mod limits;
mod reply;

use engine::{Backend, Command, Full, KEY_LEN_MAX, MetaGet};
use protocol::{Parsed, ReplyTo, Request, RespRequest};
use tokio::time::Instant;

pub(super) use self::limits::needed_len;
use self::limits::{CHAIN_LEN_MAX, ChainLimits};
use super::{Need, Session, resp};
use crate::pending::chain::{Chain, KeptRequest, LinkReply, LoggedRead, ReadForm};
use crate::waits::RequestKind;

/// A connection's state about logged reads, beside its [`Chain`].
#[derive(Default)]
pub(super) struct Logging {
    pub(super) limits: ChainLimits,
    /// Whether a write was proposed since the connection last waited.
    pub(super) follows_write: bool,
    /// The reads at the front of the input that have a write to go with.
    accompanied_count: usize,
    /// Since when the read at the front has waited for such a write.
    pub(super) alone_since: Option<Instant>,
}

/// The role of a request in a chain. Such a request becomes exactly one command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Read,
    Write,
}

impl Logging {
    /// Notes that no request is in flight, so that the next read takes the usual path.
    pub(super) fn note_drained(&mut self) {
        (self.accompanied_count, self.alone_since) = (0, None);
    }
}

impl<B: Backend> Session<B> {
    /// Executes the request at the front of `input` while earlier ones are in flight.
    pub(super) fn overlap(&mut self, parsed: Parsed<'_>, input: &[u8]) -> Result<usize, Need> {
        let (bytes, behind) = input.split_at_checked(parsed.consumed).ok_or(Need::AllAnswers)?;
        match role_of(&parsed) {
            Some(Role::Read) => {
                self.find_company(behind)?;
                self.log_read(parsed, bytes)?;
                self.logging.accompanied_count -= 1;
            }
            _ if !self.has_chain() => return self.dispatch(parsed, input),
            Some(Role::Write) => {
                self.check_room(bytes.len())?;
                self.dispatch(parsed, input)?;
                self.keep_request(bytes, 0);
            }
            None => return Err(Need::AllAnswers),
        }
        Ok(bytes.len())
    }

    /// Whether requests in flight may still come back into the input.
    pub(crate) fn has_chain(&self) -> bool {
        self.pending.chain.is_some()
    }

    /// Whether the read at the front goes on with a wait that began before `now`.
    pub(crate) fn has_waited_before(&self, now: Instant) -> bool {
        self.logging.alone_since.is_some_and(|since| since < now)
    }

    /// Succeeds if the read at the front has a write to go with. `behind` is the input behind it.
    fn find_company(&mut self, mut behind: &[u8]) -> Result<(), Need> {
        if self.logging.accompanied_count != 0 {
            return Ok(());
        }
        if !self.backend.logs_reads() || !self.deadlines.is_recent(&mut self.logging.alone_since) {
            return Err(Need::AllAnswers);
        }
        let (mut parser, mut count) = (self.parser.clone(), 1);
        let next = loop {
            match parser.parse(behind, &self.limits) {
                Ok(Some(parsed)) => match role_of(&parsed) {
                    Some(Role::Read) if count < READS_BEFORE_WRITE_MAX => {
                        behind = behind.get(parsed.consumed..).unwrap_or_default();
                        count += 1;
                    }
                    Some(Role::Write) => break Ok(()),
                    Some(Role::Read) | None => break Err(Need::AllAnswers),
                },
                Ok(None) if behind.is_empty() => break Err(Need::Company),
                // Most likely, this is a value that the buffer has no room for yet.
                Ok(None) => break Ok(()),
                Err(_) => break Err(Need::AllAnswers),
            }
        };
        // A leader answers at once after the write, so the log would save it no time.
        let joins_last = self.logging.follows_write
            && count <= READS_BEHIND_WRITE_MAX
            && self.backend.read_now().is_none();
        if !joins_last {
            next?;
        }
        (self.logging.accompanied_count, self.logging.alone_since) = (count, None);
        Ok(())
    }

    /// Proposes the read that stands in `bytes`. Whatever prevents that, the read only waits.
    fn log_read(&mut self, parsed: Parsed<'_>, bytes: &[u8]) -> Result<(), Need> {
        let since = self.check_age().map_err(|_| Need::AllAnswers)?;
        let count = self.pending.chain.as_ref().map_or(0, |chain| chain.read_count);
        self.logging.limits.admits(count).then_some(()).ok_or(Need::AnAnswer)?;
        let read = self.logged_read(parsed).ok_or(Need::AllAnswers)?;
        let len_max = self.logging.limits.item_len_max();
        let reply_len = match &read.form {
            ReadForm::Value | ReadForm::Meta { .. } => len_max as usize,
            ReadForm::Steps(steps, _) => {
                let cost = Command::Edit { key: &read.key, steps }.cost();
                usize::try_from(cost.for_item(len_max.into())).map_err(|_| Need::AllAnswers)?
            }
        };
        self.check_room(bytes.len() + reply_len)?;
        let command = Command::Read { key: &read.key, len_max, is_use: read.is_use };
        let proposal = self.hand_to_backend(&command, since).map_err(|Full| Need::AnAnswer)?;
        self.awaited = RequestKind::Get;
        let begin = || Box::new(Chain::new(self.parser.clone()));
        self.pending.chain.get_or_insert_with(begin).push(proposal, LinkReply::Read(read));
        self.keep_request(bytes, reply_len);
        Ok(())
    }

    fn logged_read(&self, Parsed { request, reply_to, .. }: Parsed<'_>) -> Option<LoggedRead> {
        let mut buffer = [0; KEY_LEN_MAX];
        let (key, form, is_use) = match (request.with_decoded_key(&mut buffer), reply_to) {
            (Request::Get { mut keys }, _) => (keys.next()?, ReadForm::Value, true),
            (Request::MetaGet { get, unless_cas, no_bump }, ReplyTo::Meta(reply)) => {
                (get.key, ReadForm::Meta { reply, unless_cas }, !no_bump)
            }
            (Request::Resp(request), ReplyTo::Resp(reply)) => {
                let is_use = resp::is_use(&request);
                let (key, form) = self.compile_read(request, reply)?;
                (key, form, is_use)
            }
            _ => return None,
        };
        Some(LoggedRead { key: key.into(), reply_to, form, is_use })
    }

    /// Succeeds if the chain may hold `len` more bytes.
    fn check_room(&self, len: usize) -> Result<(), Need> {
        let chain = self.pending.chain.as_deref();
        let has_room = !chain.is_some_and(Chain::is_broken)
            && chain.map_or(0, |chain| chain.held) + len <= CHAIN_LEN_MAX
            && self.output.account.can_spare(len);
        if has_room { Ok(()) } else { Err(Need::AnAnswer) }
    }

    /// Keeps the `bytes` of the request that has just joined the chain.
    fn keep_request(&mut self, bytes: &[u8], reply_len: usize) {
        let Some(chain) = &mut self.pending.chain else { return };
        let reserved = Some(self.output.account.reserve(bytes.len() + reply_len));
        let standstills = self.standstills;
        chain.keep_request(KeptRequest { bytes: bytes.into(), reserved, standstills });
    }
}

/// `None` for a request that has to wait until the chain has ended.
#[expect(clippy::wildcard_enum_match_arm, reason = "waiting is right for any request")]
fn role_of(Parsed { request, reply_to, .. }: &Parsed<'_>) -> Option<Role> {
    let read_if = |is_plain: bool| is_plain.then_some(Role::Read);
    match request {
        Request::Get { keys } => read_if(keys.clone().take(2).count() == 1),
        // The usage of an item is not replicated, so no outcome has it.
        Request::MetaGet {
            get: MetaGet { touch: None, vivify: None, recache: None, .. }, ..
        } => read_if(matches!(reply_to, ReplyTo::Meta(reply) if !reply.wants_usage())),
        Request::Resp(RespRequest::Exists(keys)) => read_if(keys.len() == 1),
        Request::Resp(RespRequest::Ttl { .. }) => Some(Role::Read),
        Request::Resp(RespRequest::DeleteIfEqual { .. }) => Some(Role::Write),
        Request::Resp(RespRequest::Edit(edit)) => {
            resp::writes(*edit).map(|writes| if writes { Role::Write } else { Role::Read })
        }
        Request::Store(_) | Request::Delete(_) | Request::Arithmetic(_) | Request::Touch { .. } => {
            Some(Role::Write)
        }
        _ => None,
    }
}

/// More reads in a row are a multi-get: they share one wait, and spare all replicas the lookups.
const READS_BEFORE_WRITE_MAX: usize = 64;
/// The same for reads that hold up no write, such as those of a page that has just taken its lock.
const READS_BEHIND_WRITE_MAX: usize = 4;
