//! Reads and validates the files of the CA, the certificate and the key.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{InconsistentKeys, RootCertStore};

use super::certificate::reason;
use super::secret::{self, Opened};

/// The paths of a node's TLS files, all in PEM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerTlsFiles {
    /// Certificates of the CA that signs the nodes' certificates; more than one while it changes.
    pub ca: PathBuf,
    /// The node's own certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// The key of that certificate. Only its owner may read it; a group, too, if it belongs to
    /// root; and anybody, with a warning, if it belongs to root and is read-only.
    pub key: PathBuf,
    /// Whether all three are one file of [`Secrets`](super::Secrets).
    pub is_secret: bool,
    /// The content of a secret that is in no file. The paths then only name it in messages.
    pub text: Option<SecretText>,
}

/// The content of a secret file, which is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretText(pub Vec<u8>);

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretText")
    }
}

/// One of the files in [`PeerTlsFiles`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsFile {
    /// [`PeerTlsFiles::ca`]
    Ca,
    /// [`PeerTlsFiles::certificate`]
    Certificate,
    /// [`PeerTlsFiles::key`]
    Key,
}

/// A file that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {why}", .path.display())]
pub struct TlsError {
    /// The role of the file.
    pub file: TlsFile,
    /// The path of the file.
    pub path: PathBuf,
    /// The defect, in words.
    #[source]
    pub why: BadFile,
}

/// The defect of a file.
#[derive(Debug, thiserror::Error)]
pub enum BadFile {
    /// The PEM text is damaged.
    #[error(transparent)]
    Pem(#[from] pem_text::BadPem),
    /// The file contains no certificate or key in PEM.
    #[error("the file contains no usable certificate or key: expected PEM")]
    Empty,
    /// Users other than the owner can read the key.
    #[error(
        "other users can read the key (mode {mode:04o}): run chmod 600; for a mounted secret, set \
         `mode: 0400` and `uid` in Docker, or `defaultMode: 0440` and `fsGroup` in Kubernetes"
    )]
    Exposed {
        /// Permission bits.
        mode: u32,
    },
    /// The file is too long for a certificate or key.
    #[error("the file is longer than {FILE_LEN_MAX} bytes: expected a certificate or key")]
    Long,
    /// The key is not the certificate's.
    #[error("the key does not belong to the certificate")]
    Mismatch,
    /// The file is not a whole secret.
    #[error("this is not a complete secret: copy one that `raftcached secret` has created")]
    NoSecret,
    /// The certificate gives an agent the rights of a node.
    #[error("the certificate belongs to a node: create one with `raftcached cert issue --agent`")]
    NotOfAgent,
    /// The certificate is another node's.
    #[error("the certificate belongs to node `{found}`, but this node is `{wanted}`")]
    OtherNode {
        /// The name in the certificate.
        found: String,
        /// The name of this node.
        wanted: String,
    },
    /// The file cannot be read.
    #[error("cannot be read: {0}")]
    Read(#[source] io::Error),
    /// A node was given the secret of agents.
    #[error("this is the secret of the agents, which cannot vote: a node needs node.secret")]
    SecretOfAgents,
    /// An agent was given the secret of nodes.
    #[error("this is the secret of the nodes: give an agent agent.secret, which has fewer rights")]
    SecretOfNodes,
    /// The key is of a kind that the TLS library does not have.
    #[error(
        "the kind of key is not supported: use RSA of 2048 bits or more, ECDSA with P-256 or P-384 \
         (not P-521), or Ed25519"
    )]
    UnknownKind,
    /// Peers or this node would refuse the file's content.
    #[error("{0}")]
    Unusable(String),
}

impl BadFile {
    pub(super) fn unusable(error: &rustls::Error) -> Self {
        Self::Unusable(reason(error))
    }
}

/// The files' content. The key is never printed.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct FileBytes {
    ca: Vec<u8>,
    certificate: Vec<u8>,
    key: Vec<u8>,
}

impl fmt::Debug for FileBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FileBytes")
    }
}

impl PeerTlsFiles {
    /// The secret file at `path`.
    pub fn secret(path: PathBuf) -> Self {
        Self { ca: path.clone(), certificate: path.clone(), key: path, is_secret: true, text: None }
    }

    /// The secret `text`, which messages call `name`. A reload never changes it.
    pub fn secret_text(name: &str, text: SecretText) -> Self {
        Self { text: Some(text), ..Self::secret(name.into()) }
    }

    pub(super) fn read(&self) -> Result<FileBytes, TlsError> {
        if self.is_secret {
            let key = self.read_one(TlsFile::Key)?;
            return Ok(FileBytes { ca: Vec::new(), certificate: Vec::new(), key });
        }
        Ok(FileBytes {
            ca: self.read_one(TlsFile::Ca)?,
            certificate: self.read_one(TlsFile::Certificate)?,
            key: self.read_one(TlsFile::Key)?,
        })
    }

    /// Warns if the key is one that is accepted although other users can read it.
    pub(super) fn warn_if_exposed(&self) {
        if self.text.is_none()
            && let Ok(metadata) = std::fs::metadata(&self.key)
            && KeyAccess::of(metadata.uid(), metadata.mode()) == KeyAccess::Mounted
        {
            tracing::warn!(
                "every user of this machine or container can read {} (mode {:04o}): in Docker, \
                 give the secret `mode: 0400` and the `uid` of this process",
                self.key.display(),
                metadata.mode() & 0o7777
            );
        }
    }

    /// The trusted CAs, and the certificate and key of the node called `name` or of an agent.
    pub(super) fn credentials(
        &self,
        bytes: &FileBytes,
        name: Option<&str>,
        provider: &CryptoProvider,
    ) -> Result<(RootCertStore, CertifiedKey), TlsError> {
        let restore = |file, bytes| {
            pem_text::restore(bytes)
                .map(String::into_bytes)
                .map_err(|why| self.bad(file, why.into()))
        };
        if self.is_secret {
            let text = restore(TlsFile::Key, &bytes.key)?;
            let Opened { roots, certificate, key } =
                secret::open(&text, name).map_err(|why| self.bad(TlsFile::Key, why))?;
            return Ok((
                self.roots(roots)?,
                self.certified_key(vec![certificate], &key, provider)?,
            ));
        }
        let certificates = |file, bytes| self.certificates(file, &restore(file, bytes)?);
        let roots = self.roots(certificates(TlsFile::Ca, &bytes.ca)?)?;
        let chain = certificates(TlsFile::Certificate, &bytes.certificate)?;
        Ok((roots, self.certified_key(chain, &restore(TlsFile::Key, &bytes.key)?, provider)?))
    }

    fn roots(&self, certificates: Vec<CertificateDer<'_>>) -> Result<RootCertStore, TlsError> {
        let mut roots = RootCertStore::empty();
        for certificate in certificates {
            let added = roots.add(certificate);
            added.map_err(|error| self.bad(TlsFile::Ca, BadFile::unusable(&error)))?;
        }
        Ok(roots)
    }

    /// The certificate with its key, which are checked to belong together.
    fn certified_key(
        &self,
        chain: Vec<CertificateDer<'static>>,
        key: &[u8],
        provider: &CryptoProvider,
    ) -> Result<CertifiedKey, TlsError> {
        let key = PrivateKeyDer::from_pem_slice(key);
        let key = key.map_err(|_| self.bad(TlsFile::Key, BadFile::Empty))?;
        CertifiedKey::from_der(chain, key, provider).map_err(|error| {
            let mismatch =
                matches!(error, rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch));
            let why = if mismatch {
                BadFile::Mismatch
            } else if let rustls::Error::General(_) = error {
                BadFile::UnknownKind
            } else {
                BadFile::unusable(&error)
            };
            self.bad(TlsFile::Key, why)
        })
    }

    pub(super) fn bad(&self, file: TlsFile, why: BadFile) -> TlsError {
        TlsError { file, path: self.path(file).to_owned(), why }
    }

    fn path(&self, file: TlsFile) -> &Path {
        match file {
            TlsFile::Ca => &self.ca,
            TlsFile::Certificate => &self.certificate,
            TlsFile::Key => &self.key,
        }
    }

    fn certificates(
        &self,
        file: TlsFile,
        bytes: &[u8],
    ) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(bytes).collect();
        let certificates = certificates.ok().filter(|certificates| !certificates.is_empty());
        certificates.ok_or_else(|| self.bad(file, BadFile::Empty))
    }

    fn read_one(&self, file: TlsFile) -> Result<Vec<u8>, TlsError> {
        let bytes = match &self.text {
            Some(SecretText(text)) => Ok(text.clone()),
            None => read_file(self.path(file), file == TlsFile::Key),
        };
        bytes.map_err(|why| self.bad(file, why))
    }
}

/// Reads a file. A pipe or a terminal is read only once in the life of the process, because a second
/// read would find nothing, or wait for ever.
fn read_file(path: &Path, has_key: bool) -> Result<Vec<u8>, BadFile> {
    static STREAMS: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());
    if let Some(bytes) = STREAMS.lock().get(path) {
        return Ok(bytes.clone());
    }
    if std::fs::metadata(path).is_ok_and(|it| it.file_type().is_fifo()) {
        tracing::info!("waiting for the content of the pipe {}", path.display());
    }
    // The mode is read from the open file, so that the file cannot be swapped after the check.
    let open = File::open(path).map_err(BadFile::Read)?;
    let metadata = open.metadata().map_err(BadFile::Read)?;
    let (mode, is_device) = (metadata.mode() & 0o7777, metadata.file_type().is_char_device());
    let is_exposed = KeyAccess::of(metadata.uid(), mode) == KeyAccess::Exposed;
    if has_key && is_exposed && !is_device && !metadata.is_dir() {
        return Err(BadFile::Exposed { mode });
    }
    let mut bytes = Vec::new();
    open.take(FILE_LEN_MAX + 1).read_to_end(&mut bytes).map_err(BadFile::Read)?;
    if FILE_LEN_MAX < bytes.len() as u64 {
        return Err(BadFile::Long);
    }
    // A daemon's standard input is replaced, whatever it was.
    if !metadata.is_file() || path == Path::new("/dev/stdin") {
        STREAMS.lock().insert(path.to_owned(), bytes.clone());
    }
    Ok(bytes)
}

/// Who has access to a key file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum KeyAccess {
    Private,
    /// Readable by anybody, writable by nobody, and root's, as Docker Swarm mounts secrets.
    Mounted,
    Exposed,
}

impl KeyAccess {
    fn of(owner: u32, mode: u32) -> Self {
        // Kubernetes and Debian's group `ssl-cert` give services keys that belong to root.
        let may_read = if owner == 0 { 0o740 } else { 0o700 };
        if mode & 0o777 & !may_read == 0 {
            Self::Private
        } else if owner == 0 && mode & 0o222 == 0 {
            Self::Mounted
        } else {
            Self::Exposed
        }
    }
}

const FILE_LEN_MAX: u64 = 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::KeyAccess::{self, Exposed, Mounted, Private};

    #[test]
    fn only_a_read_only_key_of_root_may_be_readable_by_all() {
        for (owner, mode, want) in [
            (1000, 0o600, Private),
            (0, 0o440, Private),
            (0, 0o444, Mounted),
            (0, 0o644, Exposed),
            (0, 0o446, Exposed),
            (1000, 0o444, Exposed),
            (1000, 0o640, Exposed),
        ] {
            assert_eq!(KeyAccess::of(owner, mode), want, "user {owner}, mode {mode:o}");
        }
    }
}
