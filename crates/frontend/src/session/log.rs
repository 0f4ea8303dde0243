//! The log of requests, for `-vv`.

use engine::{Backend, Database};
use protocol::{ProtocolError, RespError};
use tracing::Level;

use super::Session;

/// The log target of requests. Keys are often session ids, so a subscriber must hide it by default.
pub const REQUESTS_TARGET: &str = "requests";

pub(super) fn is_enabled() -> bool {
    tracing::enabled!(target: REQUESTS_TARGET, Level::INFO)
}

impl<B: Backend> Session<B> {
    /// Logs the request at the front of `input`, if it is whole. A copy of the parser reads it, so
    /// that the execution of requests has no part in logging.
    #[cold]
    pub(super) fn log_request(&mut self, input: &[u8]) {
        let request = match self.parser.clone().parse(input, &self.limits) {
            Ok(None) => return,
            Ok(Some(parsed)) => parsed.summary(input).to_string(),
            Err(refusal) if refusal.error == ProtocolError::Resp(RespError::Ignored) => return,
            // No word of the input is shown, because it may be a stray value or password.
            Err(refusal) => format!("refused: {}", refusal.error.text().replace("{}", "...")),
        };
        self.must_log = false;
        let client = self.socket.address();
        let database = (self.database != Database::FIRST).then(|| self.database.number());
        tracing::info!(target: REQUESTS_TARGET, %client, database, "{request}");
    }
}
