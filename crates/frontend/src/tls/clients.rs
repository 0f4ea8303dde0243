//! The connections whose clients have shown a certificate, so that removing a CA closes them.

use std::collections::BTreeMap;
use std::os::fd::RawFd;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;

use crate::audit::TARGET;
use crate::registry::SocketRecord;

/// The last client on each descriptor.
#[derive(Debug, Default)]
pub(crate) struct Clients(Mutex<BTreeMap<RawFd, Arc<Client>>>);

#[derive(Debug)]
struct Client {
    chain: Vec<CertificateDer<'static>>,
    /// The certificate is judged as of this time, so that its expiry closes no connection.
    connected_at: UnixTime,
    socket: Weak<SocketRecord>,
    /// The verifier that has last accepted the certificate after the handshake.
    accepted_by: Mutex<Option<Weak<dyn ClientCertVerifier>>>,
}

impl Clients {
    /// Notes a handshake that has just ended.
    pub(crate) fn add(&self, chain: &[CertificateDer<'static>], socket: &Arc<SocketRecord>) {
        let client = Client {
            chain: chain.to_vec(),
            connected_at: UnixTime::now(),
            socket: Arc::downgrade(socket),
            accepted_by: Mutex::default(),
        };
        self.0.lock().insert(socket.fd(), Arc::new(client));
    }

    /// Closes the connections that `verifier` would not have admitted. Blocks for a signature check
    /// of each that it has not judged yet.
    pub(super) fn close_distrusted(&self, verifier: &Arc<dyn ClientCertVerifier>) {
        let mut all = self.0.lock();
        all.retain(|_, client| client.socket.strong_count() != 0);
        let open: Vec<_> = all.values().cloned().collect();
        drop(all);
        let distrusted = open.iter().filter(|client| !client.is_accepted_by(verifier));
        let sockets: Vec<_> = distrusted.filter_map(|client| client.socket.upgrade()).collect();
        sockets.iter().for_each(|socket| socket.cut_off());
        if !sockets.is_empty() {
            let connections = sockets.len();
            tracing::warn!(target: TARGET, connections, "CA of clients removed: connections closed");
        }
    }
}

impl Client {
    fn is_accepted_by(&self, verifier: &Arc<dyn ClientCertVerifier>) -> bool {
        let (mut last, this) = (self.accepted_by.lock(), Arc::downgrade(verifier));
        let is_accepted = last.as_ref().is_some_and(|last| last.ptr_eq(&this))
            || self.chain.split_first().is_some_and(|(own, intermediates)| {
                verifier.verify_client_cert(own, intermediates, self.connected_at).is_ok()
            });
        *last = is_accepted.then_some(this);
        is_accepted
    }
}
