//! Decides which batches may enter the log. Every write passes here, whichever endpoint sent it.

use bytes::Bytes;
use engine::{BatchHeader, Command, Flush, JoinAs, KeyMap, MapCommand, Reader, commands_of};
use futures_util::future::BoxFuture;
use transport::forward::message::Verdict;
use transport::peer::refusals::RefusalKind;

use crate::lead::Lead;

/// Decides about the flushes that `-F` does not forbid.
pub trait FlushGuard: Send + Sync {
    /// Whether a flush is ever refused.
    fn is_on(&self) -> bool;

    /// Those of `flushes` that would log many users out. Ready in bounded time.
    fn refuse(&self, flushes: Vec<Flush>) -> BoxFuture<'_, Vec<Flush>>;
}

impl Lead {
    /// The batch as it may enter the log, or the verdict for one that must stay out. A sender that
    /// `is_restricted` has an agent's certificate.
    pub(super) async fn admit(&self, body: Bytes, is_restricted: bool) -> Result<Bytes, Verdict> {
        if let Some(refusal) = self.refusal(&body, is_restricted).await {
            return Err(refusal);
        }
        let has_option = self.client_options.iter().any(|it| it == FORBIDS_FLUSH);
        if !((has_option || self.flush_guard.is_on()) && engine::has_flush(&body)) {
            return Ok(body);
        }
        let is_forbidden = has_option && self.voters_forbid_flush();
        let flushes: Vec<_> = commands_of(&body).filter_map(|command| command.flush()).collect();
        let mut refused = Vec::new();
        if !is_forbidden && self.flush_guard.is_on() && !flushes.is_empty() {
            // A leader that has not applied its whole log would count too few sessions.
            Box::pin(self.prove()).await.ok_or(Verdict::Retry)?;
            refused = self.flush_guard.refuse(flushes).await;
        }
        if !is_forbidden && refused.is_empty() {
            return Ok(body);
        }
        let is_refused = |command: &Command<'_>| {
            is_forbidden || command.flush().is_some_and(|flush| refused.contains(&flush))
        };
        let admitted = engine::without_flushes(&body, &self.replica.reader, is_refused);
        admitted.map(Bytes::from).ok_or(Verdict::Forgotten)
    }

    /// Whether all voters have `-F`: an operator may keep one without it, to flush through that one.
    /// A voter that is down counts with the options that it has reported last, and one whose options
    /// are unknown as if it had `-F`.
    fn voters_forbid_flush(&self) -> bool {
        let is_unset = |option: &String| option.strip_prefix("no ") == Some(FORBIDS_FLUSH);
        let said = |id| self.replica.peers.get(id).said;
        let voters = self.replica.view().voters();
        !voters.into_iter().filter_map(said).any(|it| it.client_options.iter().any(is_unset))
    }

    async fn refusal(&self, body: &[u8], is_restricted: bool) -> Option<Verdict> {
        self.objection(body, is_restricted)?;
        // A deposed leader, or one that has not applied its whole log, judges by an old state.
        if self.prove().await.is_none() {
            return Some(Verdict::Retry);
        }
        self.objection(body, is_restricted)
    }

    fn objection(&self, body: &[u8], is_restricted: bool) -> Option<Verdict> {
        if is_restricted
            && let Some(verdict) =
                commands_of(body).find_map(|it| deny_agent(&it, &self.replica.reader))
        {
            if !matches!(verdict, Verdict::Retry) {
                let why = format_args!("batch refused: the command needs a node's certificate");
                self.replica.channels.refusals.log(RefusalKind::Name, why);
            }
            return Some(verdict);
        }
        if !self.replica.applied.takes(body) {
            // Not all members can read the batch. Nodes know that by their copy of the state, but
            // agents do not: an agent gives the batch up after this verdict.
            return Some(Verdict::Gap { next_seq: 0 });
        }
        let is_closed = self.replica.disk_space.is_closed();
        (is_closed && !may_use_reserve(body, &self.replica.reader)).then_some(Verdict::NoSpace)
    }
}

/// The verdict for a command that an agent must not send. Agents have the rights of clients, and
/// can never change a map of the keys that a cluster has.
fn deny_agent(command: &Command<'_>, state: &Reader) -> Option<Verdict> {
    let is_allowed = match *command {
        Command::Store(_)
        | Command::Delete(_)
        | Command::Arithmetic(_)
        | Command::Touch { .. }
        | Command::GetAndTouch { .. }
        | Command::MetaGet(_)
        | Command::Read { .. }
        | Command::Chain(_)
        | Command::Edit { .. }
        | Command::Rename { .. }
        | Command::FlushAll { .. }
        | Command::FlushDatabase(_)
        | Command::Map(MapCommand::Flush { .. } | MapCommand::FlushDatabase { .. })
        | Command::Tick => true,
        // A repeated `--cluster`. The state machine refuses it unless the cluster is empty.
        Command::AssignKeys(_) => true,
        Command::LimitMemory { memory_limit } => memory_limit <= state.settings().memory_limit,
        Command::Map(MapCommand::Pause { for_ms }) => for_ms <= PAUSE_MAX_MS,
        // A flush begins with the agent's map, which has to come from another cluster first.
        Command::Map(MapCommand::Adopt { map }) => {
            let maps = state.share().zip(KeyMap::decode(map));
            let is_known = maps.is_some_and(|(share, map)| map.version <= share.map.version);
            return (!is_known).then_some(Verdict::Retry);
        }
        // The first map of a repeated `--cluster`, which leaves each key in its part.
        Command::Map(MapCommand::Join { id, role: JoinAs::Founder, map }) => {
            let both = state.part().zip(KeyMap::decode(map));
            both.is_some_and(|(part, map)| {
                map.holders.len() == usize::from(part.count)
                    && map.holders.get(usize::from(part.number)).is_some_and(|own| own.id == id)
                    && map == KeyMap::new(part.whole, map.holders.clone())
            })
        }
        // When all clusters have lost their memory, only agents still have the map.
        Command::Map(MapCommand::Join { role, .. }) => {
            role == JoinAs::Replacement && state.stats().total_items == 0
        }
        Command::Configure(_)
        | Command::Reserve { .. }
        | Command::Protect { .. }
        | Command::Map(_) => false,
    };
    (!is_allowed).then_some(Verdict::Gap { next_seq: 0 })
}

/// Whether a batch is admitted although the disks are full. An empty batch settles the fate of
/// earlier ones, for which reads wait.
fn may_use_reserve(body: &[u8], state: &Reader) -> bool {
    BatchHeader::decode(body).is_ok_and(|header| header.command_count == 0)
        || commands_of(body).any(|command| is_essential(&command, state))
}

/// Whether `command` makes keys readable again, or the next snapshot smaller. A repetition of such
/// a command is not essential, so that retries cannot use up the reserve.
#[expect(clippy::wildcard_enum_match_arm, reason = "a new command is refused like any write")]
fn is_essential(command: &Command<'_>, state: &Reader) -> bool {
    match *command {
        Command::LimitMemory { memory_limit } => {
            state.settings().evict && memory_limit < state.stats().bytes
        }
        Command::Map(MapCommand::Open { attempt }) => {
            let slice = state.share().and_then(|share| share.slice);
            slice.is_some_and(|slice| slice.attempt == attempt)
        }
        Command::Map(MapCommand::Adopt { map } | MapCommand::Resume { map }) => {
            state.share().zip(KeyMap::decode(map)).is_some_and(|(share, map)| {
                share.map.whole == map.whole
                    && share.map.version < map.version
                    && share.promised <= map.version.generation
            })
        }
        _ => false,
    }
}

/// The option in `StatusReply::client_options`.
pub const FORBIDS_FLUSH: &str = "-F";
/// The largest operation budget, which is the time that a flush may take.
const PAUSE_MAX_MS: u64 = 60_000;
