//! Threads that serve connections, and nothing else.

use std::io;
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use engine::Backend;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpStream, UdpSocket, UnixStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::client_state::OpenConnection;
use crate::connection::{self, ClientStream, End};
use crate::handshake::{SigningTurns, handshake};
use crate::listener::Accepted;
use crate::registry::Registered;
use crate::slot::ConnectionPermit;
use crate::state::IoThreadState;
use crate::tls::ClientTls;
use crate::udp;

/// A socket for an I/O thread to serve.
#[derive(Debug)]
pub(crate) enum Job {
    Connection(Accepted, ConnectionPermit),
    Datagrams(std::net::UdpSocket, Registered),
}

/// Serves the connections given to it, on a runtime and thread of its own.
pub(crate) struct IoThread<B> {
    pub(crate) jobs: mpsc::UnboundedReceiver<Job>,
    pub(crate) backend: B,
    pub(crate) context: IoThreadState,
    pub(crate) turns: Arc<SigningTurns>,
    /// Dropped when the thread ends; [`crate::Serving::end_after`] waits for the drop.
    pub(crate) _done: mpsc::Sender<()>,
}

impl<B: Backend> IoThread<B> {
    /// Starts the thread, unless the clients are served on an existing runtime.
    ///
    /// # Errors
    ///
    /// If the runtime or the thread cannot be created.
    pub(crate) fn start(self) -> io::Result<()> {
        if let Some(runtime) = self.context.shared.options.runtime.clone() {
            runtime.spawn(self.run());
            return Ok(());
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::Builder::new()
            .name(format!("io-{}", self.context.thread))
            .spawn(move || runtime.block_on(self.run()))?;
        Ok(())
    }

    async fn run(mut self) {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                job = self.jobs.recv() => match job {
                    Some(Job::Connection(stream, slot)) => {
                        self.spawn(&mut connections, stream, slot);
                    }
                    Some(Job::Datagrams(socket, registered)) => {
                        if let Ok(socket) = UdpSocket::from_std(socket) {
                            let (backend, context) = (self.backend.clone(), self.context.clone());
                            let serving: ConnectionTask =
                                Box::pin(udp::serve(socket, backend, context, registered));
                            connections.spawn(serving);
                        }
                    }
                    None => break,
                },
                Some(_) = connections.join_next(), if !connections.is_empty() => {}
            }
        }
        // No acceptor is left, so the node is shutting down: wait for the connections to drain.
        let drained = async { while connections.join_next().await.is_some() {} };
        let options = &self.context.shared.options;
        let limit = options.drain_time + options.drain_timeout;
        if timeout(limit, drained).await.is_err() {
            tracing::warn!(
                thread = self.context.thread,
                ?limit,
                "closing connections that did not finish in time"
            );
        }
    }

    fn spawn(&self, connections: &mut JoinSet<()>, stream: Accepted, slot: ConnectionPermit) {
        let (entry, login) = (slot.entry(), slot.context().client.login);
        let task = match stream {
            Accepted::Tcp(stream, _) => {
                TcpStream::from_std(stream).map(|stream| match slot.tls() {
                    Some(tls) => self.serve_tls(stream, slot, tls),
                    None => self.serve(stream, slot, |it| Ok(it.into_std()?.into())),
                })
            }
            Accepted::Unix(stream) => UnixStream::from_std(stream)
                .map(|stream| self.serve(stream, slot, |it| Ok(it.into_std()?.into()))),
        };
        // An error here means that the client has gone away, so it is not reported.
        let Ok(task) = task else { return };
        entry.set_task(connections.spawn(task));
        if let Some((login, users)) = login.zip(self.context.shared.options.auth.credentials()) {
            users.resume(login, &entry);
        }
    }

    /// `detach` takes the socket out of this thread's runtime.
    fn serve<S: ClientStream + 'static>(
        &self,
        mut stream: S,
        slot: ConnectionPermit,
        detach: fn(S) -> io::Result<OwnedFd>,
    ) -> ConnectionTask {
        let (backend, context, entry) = (self.backend.clone(), slot.context(), slot.entry());
        Box::pin(async move {
            // An error, such as a reset, concerns only this connection.
            if let Ok(End::HandedOver(client)) =
                connection::serve(&mut stream, backend, context, entry).await
                && let Some(successor) = slot.context().shared.successor.get()
                && let Ok(socket) = detach(stream)
            {
                let _ = successor.send(OpenConnection { socket, client });
            }
            drop(slot);
        })
    }

    fn serve_tls(
        &self,
        stream: TcpStream,
        slot: ConnectionPermit,
        tls: Arc<ClientTls>,
    ) -> ConnectionTask {
        let (backend, context, entry) = (self.backend.clone(), slot.context(), slot.entry());
        let turns = Arc::clone(&self.turns);
        Box::pin(async move {
            // Boxed, so that the memory of the handshake is freed when the handshake ends.
            let stream =
                Box::pin(handshake((&tls, &turns), stream, entry.address(), &context)).await;
            if let Some(mut stream) = stream {
                if let Some(chain) = stream.get_ref().1.peer_certificates() {
                    tls.clients.add(chain, &entry);
                }
                let served = connection::serve(&mut stream, backend, context.clone(), entry).await;
                match served {
                    // Send `close_notify`, so that the client can tell the end from a truncation.
                    Ok(_) => drop(timeout(GOODBYE, stream.shutdown()).await),
                    Err(error) if is_tls(&error) => context.counters.ssl_proto_errors.add(1),
                    // A connection reset.
                    Err(_) => {}
                }
            }
            drop(slot);
        })
    }
}

/// The task of one connection. The future is boxed, so that tokio's task code is compiled once, and
/// not for each kind of connection.
type ConnectionTask = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Whether the error was caused by bytes that are not TLS.
fn is_tls(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<rustls::Error>())
}

/// The time that a client has to read the last record.
const GOODBYE: Duration = Duration::from_millis(100);
