//! The one task that does the I/O of a [`Dispatcher`].

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::{self, BoxStream, SelectAll};
use futures_util::{FutureExt, StreamExt};
use tokio::time::Instant;
use transport::env::alarm::Alarm;
use transport::forward::message::Reply;
use transport::forward::stream::{Forward, Greeting, Stream};
use transport::pb;
use transport::peer::exchange::{Exchange, Heard};
use transport::peer::leader::LeaderWatch;
use transport::peer::trouble::why;

use super::{Action, Dispatcher, Event, Opening, Role, StreamEvent, StreamId};

/// Owns the connections and timers of one dispatcher.
pub struct Driver {
    dispatcher: Dispatcher,
    forward: Forward,
    streams: Vec<(StreamId, Slot)>,
    /// The sources of rare events, which are polled only when they have woken the task.
    sources: SelectAll<BoxStream<'static, Event>>,
    precise: Alarm,
    coarse: Alarm,
}

enum Slot {
    Opening(BoxFuture<'static, Option<(Self, Greeting)>>),
    Forward(Stream),
    Read(Box<Exchange<pb::ReadRequest, pb::ReadReply>>),
    Broken,
}

impl Driver {
    /// Drives a dispatcher that hears of its leader from `leader`, until the future is dropped.
    pub fn follow(
        dispatcher: Dispatcher,
        forward: Forward,
        leader: LeaderWatch,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let first = stream::iter([leader.current()]);
            let later = stream::unfold(leader, async |mut leader| {
                leader.changed().await;
                Some((leader.current(), leader))
            });
            Self::run(dispatcher, forward, first.chain(later).map(Event::Leader).boxed()).await;
        })
    }

    /// Runs until the future is dropped.
    pub(crate) async fn run(
        dispatcher: Dispatcher,
        forward: Forward,
        events: BoxStream<'static, Event>,
    ) {
        let (precise, coarse) = (forward.channels.alarm(), Alarm::coarse());
        let (streams, sources) = (Vec::new(), stream::select_all([events]));
        let mut driver = Self { dispatcher, forward, streams, sources, precise, coarse };
        poll_fn(|context| driver.turn(context)).await
    }

    fn turn(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Dispatcher { writes, role, .. } = &self.dispatcher;
        writes.batcher.filled.register(context.waker());
        match role {
            Role::Member(barriers) => barriers.barrier.wanted.register(context.waker()),
            Role::Guest(_, reads) => reads.fetcher.wanted.register(context.waker()),
            Role::Once => {}
        }
        let now = Instant::now();
        let mut has_more = self.listen(now, context);
        self.dispatcher.advance(now);
        while let Some(action) = self.dispatcher.outside.actions.pop_front() {
            has_more |= self.act(action);
        }
        for (_, slot) in &mut self.streams {
            has_more |= slot.flush(context);
        }
        let (hold, other) = self.dispatcher.outside.timers.next();
        has_more |= hold.is_some_and(|at| self.precise.poll_wait(at, now, context).is_ready());
        has_more |= other.is_some_and(|at| self.coarse.poll_wait(at, now, context).is_ready());
        if has_more {
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }

    /// Hands the events that have come to the dispatcher. Returns whether more may be waiting.
    fn listen(&mut self, now: Instant, context: &mut Context<'_>) -> bool {
        let mut has_more = false;
        let mut drain = |next: &mut dyn FnMut() -> Poll<Option<Event>>| {
            for _ in 0..EVENTS_MAX {
                let Poll::Ready(Some(event)) = next() else { return };
                self.dispatcher.handle(event, now);
            }
            has_more = true;
        };
        for (id, slot) in &mut self.streams {
            drain(&mut || slot.poll_event(context).map(|it| Some(Event::Stream(*id, it))));
        }
        drain(&mut || self.sources.poll_next_unpin(context));
        has_more
    }

    /// Returns whether something has begun that must be polled.
    fn act(&mut self, action: Action) -> bool {
        let forward = || self.forward.clone();
        match action {
            Action::Forward(id, request) => {
                if let Some(Slot::Forward(stream)) = self.slot(id) {
                    stream.send(request);
                }
                return false;
            }
            Action::Read(id, request) => {
                if let Some(Slot::Read(exchange)) = self.slot(id) {
                    exchange.send(request);
                }
                return false;
            }
            Action::Close(id) => self.streams.retain(|(known, _)| *known != id),
            Action::Forget((address, name)) => {
                self.forward.channels.forget(&address, name.as_deref())
            }
            Action::Open(id, Opening::Forward(route)) => {
                let forward = forward();
                let open = async move {
                    let (stream, greeting) = forward.open(&route).await?;
                    Some((Slot::Forward(stream), greeting))
                };
                self.streams.push((id, Slot::Opening(open.boxed())));
            }
            Action::Open(id, Opening::Read(replica)) => {
                let channels = forward().channels;
                let open = async move {
                    let exchange = channels.read(&replica).await.ok()?;
                    Some((Slot::Read(Box::new(exchange)), Greeting::default()))
                };
                self.streams.push((id, Slot::Opening(open.boxed())));
            }
            Action::Poll { contact, mut request, limits, confirms } => {
                let channels = forward().channels;
                request.origin = channels.identity.id;
                let poll = async move {
                    let (address, name) = (&contact.0, contact.1.as_deref());
                    let is_confirmed = confirms && channels.confirms(address, limits[0]).await;
                    let reply = channels.poll(address, name, *request, limits).await;
                    let reply = reply.map(Box::new).map_err(|status| why(&status));
                    Event::Polled(contact, reply, is_confirmed)
                };
                self.sources.push(poll.into_stream().boxed());
            }
            Action::Probe(peers, asked_by, limit) => {
                let channels = forward().channels;
                let probe = async move {
                    let all = peers.iter().map(|peer| {
                        channels.probe_as_agent(&peer.member, limit).map(|got| (peer.id, got))
                    });
                    Event::Probed(join_all(all).await, asked_by)
                };
                self.sources.push(probe.into_stream().boxed());
            }
            Action::Find { stream, index, origin, seq, write_rate } => {
                let Role::Member(barriers) = &self.dispatcher.role else { return false };
                let found =
                    Arc::clone(&barriers.copy).find(index, origin, seq).map(move |verdict| {
                        let reply =
                            Reply::Batch { seq, verdict, item_bytes: Vec::new(), write_rate };
                        Event::Stream(stream, StreamEvent::Reply(reply))
                    });
                self.sources.push(found.into_stream().boxed());
            }
        }
        true
    }

    fn slot(&mut self, id: StreamId) -> Option<&mut Slot> {
        self.streams.iter_mut().find(|(known, _)| *known == id).map(|(_, slot)| slot)
    }
}

impl Slot {
    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<StreamEvent> {
        let event = match self {
            Self::Opening(open) => ready!(open.poll_unpin(context)).map(|(open, greeting)| {
                *self = open;
                StreamEvent::Opened(greeting)
            }),
            Self::Forward(stream) => ready!(stream.poll_next(context)).map(StreamEvent::Reply),
            Self::Read(exchange) => match ready!(exchange.poll_next(context)) {
                Ok(Some(Heard::Reply(reply))) => Some(StreamEvent::Found(reply)),
                Ok(Some(Heard::Progress)) => Some(StreamEvent::Reply(Reply::Progress)),
                Ok(None) | Err(_) => None,
            },
            Self::Broken => return Poll::Pending,
        };
        Poll::Ready(event.unwrap_or_else(|| {
            *self = Self::Broken;
            StreamEvent::Broken
        }))
    }

    /// Sends the queued requests. Returns whether that has failed, which the next poll reports.
    fn flush(&mut self, context: &mut Context<'_>) -> bool {
        let has_failed = match self {
            Self::Forward(stream) => !stream.flush(context),
            Self::Read(exchange) => matches!(exchange.poll_send(context), Poll::Ready(Err(_))),
            Self::Opening(_) | Self::Broken => false,
        };
        if has_failed {
            *self = Self::Opening(std::future::ready(None).boxed());
        }
        has_failed
    }
}

/// The events of one source in one turn, after which other tasks run.
const EVENTS_MAX: usize = 32;
