//! Functions for the fuzz targets alone; see `fuzz/README.md`.

use engine::{Command, Expiry, Store, UnixMillis};
use protocol::Request;

pub use crate::auth::accepts_login;
use crate::lower;

/// Replaces each date in the request by the lifetime that is left at `now`.
pub fn replace_dates(request: &mut Request<'_>, now: UnixMillis) {
    lower::replace_dates(request, || now);
}

/// The command of a `flush_all`.
pub fn flush_all(expiry: Expiry) -> Command<'static> {
    lower::flush_all(expiry)
}

/// Whether the request is answered like a read.
pub fn is_existence_probe(store: &Store<'_>) -> bool {
    lower::is_existence_probe(store)
}
