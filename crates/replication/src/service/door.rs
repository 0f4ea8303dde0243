//! Holds the calls of peers until the node has loaded its data directory, and tells other nodes
//! meanwhile how far it has come.

use std::convert::Infallible;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;
use tower_service::Service;
use transport::env::loading::Loading;
use transport::pb;
use transport::peer::own_call::OwnCall;
use transport::peer::stream::{Caller, PeerStream};

use crate::service::gate::{Gate, undated};

/// The [`Gate`], as soon as there is one; cheap to clone.
#[derive(Clone)]
pub(crate) struct Door {
    pub(crate) gate: watch::Receiver<Option<Gate>>,
    pub(crate) loading: Loading,
    /// A call is held for this long, after which its caller has given it up.
    pub(crate) patience: Duration,
}

impl Door {
    async fn hold(mut self, request: Request<Body>) -> Result<Response<Body>, Infallible> {
        let is_of_node = request.extensions().get::<Caller>().is_some_and(|it| !it.is_agent());
        if is_of_node
            && request.uri().path() == pb::STATUS.path
            && let Some(progress) = self.loading.report()
        {
            return Ok(undated(Status::aborted(progress).into_http()));
        }
        match self.opened().await {
            Ok(mut gate) => gate.call(request).await,
            Err(status) => Ok(undated(status.into_http())),
        }
    }

    /// Serves the call of a connection that does not speak HTTP/2.
    pub(crate) async fn serve_own(mut self, stream: PeerStream) {
        let Some(call) = OwnCall::accept(stream).await else { return };
        match self.opened().await {
            Ok(gate) => gate.serve_own(call).await,
            Err(status) => call.refuse(status).await,
        }
    }

    async fn opened(&mut self) -> Result<Gate, Status> {
        let opened = async { self.gate.wait_for(Option::is_some).await.ok()?.clone() };
        let gate = timeout(self.patience, opened).await.ok().flatten();
        gate.ok_or_else(|| Status::deadline_exceeded("not started"))
    }
}

impl Service<Request<Body>> for Door {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let gate = self.gate.borrow().clone();
        match gate {
            Some(mut gate) => gate.call(request),
            None => self.clone().hold(request).boxed(),
        }
    }
}
