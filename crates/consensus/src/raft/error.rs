//! Why a node does not start.

use std::io;

use crate::raft::storage::data_dir::DataDirError;

/// Why a node cannot be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// openraft refuses the timing.
    #[error("invalid configuration: {0}")]
    Config(String),
    /// The data directory cannot be used.
    #[error("cannot use the data directory")]
    DataDir(#[from] DataDirError),
    /// The peer listener cannot be used.
    #[error("cannot listen for peers")]
    PeerListener(#[source] io::Error),
    /// The runtime or a thread could not be made.
    #[error("cannot start the raft thread")]
    Thread(#[source] io::Error),
}
