//! The leader's end of an upload: collects the parts of a large batch, and gives the batch its turn.
//!
//! Every write waits for the entries before it in the log. So large batches of all endpoints wait
//! here, outside of the log, and a small write is behind at most one of them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// The room in the log for uploaded batches that are not applied yet; first come, first served.
#[derive(Clone)]
pub(super) struct LogRoom(Arc<Semaphore>);

impl Default for LogRoom {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(ROOM_LEN as usize)))
    }
}

/// The upload of one stream.
#[derive(Default)]
pub(super) struct Upload {
    body: Vec<u8>,
    waiting: Option<BoxFuture<'static, Option<OwnedSemaphorePermit>>>,
    turn: Option<(OwnedSemaphorePermit, Instant)>,
}

impl Upload {
    /// Adds a part; after the last one, [`Upload::turn`] resolves. `None` if the batch is too large.
    pub(super) fn add(&mut self, part: &[u8], left: u64, room: &LogRoom) -> Option<()> {
        let len = left.checked_add((self.body.len() + part.len()) as u64)?;
        let len = u32::try_from(len).ok().filter(|len| *len as usize <= ENTRY_LEN_MAX)?;
        self.body.try_reserve_exact(len as usize - self.body.len()).ok()?;
        self.body.extend_from_slice(part);
        if left == 0 {
            let turn = Arc::clone(&room.0).acquire_many_owned(len.min(ROOM_LEN));
            self.waiting = Some(turn.map(Result::ok).boxed());
        }
        Some(())
    }

    /// Bytes received so far.
    pub(super) fn len(&self) -> usize {
        self.body.len()
    }

    /// Waits until the complete upload may enter the log. Cancel safe.
    pub(super) async fn turn(&mut self) {
        let Some(waiting) = &mut self.waiting else { return std::future::pending().await };
        self.turn = waiting.await.map(|permit| (permit, Instant::now()));
        self.waiting = None;
    }

    /// Passes an unused turn on, so that an endpoint that has died holds up no others.
    pub(super) fn expire_turn(&mut self) {
        self.turn.take_if(|(_, since)| TURN_MAX < since.elapsed());
    }

    /// The batch, and the room that it holds until it is applied. `None` without an upload.
    pub(super) fn finish(
        &mut self,
        header: &[u8],
    ) -> Option<(Bytes, Option<OwnedSemaphorePermit>)> {
        let Self { mut body, turn, .. } = std::mem::take(self);
        body.get_mut(..header.len())?.copy_from_slice(header);
        Some((body.into(), turn.map(|(permit, _)| permit)))
    }
}

/// Room for an entry with the largest item.
pub const ENTRY_LEN_MAX: usize = 1100 * 1024 * 1024;
/// A larger batch has the room to itself.
const ROOM_LEN: u32 = 1024 * 1024;
const TURN_MAX: Duration = Duration::from_millis(300);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn large_batches_take_turns_and_a_silent_sender_loses_its_turn() {
        let room = LogRoom::default();
        let [mut first, mut silent, mut last] = [(); 3].map(|()| {
            let mut upload = Upload::default();
            upload.add(b"..c", ROOM_LEN.into(), &room).unwrap();
            upload.add(&vec![b'd'; ROOM_LEN as usize], 0, &room).unwrap();
            upload
        });
        let has_turn = |upload: &mut Upload| upload.turn().now_or_never().is_some();
        assert!(has_turn(&mut first));
        let (body, held) = first.finish(b"ab").unwrap();
        assert!(body.starts_with(b"abcd") && !has_turn(&mut silent));
        drop(held);
        assert!(has_turn(&mut silent) && !has_turn(&mut last));
        tokio::time::advance(2 * TURN_MAX).await;
        silent.expire_turn();
        assert!(has_turn(&mut last));
    }

    #[test]
    fn impossible_uploads_are_refused() {
        for left in [ENTRY_LEN_MAX as u64, u64::MAX] {
            assert!(Upload::default().add(b"x", left, &LogRoom::default()).is_none());
        }
        assert!(Upload::default().finish(b"header").is_none());
    }
}
