//! The CA of a cluster, which issues the certificates of its nodes and agents.

use std::net::IpAddr;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use time::{Duration, OffsetDateTime};
use yasna::{ASN1Error, ASN1ErrorKind, ASN1Result, BERReader, Tag};

use super::certificate::{agent_uri, node_uri};

/// A CA with its key.
#[derive(Debug)]
pub struct Authority(Issuer<'static, KeyPair>);

/// The owner of a certificate.
#[derive(Debug, Clone, Copy)]
pub enum Owner<'a> {
    /// The node of this name, and the host names and IP addresses at which it is reached.
    Node(&'a str, &'a [String]),
    /// The agent of this name.
    Agent(&'a str),
}

/// A new certificate with its key.
#[derive(Debug)]
pub struct Issued {
    certificate: rcgen::Certificate,
    key: KeyPair,
    /// The end of the certificate's validity.
    pub until: OffsetDateTime,
}

/// The reason why no certificate can be issued.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    /// The CA's certificate is missing or cannot be parsed.
    #[error("the certificate of the CA cannot be read: expected PEM")]
    Certificate,
    /// The CA's key is missing, or of a kind that cannot sign.
    #[error("the key of the CA cannot be read: expected PKCS #8 in PEM")]
    Key,
    /// A name is not allowed in a certificate, or signing has failed.
    #[error(transparent)]
    Signing(#[from] rcgen::Error),
}

impl Authority {
    /// Creates a CA. Without `days`, its certificate never expires.
    ///
    /// # Errors
    ///
    /// If the system has no random numbers.
    pub fn create(name: &str, days: Option<u32>) -> Result<(Self, Issued), IssueError> {
        let (key, mut params) = (new_key()?, params(name, days));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let own = Issued { certificate: params.self_signed(&key)?, key, until: params.not_after };
        Ok((Self::open(own.certificate_pem().as_bytes(), own.key_pem().as_bytes())?, own))
    }

    /// Opens the CA of the first certificate and the first key in these PEM texts.
    ///
    /// # Errors
    ///
    /// If one of them is missing or malformed.
    pub fn open(certificate: &[u8], key: &[u8]) -> Result<Self, IssueError> {
        let key = PrivateKeyDer::from_pem_slice(key).ok();
        let key = key.and_then(|key| KeyPair::try_from(&key).ok()).ok_or(IssueError::Key)?;
        let certificate = CertificateDer::from_pem_slice(certificate).ok();
        let mut params = CertificateParams::default();
        params.distinguished_name =
            certificate.and_then(|it| subject(&it).ok()).ok_or(IssueError::Certificate)?;
        Ok(Self(Issuer::new(params, key)))
    }

    /// Issues a certificate for a new key. Without `days`, it never expires.
    ///
    /// # Errors
    ///
    /// If a name is not ASCII.
    pub fn issue(&self, owner: Owner<'_>, days: Option<u32>) -> Result<Issued, IssueError> {
        let (name, uri, hosts) = match owner {
            Owner::Node(name, hosts) => (name, node_uri(name), hosts),
            Owner::Agent(name) => (name, agent_uri(name), [].as_slice()),
        };
        let (key, mut params) = (new_key()?, params(name, days));
        params.subject_alt_names.push(SanType::URI(uri.try_into()?));
        for host in hosts {
            params.subject_alt_names.push(match host.parse::<IpAddr>() {
                Ok(address) => SanType::IpAddress(address),
                Err(_) => SanType::DnsName(host.clone().try_into()?),
            });
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // A node is both TLS server and TLS client of its peers.
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        Ok(Issued { certificate: params.signed_by(&key, &self.0)?, key, until: params.not_after })
    }
}

impl Issued {
    /// The certificate as the text of a file.
    pub fn certificate_pem(&self) -> String {
        self.certificate.pem()
    }

    pub(super) fn certificate_der(&self) -> CertificateDer<'static> {
        self.certificate.der().clone()
    }

    /// The private key as the text of a file.
    pub fn key_pem(&self) -> String {
        self.key.serialize_pem()
    }
}

/// The fields that all kinds of certificate have in common. The default validity is from 1975 to
/// 4096, so that no clock matters.
fn params(name: &str, days: Option<u32>) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    if let Some(days) = days {
        let now = OffsetDateTime::now_utc();
        // Backdate the certificate, because the clocks of nodes differ.
        params.not_before = now - Duration::hours(1);
        params.not_after = now + Duration::days(days.into());
    }
    params
}

/// Parses the subject of a certificate. rcgen's parser would add ten crates to the build.
fn subject(certificate: &CertificateDer<'_>) -> ASN1Result<DistinguishedName> {
    yasna::parse_der(certificate, |reader| {
        reader.read_sequence(|certificate| {
            let subject = certificate.next().read_sequence(|fields| {
                fields.read_optional(|version| version.read_tagged(Tag::context(0), skip))?;
                for _before in ["serial number", "signature", "issuer", "validity"] {
                    skip(fields.next())?;
                }
                let subject = distinguished_name(fields.next())?;
                while fields.read_optional(skip)?.is_some() {}
                Ok(subject)
            })?;
            for _after in ["algorithm", "signature"] {
                skip(certificate.next())?;
            }
            Ok(subject)
        })
    })
}

fn distinguished_name(reader: BERReader<'_, '_>) -> ASN1Result<DistinguishedName> {
    let mut name = DistinguishedName::new();
    let invalid = || ASN1Error::new(ASN1ErrorKind::Invalid);
    reader.read_sequence_of(|part| {
        part.read_set_of(|attribute| {
            attribute.read_sequence(|attribute| {
                let kind = attribute.next().read_oid()?;
                let value = attribute.next().read_tagged_der()?;
                let text = String::from_utf8(value.value().to_vec()).map_err(|_| invalid())?;
                let value = match value.tag() {
                    yasna::tags::TAG_UTF8STRING => DnValue::Utf8String(text),
                    yasna::tags::TAG_PRINTABLESTRING => {
                        DnValue::PrintableString(text.try_into().map_err(|_| invalid())?)
                    }
                    _ => return Err(invalid()),
                };
                name.push(DnType::from_oid(kind.components()), value);
                Ok(())
            })
        })
    })?;
    Ok(name)
}

/// P-256, because handshakes with rcgen's default, P-384, prolong each failover by tens of
/// milliseconds.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

fn skip(reader: BERReader<'_, '_>) -> ASN1Result<()> {
    reader.read_der().map(drop)
}
