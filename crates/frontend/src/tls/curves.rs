//! Lets the client choose the curve of the key exchange, as OpenSSL does.
//!
//! A server of rustls picks P-384 whenever both sides have it, in whatever order. Most clients offer
//! it, but send a key for another curve, so they would pay a second round trip and several times the
//! CPU time. Only a client that prefers P-384 therefore gets a configuration that has it.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::{NamedGroup, ServerConfig};

use super::TlsError;

/// Two configurations that differ only in their curves.
#[derive(Debug)]
pub(super) struct Configs {
    without_p384: Arc<ServerConfig>,
    with_p384: Arc<ServerConfig>,
}

impl Configs {
    pub(super) fn new(
        mut provider: CryptoProvider,
        build: impl Fn(CryptoProvider) -> Result<ServerConfig, TlsError>,
    ) -> Result<Self, TlsError> {
        let with_p384 = Arc::new(build(provider.clone())?);
        provider.kx_groups.retain(|group| group.name() != NamedGroup::secp384r1);
        Ok(Self { without_p384: Arc::new(build(provider)?), with_p384 })
    }

    /// `offered` are the curves of the client's hello, in the order of its preference.
    pub(super) fn for_client(&self, offered: &[NamedGroup]) -> Arc<ServerConfig> {
        let known = &self.with_p384.crypto_provider().kx_groups;
        let first = offered.iter().find(|name| known.iter().any(|it| it.name() == **name));
        let prefers_p384 = first == Some(&NamedGroup::secp384r1);
        Arc::clone(if prefers_p384 { &self.with_p384 } else { &self.without_p384 })
    }
}
