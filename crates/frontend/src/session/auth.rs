//! Authenticates a client: SASL PLAIN in binary, a first `set` in text, `AUTH` in RESP.
//!
//! Until the client has authenticated, [`protocol::Parser`] refuses other requests.
//!
//! # Source
//!
//! RFC 4616 (PLAIN); `process_bin_complete_sasl_auth` in memcached's `proto_bin.c`.

use engine::Backend;
use protocol::{ProtocolError, ReplyTo};

use super::Session;
use crate::options::Auth;

impl<B: Backend> Session<B> {
    /// The `set` of `-Y`, or Redis's `AUTH`.
    pub(super) fn authenticate(&mut self, user: &[u8], password: &[u8], reply_to: ReplyTo) {
        let is_admitted = match reply_to {
            ReplyTo::Resp(_) => self.admits_resp(user, password),
            ReplyTo::Binary(_) | ReplyTo::Meta(_) | ReplyTo::Text(_) => {
                self.check_password(user, password)
            }
        };
        if is_admitted {
            reply_to.stored(0, self.output.bytes());
        } else {
            reply_to.error(ProtocolError::AuthFailed, self.output.bytes());
        }
    }

    /// As [`Session::check_password`]. A Redis without users admits `default` with any password.
    pub(super) fn admits_resp(&mut self, user: &[u8], password: &[u8]) -> bool {
        matches!(self.context.shared.options.auth, Auth::None) && user == b"default"
            || self.check_password(user, password)
    }

    /// Executes SASL AUTH. A client that sends no credentials here is asked to continue with SASL
    /// STEP.
    pub(super) fn sasl_auth(&mut self, mechanism: &[u8], data: &[u8], reply_to: ReplyTo) {
        self.sasl_started = mechanism == MECHANISM.as_bytes();
        if self.sasl_started && data.is_empty() {
            reply_to.sasl_continue(self.output.bytes());
        } else {
            self.sasl_step(data, reply_to);
        }
    }

    pub(super) fn sasl_step(&mut self, data: &[u8], reply_to: ReplyTo) {
        let started = std::mem::take(&mut self.sasl_started);
        let said = plain(data).filter(|_| started);
        let (user, password) = said.unwrap_or_default();
        if self.check_password(user, password) && said.is_some() {
            reply_to.sasl("Authenticated", self.output.bytes());
        } else {
            reply_to.error(ProtocolError::AuthFailed, self.output.bytes());
        }
    }

    /// Checks the credentials, and marks the connection as authenticated if they are right. A
    /// failure does not undo an earlier login.
    pub(super) fn check_password(&mut self, user: &[u8], password: &[u8]) -> bool {
        let login = self.credentials().and_then(|it| it.log_in(user, password, &self.socket));
        let counters = &self.context.counters;
        counters.auth_cmds.add(1);
        if login.is_some() {
            self.context.client.login = login;
            self.parser.mark_authenticated();
        } else {
            counters.auth_errors.add(1);
            counters.refused_logins.add(1);
            self.log_failed_login(user);
            self.logins_failed += 1;
            // Close after many failures, so that guessing passwords costs new connections.
            self.closing |= LOGINS_FAILED_MAX <= self.logins_failed;
        }
        login.is_some()
    }
}

/// User and password: `[authzid] NUL authcid NUL password`. A user cannot act for another one.
fn plain(data: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut parts = data.splitn(3, |byte| *byte == 0);
    let (acts_for, user, password) = (parts.next()?, parts.next()?, parts.next()?);
    let itself = acts_for.is_empty() || acts_for == user;
    (itself && !user.is_empty() && !password.contains(&0)).then_some((user, password))
}

/// The only SASL mechanism offered, which is the one that memcached clients use.
pub(super) const MECHANISM: &str = "PLAIN";

/// Failed logins at which a connection is closed: more than typing errors explain.
const LOGINS_FAILED_MAX: u32 = 16;
