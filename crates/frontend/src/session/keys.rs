//! Requests of several keys, which may have to stop half-way.

use engine::{
    Backend, Command, Database, Expiry, Item, KEY_LEN_MAX, Missing, Omit, UnixMillis, Wanted,
};
use protocol::{Admin, Keys, ReplyTo, Request, RespRequest};

use super::{Halt, Need, PartialRequest, Session, resp};
use crate::clock::wall_clock;
use crate::lower;
use crate::pending::meta::omit_of;
use crate::pending::{PendingReply, WRONG_TYPE, is_wrong_type};
use crate::prefixes::PrefixEvent;

impl<B: Backend> Session<B> {
    /// Proposes the keys of a `gat` whose line has `line_len` bytes, as far as there is room.
    pub(super) fn get_and_touch(
        &mut self,
        expiry: Expiry,
        mut keys: Keys<'_>,
        line_len: usize,
        reply_to: ReplyTo,
    ) -> Result<(), Need> {
        if let Some(error) = self.pending.touch_error().or(self.check_age().err()) {
            return self.refuse_old(error, reply_to);
        }
        let mut next = keys.next();
        if next.is_none() {
            reply_to.end(self.output.bytes());
        }
        while let Some(key) = next {
            if self.pending.is_full() {
                return Err(Need::AnAnswer);
            }
            let rest_len = keys.rest_len();
            next = keys.next();
            let name = if let ReplyTo::Binary(_) = reply_to { key } else { &[] };
            let answer =
                || PendingReply::Touch { reply_to, key: name.into(), last: next.is_none() };
            self.propose(&Command::GetAndTouch { key, expiry }, reply_to, answer)?;
            self.partial = PartialRequest::GetAndTouch { rest_len, line_len, reply_to, expiry };
        }
        self.partial = PartialRequest::None;
        Ok(())
    }

    /// Answers the keys of a get whose line has `line_len` bytes, as far as there is room.
    ///
    /// A resumed get keeps its time `at`, because the lease or barrier at its start still covers
    /// it.
    pub(super) fn get(
        &mut self,
        mut keys: Keys<'_>,
        line_len: usize,
        reply_to: ReplyTo,
        at: UnixMillis,
    ) -> Result<(), Halt> {
        let begun = self.output.end();
        let mut count = 0;
        self.partial = PartialRequest::None;
        let mut rest_len = keys.rest_len();
        let mut halt = None;
        while let Some(key) = keys.next() {
            let sent = self.find(key, at, true).and_then(|found| {
                if let Ok((item, _)) = &found
                    && !is_wrong_type(item, reply_to)
                {
                    self.may_keep(item.value().len())?;
                }
                self.send_value(key, found.map(|(item, _)| item), reply_to);
                Ok(())
            });
            if let Err(why) = sent {
                halt = Some(why);
                break;
            }
            count += 1;
            rest_len = keys.rest_len();
            if self.output.must_be_read() && matches!(reply_to, ReplyTo::Text(_)) {
                self.backend.forget();
                halt = Some(Halt::Need(Need::Flush));
                break;
            }
            if count == KEYS_PER_TURN {
                halt = Some(Halt::Need(Need::Yield));
                break;
            }
        }
        if let Some(halt) = halt {
            // Other dialects have one key in a get, so it is restarted instead of resumed.
            if let (Halt::Need(_), ReplyTo::Text(_)) = (halt, reply_to) {
                self.partial = PartialRequest::Get { rest_len, line_len, reply_to, at };
            }
            if let Halt::Unavailable(_) = halt {
                // A client that sees some of the items may take the others for missing.
                self.output.truncate(begun);
            }
            return Err(halt);
        }
        reply_to.end(self.output.bytes());
        Ok(())
    }

    /// Appends and counts one key of a get.
    #[inline]
    pub(super) fn send_value(
        &mut self,
        key: &[u8],
        found: Result<Item, Missing>,
        reply_to: ReplyTo,
    ) {
        match found {
            Ok(item) if is_wrong_type(&item, reply_to) => {
                reply_to.error(WRONG_TYPE, self.output.bytes());
            }
            Ok(item) => {
                self.count_read(key, Ok(item.value().len()));
                self.output.hit(reply_to, key, item);
            }
            Err(why) => {
                self.count_read(key, Err(why));
                reply_to.miss(key, self.output.bytes());
            }
        }
    }

    /// Answers an `add` that only tests whether an item exists.
    pub(super) fn probe(&mut self, key: &[u8], reply_to: ReplyTo, len: usize) -> Result<(), Halt> {
        let at = self.read_at(len)?;
        match self.find_head(key, at, true, Omit::Always)? {
            Ok(_) => reply_to.not_stored(self.output.bytes()),
            Err(_) => reply_to.stored(0, self.output.bytes()),
        }
        self.context.counters.cmd_set.add(1);
        Ok(())
    }

    /// The keys of the reads at the front of `input`, up to the first request that is no read.
    /// Empty for a backend that has a copy of the items.
    pub(crate) fn wanted_next(&mut self, input: &[u8]) -> Vec<Wanted> {
        let (mut wanted, mut rest) = (Vec::new(), input);
        if !self.backend.fetches() {
            return wanted;
        }
        // After a reply that had room for only some keys, most would be sent in vain again.
        let taken = self.lookup_count.take();
        let is_cut = taken < self.wanted_count;
        let count_max = if is_cut { (4 * taken).clamp(WANTED_MIN, WANTED_MAX) } else { WANTED_MAX };
        if let PartialRequest::Get { rest_len, line_len, .. } = self.partial {
            let (line, behind) = input.split_at_checked(line_len).unwrap_or_default();
            wanted.extend(Keys::resume(line, rest_len).take(count_max).map(used));
            rest = behind;
        }
        if let resp::Progress::Keys(command) = &self.progress {
            rest = command.add_wanted(input, count_max, &mut wanted);
        }
        if let resp::Progress::Measuring(key) = &self.progress {
            wanted.push(Wanted::item(key, false));
            rest = &[];
        }
        let mut parser = self.parser.clone();
        while wanted.len() < count_max
            && let Ok(Some(parsed)) = parser.parse(rest, &self.limits)
        {
            let mut buffer = [0; KEY_LEN_MAX];
            let mut request = match parsed.reply_to {
                ReplyTo::Meta(_) => parsed.request.with_decoded_key(&mut buffer),
                ReplyTo::Binary(_) | ReplyTo::Resp(_) | ReplyTo::Text(_) => parsed.request,
            };
            lower::replace_dates(&mut request, wall_clock);
            if let Request::Get { keys } = request {
                wanted.extend(keys.take(count_max).map(used));
            } else if let Request::Resp(request) = request {
                // A rename reads its keys in an order that no earlier fetch may disturb.
                let is_late = matches!(request, RespRequest::Rename { .. }) && !wanted.is_empty();
                if is_late || !self.add_wanted(request, count_max, &mut wanted) {
                    break;
                }
            } else if let Some(one) = wanted_by(&request, parsed.reply_to) {
                wanted.push(one);
            } else if !matches!(request, Request::Admin(Admin::Noop | Admin::MetaNoop)) {
                break;
            }
            rest = rest.get(parsed.consumed..).unwrap_or_default();
        }
        if self.parser.resp_version().is_some() {
            let unfit = wanted.iter_mut().filter(|it| !self.database.admits(&it.key));
            unfit.for_each(|it| it.key = Database::ABSENT_KEY.into());
        }
        if self.database != Database::FIRST {
            wanted.iter_mut().for_each(|it| it.key = self.database.join(&it.key).into());
        }
        self.wanted_count = wanted.len();
        wanted
    }

    /// Counts the read of one key, which has found a value of some length or none, and shows it to
    /// `watch`. As in memcached, misses of expired and of flushed items have their own counters.
    #[inline]
    pub(super) fn count_read(&self, key: &[u8], found: Result<usize, Missing>) {
        let counters = &self.context.counters;
        counters.cmd_get.add(1);
        if found.is_ok() { &counters.get_hits } else { &counters.get_misses }.add(1);
        match found {
            Ok(_) | Err(Missing::Absent) => {}
            Err(Missing::Expired) => counters.get_expired.add(1),
            Err(Missing::Flushed) => counters.get_flushed.add(1),
        }
        self.count_prefix(key, if found.is_ok() { PrefixEvent::Hit } else { PrefixEvent::Miss });
        self.report_fetch(key, found);
    }

    pub(super) fn count_prefix(&self, key: &[u8], asked: PrefixEvent) {
        self.context.shared.prefixes.count(key, asked);
    }
}

fn used(key: &[u8]) -> Wanted {
    Wanted::item(key, true)
}

/// The key of a single-key read other than `get`.
fn wanted_by(request: &Request<'_>, reply_to: ReplyTo) -> Option<Wanted> {
    if let Request::Store(store) = request {
        return lower::is_existence_probe(store)
            .then(|| Wanted::head(store.key, true, Omit::Always));
    }
    if let (Request::MetaGet { get, no_bump, unless_cas }, ReplyTo::Meta(reply)) =
        (request, reply_to)
    {
        return Some(Wanted::head(get.key, !no_bump, omit_of(reply, *unless_cas)));
    }
    if let Request::MetaDebug { key, .. } = request {
        return Some(Wanted::item(key, false));
    }
    None
}

/// Keys that are fetched at a time for one connection.
const WANTED_MAX: usize = 1024;
const WANTED_MIN: usize = 64;
/// A longer get lets the other connections of its thread run in between.
pub(super) const KEYS_PER_TURN: u64 = 8192;
