//! Changes are accepted from root and the node's own user, on the node's own machine.
//!
//! Other users may only read.

use std::net::SocketAddr;

use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Request};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use axum::serve::IncomingStream;
use replication::LocalUser;

use super::{BoundedListener, failed};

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
    request: Request,
    next: Next,
) -> Response {
    if request.method().is_safe() || is_operator(ends) {
        return next.run(request).await;
    }
    failed(
        StatusCode::FORBIDDEN,
        "only root and the user that runs this node may do this, and only on the node's own machine",
    )
}

fn is_operator(ends: SocketAddresses) -> bool {
    let user = ends.node.map(|node| LocalUser::at(ends.caller, node));
    matches!(user, Some(LocalUser::Own | LocalUser::Unknown))
}
