//! Sends a large batch to the leader in parts, between which other batches pass.
//!
//! The batch gets its number and its deadline only after the last part. So a slow upload holds up no
//! later batch, and an upload that fails has certainly had no effect.

use std::collections::VecDeque;

use bytes::Bytes;
use tokio::time::Instant;
use transport::env::flow::{ByteWindow, Departure, PROGRESS_EVERY, Progress};
use transport::forward::message::Request;

use crate::dispatch::line::Line;
use crate::dispatch::outside::Outside;

/// The uploads of one stream, one at a time.
#[derive(Default)]
pub(super) struct Uploader {
    window: ByteWindow,
    /// The start of the current upload, and its bytes that were not sent yet.
    current: Option<(Instant, usize)>,
    /// The parts in flight with their sizes, oldest first.
    parts: VecDeque<(Departure, usize)>,
}

impl Uploader {
    /// Sends as many parts of `body` as the window allows. Returns whether the upload is complete,
    /// in which case the header must follow.
    pub(super) fn advance(&mut self, body: &[u8], line: &Line, outside: &mut Outside) -> bool {
        let (_, left) = self.current.get_or_insert((outside.now, body.len()));
        while *left != 0 && self.parts.len() < PARTS_MAX {
            let len = (self.window.limit() / PARTS_MAX).min(PART_LEN_MAX).min(*left);
            let start = body.len() - *left;
            let bytes = Bytes::copy_from_slice(body.get(start..start + len).unwrap_or_default());
            *left -= len;
            line.send(Request::Part { bytes, left: *left as u64 }, outside);
            self.parts.push_back((self.window.depart(outside.now), len));
        }
        self.current.take_if(|_| self.parts.is_empty()).is_some()
    }

    /// Notes that the leader has confirmed the oldest part.
    pub(super) fn confirm(&mut self, progress: &Progress, now: Instant) {
        let Some(((departure, len), (begun, left))) = self.parts.pop_front().zip(self.current)
        else {
            return;
        };
        // The last part has waited for the log, which says nothing about the link.
        if left != 0 || !self.parts.is_empty() {
            self.window.deliver(departure, len, now);
            if PROGRESS_EVERY <= now - begun {
                progress.note(now);
            }
        }
    }
}

/// The parts in flight, which together fill the window.
const PARTS_MAX: usize = 8;
const PART_LEN_MAX: usize = 512 * 1024;
