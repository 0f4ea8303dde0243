//! Mutual TLS between nodes. A certificate proves the name of a peer.
//!
//! One CA signs the certificates of one cluster's nodes and agents and nothing else. A certificate
//! carries its node's name as the URI `raftcached://node/NAME`, and may be used for both ends of a
//! connection; that of an agent, which only calls, says `raftcached://agent/NAME`. Both sides of
//! every connection demand such a certificate, and speak TLS 1.3.
//!
//! ```text
//!   files ──load──▶ Material ──▶ new connections
//!     │                ▲
//!     └──every 2 s and when told, if they have changed and fit together
//! ```
//!
//! A reload closes the connections whose peer the new files would not have admitted (`open`).
//!
//! Sessions are not resumed: a resumed one would be trusted by a certificate that was checked long
//! ago, perhaps by a CA that has been replaced since.

mod authority;
mod certificate;
mod files;
mod open;
mod reload;
mod secret;
mod trust;
mod verifier;

use std::sync::Arc;

use parking_lot::Mutex;
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::kx_group;
use rustls::pki_types::UnixTime;
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

pub use authority::{Authority, IssueError, Issued, Owner};
pub(crate) use certificate::{agent_name, node_name};
pub use certificate::{agent_uri, reason};
pub use files::{BadFile, PeerTlsFiles, SecretText, TlsError, TlsFile};
pub(crate) use open::{Admission, Judge};
pub use reload::{poll_files, reload_on_change};
pub use secret::Secrets;
pub use trust::expiry;

use crate::pb;
use files::FileBytes;
use open::OpenConnections;
use verifier::NodeVerifier;

/// A node's certificate and key, and the CA that its peers' certificates must come from.
#[derive(Debug)]
pub struct PeerTls {
    files: PeerTlsFiles,
    /// The node's own name, which its certificate must carry; `None` for an agent, whose name is
    /// not checked.
    name: Option<String>,
    current: Mutex<Arc<Material>>,
    /// The secrets or CAs that open connections may rest on: the current ones, and then those that
    /// were removed since connections were last closed.
    admitted: Mutex<Vec<String>>,
    /// Serializes reloads, so that the files read last are the ones in use.
    reading: Mutex<()>,
    pub(crate) open: OpenConnections,
}

/// The TLS configuration of new connections.
#[derive(Debug)]
struct Material {
    /// Contents of the files, to notice that they have changed.
    bytes: FileBytes,
    trust: pb::Trust,
    verifier: Arc<NodeVerifier>,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

impl PeerTls {
    /// Reads the files of the node called `name`, or, without one, of an agent, and checks them as
    /// a peer will.
    ///
    /// # Errors
    ///
    /// Which file cannot be used, and why.
    pub fn load(files: PeerTlsFiles, name: Option<&str>) -> Result<Self, TlsError> {
        let bytes = files.read()?;
        let material = Material::new(bytes, &files, name, UnixTime::now())?;
        files.warn_if_exposed();
        let admitted = Mutex::new(material.trust.trusts.clone());
        let current = Mutex::new(Arc::new(material));
        let (reading, open) = Default::default();
        Ok(Self { files, name: name.map(str::to_owned), current, admitted, reading, open })
    }

    /// The paths of the certificate, the key and the CA.
    pub fn files(&self) -> &PeerTlsFiles {
        &self.files
    }

    /// The secrets or CAs that this process uses and trusts. A removed one is listed until its
    /// connections are closed, because operators take its absence for the end of a rotation.
    pub fn trust(&self) -> pb::Trust {
        let trust = self.current.lock().trust.clone();
        pb::Trust { trusts: self.admitted.lock().clone(), ..trust }
    }

    /// Must be called before [`PeerTls::server`] or [`PeerTls::client`], for the same handshake.
    pub(crate) fn judge(&self) -> Judge {
        Judge(Arc::downgrade(&self.current.lock().verifier))
    }

    /// The configuration for new incoming connections.
    pub(crate) fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.lock().server)
    }

    /// The configuration for new outgoing connections. The caller must check the peer's name.
    pub fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.current.lock().client)
    }

    /// Reloads the files, closes the connections of peers whose CA or secret is gone, and returns
    /// whether the files have changed. Blocks.
    ///
    /// # Errors
    ///
    /// As [`PeerTls::load`]; the previous certificates stay in use.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let _reading = self.reading.lock();
        let has_changed = self.read_again()?;
        self.close_distrusted();
        Ok(has_changed)
    }

    /// As [`PeerTls::reload`], but only files that have not changed since the last call close
    /// connections, because a file that is half written lacks CAs.
    fn poll(&self) -> Result<(), TlsError> {
        let _reading = self.reading.lock();
        if !self.read_again()? {
            self.close_distrusted();
        }
        Ok(())
    }

    fn close_distrusted(&self) {
        let current = Arc::clone(&self.current.lock());
        self.open.close_distrusted(&current.verifier);
        self.admitted.lock().clone_from(&current.trust.trusts);
    }

    fn read_again(&self) -> Result<bool, TlsError> {
        let bytes = self.files.read()?;
        if bytes == self.current.lock().bytes {
            return Ok(false);
        }
        let name = self.name.as_deref();
        let material = Material::new(bytes, &self.files, name, UnixTime::now())?;
        let (uses, trusts) = (material.trust.uses.clone(), material.trust.trusts.join(","));
        let mut admitted = self.admitted.lock();
        admitted.retain(|known| !material.trust.trusts.contains(known));
        admitted.splice(..0, material.trust.trusts.iter().cloned());
        drop(admitted);
        *self.current.lock() = Arc::new(material);
        tracing::info!(%uses, %trusts, "new certificates loaded for connections to peers");
        Ok(true)
    }

    /// Whether peers would still accept the own certificate at `time`.
    fn check_at(&self, time: UnixTime) -> Result<(), TlsError> {
        let current = Arc::clone(&self.current.lock());
        // Checking the signatures each time would take a quarter of a quiet agent's CPU time.
        if time.as_secs() <= current.trust.expires {
            return Ok(());
        }
        Material::new(current.bytes.clone(), &self.files, self.name.as_deref(), time).map(|_| ())
    }
}

impl Material {
    fn new(
        bytes: FileBytes,
        files: &PeerTlsFiles,
        name: Option<&str>,
        now: UnixTime,
    ) -> Result<Self, TlsError> {
        let provider = Arc::new(crypto_provider());
        let (roots, key) = files.credentials(&bytes, name, &provider)?;
        let verifier = verifier(Arc::new(roots.clone()), &provider)
            .map_err(|why| files.bad(TlsFile::Ca, why))?;
        let wrong = |why| files.bad(TlsFile::Certificate, why);
        let (own, intermediates) = key.cert.split_first().ok_or(wrong(BadFile::Empty))?;
        verifier
            .verify(own, intermediates, now)
            .map_err(|error| wrong(BadFile::unusable(&error)))?;
        let found = node_name(own);
        if found.as_deref() != name {
            return Err(wrong(match name {
                None => BadFile::NotOfAgent,
                Some(name) => {
                    let found = found.unwrap_or_default();
                    BadFile::OtherNode { found, wanted: name.to_owned() }
                }
            }));
        }
        let trust = trust::describe(&roots, (own, intermediates), &provider, now);
        let (server, client) = configs(Arc::clone(&verifier), key, provider)
            .map_err(|error| wrong(BadFile::unusable(&error)))?;
        Ok(Self { bytes, trust, verifier, server, client })
    }
}

fn verifier(
    roots: Arc<RootCertStore>,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<NodeVerifier>, BadFile> {
    let verifier = NodeVerifier::new(roots, provider);
    verifier.map(Arc::new).map_err(|error| BadFile::Unusable(error.to_string()))
}

fn configs(
    verifier: Arc<NodeVerifier>,
    key: CertifiedKey,
    provider: Arc<CryptoProvider>,
) -> Result<(Arc<ServerConfig>, Arc<ClientConfig>), rustls::Error> {
    let key = Arc::new(SingleCertAndKey::from(key));
    let server = ServerConfig::builder_with_provider(Arc::clone(&provider));
    let mut server = server
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(Arc::<NodeVerifier>::clone(&verifier))
        .with_cert_resolver(Arc::<SingleCertAndKey>::clone(&key));
    server.alpn_protocols = vec![ALPN.to_vec()];
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    let mut client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        // This verifier is stricter than the default, except that it ignores the host name: a node
        // is identified by its node name.
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_client_cert_resolver(key);
    client.alpn_protocols = vec![ALPN.to_vec()];
    client.resumption = Resumption::disabled();
    client.enable_sni = false;
    Ok((Arc::new(server), Arc::new(client)))
}

#[expect(deprecated, reason = "see the comment on rustls in Cargo.toml")]
fn crypto_provider() -> CryptoProvider {
    // A server of rustls picks P-384 whenever both sides have it, in whatever order. That costs
    // another round trip and several times the CPU time, while a whole fleet may be reconnecting.
    let kx_groups = vec![kx_group::X25519];
    CryptoProvider { kx_groups, ..rustls::crypto::ring::default_provider() }
}

const ALPN: &[u8] = b"h2";

#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
