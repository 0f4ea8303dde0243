//! The open connections to and from peers, so that removing a CA or a secret closes them.
//!
//! A peer that has a new certificate connects again at once, as after any broken connection.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::Context;

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::verifier::NodeVerifier;

#[derive(Debug, Default)]
pub(crate) struct OpenConnections(Mutex<Vec<Weak<Admission>>>);

/// A verifier that was in use before a handshake began. If it is still in use later, it has judged
/// that handshake, and a fleet that reconnects is spared a second signature check.
pub(crate) struct Judge(pub(super) Weak<NodeVerifier>);

/// The right of one connection to stay open.
#[derive(Debug)]
pub(crate) struct Admission {
    chain: Vec<CertificateDer<'static>>,
    /// The certificate is judged as of this time, so that its expiry closes no connection.
    connected_at: UnixTime,
    /// The verifier that has last accepted the certificate.
    accepted_by: Mutex<Weak<NodeVerifier>>,
    is_withdrawn: AtomicBool,
    reader: AtomicWaker,
}

impl OpenConnections {
    /// Notes a handshake that has just ended.
    pub(crate) fn add(&self, chain: &[CertificateDer<'static>], judge: Judge) -> Arc<Admission> {
        let admission = Arc::new(Admission {
            chain: chain.to_vec(),
            connected_at: UnixTime::now(),
            accepted_by: Mutex::new(judge.0),
            is_withdrawn: AtomicBool::new(false),
            reader: AtomicWaker::new(),
        });
        let mut all = self.0.lock();
        if all.len() == all.capacity() {
            all.retain(|known| known.strong_count() != 0);
        }
        all.push(Arc::downgrade(&admission));
        admission
    }

    /// Closes the connections that `verifier` would not have admitted. Blocks for a signature check
    /// of each that it has not judged yet.
    pub(super) fn close_distrusted(&self, verifier: &Arc<NodeVerifier>) {
        let open: Vec<_> = self.0.lock().iter().filter_map(Weak::upgrade).collect();
        let distrusted = open.iter().filter(|admission| !admission.is_accepted_by(verifier));
        let connections = distrusted.filter(|admission| admission.withdraw()).count();
        if connections != 0 {
            tracing::info!(connections, "CA or secret of peers removed: connections closed");
        }
    }
}

impl Admission {
    fn is_accepted_by(&self, verifier: &Arc<NodeVerifier>) -> bool {
        let (mut last, this) = (self.accepted_by.lock(), Arc::downgrade(verifier));
        let is_accepted = last.ptr_eq(&this)
            || self.chain.split_first().is_some_and(|(own, intermediates)| {
                verifier.verify(own, intermediates, self.connected_at).is_ok()
            });
        if is_accepted {
            *last = this;
        }
        is_accepted
    }

    /// Returns whether the connection had its admission until now.
    fn withdraw(&self) -> bool {
        let was_withdrawn = self.is_withdrawn.swap(true, Ordering::AcqRel);
        self.reader.wake();
        !was_withdrawn
    }

    /// Fails once the admission is withdrawn, and wakes the task of `context` then.
    pub(crate) fn check(&self, context: &Context<'_>) -> io::Result<()> {
        self.reader.register(context.waker());
        if self.is_withdrawn.load(Ordering::Acquire) {
            let why = "the peer's CA or secret is no longer trusted";
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, why));
        }
        Ok(())
    }
}
