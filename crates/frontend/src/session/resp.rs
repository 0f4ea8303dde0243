//! The Redis commands that memcached does not have; the others arrive as memcached's requests.
//!
//! A command that takes several steps stays at the front of the input, and goes on after each wait.
//! Its reply begins only when its last step is done, so that an error can replace it.

mod edit;
mod info;
mod lock;
mod many_keys;
mod rename;
mod scan;

use engine::{Backend, Command, Database, Expiry, MetaGet, Omit, Outcome, Wanted};
use protocol::{
    Extension, ProtocolError, ReplyTo, RespError, RespName, RespReply, RespRequest, RespVersion,
};

pub(super) use self::edit::{Transaction, is_use, writes};
pub(super) use self::many_keys::ManyKeys;
use self::many_keys::Verb;
use super::{Halt, Need, Session};
use crate::pending::{Kind, PendingReply};
use crate::refusals::{is_greeting, is_probe};

/// The steps that the command at the front of the input has taken.
#[derive(Default)]
pub(super) enum Progress {
    #[default]
    None,
    /// An extension has found its lock, which is to get this expiry.
    Extending(Box<(engine::Item, Expiry)>),
    Keys(Box<ManyKeys>),
    /// An edit reads the item under this key, to learn the length of its answers.
    Measuring(Box<[u8]>),
    /// The answers of an edit will have about this length.
    Measured(usize),
    Renaming(Box<rename::Renaming>),
    Scanning(Box<scan::Scanning>),
}

impl<B: Backend> Session<B> {
    /// Executes `request`, which stands in `bytes`.
    pub(super) fn execute_resp(
        &mut self,
        request: RespRequest<'_>,
        reply: RespReply,
        bytes: &[u8],
    ) -> Result<(), Need> {
        let len = bytes.len();
        let done = match request {
            RespRequest::DeleteIfEqual { .. } | RespRequest::Edit(_) | RespRequest::Ttl { .. } => {
                self.edit(request, reply, bytes)
            }
            RespRequest::Exists(keys) if keys.len() == 1 => self.edit(request, reply, bytes),
            RespRequest::Persist(key) => return self.persist(key, ReplyTo::Resp(reply)),
            RespRequest::DeleteAll(keys) => self.begin_keys(Verb::Delete, keys, reply, bytes),
            RespRequest::Exists(keys) => self.begin_keys(Verb::Count, keys, reply, bytes),
            RespRequest::GetAll(keys) => self.begin_keys(Verb::Get, keys, reply, bytes),
            RespRequest::Extend(extension) => self.extend(extension, reply, len),
            RespRequest::Rename { key, to } => self.rename(key, to, reply, len),
            RespRequest::Scan(scan) => self.scan(scan, reply),
            RespRequest::FlushDatabase => self.flush_database(reply),
            RespRequest::Info(sections) => self.info(sections, reply),
            RespRequest::Discard
            | RespRequest::Echo(_)
            | RespRequest::Exec
            | RespRequest::Hello { .. }
            | RespRequest::Multi
            | RespRequest::Ping
            | RespRequest::ScriptsExist(_)
            | RespRequest::Select(_)
            | RespRequest::Unwatch => self.answer_at_once(request, reply),
        };
        self.end_command(done, reply, bytes)
    }

    /// Replies with an error if the command in `bytes` has failed, or passes on its need.
    pub(super) fn end_command(
        &mut self,
        done: Result<(), Halt>,
        reply: RespReply,
        bytes: &[u8],
    ) -> Result<(), Need> {
        match done {
            Err(Halt::Need(need)) => return Err(need),
            Err(Halt::Refused(error)) => {
                self.in_order()?;
                self.note_refused(RespName::of_command(bytes), error);
            }
            Err(Halt::Unavailable(error)) => self.note_failed(RespName::of_command(bytes), error),
            Ok(()) | Err(Halt::Failed(_)) => {}
        }
        if done.is_err() {
            self.backend.forget();
        }
        self.end_read(done, ReplyTo::Resp(reply))?;
        self.end_steps();
        Ok(())
    }

    /// Forgets the steps of the command at the front.
    pub(super) fn end_steps(&mut self) {
        (self.progress, self.pending.deletions, self.pending.step) = Default::default();
        self.output.account.hold(self.transaction.as_deref().map_or(0, Transaction::held));
        self.deadlines.end_steps();
    }

    /// Counts and logs a refusal, because many applications hide it from their operators. Many
    /// clients even ignore it, so their next commands must do no harm.
    pub(super) fn note_refused(&mut self, name: RespName, error: RespError) {
        if error == RespError::Ignored {
            return;
        }
        match &mut self.transaction {
            Some(transaction) => transaction.abort(),
            None => self.is_watch_refused |= name.as_str() == "watch",
        }
        let harms = !is_probe(name);
        if self.parser.awaits_authentication() || is_greeting(name) {
            if harms {
                self.note_missing_login();
            }
            return;
        }
        self.context.counters.refused_requests.add(harms.into());
        if self.is_misled_without(name) {
            self.closing = true;
            self.refused = Some(ProtocolError::Resp(error));
        }
        let why = || error.to_string();
        self.context.shared.refused_commands.note(name, self.socket.address(), why);
    }

    /// Whether a client that takes the refused command `name` for done would use another database
    /// than it believes, take a reply for that of another command, or cache a session past its end.
    fn is_misled_without(&self, name: RespName) -> bool {
        match name.as_str() {
            "select" | "client|reply" | "client|caching" => true,
            "reset" => self.database != Database::FIRST || self.transaction.is_some(),
            _ => false,
        }
    }

    pub(super) fn note_failed(&self, name: RespName, error: engine::Unavailable) {
        if let engine::Unavailable::TooNew(why) = error {
            self.context.shared.refused_commands.note(name, self.socket.address(), || why.into());
        }
    }

    /// The outcome of one step of the command at the front, which calls this until there is one.
    fn outcome_of(&mut self, command: &Command<'_>) -> Result<Outcome, Halt> {
        self.in_order()?;
        if let Some(result) = self.pending.step.take() {
            return result.map_err(Halt::Unavailable);
        }
        let since = self.check_age().map_err(Halt::Failed)?;
        self.propose_at_age(command, since, || PendingReply::Step)?;
        Err(Need::AllAnswers.into())
    }

    /// The commands about the connection.
    #[expect(clippy::wildcard_enum_match_arm, reason = "`execute_resp` has the others")]
    fn answer_at_once(&mut self, request: RespRequest<'_>, reply: RespReply) -> Result<(), Halt> {
        self.in_order()?;
        let out = self.output.bytes();
        match request {
            RespRequest::Echo(message) => reply.bulk(message, out),
            RespRequest::Hello { version, login } => self.hello(version, login, reply),
            RespRequest::Multi => {
                let transaction = self.transaction.insert(Box::default());
                if std::mem::take(&mut self.is_watch_refused) {
                    transaction.abort();
                }
                reply.status(b"OK", out);
            }
            // A proxy then prefers another endpoint.
            RespRequest::Ping if !self.backend.accepting() => {
                reply.refuse(RespError::Isolated, out)
            }
            RespRequest::Ping => reply.status(b"PONG", out),
            RespRequest::ScriptsExist(digests) => {
                reply.array(digests.len(), out);
                digests.for_each(|it| reply.integer(RespRequest::knows_script(it).into(), out));
            }
            RespRequest::Select(database) => {
                self.database = database;
                self.parser.set_database(database);
                reply.status(b"OK", out);
            }
            RespRequest::Unwatch => {
                self.is_watch_refused = false;
                reply.status(b"OK", out);
            }
            _ => reply.refuse(RespError::NoTransaction, out),
        }
        Ok(())
    }

    fn hello(&mut self, version: RespVersion, login: Option<(&[u8], &[u8])>, reply: RespReply) {
        let error = if login.is_some_and(|(user, password)| !self.admits_resp(user, password)) {
            ProtocolError::AuthFailed
        } else if self.parser.awaits_authentication() {
            ProtocolError::Resp(RespError::AuthRequired)
        } else {
            self.parser.set_resp_version(version);
            return RespReply { version, ..reply }
                .hello(self.socket.fd().into(), self.output.bytes());
        };
        ReplyTo::Resp(reply).error(error, self.output.bytes());
    }

    /// Only the outcome of an `mg` tells whether the item had a deadline.
    fn persist(&mut self, key: &[u8], reply_to: ReplyTo) -> Result<(), Need> {
        let get = MetaGet { key, touch: Some(Expiry::Never), ..MetaGet::default() };
        let answer = || PendingReply::Tell { reply_to, kind: Kind::Persist };
        self.propose(&Command::MetaGet(get), reply_to, answer)?;
        self.context.counters.cmd_touch.add(1);
        Ok(())
    }

    /// Adds up to `count_max` keys that `request` reads. Returns whether the reads of the next
    /// request may be fetched together with them.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no other command reads an item")]
    pub(super) fn add_wanted(
        &self,
        request: RespRequest<'_>,
        count_max: usize,
        wanted: &mut Vec<Wanted>,
    ) -> bool {
        let mut add = |key: &[u8], is_use| wanted.push(Wanted::item(key, is_use));
        match request {
            RespRequest::Exists(keys) if keys.len() != 1 => {
                wanted
                    .extend(keys.take(count_max).map(|key| Wanted::head(key, false, Omit::Always)));
            }
            RespRequest::GetAll(keys) => keys.take(count_max).for_each(|key| add(key, true)),
            RespRequest::Edit(_) | RespRequest::Exists(_) | RespRequest::Ttl { .. } => {
                return edit::wanted_by(request).map(|one| wanted.push(one)).is_some();
            }
            RespRequest::Extend(Extension { key, .. }) => {
                add(key, false);
                return false;
            }
            RespRequest::Rename { key, to } => {
                add(self.key_to_read_for_rename(key, to), false);
                return false;
            }
            _ => return false,
        }
        true
    }
}

fn delete(key: &[u8], cas: Option<engine::CasUnique>) -> Command<'_> {
    Command::Delete(engine::Delete { key, cas, ..engine::Delete::default() })
}
