//! A call on a new connection, which a failover needs. An open connection proves nothing about the
//! next one: it outlasts a new firewall rule, a certificate and a secret.
//!
//! A node probes every 5 s, and an agent every 40 to 45 s. A failed probe can refuse a stop, but
//! never costs a vote.

use futures_util::FutureExt as _;
use futures_util::future::select_ok;
use tokio::time::{Instant, sleep};
use tonic::Status;

use crate::pb;
use crate::peer::channels::{Channels, Traffic, greeting};
use crate::peer::member::Member;
use crate::peer::trouble::why;

impl Channels {
    /// Completes a call to `member` on a connection of its own, within
    /// [`Timing::probe`](crate::timing::Timing::probe). The attempts overlap, because TCP repeats a
    /// lost first packet only after a second.
    ///
    /// # Errors
    ///
    /// For an operator: why the last attempt has failed.
    pub async fn probe(&self, member: &Member) -> Result<(), String> {
        let deadline = Instant::now() + self.timing.probe();
        let attempt = |number: u32| async move {
            sleep(self.timing.probe() * number / (ATTEMPTS + 1)).await;
            self.within(deadline - Instant::now(), self.call_anew(member)).await
        };
        let attempts = (0..ATTEMPTS).map(|number| attempt(number).boxed());
        select_ok(attempts).await.map(drop).map_err(|status| why(&status))
    }

    /// With TLS 1.3, only a reply shows that the callee accepts this side's certificate.
    async fn call_anew(&self, member: &Member) -> Result<(), Status> {
        let channel = self.connect(self.dial_to(member), Traffic::Checks)?;
        if self.is_of_agent {
            let request = pb::StatusRequest { agent: NO_REPORT.to_owned(), ..Default::default() };
            return pb::STATUS.ask(channel, greeting(request)).await.map(drop);
        }
        let request =
            pb::HelloRequest { name: self.identity.me().name, id: self.identity.id, past: None };
        pb::HELLO.ask(channel, greeting(request)).await.map(drop)
    }
}

const ATTEMPTS: u32 = 4;
/// Selects the short status for agents, and leaves the agent's last report in place.
const NO_REPORT: &str = "null";
