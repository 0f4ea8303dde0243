//! Answers to meta commands.

use engine::{CasUnique, Item, Marks, MetaOutcome, Omit, Outcome, UnixMillis, Usage};
use protocol::{MetaItem, MetaReply, MetaStatus, ProtocolError, ReplyTo};

use super::{Kind, count};
use crate::counters::Counters;
use crate::output::{NO_ROOM, Output};

/// Decides how the outcome of a meta command is answered.
#[derive(Debug)]
pub(crate) struct PendingMetaReply {
    pub(super) reply: MetaReply,
    /// The key, if the client wants it in the reply; otherwise empty.
    key: Box<[u8]>,
    asked: MetaKind,
}

/// The kind of a meta command.
#[derive(Debug, Clone, Copy)]
pub(crate) enum MetaKind {
    Get {
        unless_cas: Option<CasUnique>,
        touches: bool,
        /// Usage of the item on this node before the command.
        usage: Usage,
    },
    /// `ma`, `md` or `ms`.
    Change(Kind),
}

impl PendingMetaReply {
    pub(crate) fn new(reply: MetaReply, key: &[u8], asked: MetaKind) -> Self {
        let key = if reply.wants_key() { key.into() } else { Box::default() };
        Self { reply, key, asked }
    }

    pub(super) fn write_reply(self, outcome: Outcome, output: &mut Output, counters: &Counters) {
        match self.asked {
            MetaKind::Get { unless_cas, touches, usage } => {
                count_get(&outcome, touches, counters);
                // As in memcached, lack of memory for an item that `N` would create is a miss.
                if matches!(outcome, Outcome::NotFound | Outcome::OutOfMemory) {
                    return self.reply.status(MetaStatus::En, &self.key, output.bytes());
                }
                let Outcome::Meta(found) = outcome else {
                    return unexpected(self.reply, output);
                };
                if self.reply.wants_value() && !output.may_keep(found.item.value().len()) {
                    return ReplyTo::Meta(self.reply).server_error(NO_ROOM, output.bytes());
                }
                let shown = ReplyExtras::of(&found, usage, self.reply);
                hit(self.reply, found.item, &shown, unless_cas, output);
            }
            MetaKind::Change(kind) => {
                count(kind, &outcome, counters);
                self.write_change(outcome, output);
            }
        }
    }

    fn write_change(self, outcome: Outcome, output: &mut Output) {
        let Self { reply, key, .. } = self;
        let (reply_to, bytes) = (ReplyTo::Meta(reply), output.bytes());
        let status = match outcome {
            Outcome::Meta(found) => {
                let shown = ReplyExtras::of(&found, Usage::default(), reply);
                let reply = if found.won { reply.if_made() } else { reply };
                return reply.number(number(&found.item), &shown.of_item(&found.item), bytes);
            }
            Outcome::StoredLen { cas, value_len } => {
                let size = usize::try_from(value_len).unwrap_or(usize::MAX);
                let item = MetaItem { key: &key, cas: cas.0, size, ..NOTHING };
                return reply.item(MetaStatus::Hd, 0, &item, bytes);
            }
            Outcome::Number { value, cas } => {
                // The item was created and expired at once.
                let item = MetaItem { key: &key, cas: cas.0, ttl_s: Some(0), ..NOTHING };
                return reply.if_made().number(value, &item, bytes);
            }
            Outcome::Deleted => MetaStatus::Hd,
            Outcome::NotStored => MetaStatus::Ns,
            Outcome::Exists => MetaStatus::Ex,
            Outcome::NotFound => MetaStatus::Nf,
            Outcome::NonNumeric => return reply_to.non_numeric(bytes),
            Outcome::TooLarge => return reply_to.error(ProtocolError::TooLarge, bytes),
            Outcome::OutOfMemory => return reply_to.out_of_memory(bytes),
            Outcome::Stored(_)
            | Outcome::Touched { .. }
            | Outcome::Value(_)
            | Outcome::Done
            | Outcome::Skipped { .. }
            | Outcome::Elsewhere => {
                return unexpected(reply, output);
            }
        };
        reply.status(status, &key, bytes);
    }
}

/// Replies with an error, because a client would conclude from a miss that the item is gone.
fn unexpected(reply: MetaReply, output: &mut Output) {
    ReplyTo::Meta(reply).server_error("unexpected outcome", output.bytes());
}

/// The parts of a reply that are not in the item itself.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReplyExtras {
    pub(crate) usage: Usage,
    pub(crate) ttl_s: Option<u64>,
    pub(crate) won: bool,
    /// The item may have come without its value.
    pub(crate) value_len: usize,
}

impl ReplyExtras {
    /// The fields for an item that was read at `at` and not changed.
    pub(crate) fn read(item: &Item, usage: Usage, at: UnixMillis) -> Self {
        Self { usage, ttl_s: ttl_s(item.deadline(), at), won: false, value_len: item.value().len() }
    }

    fn of(found: &MetaOutcome, usage: Usage, reply: MetaReply) -> Self {
        let before = reply.wants_ttl_before();
        let deadline = if before { found.deadline_before() } else { found.item.deadline() };
        Self {
            usage,
            ttl_s: ttl_s(deadline, found.now),
            won: found.won,
            value_len: found.item.value().len(),
        }
    }

    pub(crate) fn of_item(self, item: &Item) -> MetaItem<'_> {
        let marks = item.marks();
        MetaItem {
            key: item.key(),
            key_is_base64: marks.has(Marks::BASE64),
            flags: item.flags(),
            cas: item.cas_unique().0,
            size: self.value_len,
            ttl_s: self.ttl_s,
            idle_s: self.usage.idle_s,
            fetched: self.usage.fetched,
            won: self.won,
            stale: marks.has(Marks::STALE),
            token_sent: marks.has(Marks::TOKEN_SENT),
        }
    }
}

/// When the answer of an `mg` has no value.
pub(crate) fn omit_of(reply: MetaReply, unless_cas: Option<CasUnique>) -> Omit {
    if reply.wants_value() { unless_cas.map_or(Omit::Never, Omit::IfCurrent) } else { Omit::Always }
}

/// Appends the answer of an `mg` that has found `item`.
pub(crate) fn hit(
    reply: MetaReply,
    item: Item,
    shown: &ReplyExtras,
    unless_cas: Option<CasUnique>,
    output: &mut Output,
) {
    let meta = shown.of_item(&item);
    if !omit_of(reply, unless_cas).covers(&item) {
        reply.item(MetaStatus::Va, meta.size, &meta, output.bytes());
        output.value(item, b"\r\n");
    } else {
        reply.item(MetaStatus::Hd, 0, &meta, output.bytes());
    }
}

fn count_get(outcome: &Outcome, touches: bool, counters: &Counters) {
    let hit = u64::from(matches!(outcome, Outcome::Meta(_)));
    counters.cmd_get.add(1);
    counters.get_hits.add(hit);
    counters.get_misses.add(1 - hit);
    if touches {
        counters.cmd_touch.add(1);
        counters.cmd_touching_get.add(1);
        counters.touch_hits.add(hit);
        counters.touch_misses.add(1 - hit);
    }
}

/// Seconds left at `at`, rounded up, so that a lifetime that was just set reads back unchanged.
fn ttl_s(deadline: Option<UnixMillis>, at: UnixMillis) -> Option<u64> {
    deadline.map(|deadline| deadline.0.saturating_sub(at.0).div_ceil(1000))
}

/// The number that arithmetic has left as an item's value, padded with blanks.
fn number(item: &Item) -> u64 {
    let digits = item.value().trim_ascii_end();
    std::str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok()).unwrap_or_default()
}

const NOTHING: MetaItem<'_> = MetaItem {
    key: b"",
    key_is_base64: false,
    flags: 0,
    cas: 0,
    size: 0,
    ttl_s: None,
    idle_s: 0,
    fetched: false,
    won: false,
    stale: false,
    token_sent: false,
};
