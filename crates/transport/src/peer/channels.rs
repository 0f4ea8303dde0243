//! Connections to peers: kept, shared, and opened again when they break.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use canary::Canary;
use engine::UnixMillis;
use http::HeaderMap;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use crate::env::alarm::Alarm;
use crate::env::throttle::Throttle;
use crate::env::world::Net;
use crate::peer::dial::{Dial, DialedAt};
use crate::peer::identity::Identity;
use crate::peer::member::{Member, ReplicaId};
use crate::peer::refusals::Refusals;
use crate::peer::tls::PeerTls;
use crate::peer::trouble::LeaderLink;
use crate::peer::version::Versions;
use crate::timing::Timing;

/// The connections to peers: one per address, node name and kind of [`Traffic`].
pub struct Channels {
    /// The identity of this node, for the envelopes of its calls.
    pub identity: Arc<Identity>,
    /// The timeouts of calls.
    pub timing: Timing,
    /// Whether this node reaches the leader.
    pub leader_link: LeaderLink,
    /// The real or simulated network.
    pub net: Arc<dyn Net>,
    tls: Mutex<Option<Arc<PeerTls>>>,
    /// Limits the log lines about refused connections.
    pub refusals: Arc<Refusals>,
    /// The map is ordered, so that a simulation closes the channels in the same order in each run.
    channels: Mutex<BTreeMap<Target, (Channel, DialedAt)>>,
    /// The timeout for connecting, and for the answer to a keepalive ping. Agents apply it only to
    /// the TCP handshake.
    pub patience: Duration,
    is_of_agent: bool,
}

/// The destination of a channel.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Target {
    address: String,
    /// The node that must answer there, if it is known.
    name: Option<String>,
    traffic: Traffic,
}

impl Target {
    fn forward(address: &str, name: Option<&str>) -> Self {
        Self {
            address: address.to_owned(),
            name: name.map(str::to_owned),
            traffic: Traffic::Forward,
        }
    }
}

/// Each kind of traffic has its own connection, so that a snapshot cannot delay a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Traffic {
    /// Appends, heartbeats, votes.
    Urgent,
    /// The calls of the service `Cluster`.
    Forward,
    /// Snapshots.
    Bulk,
    /// Measurements of a voter's speed.
    Checks,
}

/// An address that is not a valid `host:port`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a peer address: expected HOST:PORT")]
pub struct BadAddress(pub(crate) String);

impl Channels {
    /// Starts without connections; each is made on first use.
    pub fn new(
        identity: Arc<Identity>,
        timing: Timing,
        net: Arc<dyn Net>,
        tls: Option<Arc<PeerTls>>,
        refusals: Arc<Refusals>,
    ) -> Self {
        let (patience, tls) = (timing.connection(), Mutex::new(tls));
        let (leader_link, channels) = (LeaderLink::default(), Mutex::default());
        Self {
            identity,
            timing,
            leader_link,
            net,
            tls,
            refusals,
            channels,
            patience,
            is_of_agent: false,
        }
    }

    /// Agents are many: they send no pings on idle connections, and wait longer for a busy node.
    pub fn of_agent(self) -> Self {
        Self { is_of_agent: true, ..self }
    }

    /// The timeout for opening a stream. An attempt that is given up has cost the node as much as
    /// one that succeeds, and all agents open their streams at once after an election.
    pub(super) fn open_limit(&self) -> Duration {
        match self.is_of_agent {
            true if Canary::HandshakesWasted.is_planted() => self.timing.budget,
            true => self.timing.overloaded_call(),
            false => self.timing.call(),
        }
    }

    /// A timer for the periods between messages.
    pub fn alarm(&self) -> Alarm {
        if self.net.is_simulated() { Alarm::coarse() } else { Alarm::precise() }
    }

    /// The TLS configuration for new connections; `None` for plain TCP.
    pub fn tls(&self) -> Option<Arc<PeerTls>> {
        self.tls.lock().clone()
    }

    /// Calls peers with `tls` from now on.
    pub fn set_tls(&self, tls: Option<Arc<PeerTls>>) {
        *self.tls.lock() = tls;
        self.forget_all();
    }

    /// Closes all connections that no call uses.
    pub fn forget_all(&self) {
        self.channels.lock().clear();
    }

    /// The channel to `member`: with TLS, to the node of that name and no other.
    pub fn channel_to(&self, member: &Member, traffic: Traffic) -> Result<Channel, BadAddress> {
        self.open(&member.peer, Some(&member.name), traffic)
    }

    /// Connects to `member` for a call that has a connection of its own.
    pub fn dial_to(&self, member: &Member) -> Dial {
        self.dial(member.peer.clone(), Some(member.name.clone()))
    }

    fn dial(&self, address: String, name: Option<String>) -> Dial {
        let (tls, refusals) = (self.tls(), Arc::clone(&self.refusals));
        Dial {
            address,
            name,
            tls,
            refusals,
            net: Arc::clone(&self.net),
            throttle: None,
            // A machine that is up completes the TCP handshake at once, however busy its node is.
            tcp_limit: self.is_of_agent.then_some(self.patience),
            dialed_at: DialedAt::default(),
        }
    }

    /// The channel to whichever node is at `address`.
    pub(crate) fn channel(&self, address: &str, traffic: Traffic) -> Result<Channel, BadAddress> {
        self.open(address, None, traffic)
    }

    /// Returns a shared channel that connects lazily, and resolves the host name on each connect.
    pub(crate) fn open(
        &self,
        address: &str,
        name: Option<&str>,
        traffic: Traffic,
    ) -> Result<Channel, BadAddress> {
        let mut channels = self.channels.lock();
        let target = Target { address: address.to_owned(), name: name.map(str::to_owned), traffic };
        if let Some((channel, _)) = channels.get(&target) {
            return Ok(channel.clone());
        }
        let dial = self.dial(target.address.clone(), target.name.clone());
        let (dialed_at, channel) = (Arc::clone(&dial.dialed_at), self.connect(dial, traffic)?);
        channels.insert(target, (channel.clone(), dialed_at));
        Ok(channel)
    }

    /// A new channel to `member` for one snapshot, which keeps to `throttle`.
    pub fn bulk_channel_to(
        &self,
        member: &Member,
        throttle: Arc<Throttle>,
    ) -> Result<Channel, BadAddress> {
        self.connect(Dial { throttle: Some(throttle), ..self.dial_to(member) }, Traffic::Bulk)
    }

    pub(super) fn connect(&self, dial: Dial, traffic: Traffic) -> Result<Channel, BadAddress> {
        let endpoint = Endpoint::from_shared(format!("http://{}", dial.address));
        let endpoint = endpoint.map_err(|_| BadAddress(dial.address.clone()))?;
        let (silence, ping) = match traffic {
            Traffic::Urgent => (URGENT_PING_INTERVAL, KEEP_ALIVE_TIMEOUT),
            Traffic::Forward | Traffic::Checks => (KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT),
            Traffic::Bulk => (KEEP_ALIVE_INTERVAL, BULK_PING_TIMEOUT),
        };
        let patience = if self.is_of_agent { self.timing.overloaded_call() } else { self.patience };
        Ok(endpoint
            .connect_timeout(patience)
            .http2_keep_alive_interval(silence)
            .keep_alive_timeout(patience.max(ping))
            .keep_alive_while_idle(!self.is_of_agent && traffic != Traffic::Checks)
            .http2_reset_stream_duration(LATE_REPLIES)
            .initial_stream_window_size(WINDOW_LEN)
            .initial_connection_window_size(WINDOW_LEN)
            .connect_with_connector_lazy(dial))
    }

    /// Drops the [`Traffic::Forward`] channel to `address`, so that the next call reconnects.
    pub fn forget(&self, address: &str, name: Option<&str>) {
        self.channels.lock().remove(&Target::forward(address, name));
    }

    /// As [`Channels::forget`], after a timeout. An agent keeps a connection that may still be
    /// opening, because another handshake would only wait behind this one.
    pub(super) fn give_up(&self, address: &str, name: Option<&str>) {
        let is_young = |at: Instant| self.is_of_agent && at.elapsed() < self.timing.budget;
        if !self.dialed_at(address, name).is_some_and(is_young) {
            self.forget(address, name);
        }
    }

    /// When the [`Traffic::Forward`] channel to `address` last began to connect.
    pub(super) fn dialed_at(&self, address: &str, name: Option<&str>) -> Option<Instant> {
        *self.channels.lock().get(&Target::forward(address, name))?.1.lock()
    }
}

/// The caller, the replica that it calls, and their cluster. The called replica checks them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Envelope {
    /// The cluster's id.
    pub cluster: u64,
    /// The caller.
    pub from: ReplicaId,
    /// The called replica.
    pub to: ReplicaId,
}

impl Envelope {
    /// A request with this envelope.
    pub fn wrap<T>(self, message: T) -> Request<T> {
        let mut request = greeting(message);
        let metadata = request.metadata_mut();
        metadata.insert(CLUSTER, MetadataValue::from(self.cluster));
        metadata.insert(FROM, MetadataValue::from(self.from));
        metadata.insert(TO, MetadataValue::from(self.to));
        request
    }

    /// The envelope of a request, if all of its headers are valid.
    pub fn read(headers: &HeaderMap) -> Option<Self> {
        let number = |name| headers.get(name)?.to_str().ok()?.parse().ok();
        Some(Self { cluster: number(CLUSTER)?, from: number(FROM)?, to: number(TO)? })
    }
}

/// The replica that calls, as the gate has checked it; among the request's extensions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CalledBy(pub ReplicaId);

impl CalledBy {
    /// The caller of a request that has passed the gate.
    pub fn of<T>(request: &Request<T>) -> Result<Self, Status> {
        let called_by = request.extensions().get::<Self>().copied();
        called_by.ok_or_else(|| Status::internal("the call has bypassed the check of its caller"))
    }
}

/// A request without an envelope, for calls between nodes that share no cluster yet.
pub fn greeting<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    write_versions(request.metadata_mut());
    request
}

/// Puts the versions of this program into the metadata of a request or reply.
pub fn write_versions(metadata: &mut MetadataMap) {
    if let Ok(versions) = MetadataValue::try_from(Versions::OURS.to_string()) {
        metadata.insert(VERSION, versions);
    }
}

/// The versions that a caller speaks.
pub fn versions(headers: &HeaderMap) -> Option<Versions> {
    headers.get(VERSION)?.to_str().ok()?.parse().ok()
}

/// Puts cluster time into the metadata of a reply.
pub fn write_clock(metadata: &mut MetadataMap, clock: UnixMillis) {
    metadata.insert(CLOCK, MetadataValue::from(clock.0));
}

/// The cluster time from [`write_clock`]; `None` if the callee did not know the time.
pub(crate) fn read_clock(metadata: &HeaderMap) -> Option<UnixMillis> {
    let clock = metadata.get(CLOCK)?.to_str().ok()?.parse().ok()?;
    (clock != 0).then_some(UnixMillis(clock))
}

const CLOCK: &str = "raftcached-clock";
const VERSION: &str = "raftcached-version";
const CLUSTER: &str = "raftcached-cluster";
const FROM: &str = "raftcached-from";
const TO: &str = "raftcached-to";

/// Late replies to up to 50 cancelled calls are ignored for this long. The period runs in real
/// time, so it must outlast any simulation.
const LATE_REPLIES: Duration = Duration::from_secs(3600);
/// A link that drops packets is closed after this interval plus `KEEP_ALIVE_TIMEOUT`.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(1000);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_millis(1000);
/// Heartbeats in TCP's backoff cost the quorum until their connection is closed, and agents then
/// need the rest of the operation budget to notice its return. Only a silent connection is pinged.
const URGENT_PING_INTERVAL: Duration = Duration::from_millis(250);
/// A ping waits behind megabytes of a snapshot, which must not start over on a slow link.
const BULK_PING_TIMEOUT: Duration = Duration::from_secs(60);

/// Bytes in flight on one stream before the receiver must have read them.
pub const WINDOW_LEN: u32 = 8 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use futures_util::future::BoxFuture;
    use tokio::io::{DuplexStream, duplex};

    use super::*;
    use crate::env::world::{Wire, World};

    #[test]
    fn an_envelope_survives_the_wire() {
        let envelope = Envelope { cluster: u64::MAX, from: 1, to: 7 };
        let headers = envelope.wrap(()).into_parts().0.into_headers();
        assert_eq!(Envelope::read(&headers), Some(envelope));
        assert_eq!(versions(&headers), Some(Versions::OURS));
        assert_eq!(Envelope::read(&HeaderMap::new()), None);
        assert_eq!(versions(&HeaderMap::new()), None);
    }

    /// A network that drops every packet.
    struct BlackHole;

    impl Net for BlackHole {
        fn connect(&self, _: &str) -> BoxFuture<'static, std::io::Result<Wire>> {
            Box::pin(std::future::pending())
        }

        fn sent(&self) -> u64 {
            0
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_agent_does_not_take_an_unreachable_machine_for_an_overloaded_one() {
        let (identity, timing) = (Arc::new(Identity::for_tests()), Timing::default());
        let channels =
            Channels::new(identity, timing, Arc::new(BlackHole), None, Arc::default()).of_agent();
        let (began, request) = (Instant::now(), crate::pb::StatusRequest::default());
        channels.status_at("n1:1", None, request, timing.overloaded_call()).await.unwrap_err();
        assert_eq!(began.elapsed(), timing.connection());
    }

    /// Accepts connections, and never replies.
    #[derive(Default)]
    struct Mute(Mutex<Vec<DuplexStream>>);

    impl Net for Mute {
        fn connect(&self, _: &str) -> BoxFuture<'static, std::io::Result<Wire>> {
            let (near, far) = duplex(4096);
            self.0.lock().push(far);
            Box::pin(async { Ok(Wire::Other(Box::new(near))) })
        }

        fn sent(&self) -> u64 {
            0
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_poll_waits_longer_on_a_new_connection() {
        let (identity, timing) = (Arc::new(Identity::for_tests()), Timing::default());
        let channels =
            Channels::new(identity, timing, Arc::<Mute>::default(), None, Arc::default())
                .of_agent();
        channels.status_at("n1:1", None, Default::default(), timing.call()).await.unwrap_err();
        let limits = [2, 5].map(Duration::from_secs);
        for want in limits {
            let began = Instant::now();
            channels.poll("n1:1", None, Default::default(), limits).await.unwrap_err();
            assert_eq!(began.elapsed(), want);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_poll_that_fails_keeps_the_handshake_of_a_later_call() {
        let (identity, timing) = (Arc::new(Identity::for_tests()), Timing::default());
        let channels =
            Channels::new(identity, timing, Arc::<Mute>::default(), None, Arc::default())
                .of_agent();
        let later = async {
            tokio::time::sleep(timing.budget * 3 / 4).await;
            channels.forget("n1:1", None);
            channels.status_at("n1:1", None, Default::default(), timing.call()).await
        };
        let poll = channels.poll("n1:1", None, Default::default(), [timing.budget; 2]);
        assert!(matches!(tokio::join!(poll, later), (Err(_), Err(_))));
        assert!(channels.dialed_at("n1:1", None).is_some());
    }

    #[tokio::test]
    async fn an_address_that_is_none_is_named() {
        let (identity, timing) = (Arc::new(Identity::for_tests()), Timing::default());
        let channels = Channels::new(identity, timing, World::real().net, None, Arc::default());
        let error = channels.channel("no port here", Traffic::Bulk).unwrap_err();
        assert!(error.to_string().contains("no port here"));
    }
}
