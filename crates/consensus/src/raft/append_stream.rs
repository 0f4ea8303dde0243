//! The stream on which a leader replicates its log to one follower: one loop for both directions.
//!
//! ```text
//!   openraft ──request──▶ window ──▶ gRPC ──▶ follower
//!       ▲                   │ what has no answer yet
//!       └──────result───────┴◀─────reply──────┘
//! ```
//!
//! openraft's requests hold a lock of openraft's while one waits for the next, and openraft asks
//! for the same lock before it begins another stream. So the requests must end together with the
//! stream of results, even if the peer takes nothing any more. Here both are one value:
//! `crates/sim/regressions/175-stream-not-returned.toml`.

#![expect(clippy::result_large_err, reason = "openraft defines the error type")]

use futures_util::{Stream, StreamExt};
use tokio::sync::mpsc;
use tokio::time::Instant;
use transport::env::alarm::{Alarm, ring};
use transport::pb;
use transport::peer::call::Messages;
use transport::peer::member::ReplicaId;

use crate::raft::network::{AppendResult, Closed, Network, Outrun, RpcError, refused, unreachable};
use crate::raft::types::AppendRequest;

mod lag;
pub mod registry;
mod window;

use lag::Lag;
use registry::Registration;
use window::Window;

/// A stream to a follower that answers.
pub(super) struct AppendStream<S> {
    network: Network,
    target: ReplicaId,
    registration: Registration,
    window: Window,
    lag: Lag,
    alarm: Alarm,
    /// openraft's requests; `None` after the last one.
    input: Option<S>,
    /// The sender of messages; `None` once all requests have been sent.
    requests: Option<mpsc::Sender<pb::AppendRequest>>,
    replies: Messages<pb::AppendReply>,
}

/// The event that woke the loop.
enum Event {
    Reply(Option<Result<pb::AppendReply, tonic::Status>>),
    Request(Option<AppendRequest>),
    Outrun,
    /// A pause is over: a held message may leave, or raft may be asked again.
    Released,
}

impl<S: Stream<Item = AppendRequest> + Unpin> AppendStream<S> {
    /// Opens a stream that begins with the request `first`. `call` is the gRPC call; it gets the
    /// messages and returns the follower's replies.
    pub(super) async fn open<C>(
        network: Network,
        target: ReplicaId,
        first: AppendRequest,
        input: S,
        call: impl FnOnce(mpsc::Receiver<pb::AppendRequest>) -> C,
    ) -> Result<Self, RpcError>
    where
        C: Future<Output = Result<Messages<pb::AppendReply>, RpcError>>,
    {
        let (requests, outbound) = mpsc::channel(REQUESTS_MAX);
        let streams = &network.leading.streams;
        let mut registration = Registration::new(streams, target, first.vote.leader_id);
        // A log in memory is only long behind a snapshot; a throttle would make it grow.
        let may_be_long =
            network.channels.identity.on_disk || network.peers.get(target).is_catching_up();
        let (mut window, lag) = (Window::default(), Lag::new(&first, may_be_long));
        window.offer(first);
        // Whether more entries follow is not known yet, so the first append leaves at once.
        window.release();
        send(&mut window, &registration, &network, &requests)?;
        // A probe has no second request, and raft sends the next probe only when its stream ends.
        window.end_rest();
        let replies = tokio::select! {
            replies = call(outbound) => replies?,
            () = registration.outrun() => return Err(unreachable(Outrun).into()),
        };
        let (input, requests) = (Some(input), Some(requests));
        let alarm = Alarm::coarse();
        Ok(Self { network, target, registration, window, lag, alarm, input, requests, replies })
    }

    /// The next result, and the stream unless it is given up.
    pub(super) async fn next(stream: Option<Self>) -> Option<(AppendResult, Option<Self>)> {
        let mut stream = stream?;
        loop {
            if let Some(requests) = &stream.requests
                && let Err(error) =
                    send(&mut stream.window, &stream.registration, &stream.network, requests)
            {
                return Some((Err(error), None));
            }
            if stream.input.is_none() && stream.window.is_drained() {
                stream.requests = None;
            }
            let reply = match stream.event().await {
                Event::Reply(reply) => reply?,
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
                Event::Outrun => return Some((Err(unreachable(Outrun).into()), None)),
            };
            let answered = stream.window.answered();
            answered.into_iter().for_each(|it| stream.network.vitals.note(it.sent_at.elapsed()));
            let result = reply
                .map_err(refused)
                .and_then(|reply| stream.network.hear(reply, answered, stream.target));
            if let Ok(Ok(matched)) = &result {
                stream.lag.answered(*matched);
                let oldest = stream.window.oldest();
                stream.registration.answered(matched.map(|log_id| log_id.index), oldest);
            }
            return Some((result, Some(stream)));
        }
    }

    async fn event(&mut self) -> Event {
        let Self { window, alarm, input, replies, registration, .. } = self;
        let (now, urgent) = (Instant::now(), registration.streams.urgent());
        let (waits, rests_until) = (window.waits(now, urgent), window.rests_until(now, urgent));
        let streams = std::sync::Arc::clone(&registration.streams);
        let request = async {
            match input {
                Some(input) if window.wants_more(now, urgent) => input.next().await,
                Some(_) | None => std::future::pending().await,
            }
        };
        let released = async {
            if !waits {
                return std::future::pending().await;
            }
            let mut hurried = std::pin::pin!(streams.hurried());
            hurried.as_mut().enable();
            if window.is_urgent(streams.urgent()) {
                return;
            }
            tokio::select! {
                () = hurried => {}
                () = ring(alarm, rests_until) => {}
            }
        };
        tokio::select! {
            biased;
            reply = replies.next() => Event::Reply(reply),
            () = registration.outrun() => Event::Outrun,
            request = request => Event::Request(request),
            () = released => Event::Released,
        }
    }
}

/// Sends the messages that may leave now. Ends the stream if the follower needs purged entries,
/// because openraft would ask for them again and again.
fn send(
    window: &mut Window,
    registration: &Registration,
    network: &Network,
    requests: &mpsc::Sender<pb::AppendRequest>,
) -> Result<(), RpcError> {
    let now = Instant::now();
    while let Some(request) = window.take(network.leading.streams.urgent()) {
        let prev = request.prev_log_id.map(|prev| prev.index);
        if prev < network.log.purged().map(|purged| purged.index) {
            return Err(unreachable(Outrun).into());
        }
        let sent = requests.try_send(network.message(request));
        sent.map_err(|_| unreachable(Closed))?;
        if registration.is_spare(window.oldest()) {
            window.rest(now);
        }
    }
    Ok(())
}

/// More messages than the window ever has in flight.
const REQUESTS_MAX: usize = 64;
