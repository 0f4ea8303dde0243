//! The TLS handshake with a client.
//!
//! The reply to a client's hello costs a signature, which takes as long as hundreds of requests. If
//! more clients connect than a thread can sign for before they give up, signing in order of arrival
//! serves none of them, and their retries keep it so. A thread therefore skips clients that have
//! left, begins with the newest hello, and serves its open connections between signatures.

use std::fmt::Display;
use std::io;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustls::server::Acceptor;
use rustls::{CertificateError, HandshakeKind};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use crate::connection::linger;
use crate::state::IoThreadState;
use crate::tls::ClientTls;

/// Performs the handshake on `stream`. A failure is counted, and returns `None`. A refusal is
/// logged with the address `client`.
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
                let other = "it does not use TLS, or its TLS handshake has failed";
                if let Some(why) = certificate_refusal(&error).or(is_refusal.then_some(other)) {
                    context.shared.audit.refused(client, why);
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
    tokio::select! {
        biased;
        // Only the end of the input meets this interest, even behind an unread alert.
        _ = hello.io.ready(Interest::PRIORITY) => return Err(None),
        () = turns.wait() => {}
    }
    let began = Instant::now();
    let config = tls.config(hello.client_hello().named_groups().unwrap_or_default());
    let signed = hello.into_stream(config);
    *turns.spent.lock() += began.elapsed();
    signed.into_fallible().await.map_err(Some)
}

/// Limits the signatures that one I/O thread makes between two polls of its sockets.
///
/// Turns are given out in rows. A row ends before the next begins, because the runtime resumes tasks
/// in an order of its own, in which later turns could overtake an earlier one again and again.
#[derive(Debug, Default)]
pub(crate) struct SigningTurns {
    row: Mutex<Row>,
    /// Holds the waiting handshakes, because a semaphore would wake the oldest first.
    row_ended: Notify,
    /// The time that all signatures so far have taken.
    spent: Mutex<Duration>,
}

/// The number of turns in the current row.
#[derive(Debug, Default)]
struct Row {
    taken: usize,
    ended: usize,
}

impl SigningTurns {
    /// Returns when the caller may sign, which it must do before it awaits anything else.
    async fn wait(&self) {
        let _turn = loop {
            match self.take() {
                Some(turn) => break turn,
                None => self.row_ended.notified().await,
            }
        };
        loop {
            let before = *self.spent.lock();
            // The runtime polls the sockets before it resumes a task that has yielded.
            tokio::task::yield_now().await;
            if *self.spent.lock() < before + SIGNING_SLICE {
                return;
            }
        }
    }

    fn take(&self) -> Option<Turn<'_>> {
        let mut row = self.row.lock();
        (row.taken < SIGNATURES_IN_A_ROW_MAX).then(|| {
            row.taken += 1;
            Turn(self)
        })
    }
}

/// Ends when dropped, so that a cancelled handshake does not hold up the next row.
struct Turn<'a>(&'a SigningTurns);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut row = self.0.row.lock();
        row.ended += 1;
        if row.ended == row.taken {
            *row = Row::default();
            (0..SIGNATURES_IN_A_ROW_MAX).for_each(|_| self.0.row_ended.notify_last());
        }
    }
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
/// More than one, so that a thread that is busy with requests still admits clients quickly.
const SIGNATURES_IN_A_ROW_MAX: usize = 8;
/// No further signature begins after this time, because each step of a request waits for the row. A
/// signature takes about 0.1 ms with ECDSA, and 1 to 10 ms with RSA.
const SIGNING_SLICE: Duration = Duration::from_millis(2);

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::task::JoinSet;

    use super::*;

    /// Method: all clients arrive at once, and a signature only adds its cost to the time spent.
    #[tokio::test]
    async fn after_the_first_row_the_newest_go_first_however_long_a_signature_takes() {
        const ROW: usize = SIGNATURES_IN_A_ROW_MAX;
        for cost in [100, 300, 700, 10_000].map(Duration::from_micros) {
            let turns = Arc::new(SigningTurns::default());
            let order = Arc::new(Mutex::new(Vec::new()));
            let client = |number: usize| {
                let (turns, order) = (Arc::clone(&turns), Arc::clone(&order));
                async move {
                    turns.wait().await;
                    *turns.spent.lock() += cost;
                    order.lock().push(number / ROW);
                }
            };
            (0..4 * ROW).map(client).collect::<JoinSet<_>>().join_all().await;
            assert_eq!(*order.lock(), [0, 3, 2, 1].map(|row| [row; ROW]).concat(), "{cost:?}");
        }
    }
}
