//! A call on a new connection, which a failover needs. An open connection proves nothing about the
//! next one: it outlasts a new firewall rule, a certificate and a secret.
//!
//! A node probes every 5 s, and an agent every 40 to 45 s. A failed probe can refuse a stop, but
//! never costs a vote.
//!
//! Attempts overlap, because TCP repeats a lost first packet only after a second. Agents are many,
//! so theirs overlap only until one is connected: a probe costs the node one TLS handshake.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, select_ok};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::io::InspectReader;

use crate::env::world::{Net, Wire};
use crate::pb;
use crate::peer::channels::{Channels, Traffic, greeting};
use crate::peer::dial::Dial;
use crate::peer::member::Member;
use crate::peer::trouble::why;

/// The result of an agent's probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Probed {
    /// The call has succeeded.
    Reached,
    /// The node has begun to reply, so no firewall is in the way. The rest has taken too long,
    /// because the node is far away or one side lacks CPU time.
    Unfinished,
    /// For an operator: why the call has failed.
    Failed(String),
}

impl Channels {
    /// Completes a node's call to `member` on a connection of its own, within
    /// [`Timing::probe`](crate::timing::Timing::probe).
    ///
    /// # Errors
    ///
    /// For an operator: why the last attempt has failed.
    pub async fn probe(&self, member: &Member) -> Result<(), String> {
        let deadline = Instant::now() + self.timing.probe();
        let call = || async {
            let channel = self.connect(self.dial_to(member), Traffic::Checks)?;
            let (name, id) = (self.identity.me().name, self.identity.id);
            let hello = pb::HELLO.ask(channel, greeting(pb::HelloRequest { name, id, past: None }));
            self.within(deadline - Instant::now(), hello).await
        };
        overlap(self.timing.probe(), call).await.map(drop).map_err(|status| why(&status))
    }

    /// Makes an agent's call to `member` on a connection of its own, for `limit` at most.
    pub async fn probe_as_agent(&self, member: &Member, limit: Duration) -> Probed {
        let (net, period) = (Arc::clone(&self.net), self.timing.probe());
        let net = Arc::new(ProbeNet { net, period, has_replied: Arc::default() });
        let dial = Dial { net: Arc::<ProbeNet>::clone(&net), ..self.dial_to(member) };
        // With TLS 1.3, only a reply to a call shows that the node accepts this side's certificate.
        let call = async {
            let request = pb::StatusRequest { agent: NO_REPORT.to_owned(), ..Default::default() };
            pb::STATUS.ask(self.connect(dial, Traffic::Checks)?, greeting(request)).await
        };
        match timeout(limit, call).await {
            Ok(Ok(_)) => Probed::Reached,
            Ok(Err(status)) => Probed::Failed(why(&status)),
            Err(_) if net.has_replied.load(Ordering::Relaxed) => Probed::Unfinished,
            Err(_) => Probed::Failed("no answer in time".to_owned()),
        }
    }
}

/// Begins attempts at even distances within `period`, until one succeeds or all have failed.
async fn overlap<T, E, F: Future<Output = Result<T, E>> + Send>(
    period: Duration,
    attempt: impl Fn() -> F + Sync,
) -> Result<T, E> {
    let attempt = &attempt;
    let delayed = |number: u32| async move {
        sleep(period * number / (ATTEMPTS + 1)).await;
        attempt().await
    };
    select_ok((0..ATTEMPTS).map(|number| delayed(number).boxed())).await.map(|(first, _)| first)
}

/// Makes the one connection of an agent's probe.
struct ProbeNet {
    net: Arc<dyn Net>,
    period: Duration,
    /// Whether a byte has arrived. A proxy accepts connections even if it cannot pass them on.
    has_replied: Arc<AtomicBool>,
}

impl Net for ProbeNet {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Wire>> {
        let (net, period, address) = (Arc::clone(&self.net), self.period, address.to_owned());
        let has_replied = Arc::clone(&self.has_replied);
        let note = move |bytes: &[u8]| {
            has_replied.fetch_or(!bytes.is_empty(), Ordering::Relaxed);
        };
        Box::pin(async move {
            let wire = overlap(period, || net.connect(&address)).await?;
            Ok(Wire::Other(Box::new(InspectReader::new(wire, note))))
        })
    }

    fn sent(&self) -> u64 {
        self.net.sent()
    }
}

const ATTEMPTS: u32 = 4;
/// Selects the short status for agents, and leaves the agent's last report in place.
pub const NO_REPORT: &str = "null";

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;
    use tokio::io::{AsyncWriteExt as _, DuplexStream};

    use super::*;
    use crate::peer::identity::Identity;
    use crate::timing::Timing;

    /// Loses the first packet of the first connection. The others are accepted, and get `greeting`.
    #[derive(Default)]
    struct Peer {
        greeting: &'static [u8],
        attempts: Mutex<Vec<DuplexStream>>,
    }

    impl Net for Peer {
        fn connect(&self, _: &str) -> BoxFuture<'static, io::Result<Wire>> {
            let ((near, mut far), mut attempts) = (tokio::io::duplex(4096), self.attempts.lock());
            far.write_all(self.greeting).now_or_never().unwrap().unwrap();
            attempts.push(far);
            match attempts.len() {
                1 => std::future::pending().boxed(),
                _ => std::future::ready(Ok(Wire::Other(Box::new(near)))).boxed(),
            }
        }

        fn sent(&self) -> u64 {
            0
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_agent_waits_on_one_connection_and_tells_a_slow_node_from_a_silent_one() {
        let silent = Probed::Failed("no answer in time".to_owned());
        for (greeting, want) in [(&b""[..], silent), (b"\0", Probed::Unfinished)] {
            let (identity, timing) = (Arc::new(Identity::for_tests()), Timing::default());
            let peer = Arc::new(Peer { greeting, ..Peer::default() });
            let channels = Channels::new(identity, timing, peer.clone(), None, Arc::default());
            let member = Member { peer: "n1:1".to_owned(), ..Member::default() };
            assert_eq!(channels.of_agent().probe_as_agent(&member, timing.probe()).await, want);
            assert_eq!(peer.attempts.lock().len(), 2);
        }
    }
}
