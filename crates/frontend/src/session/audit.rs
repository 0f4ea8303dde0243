//! The lines of the [audit log](crate::audit) that name a connection's client and user.

use engine::{Backend, Flush};

use super::Session;
use crate::audit::TARGET;
use crate::auth::Credentials;
use crate::listener::Address;

/// Logs an action with further fields and a message, within the rate of its `kind`.
macro_rules! log_action {
    ($session:expr, $kind:expr, $($line:tt)+) => {
        if let Some(suppressed) = $session.context.shared.audit.admit($kind) {
            let (client, user) = ($session.client(), $session.user());
            tracing::info!(target: TARGET, %client, user, suppressed, $($line)+);
        }
    };
}

impl<B: Backend> Session<B> {
    /// Logs a flush when it is proposed, because it may take effect without any reply.
    #[cold]
    pub(super) fn log_flush(&self, flush: Flush) {
        match flush {
            Flush::All { after_ms: delay_ms } => {
                log_action!(self, "flush_all", delay_ms, "flush requested for all items");
            }
            Flush::Database(it) => {
                let database = it.number();
                log_action!(self, "flushdb", database, "flush requested for a database");
            }
        }
    }

    pub(super) fn log_memory_limit(&self, megabytes: u32) {
        log_action!(self, "cache_memlimit", megabytes, "new memory limit requested");
    }

    pub(super) fn log_listing(&self) {
        log_action!(self, "listing", "listing of keys requested");
    }

    pub(super) fn log_tool(&self, tool: &'static str) {
        log_action!(self, tool, "raftcached {tool} started");
    }

    pub(super) fn log_refusal(&self, why: &'static str) {
        self.context.shared.audit.refused_user(&self.client(), || self.user(), why);
    }

    /// Names only a user of the password file, because a client without a password sends the value
    /// of its first `set` in that place.
    pub(super) fn log_failed_login(&self, name: &[u8]) {
        let user = || self.credentials()?.known_name(name);
        self.context.shared.audit.refused_user(&self.client(), user, "wrong user or password");
    }

    pub(super) fn note_missing_login(&self) {
        self.context.counters.refused_logins.add(1);
        self.log_refusal("it has not logged in");
    }

    fn client(&self) -> Address {
        self.context.udp_client.map_or_else(|| self.socket.address().clone(), Address::Udp)
    }

    fn user(&self) -> Option<String> {
        self.credentials()?.name_at(&self.socket)
    }

    pub(super) fn credentials(&self) -> Option<&Credentials> {
        self.context.shared.options.auth.credentials().map(AsRef::as_ref)
    }
}
