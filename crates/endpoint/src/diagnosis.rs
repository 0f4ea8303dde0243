//! The reason why a server does not let a client in, which the server itself rarely gives.

use std::io;
use std::io::ErrorKind::{ConnectionRefused, ResourceBusy, Unsupported};
use std::sync::Arc;
use std::time::Duration;

use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};

use crate::connection::{Route, connect, wrong_kind};

/// Replaces `error` with its cause and the remedy, if those can be found. The options of the server
/// begin with `option`. Only with `may_probe` are other protocols tried, which a server may log as
/// bad requests.
pub(crate) async fn explain(
    error: io::Error,
    route: &Route,
    option: &str,
    may_probe: bool,
) -> io::Error {
    let Route::Client { address, tls, .. } = route else { return error };
    let is_known = matches!(error.kind(), Unsupported | ResourceBusy | ConnectionRefused);
    let may_probe = may_probe && !is_known;
    match tls_error(&error) {
        Some(why @ rustls::Error::AlertReceived(_)) => {
            wrong_kind(format!("TLS fails ({why}): check {option}-cert and {option}-key"))
        }
        Some(why) => wrong_kind(format!("TLS fails ({why}): check {option}-ca")),
        None if error.to_string().starts_with(NEEDS_PASSWORD) => {
            wrong_kind(format!("{error}: add {option}-password"))
        }
        None if may_probe && tls.is_none() && holds(speaks_tls(address)).await => {
            wrong_kind(format!("the server needs TLS: add {option}-ca"))
        }
        None if may_probe && holds(speaks_only_binary(route)).await => wrong_kind(BINARY_ONLY),
        None => error,
    }
}

/// Returns only for a server without the text protocol, which leaves a short request unanswered.
pub(crate) async fn refuse_binary_only(route: &Route) -> io::Error {
    sleep(2 * PROBE_WITHIN).await;
    if !holds(speaks_only_binary(route)).await {
        std::future::pending::<()>().await;
    }
    wrong_kind(BINARY_ONLY)
}

async fn holds(probe: impl Future<Output = bool>) -> bool {
    timeout(PROBE_WITHIN, probe).await == Ok(true)
}

fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// Whether the server shows a certificate. To a plaintext request, such a server gives no reason.
async fn speaks_tls(address: &str) -> bool {
    let provider = Arc::new(frontend::crypto_provider());
    let config =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let Ok(config) = config else { return false };
    let tls = config.with_root_certificates(RootCertStore::empty()).with_no_client_auth();
    let route = Route::Client { address: address.to_owned(), login: None, tls: Some(tls.into()) };
    let error = connect(&route).await.err();
    matches!(error.as_ref().and_then(tls_error), Some(rustls::Error::InvalidCertificate(_)))
}

/// Whether the server closes the connection after text that fills a binary header, and answers the
/// binary `VERSION`. Silence would prove nothing, because the server may only be slow.
async fn speaks_only_binary(route: &Route) -> bool {
    let first_byte = async |request: &[u8]| {
        let mut stream = connect(route).await.ok()?;
        stream.write_all(request).await.and(stream.flush().await).ok()?;
        Some(stream.read_u8().await.ok())
    };
    let mut version = [0; 24];
    version[..2].copy_from_slice(&[0x80, 0x0b]);
    first_byte(&b"version\r\n".repeat(3)).await == Some(None)
        && first_byte(&version).await == Some(Some(0x81))
}

/// The beginning of the error for a missing login.
pub(crate) const NEEDS_PASSWORD: &str = "the server needs a password";
const BINARY_ONLY: &str = "the server speaks only the binary protocol, as with SASL (-S), and \
    items can be copied only with the text protocol";
const PROBE_WITHIN: Duration = Duration::from_millis(500);
