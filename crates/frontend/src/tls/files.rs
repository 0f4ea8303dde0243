//! Reads and validates the files of certificates and keys.

use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use pem_text::BadPem;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{InconsistentKeys, RootCertStore};

use super::{TlsError, TlsOptions};

/// The defect of a file.
#[derive(Debug, thiserror::Error)]
pub enum BadFile {
    /// The file contains no certificate or key in PEM.
    #[error("the file contains no usable certificate or key: expected PEM")]
    Empty,
    /// The key is encrypted, and a server has no terminal for its passphrase.
    #[error("the key is encrypted: remove its passphrase with `openssl pkey`")]
    Encrypted,
    /// The key is of a kind that the TLS library does not have.
    #[error(
        "the kind of key is not supported: use RSA of 2048 bits or more, ECDSA with P-256 or P-384 (not P-521), or Ed25519"
    )]
    UnknownKind,
    /// The file is too long for a certificate or key.
    #[error("the file is longer than {FILE_LEN_MAX} bytes: expected a certificate or key")]
    Long,
    /// The key is not the certificate's.
    #[error("the key does not belong to the certificate")]
    Mismatch,
    /// A section of the PEM text is damaged.
    #[error("expected PEM, but {0}")]
    Pem(BadPem),
    /// The file cannot be read.
    #[error("cannot be read: {0}")]
    Read(#[source] io::Error),
    /// The TLS library rejects the content, for this reason.
    #[error("{0}")]
    Unusable(String),
}

/// The files' content. The key is never printed.
#[derive(PartialEq, Eq)]
pub(super) struct FileBytes {
    ca: Option<Vec<u8>>,
    chain_cert: Vec<u8>,
    key: Vec<u8>,
}

impl fmt::Debug for FileBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FileBytes")
    }
}

impl FileBytes {
    pub(super) fn read(options: &TlsOptions) -> Result<Self, TlsError> {
        let ca = options.ca.as_deref().map(read);
        Ok(Self {
            ca: ca.transpose()?,
            chain_cert: read(&options.chain_cert)?,
            key: read(&options.key)?,
        })
    }

    /// The CAs' certificates, if `ssl_ca_cert` is set.
    pub(super) fn roots(&self, options: &TlsOptions) -> Result<Option<RootCertStore>, TlsError> {
        let Some((bytes, path)) = self.ca.as_deref().zip(options.ca.as_deref()) else {
            return Ok(None);
        };
        let mut roots = RootCertStore::empty();
        for certificate in certificates(path, bytes)? {
            let added = roots.add(certificate);
            added.map_err(|error| bad(path, BadFile::Unusable(error.to_string())))?;
        }
        Ok(Some(roots))
    }

    /// The certificate with its key, which are checked to belong together.
    pub(super) fn certified_key(
        &self,
        options: &TlsOptions,
        provider: &CryptoProvider,
    ) -> Result<CertifiedKey, TlsError> {
        let chain = certificates(&options.chain_cert, &self.chain_cert)?;
        let bad_key = |why| bad(&options.key, why);
        let is_encrypted = self.key.windows(ENCRYPTED.len()).any(|text| text == ENCRYPTED);
        let unusable = if is_encrypted { BadFile::Encrypted } else { BadFile::Empty };
        let key = PrivateKeyDer::from_pem_slice(&self.key).map_err(|_| bad_key(unusable))?;
        if chain.first().is_some_and(is_of_version_1) {
            // rustls cannot parse a version 1 certificate. Clients can, so its validation is left
            // to them.
            let signer = provider.key_provider.load_private_key(key);
            let signer = signer.map_err(|_| bad_key(BadFile::UnknownKind))?;
            let public = signer.public_key();
            let has = |public: &[u8]| {
                let certificate = chain.first().map(|certificate| certificate.as_ref());
                certificate.is_some_and(|der| der.windows(public.len()).any(|part| part == public))
            };
            if public.is_some_and(|public| !has(&public)) {
                return Err(bad_key(BadFile::Mismatch));
            }
            return Ok(CertifiedKey::new(chain, signer));
        }
        CertifiedKey::from_der(chain, key, provider).map_err(|error| {
            if error == rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch) {
                return bad_key(BadFile::Mismatch);
            }
            if let rustls::Error::General(_) = error {
                return bad_key(BadFile::UnknownKind);
            }
            let why = BadFile::Unusable(error.to_string());
            if let rustls::Error::InvalidCertificate(_) = error {
                bad(&options.chain_cert, why)
            } else {
                bad_key(why)
            }
        })
    }
}

/// Whether a certificate has no version field, as one of `openssl x509 -req` without extensions:
/// the inner sequence begins with the serial number.
fn is_of_version_1(certificate: &CertificateDer<'_>) -> bool {
    const INTEGER: u8 = 2;
    let inner = der_content(certificate).and_then(der_content);
    inner.and_then(<[u8]>::first) == Some(&INTEGER)
}

/// Returns the content of a DER sequence, without its tag and length.
fn der_content(der: &[u8]) -> Option<&[u8]> {
    const SEQUENCE: u8 = 0x30;
    match der {
        [SEQUENCE, len, rest @ ..] if *len < 0x80 => Some(rest),
        [SEQUENCE, len, rest @ ..] => rest.get(usize::from(len & 0x7f)..),
        _ => None,
    }
}

fn certificates(path: &Path, bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(bytes).collect();
    let certificates = certificates.ok().filter(|certificates| !certificates.is_empty());
    certificates.ok_or_else(|| bad(path, BadFile::Empty))
}

/// Only warns, because memcached accepts a readable key and its users may have such files.
pub(super) fn warn_of_readable_key(path: &Path) {
    let Ok((owner, mode)) = path.metadata().map(|it| (it.uid(), it.mode() & 0o7777)) else {
        return;
    };
    // A service reads root's key through its group, as with a Secret of Kubernetes.
    let exposing = if owner == 0 { 0o037 } else { 0o077 };
    if mode & exposing != 0 {
        let path = path.display();
        tracing::warn!(%path, "other users can read the key (mode {mode:04o})");
    }
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let read = || {
        let mut open = File::open(path).map_err(BadFile::Read)?;
        let mut bytes = Vec::new();
        open.by_ref().take(FILE_LEN_MAX + 1).read_to_end(&mut bytes).map_err(BadFile::Read)?;
        if FILE_LEN_MAX < bytes.len() as u64 {
            return Err(BadFile::Long);
        }
        match pem_text::restore(&bytes) {
            Ok(text) => Ok(text.into_bytes()),
            Err(BadPem::Blank) => Err(BadFile::Empty),
            // A file of certificates may also hold an encrypted key, which is not used.
            Err(BadPem::Encrypted) => Ok(pem_text::unescape(&bytes).into_bytes()),
            Err(why) => Err(BadFile::Pem(why)),
        }
    };
    read().map_err(|why| bad(path, why))
}

pub(super) fn bad(path: &Path, why: BadFile) -> TlsError {
    TlsError::File { path: path.to_owned(), why }
}

const ENCRYPTED: &[u8] = b"ENCRYPTED";
const FILE_LEN_MAX: u64 = 1024 * 1024;
