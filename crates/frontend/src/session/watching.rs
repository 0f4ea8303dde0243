//! `watch`, and the events that this connection's requests cause.

use std::sync::Arc;

use engine::{Backend, Command, Missing, Store};
use protocol::{ProtocolError, ReplyTo, WatchTopics};

use super::{Need, Session};
use crate::pending::WatchedWrite;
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
                    reply_to.done(self.output.bytes());
                    return Ok(());
                }
            },
        };
        reply_to.error(error, self.output.bytes());
        Ok(())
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
