//! What a connection does for the [locks that it holds](crate::holds).

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll};

use canary::Canary;
use engine::Backend;

use super::{Closing, Connection, End};
use crate::holds::watch_host;

impl<B: Backend> Connection<'_, '_, B> {
    /// Renews the locks that are due.
    #[inline]
    pub(super) fn poll_holds(&mut self, cx: &mut Context<'_>) {
        if !self.session.has_holds() {
            return;
        }
        if !std::mem::replace(&mut self.watches_host, true) {
            self.stream.socket().into_iter().for_each(watch_host);
        }
        self.session.poll_holds(cx);
    }

    /// Releases the locks if the client has caused the `end`. Otherwise its page may still run.
    pub(super) async fn end_holds(&mut self, end: &io::Result<End>, backend: &B) {
        // A release could overtake the page's save, which may go to another shard.
        poll_fn(|cx| {
            while self.session.poll_answers(cx, &mut self.input) {}
            self.session.poll_holds(cx);
            let waits = self.session.owes_answers() && !Canary::ReleasedBeforeSave.is_planted();
            if waits { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
        let has_client_gone = match end {
            Ok(End::HandedOver(_)) => false,
            Ok(End::Closed) => {
                let has_quit =
                    !matches!(self.closing, Closing::Now) && self.session.refusal().is_none();
                self.input_ended || has_quit
            }
            Err(error) => error.kind() != io::ErrorKind::OutOfMemory,
        };
        let holds = self.session.take_holds();
        if has_client_gone || Canary::ReleasedAtDrain.is_planted() {
            holds.release(backend).await;
        } else {
            holds.leave(backend).await;
        }
    }
}
