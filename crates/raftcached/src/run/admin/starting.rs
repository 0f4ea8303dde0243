//! The admin port of a node that loads its data directory: it is live, and says how far it has come.

use std::net::TcpListener;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use axum::Router;
use axum::http::{StatusCode, Uri, header};
use axum::response::IntoResponse;
use axum::routing::get;
use replication::Loading;

use super::{failed, serve_one};
use crate::run::service;

/// Runs `start`. If that reports progress, another thread serves `listeners` until it returns.
/// Requests during a short start wait for the real admin port instead.
pub(crate) fn while_loading<T>(
    name: &str,
    listeners: Vec<&TcpListener>,
    start: impl FnOnce(Loading) -> T,
) -> T {
    let (loading, (started, has_started)) = (Loading::default(), mpsc::channel::<()>());
    thread::scope(|scope| {
        let shown = loading.clone();
        scope.spawn(move || {
            let goes_on = || has_started.recv_timeout(LOOK_EVERY) == Err(RecvTimeoutError::Timeout);
            while shown.report().is_none() {
                if !goes_on() {
                    return;
                }
            }
            if let Err(error) = serve(name, &listeners, &shown, &has_started) {
                tracing::warn!(%error, "cannot show the progress of the start");
            }
        });
        let result = start(loading);
        drop(started);
        result
    })
}

fn serve(
    name: &str,
    listeners: &[&TcpListener],
    loading: &Loading,
    has_started: &mpsc::Receiver<()>,
) -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (name, shown) = (name.to_owned(), loading.clone());
    let answer = async move |uri: Uri| {
        let why = format!("{name} is {}", shown.report().unwrap_or_else(|| "starting".to_owned()));
        let reply = match uri.path() {
            "/readyz" => (StatusCode::SERVICE_UNAVAILABLE, why + "\n").into_response(),
            _ => failed(StatusCode::SERVICE_UNAVAILABLE, &why),
        };
        ([(header::CONNECTION, "close"), (header::REFRESH, "1")], reply)
    };
    let router = Router::new().route("/livez", get(async || "ok\n")).fallback(answer);
    for listener in listeners {
        runtime.spawn(serve_one(listener.try_clone()?, router.clone(), std::future::pending()));
    }
    runtime.block_on(async {
        while has_started.try_recv() == Err(mpsc::TryRecvError::Empty) {
            loading.report().into_iter().for_each(|progress| service::status(&progress));
            tokio::time::sleep(LOOK_EVERY).await;
        }
    });
    Ok(())
}

const LOOK_EVERY: Duration = Duration::from_millis(100);
