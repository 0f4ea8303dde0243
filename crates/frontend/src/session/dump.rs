//! The requests that go through all items, page by page: `lru_crawler metadump` and `mgdump`,
//! `stats cachedump` and `stats sizes`. If a dump fails, an error takes the place of its end.

use std::collections::BTreeMap;
use std::task::{Context, Poll};

use engine::{Backend, Lanes, Listed, Listing, Page, Scope, Unavailable, UnixMillis, item_len};
use futures_util::StreamExt;
use protocol::{Compat, DumpClasses, DumpForm, DumpedItem, ProtocolError, ReplyTo};

use super::{Need, Session, WaitResult};
use crate::clock::wall_clock;
use crate::pending::cause_of;
use crate::stats::DUMP_ROOM_LEN;

/// A dump in progress.
pub(super) struct Dump {
    /// `None` if the request selects no item.
    listing: Option<Listing>,
    form: Form,
    reply_to: ReplyTo,
    /// Length of the command, which stays in the input until it is answered.
    line_len: usize,
}

enum Form {
    Crawler(DumpForm),
    /// `stats cachedump`, with the number of keys that are still wanted. The reply has no limit of
    /// 2 MiB as in memcached, because all items are in one class here.
    Keys(u64),
    /// `stats sizes`: the number of items of each size so far.
    Sizes(BTreeMap<u64, u64>),
}

impl<B: Backend> Session<B> {
    pub(super) fn dump(
        &mut self,
        form: DumpForm,
        classes: DumpClasses,
        reply_to: ReplyTo,
        line_len: usize,
    ) -> Result<(), Need> {
        self.in_order()?;
        let options = &self.context.shared.options;
        if options.dump_refused && !self.context.is_operator {
            reply_to.error(ProtocolError::MetaDumpNotAllowed, self.output.bytes());
            return Ok(());
        }
        if options.compat == Compat::V1_6_45 && form == DumpForm::Metadump {
            reply_to.done(self.output.bytes());
        }
        self.begin_dump(Form::Crawler(form), classes == DumpClasses::All, reply_to, line_len)
    }

    pub(super) fn cache_dump(
        &mut self,
        class: u32,
        limit: u32,
        reply_to: ReplyTo,
        line_len: usize,
    ) -> Result<(), Need> {
        self.in_order()?;
        if self.context.shared.options.dump_refused {
            reply_to.error(ProtocolError::CacheDumpNotAllowed, self.output.bytes());
            return Ok(());
        }
        let wanted = if limit == 0 { u64::MAX } else { limit.into() };
        self.begin_dump(Form::Keys(wanted), class == 1, reply_to, line_len)
    }

    /// Unlike memcached, which keeps running counts, this scans all items.
    pub(super) fn count_sizes(&mut self, reply_to: ReplyTo, line_len: usize) -> Result<(), Need> {
        self.in_order()?;
        self.begin_dump(Form::Sizes(BTreeMap::new()), true, reply_to, line_len)
    }

    fn begin_dump(
        &mut self,
        form: Form,
        has_items: bool,
        reply_to: ReplyTo,
        line_len: usize,
    ) -> Result<(), Need> {
        if has_items && !matches!(form, Form::Sizes(_)) {
            self.log_listing();
        }
        let listing = has_items.then(|| self.backend.list(Scope::Items(Lanes::ALL)));
        self.dump = Some(Box::new(Dump { listing, form, reply_to, line_len }));
        self.passed = None;
        Err(Need::Flush)
    }

    /// Polls for the result of [`Need::Page`].
    pub(crate) fn poll_page(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<Page>, Unavailable>> {
        let listing = self.dump.as_mut().and_then(|dump| dump.listing.as_mut());
        let listing = listing.or(self.progress.listing());
        listing.map_or(Poll::Ready(None), |it| it.poll_next_unpin(cx)).map(Option::transpose)
    }

    /// Appends the page that has come, if any. At the end, returns the length of the request.
    pub(super) fn resume_dump(&mut self) -> Result<usize, Need> {
        let Some(dump) = &mut self.dump else { return Ok(0) };
        let (reply_to, line_len) = (dump.reply_to, dump.line_len);
        match self.passed.take() {
            Some(WaitResult::Page(Ok(Some(page)))) => {
                let with_flags = self.context.shared.options.compat == Compat::V1_6_45;
                dump.show(&page, with_flags, self.output.bytes());
                // Other connections run after each page, and the client can read.
                return Err(Need::Yield);
            }
            // Here, libmemcached aborts at `SERVER_ERROR` and takes `CLIENT_ERROR` for success.
            Some(WaitResult::Page(Err(error))) if matches!(dump.form, Form::Keys(_)) => {
                let line = format!("ERROR {}\r\n", cause_of(error, &*self.backend));
                self.deadlines.charge(error);
                self.context.counters.unavailable.add(1);
                self.output.bytes().extend_from_slice(line.as_bytes());
            }
            Some(WaitResult::Page(Err(error))) => self.unavailable(error, reply_to)?,
            Some(WaitResult::Page(Ok(None))) => dump.end(self.output.bytes()),
            _ if dump.listing.is_none() => dump.end(self.output.bytes()),
            _ if self.output.account.has_room(DUMP_ROOM_LEN) => return Err(Need::Page),
            _ => return Err(Need::Memory(DUMP_ROOM_LEN)),
        }
        self.dump = None;
        Ok(line_len)
    }
}

impl Dump {
    fn show(&mut self, page: &Page, with_flags: bool, out: &mut Vec<u8>) {
        // Deadlines are shown by the wall clock, because a client may use them as exptimes on
        // another server. The offset is rounded, so that each dump shows the same dates.
        let now = wall_clock();
        let ahead_s = (now.0.wrapping_sub(page.at.0).cast_signed() + 500).div_euclid(1000);
        let date_s = |deadline: UnixMillis| (deadline.0 / 1000).saturating_add_signed(ahead_s);
        for Listed { key, is_base64, flags, value_len, deadline, cas, usage } in &page.items {
            let (deadline_s, total_len) =
                (deadline.map(date_s), item_len(key.len(), *flags, *value_len));
            match &mut self.form {
                Form::Crawler(form) => {
                    let item = DumpedItem {
                        key,
                        key_is_base64: *is_base64,
                        deadline_s,
                        used_s: (now.0 / 1000).saturating_sub(usage.idle_s),
                        cas: cas.0,
                        fetched: usage.fetched,
                        flags: *flags,
                        total_len,
                    };
                    self.reply_to.dump_item(*form, &item, with_flags, out);
                }
                Form::Keys(wanted) => {
                    let value_len = usize::try_from(*value_len).unwrap_or(usize::MAX);
                    self.reply_to.cachedump_item(key, value_len, deadline_s.unwrap_or(0), out);
                    *wanted -= 1;
                    if *wanted == 0 {
                        self.listing = None;
                        return;
                    }
                }
                Form::Sizes(counts) => {
                    *counts.entry(total_len.next_multiple_of(SIZE_STEP)).or_default() += 1;
                }
            }
        }
    }

    fn end(&self, out: &mut Vec<u8>) {
        match &self.form {
            Form::Crawler(form) => return self.reply_to.dump_end(*form, out),
            Form::Keys(_) => {}
            Form::Sizes(counts) => {
                self.reply_to.stat(b"sizes_status", b"enabled", out);
                for (len, count) in counts {
                    let [len, count] = [len, count].map(u64::to_string);
                    self.reply_to.stat(len.as_bytes(), count.as_bytes(), out);
                }
            }
        }
        self.reply_to.stats_end(out);
    }
}

const SIZE_STEP: u64 = 32;
