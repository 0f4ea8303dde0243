//! Counts open connections against the limit of `-c`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::registry::{Registered, SocketRecord};
use crate::state::IoThreadState;
use crate::tls::ClientTls;

/// Counts one open connection, and keeps it in `stats conns`, until dropped.
#[derive(Debug)]
pub(crate) struct ConnectionPermit {
    context: IoThreadState,
    registered: Registered,
    tls: bool,
}

impl ConnectionPermit {
    /// Counts the connection on the thread of `context`, and reports it to watchers.
    pub(crate) fn take(context: IoThreadState, registered: Registered, tls: bool) -> Self {
        if let Some(open) = context.open() {
            open.fetch_add(1, Ordering::Relaxed);
        }
        context.shared.admissions.lock().accepted += 1;
        let entry = registered.entry();
        context
            .shared
            .watchers
            .connection(|| format!("type=conn_new {} cfd={}", entry.peer(), entry.fd()));
        Self { context, registered, tls }
    }

    /// The state of the thread that serves the connection.
    pub(crate) fn context(&self) -> IoThreadState {
        self.context.clone()
    }

    /// The TLS configuration, or `None` for a plaintext connection.
    pub(crate) fn tls(&self) -> Option<Arc<ClientTls>> {
        self.context.shared.options.tls.clone().filter(|_| self.tls)
    }

    /// The record that `stats conns` shows.
    pub(crate) fn entry(&self) -> Arc<SocketRecord> {
        Arc::clone(self.registered.entry())
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        if let Some(open) = self.context.open() {
            open.fetch_sub(1, Ordering::Relaxed);
        }
        let entry = self.registered.entry();
        self.context.shared.watchers.connection(|| {
            let (peer, reason, fd) = (entry.peer(), entry.end_reason(), entry.fd());
            format!("type=conn_close {peer} reason={reason} cfd={fd}")
        });
        self.context.shared.room.notify_waiters();
    }
}
