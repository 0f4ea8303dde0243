//! Changes are accepted from root and the node's own user, on the node's own machine.
//!
//! Other users may only read. So may other containers, if the node restricts its clients.

use std::net::SocketAddr;

use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use axum::serve::IncomingStream;
use replication::LocalUser;

use super::{BoundedListener, failed, members};
use crate::run::certificates::Certificates;

/// Both ends of a connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct SocketAddresses {
    caller: SocketAddr,
    node: Option<SocketAddr>,
}

impl Connected<IncomingStream<'_, BoundedListener>> for SocketAddresses {
    fn connect_info(stream: IncomingStream<'_, BoundedListener>) -> Self {
        Self { caller: *stream.remote_addr(), node: stream.io().local_addr() }
    }
}

/// Refuses changes that do not come from an operator.
pub(super) async fn check(
    ConnectInfo(ends): ConnectInfo<SocketAddresses>,
    mut request: Request,
    next: Next,
) -> Response {
    if request.method().is_safe() {
        return next.run(request).await;
    }
    let user = match ends.node {
        Some(node) => LocalUser::with_container_at(ends.caller, node).await,
        None => LocalUser::Gone,
    };
    let place = match user {
        LocalUser::Own | LocalUser::Unknown | LocalUser::Ambiguous => {
            request.extensions_mut().insert(user);
            return next.run(request).await;
        }
        LocalUser::OtherContainer => "in the node's own container (PID namespace)",
        LocalUser::OtherUser => "on the node's own machine: use sudo",
        LocalUser::Gone | LocalUser::Elsewhere => "on the node's own machine",
    };
    let why = format!("only root and the user that runs this node may do this, and only {place}");
    failed(StatusCode::FORBIDDEN, &why)
}

/// Keeps a caller that may be in another container from naming a peer without TLS, which would get
/// the items. [`check`] admits such a caller, so that no container can lock out `sudo`.
pub(super) async fn check_new_peers(
    State(certificates): State<Certificates>,
    request: Request,
    next: Next,
) -> Response {
    let is_ambiguous = request.extensions().get() == Some(&LocalUser::Ambiguous);
    if is_ambiguous && certificates.peers().is_none() && members::names_peers(request.uri().path())
    {
        let why = "the caller may be in another container: run this as the user of this node, or \
                   give the nodes --secret-file";
        return failed(StatusCode::FORBIDDEN, why);
    }
    next.run(request).await
}
