//! The way to a server: its client port with password and TLS, or its operator socket.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use endpoint::{BlockingConnection, Login, Route};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

use super::client_certificate;
use crate::commands::http;
use crate::config::values::HostPort;
use crate::config::{ADMIN_PORT_OFFSET, CLIENT_PORT, LOOPBACK};
use crate::streams::print_error;

/// Password and TLS options for the server at `--from`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Source {
    /// File with the line `user:password` for the server at --from
    #[arg(long, value_name = "FILE")]
    from_password: Option<PathBuf>,

    /// Use TLS with the server at --from, and trust the CAs in this file
    ///
    /// For a public CA, name the system bundle, such as /etc/ssl/certs/ca-certificates.crt.
    #[arg(long, value_name = "FILE")]
    from_ca: Option<PathBuf>,

    /// Client certificate chain for the server at --from, in PEM
    #[arg(long, value_name = "FILE", requires_all = ["from_ca", "from_key"])]
    from_cert: Option<PathBuf>,

    /// Private key of --from-cert, in PEM
    #[arg(long, value_name = "FILE", requires = "from_cert")]
    from_key: Option<PathBuf>,
}

/// The options that select the cluster to which items are written.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Target {
    /// Client address of a node or an agent [default: the one on port 11211 here]
    #[arg(long, value_name = "HOST:PORT")]
    to: Option<HostPort>,

    /// File with the line `user:password` for the server at --to
    #[arg(long, value_name = "FILE")]
    to_password: Option<PathBuf>,

    /// Use TLS with the server at --to, and trust the CAs in this file
    #[arg(long, value_name = "FILE")]
    to_ca: Option<PathBuf>,

    /// Client certificate chain for the server at --to, in PEM
    #[arg(long, value_name = "FILE", requires_all = ["to_ca", "to_key"])]
    to_cert: Option<PathBuf>,

    /// Private key of --to-cert, in PEM
    #[arg(long, value_name = "FILE", requires = "to_cert")]
    to_key: Option<PathBuf>,

    /// Admin address of a local node or agent, instead of --to; needs no password
    ///
    /// RAFTCACHED_ADMIN applies if no option names a server.
    #[arg(long, value_name = "HOST:PORT")]
    #[arg(conflicts_with_all = ["to", "to_password", "to_ca", "to_cert", "to_key"])]
    admin: Option<HostPort>,
}

/// One server, as the options name it.
#[derive(Debug, Clone)]
pub(super) struct Access {
    /// `--from` or `--to`.
    option: &'static str,
    address: Option<HostPort>,
    password: Option<PathBuf>,
    ca: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
    admin: Option<HostPort>,
}

/// An open connection to a server of any kind.
pub(super) struct Link {
    pub(super) connection: BlockingConnection,
    /// The admin address if the connection uses the operator socket, and otherwise the client address.
    pub(super) address: HostPort,
    pub(super) is_operator: bool,
}

impl Link {
    pub(super) fn lost(&self) -> String {
        format!("the connection to {} failed", self.address)
    }
}

/// The value of `RAFTCACHED_ADMIN`. clap does not read it, because it would conflict with `--from`.
pub(super) fn admin_of_environment() -> anyhow::Result<Option<HostPort>> {
    let text = std::env::var_os("RAFTCACHED_ADMIN").filter(|text| !text.is_empty());
    text.map(|text| text.to_string_lossy().parse().context("RAFTCACHED_ADMIN")).transpose()
}

impl Source {
    pub(super) fn at(&self, address: Option<HostPort>, admin: Option<HostPort>) -> Access {
        let Self { from_password: password, from_ca: ca, from_cert: cert, from_key: key } =
            self.clone();
        Access { option: "--from", address, password, ca, cert, key, admin }
    }
}

impl Target {
    pub(super) fn is_named(&self) -> bool {
        self.to.is_some() || self.admin.is_some()
    }

    pub(super) fn access(&self) -> Access {
        let Self {
            to: address,
            to_password: password,
            to_ca: ca,
            to_cert: cert,
            to_key: key,
            admin,
        } = self.clone();
        Access { option: "--to", address, password, ca, cert, key, admin }
    }
}

impl Access {
    pub(super) fn connect(&self) -> anyhow::Result<Link> {
        let (address, mut route) = self.route()?;
        if let Route::Client { tls, .. } = &mut route {
            let (chain, key) = (self.cert.as_deref(), self.key.as_deref());
            client_certificate::add(tls.as_mut(), self.option, chain, key)?;
        }
        let is_operator = matches!(route, Route::Operator(_));
        match BlockingConnection::open(&route, self.option) {
            Ok(connection) => Ok(Link { connection, address, is_operator }),
            Err(error) => bail!("cannot connect to {address}: {error}{}", self.advice(&error)),
        }
    }

    /// The server's name for messages, and the way to it. Without any option, the operator socket
    /// of the default endpoint is preferred, because it works in every configuration.
    fn route(&self) -> anyhow::Result<(HostPort, Route)> {
        if let Some(admin) = &self.admin {
            let socket = OperatorSocket::ask(admin).with_context(|| format!("--admin {admin}"))?;
            return Ok((admin.clone(), Route::Operator(socket.name)));
        }
        let default = HostPort::new(LOOPBACK, CLIENT_PORT);
        if self.address.is_none() && self.password.is_none() && self.ca.is_none() {
            if let Some(admin) = admin_of_environment()? {
                let socket = OperatorSocket::ask(&admin);
                let socket = socket.with_context(|| format!("RAFTCACHED_ADMIN={admin}"))?;
                return Ok((admin, Route::Operator(socket.name)));
            }
            let admin = HostPort::new(LOOPBACK, CLIENT_PORT + ADMIN_PORT_OFFSET);
            let is_meant = |it: &OperatorSocket| it.is_default() || it.is_behind_default_agent();
            if let Some(socket) = OperatorSocket::ask(&admin).ok().filter(is_meant) {
                return Ok((admin, Route::Operator(socket.name)));
            }
        }
        let (option, address) = (self.option, self.address.clone().unwrap_or(default));
        let login = self.password.as_deref().map(|path| login(&format!("{option}-password"), path));
        let tls = self.ca.as_deref().map(|path| tls(&format!("{option}-ca"), path));
        let (login, tls) = (login.transpose()?, tls.transpose()?);
        Ok((address.clone(), Route::Client { address: address.to_string(), login, tls }))
    }

    /// Whether no option names the client address.
    pub(super) fn is_default(&self) -> bool {
        self.address.is_none()
    }

    /// The remedies that `error` does not name.
    fn advice(&self, error: &std::io::Error) -> String {
        let (option, kind) = (self.option, error.kind());
        if matches!(kind, ErrorKind::ConnectionRefused | ErrorKind::ResourceBusy) {
            return String::new();
        }
        // A server that misses a certificate may reset the connection before its alert is read.
        if kind != ErrorKind::Unsupported && self.ca.is_some() && self.cert.is_none() {
            return format!(
                "; if it needs a client certificate, add {option}-cert and {option}-key"
            );
        }
        "; if it is a node or an agent, you can run this with sudo on its machine, or in its \
         container, with --admin unless its ports are the defaults"
            .to_owned()
    }
}

/// The reply of `/v1/operator-socket`.
#[derive(serde::Deserialize)]
struct OperatorSocket {
    name: String,
    clients: Vec<SocketAddr>,
}

impl OperatorSocket {
    fn ask(admin: &HostPort) -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let reply = runtime.block_on(http::post(admin, "/v1/operator-socket", "", ASK_WITHIN))?;
        match reply.status {
            200 => serde_json::from_slice(&reply.body).context("the reply names no socket"),
            404 => bail!("this version has no operator socket: upgrade it, or use its client port"),
            status => bail!("{}", reply.error().unwrap_or_else(|| format!("status {status}"))),
        }
    }

    /// Whether the endpoint has the default client address, or only lacks it because of `-l` or
    /// `-s`. Another server at that address, such as a memcached, takes precedence.
    fn is_default(&self) -> bool {
        let default = SocketAddr::from(([127, 0, 0, 1], CLIENT_PORT));
        let mut on_port = self.clients.iter().filter(|address| address.port() == CLIENT_PORT);
        let could_be = self.clients.is_empty() || on_port.clone().next().is_some();
        on_port.any(|address| *address == default || address.ip().is_unspecified())
            || could_be && TcpStream::connect_timeout(&default, ASK_WITHIN).is_err()
    }

    /// Whether this node leaves the default client address to its agent, as after `setup`.
    fn is_behind_default_agent(&self) -> bool {
        let agent = HostPort::new(LOOPBACK, CLIENT_PORT + ADMIN_PORT_OFFSET - 1);
        self.clients.is_empty() && Self::ask(&agent).is_ok_and(|agent| agent.is_default())
    }
}

const ASK_WITHIN: Duration = Duration::from_secs(5);

/// TLS that trusts the CAs in the file that `option` names.
pub(crate) fn tls(option: &str, ca: &Path) -> anyhow::Result<Arc<ClientConfig>> {
    let roots = roots(ca).with_context(|| format!("{option} {}", ca.display()))?;
    let provider = Arc::new(frontend::crypto_provider());
    let config =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(Arc::new(config.with_root_certificates(roots).with_no_client_auth()))
}

/// The first line `user:password` of the file that `option` names.
pub(crate) fn login(option: &str, path: &Path) -> anyhow::Result<Login> {
    let what = || format!("{option} {}", path.display());
    // The value may be the password itself, unless a file has that name.
    let unread = || match path.exists() {
        true => what(),
        false => format!("{option} needs the path of a file with the line user:password"),
    };
    let bytes = std::fs::read(path).with_context(unread)?;
    let (text, _, is_altered) = encoding_rs::UTF_8.decode(&bytes);
    ensure!(!is_altered, "{}: the file is not UTF-8 text", what());
    let mut lines = text.split(['\r', '\n']);
    let line = lines
        .find(|line| !line.trim().is_empty() && !line.trim().starts_with('#'))
        .unwrap_or_default();
    if line.trim() != line {
        print_error(format_args!("warning: {}: spaces around the line are ignored", what()));
    }
    let (user, password) = line.trim().split_once(':').unwrap_or_default();
    ensure!(
        !user.is_empty() && !password.is_empty(),
        "{}: expected user:password, or default:password for a Redis without users",
        what()
    );
    Ok(Login { user: user.to_owned(), password: password.to_owned() })
}

fn roots(path: &Path) -> anyhow::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    let pem = pem_text::restore(&std::fs::read(path)?)?;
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
        for text in ["\u{feff}ann:a\r\n", "ann:a\rbob:b\r", "\nann:a \n", "#bob:b\nann:a"] {
            std::fs::write(&file, text).unwrap();
            let Login { user, password } = login("-", file.path()).unwrap();
            assert_eq!([user, password], ["ann", "a"], "{text:?}");
        }
        std::fs::write(&file, b"ann:\xe9").unwrap();
        assert!(login("-", file.path()).is_err(), "a password in Latin-1 is altered");
    }
}
