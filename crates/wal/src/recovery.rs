//! Reads a log from the disk, and decides whether it can be trusted.
//!
//! Every segment is read once, front to back, through a small buffer. If a record that was reported
//! as durable is missing, the log is refused with file and offset. Only the tail of the newest
//! segment may be missing or torn, and only the bytes that no later frame's `synced` covers. If
//! only the process has ended, the tail must also be the first part of one record: see [`Crash`].

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use crate::DroppedTail;
use crate::disk::Disk;
use crate::error::Error;
use crate::frame::{FRAME_LEN, Kind};
use crate::segment::{HEADER_LEN, Segment, is_temporary, segment_name, segment_number, zero};
use crate::state::LogState;
use crate::window::Window;
use crate::writer::Active;

/// A recovered log that is ready for appends.
pub(crate) struct Recovery {
    pub(crate) log: LogState,
    pub(crate) active: Active,
    /// Sealed segments, oldest first: numbers and lengths.
    pub(crate) sealed: VecDeque<(u64, u64)>,
    /// The segment made ahead of time, not used yet.
    pub(crate) prepared: Option<Segment>,
    pub(crate) dropped: Option<DroppedTail>,
}

/// The worst failure that may have ended the previous writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Crash {
    /// Any sectors that were not synced may be missing.
    Machine,
    /// The operating system has kept every write, except that the last one may end early, at the
    /// boundary of a page.
    Process,
}

/// The end of the readable frames of a segment.
struct Tail {
    /// Whether the frames end with a seal, rather than at invalid bytes.
    is_sealed: bool,
    offset: u64,
    carried: u64,
    records_end: u64,
}

/// The result of scanning the bytes after the last readable frame.
struct Rest {
    /// Whether a later frame proves that bytes of the unreadable tail were durable.
    proof: bool,
    /// Whether the bytes contain a frame's header.
    has_frame: bool,
    /// The end of the last bytes that are not zero, if there are any.
    used_end: Option<u64>,
}

/// Reads the log of `owner` and repairs its tail.
pub(crate) fn recover(disk: &dyn Disk, owner: u64, crash: Crash) -> Result<Recovery, Error> {
    let mut segments = open_segments(disk, owner)?;
    let oldest = segments.front().map_or(1, |segment| segment.number);
    let mut log = LogState::default();
    let mut sealed = VecDeque::new();
    while let Some(segment) = segments.pop_front() {
        let tail = replay(&segment, &mut log, oldest)?;
        if tail.is_sealed {
            // The previous process may have died before it synced the seal, or because that sync
            // failed: `crates/sim/regressions/815-seal-not-synced.toml`.
            write_again(&segment, tail.carried, tail.offset)?;
            segment.file.sync_data().map_err(|e| segment.io("sync", e))?;
            sealed.push_back((segment.number, segment.len));
            continue;
        }
        let rest = scan_rest(&segment, tail.offset, tail.offset)?;
        if rest.proof {
            return Err(segment.corrupt(tail.offset, "a durable record is damaged"));
        }
        if crash == Crash::Process && !is_cut_write(&segment, tail.offset, &rest)? {
            return Err(segment.corrupt(tail.offset, "a record is damaged"));
        }
        let next = segments.pop_front();
        if let Some(next) = &next {
            let unused = !scan_rest(next, HEADER_LEN, 0)?.proof;
            if !segments.is_empty() || !unused {
                let what = "the segment ends without a seal, but a later segment exists";
                return Err(segment.corrupt(tail.offset, what));
            }
        }
        if log.has_hole() {
            let why = "the log still needs entries of this segment";
            return Err(Error::Missing { file: segment_name(oldest.saturating_sub(1)), why });
        }
        let prepared = next.and_then(Arc::into_inner);
        let (active, dropped) = repair(segment, &tail, rest.used_end)?;
        return Ok(Recovery { log, active, sealed, prepared, dropped });
    }
    let newest = sealed.back().map_or(0, |(number, _)| *number);
    let why = "the previous segment is sealed, so another one must follow";
    Err(Error::Missing { file: segment_name(newest + 1), why })
}

/// The numbers of the segments in the directory, ascending.
pub(crate) fn list_segments(disk: &dyn Disk) -> Result<Vec<u64>, Error> {
    let names = disk.list().map_err(|e| Error::io("list", "the directory", e))?;
    let mut numbers: Vec<_> = names.iter().filter_map(|name| segment_number(name)).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// Opens all segments, oldest first, and removes unfinished temporary files.
fn open_segments(disk: &dyn Disk, owner: u64) -> Result<VecDeque<Arc<Segment>>, Error> {
    let names = disk.list().map_err(|e| Error::io("list", "the directory", e))?;
    for name in names.iter().filter(|name| is_temporary(name)) {
        disk.remove(name).map_err(|e| Error::io("remove", name, e))?;
    }
    // From here on, the log relies on data that a dead process left in the page cache.
    disk.sync_dir().map_err(|e| Error::io("sync", "the directory", e))?;

    let numbers = list_segments(disk)?;
    let Some(mut expected) = numbers.first().copied() else { return Err(Error::NoLog) };
    let mut segments = VecDeque::new();
    for number in numbers {
        if number != expected {
            let why = "the segments before and after it exist";
            return Err(Error::Missing { file: segment_name(expected), why });
        }
        segments.push_back(Arc::new(Segment::open(disk, number, owner)?));
        expected += 1;
    }
    Ok(segments)
}

/// Applies the records of a segment.
fn replay(segment: &Arc<Segment>, log: &mut LogState, oldest: u64) -> Result<Tail, Error> {
    let mut window = Window::new(segment, WINDOW_LEN);
    let mut at = HEADER_LEN;
    let mut tail = Tail { is_sealed: false, offset: at, carried: at, records_end: at };
    while let Some(frame) = window.frame(at)? {
        let wanted = matches!(frame.kind, Kind::Head | Kind::Purge | Kind::Register);
        let payload = if wanted {
            window.payload(at, &frame)?
        } else {
            window.check(at, &frame)?.then(Bytes::new)
        };
        let Some(payload) = payload else { break };
        if (frame.kind == Kind::Head) != (at == HEADER_LEN) {
            return Err(
                segment.corrupt(at, "the segment has no head at its start, or a second one")
            );
        }
        if frame.kind == Kind::Head {
            if segment.number == oldest {
                let head = LogState::decode_head(&payload);
                *log =
                    head.ok_or_else(|| segment.corrupt(at, "the head of the segment is damaged"))?;
            } else if *log.encode_head() != *payload {
                return Err(segment.corrupt(at, "the head contradicts the previous segment"));
            }
        }
        log.apply(segment, at, &frame, &payload).map_err(|_| {
            segment.corrupt(at, "the record does not continue the previous records")
        })?;
        at += frame.span();
        tail.offset = at;
        tail.carried = frame.synced;
        if frame.kind != Kind::Mark {
            tail.records_end = at;
        }
        if frame.kind == Kind::Seal {
            tail.is_sealed = true;
            return Ok(tail);
        }
    }
    if at == HEADER_LEN && segment.number == oldest && oldest != 1 {
        return Err(segment.corrupt(at, "the head of the oldest segment is damaged"));
    }
    Ok(tail)
}

/// Scans the segment from `tail` on for a frame whose `synced` is above `durable`.
fn scan_rest(segment: &Segment, tail: u64, durable: u64) -> Result<Rest, Error> {
    let mut window = Window::new(segment, WINDOW_LEN);
    let mut rest = Rest { proof: false, has_frame: false, used_end: None };
    let mut at = tail;
    while at < segment.len {
        if window.bytes(at, ZEROS.len())? == ZEROS {
            // Skip the zeros, except the last few, where a header may begin that ends after them.
            at += (ZEROS.len() - FRAME_LEN + WORD_LEN) as u64;
            continue;
        }
        let bytes = window.bytes(at, WORD_LEN)?;
        if bytes.iter().any(|byte| *byte != 0) {
            rest.used_end = Some(at + bytes.len() as u64);
        }
        let frame = window.frame(at)?;
        rest.has_frame |= frame.is_some();
        // The payload may be torn, but the header alone proves the durable offset.
        if frame.is_some_and(|frame| durable < frame.synced) {
            rest.proof = true;
            return Ok(rest);
        }
        at += WORD_LEN as u64;
    }
    Ok(rest)
}

/// Whether the death of a process can have left the bytes from `tail` on.
fn is_cut_write(segment: &Segment, tail: u64, rest: &Rest) -> Result<bool, Error> {
    let mut window = Window::new(segment, FRAME_LEN);
    if window.bytes(tail, FRAME_LEN)?.iter().all(|byte| *byte == 0) {
        // The process may have died in `repair`, before it had zeroed the whole torn record.
        return Ok(!rest.has_frame);
    }
    let last = tail + window.frame(tail)?.map_or(FRAME_LEN as u64, |frame| frame.span()) - 1;
    Ok(rest.used_end.is_none_or(|end| end <= last - last % SECTOR_LEN))
}

/// Rewrites `from..to` of a segment unchanged. After a failed fsync, the kernel may treat unwritten
/// pages as clean, and syncs them only if they are written again (see `# Source` of the crate).
fn write_again(segment: &Segment, from: u64, to: u64) -> Result<(), Error> {
    let mut window = Window::new(segment, WINDOW_LEN);
    let mut at = from;
    while at < to {
        let len = usize::try_from(to - at).unwrap_or(usize::MAX);
        let bytes = window.bytes(at, len)?;
        segment.file.write_all_at(bytes, at).map_err(|e| segment.io("write", e))?;
        at += bytes.len() as u64;
    }
    Ok(())
}

/// Makes the kept records durable, and zeroes the torn tail so that its records cannot reappear.
fn repair(
    segment: Arc<Segment>,
    tail: &Tail,
    used_end: Option<u64>,
) -> Result<(Active, Option<DroppedTail>), Error> {
    let Tail { offset, carried, records_end, .. } = *tail;
    let dropped = used_end.map(|end| DroppedTail {
        file: segment.name(),
        offset,
        bytes: end.saturating_sub(offset),
    });
    if let Some(end) = used_end {
        zero(&*segment.file, offset, end).map_err(|e| segment.io("write", e))?;
    }
    write_again(&segment, carried, offset)?;
    segment.file.sync_data().map_err(|e| segment.io("sync", e))?;
    Ok((Active { segment, offset, synced: offset, carried, records_end }, dropped))
}

const WORD_LEN: usize = 8;
/// Every page size is a multiple of this length.
const SECTOR_LEN: u64 = 512;
/// Bytes that are skipped at once: most of a new segment is zeros.
const ZEROS: [u8; 4096] = [0; 4096];
const WINDOW_LEN: usize = 256 * 1024;
const _: () = assert!(FRAME_LEN.is_multiple_of(WORD_LEN));
