//! TLS for clients: memcached's `-Z` and its `ssl_` options.
//!
//! ```text
//!   files ──load──▶ Material ──▶ new connections
//!     │                ▲
//!     └──refresh_certs─┘
//! ```
//!
//! TLS 1.2 and 1.3 are supported; a lower minimum version is raised to 1.2. Open connections keep
//! the certificate that they began with, but end once their client's CA is removed. A session can
//! be resumed only until the certificates change.

mod ciphers;
mod clients;
mod curves;
mod files;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::kx_group;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ServerSessionMemoryCache, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::version::{TLS12, TLS13};
use rustls::{NamedGroup, RootCertStore, ServerConfig, SupportedProtocolVersion};

pub use files::BadFile;

use clients::Clients;
use curves::Configs;
use files::{FileBytes, bad};

/// Options for TLS (`-Z`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsOptions {
    /// The node's certificate and the intermediate certificates up to a CA that clients trust, in
    /// PEM (`ssl_chain_cert`).
    pub chain_cert: PathBuf,
    /// The private key of the node's certificate, in PEM (`ssl_key`).
    pub key: PathBuf,
    /// Certificates of the CAs that sign clients' certificates, in PEM (`ssl_ca_cert`).
    pub ca: Option<PathBuf>,
    /// Whether clients show a certificate (`ssl_verify_mode`).
    pub verify: Verify,
    /// The minimum version (`ssl_min_version`): 0 to 3 for TLS 1.0 to 1.3; 0 and 1 mean 1.2.
    pub min_version: u8,
    /// The allowed cipher suites by OpenSSL's or IANA's names, separated by `:` (`ssl_ciphers`);
    /// `None` allows all. As with OpenSSL, all suites of TLS 1.3 stay enabled unless some are
    /// named.
    pub ciphers: Option<String>,
    /// Whether clients may resume sessions (`ssl_session_cache`).
    pub session_cache: bool,
}

/// Whether clients show a certificate, signed by [`TlsOptions::ca`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Verify {
    /// 0: clients are not asked for a certificate.
    #[default]
    None,
    /// 1: a certificate is optional, but an invalid one is refused.
    Request,
    /// 2: clients must present a valid certificate.
    Require,
    /// 3: the same as `Require`, because a client is asked only once in either mode.
    Once,
}

/// Why clients cannot be served over TLS.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// Client certificates are to be verified, but no CA is configured.
    #[error("cannot verify client certificates without a CA: set ssl_ca_cert")]
    CaMissing,
    /// A cipher suite is unknown, or is not safe to use.
    #[error("unknown cipher suite `{name}`: use one of {}", ciphers::known())]
    CipherUnknown {
        /// The name as configured.
        name: String,
    },
    /// A file cannot be used.
    #[error("{}: {why}", .path.display())]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The defect, in words.
        #[source]
        why: BadFile,
    },
    /// No allowed cipher suite fits an allowed TLS version.
    #[error("no cipher suite is usable with the configured TLS version: {0}")]
    Nothing(#[source] rustls::Error),
    /// `ssl_min_version` is above 3.
    #[error("ssl_min_version {0}: must be 0 to 3")]
    Version(u8),
}

/// The TLS configuration for clients, with certificates that can be reloaded.
#[derive(Debug)]
pub struct ClientTls {
    pub(crate) options: TlsOptions,
    current: Mutex<Material>,
    /// Serializes reloads, so that the files that were read last are in force.
    reading: Mutex<()>,
    pub(crate) clients: Clients,
}

/// The TLS configuration of new connections.
#[derive(Debug)]
struct Material {
    /// Contents of the files, to notice that they have changed.
    bytes: FileBytes,
    configs: Configs,
    verifier: Arc<dyn ClientCertVerifier>,
    chain: Vec<Vec<u8>>,
    /// When the files were last loaded, or found unchanged on request.
    read_at: Instant,
}

impl ClientTls {
    /// Reads the files, and checks that they and the other options go together.
    ///
    /// # Errors
    ///
    /// [`TlsError`]; it names the file, or the option by its value.
    pub fn load(options: TlsOptions) -> Result<Arc<Self>, TlsError> {
        if options.min_version < 2 {
            tracing::warn!("TLS 1.0 and 1.1 are not supported: requiring TLS 1.2 or newer");
        }
        let material = Material::new(FileBytes::read(&options)?, &options)?;
        files::warn_of_readable_key(&options.key);
        let (current, reading) = (Mutex::new(material), Mutex::default());
        Ok(Arc::new(Self { options, current, reading, clients: Clients::default() }))
    }

    /// Reloads the files, closes the connections of clients whose CA is gone, and returns whether
    /// the files have changed. Blocks on disk I/O.
    ///
    /// # Errors
    ///
    /// As [`ClientTls::load`]; the previous certificates stay in force.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let has_changed = self.reload_if_changed()?;
        self.current.lock().read_at = Instant::now();
        self.close_distrusted();
        Ok(has_changed)
    }

    /// As [`ClientTls::reload`], but unchanged files do not count as a refresh. Only they close
    /// connections, because a file that is half written lacks CAs.
    ///
    /// # Errors
    ///
    /// As [`ClientTls::reload`].
    pub fn reload_if_changed(&self) -> Result<bool, TlsError> {
        let _reading = self.reading.lock();
        let bytes = FileBytes::read(&self.options)?;
        if bytes == self.current.lock().bytes {
            // Keep the configuration, so that clients can still resume their sessions.
            self.close_distrusted();
            return Ok(false);
        }
        let material = Material::new(bytes, &self.options)?;
        files::warn_of_readable_key(&self.options.key);
        *self.current.lock() = material;
        tracing::info!("new certificates loaded for connections of clients");
        Ok(true)
    }

    fn close_distrusted(&self) {
        let verifier = Arc::clone(&self.current.lock().verifier);
        self.clients.close_distrusted(&verifier);
    }

    /// The certificates that new connections are shown, in DER, the endpoint's own first.
    pub fn chain(&self) -> Vec<Vec<u8>> {
        self.current.lock().chain.clone()
    }

    /// How long ago the files were refreshed (`time_since_server_cert_refresh`).
    pub fn since_refresh(&self) -> Duration {
        self.current.lock().read_at.elapsed()
    }

    /// The options that were passed to [`ClientTls::load`].
    pub fn options(&self) -> &TlsOptions {
        &self.options
    }

    /// The configuration for a new connection, whose client has `offered` these curves.
    pub(crate) fn config(&self, offered: &[NamedGroup]) -> Arc<ServerConfig> {
        self.current.lock().configs.for_client(offered)
    }
}

impl Material {
    fn new(bytes: FileBytes, options: &TlsOptions) -> Result<Self, TlsError> {
        let versions: &[&'static SupportedProtocolVersion] = match options.min_version {
            0..=2 => &[&TLS12, &TLS13],
            3 => &[&TLS13],
            other => return Err(TlsError::Version(other)),
        };
        let mut provider = crypto_provider();
        if let Some(names) = &options.ciphers {
            ciphers::restrict(&mut provider.cipher_suites, names)?;
        }
        let key = bytes.certified_key(options, &provider)?;
        let chain = key.cert.iter().map(|der| der.to_vec()).collect();
        let roots = bytes.roots(options)?;
        let verifier = verifier(options, roots, &Arc::new(provider.clone()))?;
        let key = Arc::new(SingleCertAndKey::from(key));
        let sessions =
            options.session_cache.then(|| ServerSessionMemoryCache::new(SESSION_COUNT_MAX));
        let configs = Configs::new(provider, |provider| {
            let mut config = ServerConfig::builder_with_provider(Arc::new(provider))
                .with_protocol_versions(versions)
                .map_err(TlsError::Nothing)?
                .with_client_cert_verifier(Arc::clone(&verifier))
                .with_cert_resolver(Arc::<SingleCertAndKey>::clone(&key));
            if let Some(sessions) = sessions.clone() {
                config.session_storage = sessions;
            } else {
                config.session_storage = Arc::new(NoServerSessionStorage {});
                config.send_tls13_tickets = 0;
            }
            Ok(config)
        })?;
        Ok(Self { bytes, configs, verifier, chain, read_at: Instant::now() })
    }
}

/// The cryptography of the servers and the clients of the memcached and Redis protocols.
#[expect(deprecated, reason = "see the comment on rustls in Cargo.toml")]
pub fn crypto_provider() -> CryptoProvider {
    // The default order begins with P-384, which takes several times as long.
    let kx_groups = vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    CryptoProvider { kx_groups, ..rustls::crypto::ring::default_provider() }
}

fn verifier(
    options: &TlsOptions,
    roots: Option<RootCertStore>,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    if options.verify == Verify::None {
        return Ok(WebPkiClientVerifier::no_client_auth());
    }
    let (roots, path) = roots.zip(options.ca.as_ref()).ok_or(TlsError::CaMissing)?;
    let mut builder =
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider));
    if options.verify == Verify::Request {
        builder = builder.allow_unauthenticated();
    }
    builder.build().map_err(|error| bad(path, BadFile::Unusable(error.to_string())))
}

/// Sessions that are remembered; each takes some hundred bytes, and the client's certificate.
const SESSION_COUNT_MAX: usize = 1024;

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
