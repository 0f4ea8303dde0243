//! The certificate that an agent shows to the servers of `--move-from`.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use rustls::pki_types::pem::PemObject;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, InconsistentKeys};

pub(super) fn add(tls: &mut ClientConfig, chain: &Path, key: &Path) -> anyhow::Result<()> {
    let chain = sections(chain).context("--move-from-cert")?;
    ensure!(!chain.is_empty(), "--move-from-cert: the file contains no certificate");
    let key = sections(key).context("--move-from-key")?.pop();
    let key = key.context("--move-from-key: the file contains no unencrypted private key")?;
    let key =
        tls.crypto_provider().key_provider.load_private_key(key).context("--move-from-key")?;
    let certified = CertifiedKey::new(chain, key);
    // Other errors pass, because servers accept X.509 version 1, which rustls cannot parse.
    ensure!(
        certified.keys_match() != Err(InconsistentKeys::KeyMismatch.into()),
        "--move-from-key: the key does not belong to the first certificate of --move-from-cert"
    );
    tls.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(certified));
    Ok(())
}

/// Errors quote neither the path nor the content, because either may be a key.
fn sections<T: PemObject>(path: &Path) -> anyhow::Result<Vec<T>> {
    let pem = pem_text::restore(&std::fs::read(path).context("cannot read the file")?)?;
    let sections: Result<_, _> = T::pem_slice_iter(pem.as_bytes()).collect();
    sections.ok().context("the file is not valid PEM")
}
