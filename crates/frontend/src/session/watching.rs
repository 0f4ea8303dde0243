//! `watch`, and the events that this connection's requests cause.

use std::sync::Arc;
use std::task::{Context, Poll};

use engine::{Backend, Command, Missing, Scope, Store};
use futures_util::StreamExt;
use protocol::{ProtocolError, ReplyTo, WatchTopics};

use super::{Need, Session};
use crate::pending::{WatchedWrite, cause_of};
use crate::watch::{self, WatchedStore};

impl<B: Backend> Session<B> {
    /// Executes `watch`. After a success, the connection takes no more requests.
    pub(super) fn watch(
        &mut self,
        topics: Option<WatchTopics>,
        reply_to: ReplyTo,
    ) -> Result<(), Need> {
        self.in_order()?;
        let shared = &self.context.shared;
        let error = match topics {
            _ if shared.options.watch_refused => ProtocolError::WatchNotAllowed,
            None => ProtocolError::UnknownCommand,
            Some(topics) => match shared.watchers.add(topics) {
                None => ProtocolError::TooManyWatchers,
                watcher => {
                    self.watcher = watcher;
                    self.evictions = (topics.intersects(WatchTopics::EVICTIONS))
                        .then(|| self.backend.list(Scope::Evictions));
                    reply_to.done(self.output.bytes());
                    return Ok(());
                }
            },
        };
        reply_to.error(error, self.output.bytes());
        Ok(())
    }

    /// Passes the next page of evictions to this connection's watcher, which notifies its waiter.
    pub(crate) fn poll_evictions(&mut self, cx: &mut Context<'_>) {
        let (Some(evictions), Some(watcher)) = (&mut self.evictions, &self.watcher) else { return };
        match evictions.poll_next_unpin(cx) {
            Poll::Pending => return,
            Poll::Ready(Some(Ok(page))) => self.context.shared.watchers.evicted(watcher, &page),
            Poll::Ready(Some(Err(error))) => {
                let error = format!("SERVER_ERROR {}\r\n", cause_of(error, &*self.backend));
                self.output.bytes().extend_from_slice(error.as_bytes());
                self.closing = true;
            }
            Poll::Ready(None) => self.closing = true,
        }
        watcher.filled.notify_one();
    }

    /// Reports a read to watchers. `found` is the length of the value, or the reason for the miss.
    pub(super) fn report_fetch(&self, key: &[u8], found: Result<usize, Missing>) {
        self.context.shared.watchers.fetched(key, found, self.socket.fd());
    }

    /// The event to show once the outcome of a store is known; none without a watcher.
    pub(super) fn watched(&self, command: &Command<'_>) -> Option<Box<WatchedWrite>> {
        let shared = &self.context.shared;
        if !shared.watchers.wants(WatchTopics::MUTATIONS) {
            return None;
        }
        let Command::Store(Store { mode, key, value, cas, .. }) = *command else { return None };
        let name = watch::name_of(mode, cas.is_some());
        let store =
            WatchedStore { key: key.into(), name, value_len: value.len(), fd: self.socket.fd() };
        Some(Box::new(WatchedWrite { shared: Arc::clone(shared), store }))
    }
}
