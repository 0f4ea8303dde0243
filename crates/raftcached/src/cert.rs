//! `raftcached cert`: the CA of a cluster, and a certificate for each of its nodes.

use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use replication::tls::{PeerTls, PeerTlsFiles, agent_uri, node_uri};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use time::{Duration, OffsetDateTime};
use yasna::{ASN1Error, ASN1ErrorKind, ASN1Result, BERReader, Tag};

use crate::cli::{CertCommand, CertInitOptions, CertIssueOptions};
use crate::config::is_node_name;

/// Creates a CA or issues a certificate.
///
/// # Errors
///
/// If the files cannot be created. No file is left behind then.
pub(crate) fn run(command: &CertCommand) -> anyhow::Result<u8> {
    match command {
        CertCommand::Init(options) => init(options)?,
        CertCommand::Issue(options) => issue(options)?,
    }
    Ok(0)
}

fn init(options: &CertInitOptions) -> anyhow::Result<()> {
    let CertInitOptions { dir, cluster } = options;
    let shown = dir.display();
    replication::create_dir(dir).with_context(|| format!("--dir {shown}"))?;
    let key = KeyPair::generate()?;
    let mut params = params(&format!("{cluster} CA"), CA_DAYS);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let certificate = params.self_signed(&key)?;
    write_pair(dir, "ca", &certificate.pem(), &key.serialize_pem())?;
    crate::print_line(format_args!(
        "created {shown}/ca.crt and {shown}/ca.key. Keep ca.key secret: anybody who has it can\n\
         issue certificates for nodes. Next, for each node:\n\n  \
         raftcached cert issue NODE --dir {shown} --host HOST"
    ));
    Ok(())
}

fn issue(options: &CertIssueOptions) -> anyhow::Result<()> {
    let CertIssueOptions { name: node, agent, dir, host, days } = options;
    let shown = dir.display();
    ensure!(
        is_node_name(node) && node != "ca",
        "NAME {node:?}: must be 1 to 64 letters, digits or .-_, and not `ca`"
    );
    let read = |name: &str| {
        let path = dir.join(name);
        let context = || {
            let path = path.display();
            if dir.join("ca.crt").exists() {
                format!(
                    "{path}: run this command on the machine that has ca.key, and copy the new files here"
                )
            } else {
                format!(
                    "{path}: the directory has no CA: use the one of `raftcached cert init`; a new \
                     cluster needs that command first"
                )
            }
        };
        fs::read_to_string(&path).with_context(context)
    };
    let ca_key = KeyPair::from_pem(&read("ca.key")?).with_context(|| format!("{shown}/ca.key"))?;
    let ca = CertificateDer::from_pem_slice(read("ca.crt")?.as_bytes())
        .with_context(|| format!("{shown}/ca.crt"))?;
    let mut ca_params = CertificateParams::default();
    ca_params.distinguished_name =
        subject(&ca).with_context(|| format!("{shown}/ca.crt: the name of the CA"))?;
    let issuer = Issuer::new(ca_params, ca_key);

    let key = KeyPair::generate()?;
    let mut params = params(node, *days);
    let uri = if *agent { agent_uri(node) } else { node_uri(node) };
    params.subject_alt_names.push(SanType::URI(uri.try_into()?));
    for host in host {
        params.subject_alt_names.push(alternative_name(host)?);
    }
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // A node is both TLS server and TLS client of its peers.
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    let until = params.not_after.date();
    let certificate = params.signed_by(&key, &issuer)?;
    write_pair(dir, node, &certificate.pem(), &key.serialize_pem())?;
    check(dir, node, *agent)?;
    let owner = if *agent { "agent" } else { "node" };
    crate::print_line(format_args!(
        "created {shown}/{node}.crt and {shown}/{node}.key, valid until {until}. Copy them and\n\
         {shown}/ca.crt to the {owner}. Let only the user that runs the {owner} read the key (mode\n\
         0600), and configure the {owner} with:\n\n  \
         peer-ca = \"{shown}/ca.crt\"\n  \
         peer-cert = \"{shown}/{node}.crt\"\n  \
         peer-key = \"{shown}/{node}.key\"\n\n\
         A running {owner} loads new files within seconds."
    ));
    Ok(())
}

/// The fields that both kinds of certificate have in common.
fn params(name: &str, days: u32) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let now = OffsetDateTime::now_utc();
    // Backdate the certificate, because the clocks of nodes differ.
    params.not_before = now - Duration::hours(1);
    params.not_after = now + Duration::days(days.into());
    params
}

fn alternative_name(host: &str) -> anyhow::Result<SanType> {
    Ok(match host.parse::<IpAddr>() {
        Ok(address) => SanType::IpAddress(address),
        Err(_) => {
            let name = host.to_owned().try_into().with_context(|| format!("--host {host}"))?;
            SanType::DnsName(name)
        }
    })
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

fn skip(reader: BERReader<'_, '_>) -> ASN1Result<()> {
    reader.read_der().map(drop)
}

/// Writes a certificate and its key, both or neither. Never overwrites a file.
fn write_pair(dir: &Path, name: &str, certificate: &str, key: &str) -> anyhow::Result<()> {
    let write = |extension: &str, mode: u32, pem: &str| {
        let path = dir.join(format!("{name}.{extension}"));
        let shown = || path.display().to_string();
        let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&path);
        if file.as_ref().is_err_and(|error| error.kind() == ErrorKind::AlreadyExists) {
            let shown = shown();
            if name == "ca" {
                bail!("{shown} already exists: the directory already has a CA");
            }
            bail!(
                "{shown} already exists: to renew the certificate of {name}, delete {name}.crt and \
                 {name}.key first"
            );
        }
        let mut file = file.with_context(shown)?;
        let written = file.write_all(pem.as_bytes()).and_then(|()| file.sync_all());
        let written = written.and_then(|()| replication::sync_parent(&path));
        written.with_context(shown).inspect_err(|_| drop(fs::remove_file(&path)))
    };
    write("key", 0o600, key)?;
    // Without its certificate a key is useless, and in the way of the next try.
    write("crt", 0o644, certificate)
        .inspect_err(|_| drop(fs::remove_file(dir.join(format!("{name}.key")))))
}

/// Loads the new files as the node will, so that errors show early. Deletes unusable files.
fn check(dir: &Path, node: &str, is_agent: bool) -> anyhow::Result<()> {
    let file = |name: &str, extension: &str| dir.join(format!("{name}.{extension}"));
    let files = PeerTlsFiles {
        ca: file("ca", "crt"),
        certificate: file(node, "crt"),
        key: file(node, "key"),
    };
    if let Err(error) = PeerTls::load(files, Some(node).filter(|_| !is_agent)) {
        for extension in ["crt", "key"] {
            drop(fs::remove_file(file(node, extension)));
        }
        return Err(error.into());
    }
    Ok(())
}

const CA_DAYS: u32 = 3652;
