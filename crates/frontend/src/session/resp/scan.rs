//! The commands about a whole database: `SCAN`, `KEYS`, `DBSIZE` and `FLUSHDB`.
//!
//! Keys are listed by ranges of lanes. A cursor is the next lane, so it is valid on any connection
//! and any endpoint, and while keys move between shards.

use std::collections::BTreeSet;

use engine::{Backend, Command, Database, HASH_FLAGS, LANES, Lanes, Listing, Page, Scope};
use protocol::{ProtocolError, ReplyTo, RespError, RespReply, Scan, ScanForm};

use super::Progress;
use crate::budget::ALWAYS_LEN;
use crate::session::{Halt, Need, Session, WaitResult};

/// A scan in progress.
pub(crate) struct Scanning {
    /// The range that is being listed.
    lanes: Lanes,
    listing: Listing,
    /// The selected keys of `lanes`, which a listing may name twice.
    selected: BTreeSet<Box<[u8]>>,
    /// The items of all databases in `lanes`, and in the ranges before.
    listed_count: u64,
    earlier_count: u64,
    /// The selected keys of the ranges before: their number, and unless that is all, their replies.
    found_count: usize,
    found: Vec<u8>,
}

impl Progress {
    /// The listing for [`Need::Page`].
    pub(crate) fn listing(&mut self) -> Option<&mut Listing> {
        if let Self::Scanning(scanning) = self { Some(&mut scanning.listing) } else { None }
    }
}

impl Scanning {
    fn add(&mut self, page: Page, scan: Scan<'_>, database: Database) {
        self.listed_count += page.items.len() as u64;
        for item in &page.items {
            let (home, key) = Database::split(&item.key);
            if home == database && scan.selects(key, item.flags == HASH_FLAGS) {
                self.selected.insert(key.into());
            }
        }
    }

    /// Ends a range, and returns the next one, unless the reply is complete.
    fn next_lanes(&mut self, form: ScanForm, reply: RespReply) -> Option<Lanes> {
        self.found_count += self.selected.len();
        let selected = std::mem::take(&mut self.selected);
        if form != ScanForm::Count {
            selected.iter().for_each(|key| reply.bulk(key, &mut self.found));
        }
        let listed_count = std::mem::take(&mut self.listed_count);
        self.earlier_count += listed_count;
        let wanted = match form {
            ScanForm::Part { count, .. } => {
                count.clamp(COUNT_MIN, COUNT_MAX).saturating_sub(self.earlier_count)
            }
            ScanForm::All | ScanForm::Count => COUNT_MAX,
        };
        // Keys are spread evenly, but a range with few of them says little about their number.
        let Lanes { start, end } = self.lanes;
        let width = u64::from(end - start) * wanted / listed_count.max(wanted / GROWTH_MAX).max(1);
        let width = u32::try_from(width).unwrap_or(LANES).min(LANES);
        let width = width.next_multiple_of(Lanes::STEP).max(Lanes::STEP);
        (wanted != 0 && end < LANES).then(|| Lanes { start: end, end: LANES.min(end + width) })
    }
}

impl<B: Backend> Session<B> {
    pub(super) fn scan(&mut self, scan: Scan<'_>, reply: RespReply) -> Result<(), Halt> {
        self.in_order()?;
        if self.context.shared.options.dump_refused && scan.form != ScanForm::Count {
            return Err(Halt::Refused(RespError::DumpNotAllowed));
        }
        let (passed, backend) = (self.passed.take(), &self.backend);
        let Progress::Scanning(scanning) = &mut self.progress else {
            let cursor = if let ScanForm::Part { cursor, .. } = scan.form { cursor } else { 0 };
            if cursor == 0 && scan.form != ScanForm::Count {
                self.log_listing();
            }
            let start = u32::try_from(cursor).unwrap_or(LANES).min(LANES);
            let lanes = Lanes { start, end: LANES.min(start + Lanes::STEP) };
            self.progress = Progress::Scanning(Box::new(Scanning {
                lanes,
                listing: backend.list(Scope::Items(lanes)),
                selected: BTreeSet::new(),
                listed_count: 0,
                earlier_count: 0,
                found_count: 0,
                found: Vec::new(),
            }));
            return Err(Need::Page.into());
        };
        let Some(WaitResult::Page(page)) = passed else { return Err(Need::Page.into()) };
        if let Some(page) = page.map_err(Halt::Unavailable)? {
            scanning.add(page, scan, self.database);
            // Other connections run after each page.
            return Err(Need::Yield.into());
        }
        let (next, account) = (scanning.next_lanes(scan.form, reply), &mut self.output.account);
        // The keys are copied once more, into the output.
        account.hold(scanning.found.capacity());
        if ALWAYS_LEN < scanning.found.len() && !account.has_room(scanning.found.len()) {
            return Err(Halt::Refused(RespError::NoMemory));
        }
        if let Some(lanes) = next {
            (scanning.lanes, scanning.listing) = (lanes, backend.list(Scope::Items(lanes)));
            return Err(Need::Page.into());
        }
        let out = self.output.bytes();
        if scan.form == ScanForm::Count {
            reply.integer(i64::try_from(scanning.found_count).unwrap_or(i64::MAX), out);
            return Ok(());
        }
        if scan.form != ScanForm::All {
            reply.array(2, out);
            reply.bulk((scanning.lanes.end % LANES).to_string().as_bytes(), out);
        }
        reply.array(scanning.found_count, out);
        out.extend_from_slice(&scanning.found);
        Ok(())
    }

    pub(super) fn flush_database(&mut self, reply: RespReply) -> Result<(), Halt> {
        self.in_order()?;
        let refusal = if self.context.shared.options.flush_all_refused {
            Some(ProtocolError::FlushNotAllowed)
        } else {
            let outcome = self.outcome_of(&Command::FlushDatabase(self.database))?;
            outcome.refuses_flush().then_some(ProtocolError::FlushRefused)
        };
        self.context.counters.cmd_flush.add(1);
        match refusal {
            None => reply.status(b"OK", self.output.bytes()),
            Some(error) => ReplyTo::Resp(reply).error(error, self.output.bytes()),
        }
        Ok(())
    }
}

/// The bounds of `COUNT`. A smaller one would spend its time on round trips.
const COUNT_MIN: u64 = 250;
const COUNT_MAX: u64 = 10_000;
/// A range is at most this many times as wide as the one before.
const GROWTH_MAX: u64 = 16;
