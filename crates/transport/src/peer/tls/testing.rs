//! Certificates for tests, good and bad.
#![allow(clippy::unwrap_used, reason = "only tests call this")]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, SanType,
};
use rustls::ClientConfig;
use rustls::sign::SingleCertAndKey;
use tempfile::TempDir;

use super::certificate::node_uri;
use super::{PeerTls, PeerTlsFiles};

/// A CA with a directory for the certificates that it signs.
pub struct TestCa {
    dir: TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl Default for TestCa {
    fn default() -> Self {
        Self::new()
    }
}

impl TestCa {
    /// Creates a CA in a temporary directory.
    pub fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let key = KeyPair::generate().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let certificate = params.self_signed(&key).unwrap();
        fs::write(dir.path().join("ca.crt"), certificate.pem()).unwrap();
        Self { dir, issuer: Issuer::new(params, key) }
    }

    pub(crate) fn path(&self, file: &str) -> PathBuf {
        self.dir.path().join(file)
    }

    /// The files of `name`; `change` makes its certificate bad.
    pub fn issue_with(
        &self,
        name: &str,
        change: impl FnOnce(&mut CertificateParams),
    ) -> PeerTlsFiles {
        let mut params = CertificateParams::default();
        let uri = node_uri(name).try_into().unwrap();
        params.subject_alt_names = vec![SanType::URI(uri)];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let files = PeerTlsFiles {
            ca: self.path("ca.crt"),
            certificate: self.path(&format!("{name}.crt")),
            key: self.path(&format!("{name}.key")),
            is_secret: false,
            text: None,
        };
        fs::write(&files.certificate, certificate.pem()).unwrap();
        write_key(&files.key, key.serialize_pem().as_bytes());
        files
    }

    /// Good files of `name`.
    pub fn issue(&self, name: &str) -> PeerTlsFiles {
        self.issue_with(name, |_| {})
    }

    /// The TLS material of the node called `name`.
    pub fn tls(&self, name: &str) -> PeerTls {
        PeerTls::load(self.issue(name), Some(name)).unwrap()
    }
}

/// A client configuration that presents the certificate in `files` and trusts the CA of `good`.
pub fn client_with(good: &PeerTls, files: &PeerTlsFiles) -> Arc<ClientConfig> {
    let provider = super::crypto_provider();
    let (_, key) = files.credentials(&files.read().unwrap(), None, &provider).unwrap();
    let mut config = (*good.client()).clone();
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(key));
    Arc::new(config)
}

/// Writes a key that only its owner can read.
pub(crate) fn write_key(path: &Path, bytes: &[u8]) {
    fs::write(path, bytes).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
}
