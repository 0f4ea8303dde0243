//! Password and TLS for the connection to a source server.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::streams::print_error;

/// Password and TLS options for the server at `--from`.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct Access {
    /// File with the line `user:password` for the server at --from
    #[arg(long, value_name = "FILE")]
    from_password: Option<PathBuf>,

    /// Use TLS with the server at --from, and trust the CAs in this file
    ///
    /// For a public CA, name the system bundle, such as /etc/ssl/certs/ca-certificates.crt.
    #[arg(long, value_name = "FILE")]
    from_ca: Option<PathBuf>,
}

/// A connection, encrypted or not.
pub(super) trait Duplex: Read + Write + Send {}
impl<T: Read + Write + Send> Duplex for T {}

impl Access {
    /// Wraps a connection to `host` in TLS, if `--from-ca` is set.
    pub(super) fn encrypt(&self, stream: TcpStream, host: &str) -> anyhow::Result<Box<dyn Duplex>> {
        let Some(ca) = &self.from_ca else { return Ok(Box::new(stream)) };
        let name = ServerName::try_from(host.to_owned()).context("TLS")?;
        let connection = ClientConnection::new(tls("--from-ca", ca)?, name).context("TLS")?;
        Ok(Box::new(StreamOwned::new(connection, stream)))
    }

    /// The login request, if `--from-password` is set.
    pub(super) fn login(&self) -> anyhow::Result<Option<Vec<u8>>> {
        self.from_password.as_deref().map(|path| login("--from-password", path)).transpose()
    }
}

/// TLS that trusts the CAs in the file that `option` names.
pub(crate) fn tls(option: &str, ca: &Path) -> anyhow::Result<Arc<ClientConfig>> {
    let roots = roots(ca).with_context(|| format!("{option} {}", ca.display()))?;
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(Arc::new(config.with_root_certificates(roots).with_no_client_auth()))
}

/// The request that logs in with the first line `user:password` of the file that `option` names.
pub(crate) fn login(option: &str, path: &Path) -> anyhow::Result<Vec<u8>> {
    let what = || format!("{option} {}", path.display());
    // The value may be the password itself, unless a file has that name.
    let unread = || match path.exists() {
        true => what(),
        false => format!("{option} needs the path of a file with the line user:password"),
    };
    let text = std::fs::read_to_string(path).with_context(unread)?;
    let mut lines = text.trim_start_matches('\u{feff}').split(['\r', '\n']);
    let line = lines.find(|line| !line.trim().is_empty()).unwrap_or_default();
    if line.trim() != line {
        print_error(format_args!("warning: {}: spaces around the line are ignored", what()));
    }
    let (user, password) = line.trim().split_once(':').unwrap_or_default();
    ensure!(!user.is_empty() && !password.is_empty(), "{}: expected user:password", what());
    let said = format!("{user} {password}");
    Ok(format!("set login 0 0 {}\r\n{said}\r\n", said.len()).into_bytes())
}

fn roots(path: &Path) -> anyhow::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    let pem = String::from_utf8_lossy(&std::fs::read(path)?).replace('\u{feff}', "");
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        // The parser's error quotes a line of the file, which may be a whole key.
        roots.add(certificate.ok().context("the file is not valid PEM")?)?;
    }
    ensure!(!roots.is_empty(), "the file contains no certificate");
    Ok(roots)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_file_works_as_editors_save_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for text in ["\u{feff}ann:a\r\n", "ann:a\rbob:b\r", "\nann:a \n"] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(
                login("-", file.path()).unwrap(),
                b"set login 0 0 5\r\nann a\r\n",
                "{text:?}"
            );
        }
    }
}
