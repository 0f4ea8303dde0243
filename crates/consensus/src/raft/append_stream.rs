//! The stream on which a leader replicates its log to one follower: one loop for both directions.
//!
//! ```text
//!   openraft ──request──▶ window ──▶ wire ──▶ follower
//!       ▲                   │ what has no answer yet
//!       └──────result───────┴◀─────reply──────┘
//! ```
//!
//! openraft polls a stream that it has closed to its end, and ignores errors meanwhile. So a stream
//! ends with its first error, and keep-alives and `stall` raise one if the follower takes nothing.

use std::future::poll_fn;

use futures_util::{Stream, StreamExt};
use tokio::time::Instant;
use transport::pb;
use transport::peer::exchange::{Exchange, Heard};
use transport::peer::member::ReplicaId;

use crate::raft::network::{AppendResult, Network, Outrun, RpcError, refused, unreachable};
use crate::raft::types::AppendRequest;

mod lag;
mod race;
pub mod registry;
mod stall;
mod window;

use lag::Lag;
use registry::Registration;
use stall::{Stall, Stalled};
use window::Window;

/// A stream to a follower that answers.
pub(super) struct AppendStream<S> {
    network: Network,
    target: ReplicaId,
    registration: Registration,
    window: Window,
    lag: Lag,
    stall: Stall,
    /// openraft's requests; `None` after the last one.
    input: Option<S>,
    exchange: Appends,
}

type Appends = Exchange<pb::AppendRequest, pb::AppendReply>;

/// The event that woke the loop.
enum Event {
    Heard(Result<Option<Heard<pb::AppendReply>>, tonic::Status>),
    Request(Option<AppendRequest>),
    Outrun,
    Stalled,
    /// A reader waits for what the window holds back.
    Released,
}

impl<S: Stream<Item = AppendRequest> + Unpin> AppendStream<S> {
    /// Opens a stream that begins with the request `first`. `connect` makes its connection.
    pub(super) async fn open(
        network: Network,
        target: ReplicaId,
        first: AppendRequest,
        input: S,
        connect: impl Future<Output = Result<Appends, tonic::Status>>,
    ) -> Result<Box<Self>, RpcError> {
        let streams = &network.leading.streams;
        let mut registration = Registration::new(streams, target, first.vote.leader_id);
        // A log in memory is only long behind a snapshot; a throttle would make it grow.
        let may_be_long =
            network.channels.identity.on_disk || network.peers.get(target).is_catching_up();
        let (mut window, lag) = (Window::default(), Lag::new(&first, may_be_long));
        window.offer(first);
        // Whether more entries follow is not known yet, so the first append leaves at once.
        window.release();
        let mut messages = Vec::new();
        send(&mut window, &network, |message| messages.push(message))?;
        let mut exchange = tokio::select! {
            exchange = connect => exchange.map_err(refused)?,
            () = registration.outrun() => return Err(unreachable(Outrun).into()),
        };
        messages.into_iter().for_each(|message| exchange.send(message));
        let input = Some(input);
        let stall = Stall::new(network.channels.timing.stalled());
        let stream = Self { network, target, registration, window, lag, stall, input, exchange };
        Ok(Box::new(stream))
    }

    /// The next result, and the stream unless it is given up. The box spares each reply several
    /// copies of the stream.
    pub(super) async fn next(
        stream: Option<Box<Self>>,
    ) -> Option<(AppendResult, Option<Box<Self>>)> {
        let mut stream = stream?;
        loop {
            let Self { window, network, exchange, .. } = &mut *stream;
            if let Err(error) = send(window, network, |it| exchange.send(it)) {
                return Some((stream.fail(error), None));
            }
            if stream.input.is_none() && stream.window.is_drained() {
                stream.exchange.finish();
            }
            let reply = match stream.event().await {
                Event::Heard(heard) => match heard.transpose()? {
                    Ok(Heard::Reply(reply)) => Ok(reply),
                    Ok(Heard::Progress) => {
                        stream.stall.note_progress();
                        stream.registration.streams.progress.note(Instant::now());
                        continue;
                    }
                    Err(status) => Err(status),
                },
                Event::Request(Some(request)) => {
                    stream.lag.send(&request, &stream.network.leading.catch_ups, stream.target);
                    stream.window.offer(request);
                    continue;
                }
                Event::Request(None) => {
                    stream.input = None;
                    stream.window.release();
                    continue;
                }
                Event::Released => continue,
                Event::Outrun => return Some((stream.fail(unreachable(Outrun).into()), None)),
                Event::Stalled => return Some((stream.fail(unreachable(Stalled).into()), None)),
            };
            stream.stall.note_progress();
            let answered = stream.window.answered();
            answered.into_iter().for_each(|it| stream.network.vitals.note(it.sent_at.elapsed()));
            let heard = reply
                .map_err(refused)
                .and_then(|reply| stream.network.hear(reply, answered, stream.target));
            let answer = match heard {
                Ok(answer) => answer,
                Err(error) => return Some((stream.fail(error), None)),
            };
            if let Ok(matched) = &answer {
                stream.lag.answered(*matched);
                let index = matched.map(|log_id| log_id.index);
                if let Some(trails) = stream.registration.trails(index, &stream.network.log) {
                    stream.window.trails = trails;
                }
                stream.registration.answered(index);
            }
            return Some((Ok(answer), Some(stream)));
        }
    }

    /// Logs the error with which the stream ends.
    fn fail(&self, error: RpcError) -> AppendResult {
        let follower = self.network.peers.find(self.target).map(|member| member.name);
        tracing::info!(target: "details", follower, "stream of entries closed: {error}");
        Err(error)
    }

    async fn event(&mut self) -> Event {
        let Self { window, stall, input, exchange, registration, .. } = self;
        let waits = window.waits();
        let streams = std::sync::Arc::clone(&registration.streams);
        let request = async {
            match input {
                Some(input) if window.wants_more() => input.next().await,
                Some(_) | None => std::future::pending().await,
            }
        };
        let released = async {
            if !waits {
                return std::future::pending().await;
            }
            let mut hurried = std::pin::pin!(streams.hurried());
            hurried.as_mut().enable();
            if !window.is_urgent(streams.urgent()) {
                hurried.await;
            }
        };
        tokio::select! {
            biased;
            heard = poll_fn(|context| exchange.poll_next(context)) => Event::Heard(heard),
            () = registration.outrun() => Event::Outrun,
            request = request => Event::Request(request),
            () = released => Event::Released,
            () = poll_fn(|context| stall.poll(window.oldest_len(), context)) => Event::Stalled,
        }
    }
}

/// Sends the messages that may leave now. Ends the stream if the follower needs purged entries,
/// because openraft would ask for them again and again.
fn send(
    window: &mut Window,
    network: &Network,
    mut send: impl FnMut(pb::AppendRequest),
) -> Result<(), RpcError> {
    while let Some(request) = window.take(network.leading.streams.urgent()) {
        let prev = request.prev_log_id.map(|prev| prev.index);
        if prev < network.log.purged().map(|purged| purged.index) {
            return Err(unreachable(Outrun).into());
        }
        let message = network.message(request);
        network.announce(&message);
        send(message);
    }
    Ok(())
}
