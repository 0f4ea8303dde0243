//! Why a command or a read has no outcome, in the words that clients get.

use std::fmt;

use parking_lot::Mutex;

/// The reason why an operation has no outcome. The text follows `SERVER_ERROR `, or is the body of
/// a binary reply with status 0x84.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unavailable {
    /// The node is shutting down; nothing was done.
    Draining,
    /// The operation budget has passed; nothing was done. Before a client gets this error,
    /// [`Backend::outage`](crate::Backend::outage) replaces it by one of the next three, if it can.
    Timeout,
    /// The nodes that this endpoint reaches have no quorum; nothing was done.
    NoQuorum,
    /// This endpoint reaches no node of a cluster; nothing was done.
    Unreachable,
    /// This endpoint reaches only followers; nothing was done.
    LeaderUnreachable,
    /// The disks of too many nodes are full; nothing was done.
    NoSpace,
    /// Several clusters share the keys, and another one holds this key; nothing was done.
    Elsewhere,
    /// The item may still be in the old memcached (`--move-from`), which does not reply; nothing
    /// was done.
    OldServer,
    /// The cluster has no memory for an item of the old memcached, which stays there.
    NoRoomForOldItem,
    /// The operation budget ended while the command was under way: it may or may not be applied.
    OutcomeUnknown,
    /// The command needs a newer state version; nothing was done. The text says what to do.
    TooNew(&'static str),
}

impl Unavailable {
    /// The error for a command that [`Reader::takes`](crate::Reader::takes) rejects, with the next
    /// `step` of the upgrade.
    pub fn too_new(step: &str) -> Self {
        Self::TooNew(keep(&format!("this command is new, and the upgrade is not finished: {step}")))
    }

    /// The text for clients.
    pub fn text(self) -> &'static str {
        match self {
            Self::Draining => "node is shutting down",
            Self::Timeout => "timed out, nothing was done",
            Self::NoQuorum => "no quorum",
            Self::Unreachable => "no node of the cluster is reachable",
            Self::LeaderUnreachable => "the leader is not reachable",
            Self::NoSpace => "no space on the disks of a majority",
            Self::Elsewhere => "another cluster holds this key",
            Self::OldServer => "the old server does not reply (--move-from)",
            Self::NoRoomForOldItem => "out of memory moving an item (--move-from)",
            Self::OutcomeUnknown => "timed out, outcome unknown",
            Self::TooNew(text) => text,
        }
    }
}

impl fmt::Display for Unavailable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

impl std::error::Error for Unavailable {}

/// Interns `text` for the life of the process. The leak is bounded by the steps of an upgrade.
fn keep(text: &str) -> &'static str {
    static KEPT: Mutex<Vec<&'static str>> = Mutex::new(Vec::new());
    let mut kept = KEPT.lock();
    if let Some(text) = kept.iter().find(|known| **known == text) {
        return text;
    }
    let text = Box::leak(text.to_owned().into_boxed_str());
    kept.push(text);
    text
}

/// The queue of commands is full, and nothing was queued: wait for room, then try again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("command queue is full")]
pub struct Full;
