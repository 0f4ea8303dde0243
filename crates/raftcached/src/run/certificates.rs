//! Reloads certificates and users: when their files change, at SIGHUP, and at
//! `POST /v1/certs/reload`.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use frontend::{ClientTls, Credentials};
use parking_lot::Mutex;
use replication::tls::{PeerTls, PeerTlsFiles, expiry, poll_files};
use serde::Serialize;
use tokio::signal::unix::Signal;

/// The certificate and key of this node.
#[derive(Debug, Clone)]
pub(crate) struct Certificates {
    /// The certificate for peers, if they use TLS.
    peers: Arc<Mutex<Option<Arc<PeerTls>>>>,
    /// The certificate for clients, if they use TLS.
    clients: Option<Arc<ClientTls>>,
}

/// The certificates in force now.
#[derive(Debug, Serialize)]
pub(crate) struct Loaded {
    /// Whether the reload changed the certificates.
    changed: bool,
    ca: String,
    certificate: String,
    key: String,
}

impl Certificates {
    pub(crate) fn new(peers: Option<Arc<PeerTls>>, clients: Option<Arc<ClientTls>>) -> Self {
        Self { peers: Arc::new(Mutex::new(peers)), clients }
    }

    /// Peers are shown this certificate from now on.
    pub(crate) fn set_peers(&self, tls: Option<Arc<PeerTls>>) {
        *self.peers.lock() = tls;
    }

    /// When each certificate in use expires, in seconds since 1970, by the port that shows it.
    pub(crate) fn expiries(&self) -> Vec<(&'static str, u64)> {
        let peer = self.peers().map(|tls| ("peer", tls.trust().expires));
        peer.into_iter().chain(self.client_expiry().map(|at| ("client", at))).collect()
    }

    pub(crate) fn client_expiry(&self) -> Option<u64> {
        // Every client needs the first two. Further ones may be cross-signatures for old clients.
        let chain = self.clients.iter().flat_map(|tls| tls.chain()).take(2);
        chain.filter_map(|certificate| expiry(&certificate)).min()
    }

    pub(crate) fn peers(&self) -> Option<Arc<PeerTls>> {
        self.peers.lock().clone()
    }

    /// Reloads the certificates for peers.
    ///
    /// # Errors
    ///
    /// If peers use no TLS, or a file cannot be used. The previous certificates stay in force.
    pub(crate) async fn reload(&self) -> anyhow::Result<Loaded> {
        let Some(tls) = self.peers() else {
            anyhow::bail!(
                "this node has no certificates for peers: start it with --secret-file or --peer-ca"
            );
        };
        let PeerTlsFiles { ca, certificate, key, .. } = tls.files();
        let [ca, certificate, key] = [ca, certificate, key].map(|path| path.display().to_string());
        let changed = read_again(move || Ok(tls.reload()?)).await?;
        Ok(Loaded { changed, ca, certificate, key })
    }
}

/// Runs `read` on a blocking thread, because reading a file can be slow.
async fn read_again<T: Send + 'static>(
    read: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    tokio::task::spawn_blocking(read).await?
}

/// Keeps the certificates and the users up to date. Never resolves. The peer transport polls its
/// own files.
pub(crate) async fn keep_reloading(
    hangup: Signal,
    certificates: Certificates,
    users: Option<Arc<Credentials>>,
) {
    tokio::join!(
        poll_certificates(certificates.clients.clone()),
        poll_users(users.clone()),
        reload_on_hangup(hangup, certificates, users),
    );
}

async fn poll_certificates(tls: Option<Arc<ClientTls>>) {
    let Some(tls) = tls else { return };
    let options = tls.options();
    if [&options.chain_cert, &options.key].into_iter().chain(&options.ca).any(|it| is_stream(it)) {
        return;
    }
    let reload = move || tls.reload_if_changed().map(drop).map_err(|error| error.to_string());
    poll_files("certificates for clients", reload).await;
}

async fn poll_users(users: Option<Arc<Credentials>>) {
    let Some(users) = users.filter(|users| !is_stream(users.path())) else { return };
    let with_cause = |error| format!("{:#}", anyhow::Error::new(error));
    let reload = move || users.reload_if_settled(Instant::now()).map_err(with_cause);
    poll_files("users of the password file", reload).await;
}

/// Whether `path` is a pipe or a device, from which a second read would get nothing, or block.
fn is_stream(path: &Path) -> bool {
    path.metadata().is_ok_and(|it| !it.is_file())
}

/// Reloads the certificates and the password file at each SIGHUP, which therefore never ends the
/// program. Never resolves.
async fn reload_on_hangup(
    mut hangup: Signal,
    certificates: Certificates,
    users: Option<Arc<Credentials>>,
) {
    while hangup.recv().await.is_some() {
        if certificates.peers().is_some() {
            match certificates.reload().await {
                Ok(Loaded { changed, .. }) => {
                    tracing::info!(changed, "SIGHUP: certificates for peers reloaded");
                }
                Err(error) => tracing::error!(
                    "SIGHUP: cannot reload the certificates for peers, keeping the previous \
                     ones: {error:#}"
                ),
            }
        }
        if let Some(tls) = certificates.clients.clone() {
            match read_again(move || Ok(tls.reload()?)).await {
                Ok(changed) => {
                    tracing::info!(changed, "SIGHUP: certificate for clients reloaded");
                }
                Err(error) => tracing::error!(
                    "SIGHUP: cannot reload the certificate for clients, keeping the previous \
                     one: {error}"
                ),
            }
        }
        if let Some(users) = users.clone() {
            match read_again(move || Ok(users.reload()?)).await {
                Ok(()) => tracing::info!("SIGHUP: password file reloaded"),
                Err(error) => tracing::error!(
                    "SIGHUP: cannot reload the password file, keeping the previous users: {error}"
                ),
            }
        }
        let nothing = certificates.peers().is_none() && certificates.clients.is_none();
        if nothing && users.is_none() {
            tracing::info!("SIGHUP: this node has no certificates or password file to reload");
        }
    }
    // The signal stream ends only with the runtime, which drops this future.
    std::future::pending().await
}
