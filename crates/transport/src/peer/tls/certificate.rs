//! Reads a node's name from its certificate, and explains defects of certificates.

use rustls::CertificateError;
use rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;

/// The URI that identifies the node `name` among a certificate's subject alternative names.
///
/// A host name would not do, because node names may have underscores and 64 bytes, and because an
/// ordinary server certificate must never pass for that of a node.
pub(crate) fn node_uri(name: &str) -> String {
    format!("{NODE_URI}{name}")
}

/// The URI that identifies the agent `name` in a certificate.
pub fn agent_uri(name: &str) -> String {
    format!("{AGENT_URI}{name}")
}

/// The node that a certificate names; `None` unless it names exactly one node.
pub(crate) fn node_name(certificate: &CertificateDer<'_>) -> Option<String> {
    name_behind(NODE_URI, certificate)
}

/// The agent that a certificate names; `None` unless it names exactly one agent.
pub(crate) fn agent_name(certificate: &CertificateDer<'_>) -> Option<String> {
    name_behind(AGENT_URI, certificate)
}

fn name_behind(prefix: &str, certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    let mut names = certificate.valid_uri_names().filter_map(|uri| uri.strip_prefix(prefix));
    let name = names.next().filter(|name| !name.is_empty())?;
    names.next().is_none().then(|| name.to_owned())
}

/// Why a handshake failed, for people.
pub fn reason(error: &rustls::Error) -> String {
    use CertificateError::{BadSignature, UnknownIssuer};
    use rustls::AlertDescription::{DecryptError, UnknownCA};
    use rustls::Error as E;
    if let E::InvalidCertificate(error) = error {
        return if let CertificateError::Other(error) = error {
            error.0.to_string()
        } else if [UnknownIssuer, BadSignature].contains(error) {
            // `BadSignature` means that another CA of the same name has signed.
            "the certificate is not signed by the CA in use: the peer has another secret or CA"
                .to_owned()
        } else {
            error.to_string()
        };
    }
    if matches!(error, E::AlertReceived(UnknownCA | DecryptError)) {
        return "the peer refuses this certificate: it has another secret or CA".to_owned();
    }
    if matches!(error, E::InvalidMessage(_)) {
        return "the peer does not use TLS: all nodes and agents need --secret-file, or certificates".to_owned();
    }
    if *error == E::NoCertificatesPresented {
        return "the peer has no certificate".to_owned();
    }
    error.to_string()
}

const NODE_URI: &str = "raftcached://node/";
const AGENT_URI: &str = "raftcached://agent/";
