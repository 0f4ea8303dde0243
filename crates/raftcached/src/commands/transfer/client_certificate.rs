//! The certificate that a client shows to a server that items are read from or written to.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use rustls::pki_types::pem::PemObject;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, InconsistentKeys};

/// Adds the files of the options that begin with `option`, if those are given.
pub(crate) fn add(
    tls: Option<&mut Arc<ClientConfig>>,
    option: &str,
    chain: Option<&Path>,
    key: Option<&Path>,
) -> anyhow::Result<()> {
    let (Some(tls), Some(chain), Some(key)) = (tls, chain, key) else { return Ok(()) };
    let (of_chain, of_key) = (format!("{option}-cert"), format!("{option}-key"));
    let chain = sections(chain).context(of_chain.clone())?;
    ensure!(!chain.is_empty(), "{of_chain}: the file contains no certificate");
    let Some(key) = sections(key).context(of_key.clone())?.pop() else {
        bail!("{of_key}: the file contains no unencrypted private key");
    };
    let key = tls.crypto_provider().key_provider.load_private_key(key).context(of_key.clone())?;
    let certified = CertifiedKey::new(chain, key);
    // Other errors pass, because servers accept X.509 version 1, which rustls cannot parse.
    ensure!(
        certified.keys_match() != Err(InconsistentKeys::KeyMismatch.into()),
        "{of_key}: the key does not belong to the first certificate of {of_chain}"
    );
    Arc::make_mut(tls).client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(certified));
    Ok(())
}

/// Errors quote neither the path nor the content, because either may be a key.
fn sections<T: PemObject>(path: &Path) -> anyhow::Result<Vec<T>> {
    let pem = pem_text::restore(&std::fs::read(path).context("cannot read the file")?)?;
    let sections: Result<_, _> = T::pem_slice_iter(pem.as_bytes()).collect();
    sections.ok().context("the file is not valid PEM")
}
