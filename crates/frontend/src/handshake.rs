//! The TLS handshake with a client.

use std::fmt::Display;
use std::io;
use std::time::Duration;

use rustls::server::Acceptor;
use rustls::{CertificateError, HandshakeKind};
use signing_turns::SigningTurns;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use crate::connection::linger;
use crate::state::IoThreadState;
use crate::tls::ClientTls;

/// Performs the handshake on `stream`. A failure is counted, and returns `None`. A refused
/// certificate is logged with the address `client`.
///
/// The client has [`HANDSHAKE_TIMEOUT`], and rustls buffers at most 64 KiB of its input. A drain
/// cancels the handshake.
pub(crate) async fn handshake(
    (tls, turns): (&ClientTls, &SigningTurns),
    stream: TcpStream,
    client: &(dyn Display + Sync),
    context: &IoThreadState,
) -> Option<TlsStream<TcpStream>> {
    let accept = accept(tls, turns, stream);
    let accepted = tokio::select! {
        accepted = timeout(HANDSHAKE_TIMEOUT, accept) => accepted,
        () = context.shared.drain_started() => return None,
    };
    match accepted {
        Ok(Ok(stream)) => {
            let resumed = stream.get_ref().1.handshake_kind() == Some(HandshakeKind::Resumed);
            if tls.options.session_cache && !resumed {
                context.counters.ssl_new_sessions.add(1);
            }
            Some(stream)
        }
        failed => {
            context.counters.ssl_handshake_errors.add(1);
            if let Ok(Err(Some((error, mut stream)))) = failed {
                // A health check only connects, and closes.
                let is_refusal = error.kind() == io::ErrorKind::InvalidData;
                context.counters.refused_logins.add(is_refusal.into());
                if let Some(why) = certificate_refusal(&error) {
                    context.shared.refusals.log(client, why);
                }
                // A client without TLS sees the end of the connection, not a reset.
                let _ = linger(&mut stream).await;
            }
            None
        }
    }
}

/// Reads the hello, waits for a turn, and completes the handshake. The error is `None` if the client
/// has left while it waited.
async fn accept(
    tls: &ClientTls,
    turns: &SigningTurns,
    stream: TcpStream,
) -> Result<TlsStream<TcpStream>, Option<(io::Error, TcpStream)>> {
    let mut reading = LazyConfigAcceptor::new(Acceptor::default(), stream);
    let hello = (&mut reading).await.map_err(|error| Some(error).zip(reading.take_io()))?;
    let signed = turns.sign(hello, |socket| Some(socket), tls.config()).await.ok_or(None)?;
    signed.into_fallible().await.map_err(Some)
}

/// Why the client's certificate was refused, if that has ended the handshake. OpenSSL accepts some
/// certificates that rustls does not, and the client only sees an alert.
pub(crate) fn certificate_refusal(error: &io::Error) -> Option<&'static str> {
    let error = error.get_ref()?.downcast_ref()?;
    if *error == rustls::Error::NoCertificatesPresented {
        // A client sends no certificate if the server supports no signature of its key.
        return Some("it has no certificate, or one with an unsupported key, such as P-521");
    }
    let rustls::Error::InvalidCertificate(error) = error else { return None };
    Some(if error.to_string().contains("UnsupportedCertVersion") {
        "certificates of X.509 version 1 are not supported: issue one with an extension, such as \
         extendedKeyUsage=clientAuth"
    } else if *error == CertificateError::UnknownIssuer {
        "its certificate is not signed by a CA of --ssl-ca-cert"
    } else if matches!(
        error,
        CertificateError::BadSignature
            | CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. }
    ) {
        "its certificate or CA has a bad signature or an unsupported algorithm, such as P-521 or SHA-1"
    } else {
        "its certificate has expired, is not valid yet, or is not a valid client certificate"
    })
}

/// The timeout of a whole handshake, which may take two round trips to a distant client.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
