//! The TLS handshake with a client.

use std::time::Duration;

use rustls::HandshakeKind;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::ClientTls;
use crate::connection::{ClientStream, linger};
use crate::state::IoThreadState;

/// Performs the handshake on `stream`. A failure is counted, and returns `None`.
///
/// The client has [`HANDSHAKE_TIMEOUT`], and rustls buffers at most 64 KiB of its input. A drain
/// cancels the handshake.
pub(crate) async fn handshake<S: ClientStream>(
    tls: &ClientTls,
    stream: S,
    context: &IoThreadState,
) -> Option<TlsStream<S>> {
    let accept = TlsAcceptor::from(tls.config()).accept(stream).into_fallible();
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
            if let Ok(Err((_, mut stream))) = failed {
                // A client without TLS sees the end of the connection, not a reset.
                let _ = linger(&mut stream).await;
            }
            None
        }
    }
}

/// The timeout of a whole handshake, which may take two round trips to a distant client.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
