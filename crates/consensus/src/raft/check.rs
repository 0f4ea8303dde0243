//! A voter's part in a check: it measures itself, and proves that it could carry the leader's load.
//! `duties/slow_nodes` asks for that, and judges the results.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use tonic::Code;
use transport::env::cpu;
use transport::pb;
use transport::pb::check_request::What;
use transport::peer::member::{Peer, ReplicaId};
use transport::timing::micros;

use crate::raft::replica::Replica;

impl Replica {
    /// Does a step of a check that `asker` has asked for.
    pub async fn check(&self, asker: ReplicaId, what: Option<What>) -> pb::CheckReply {
        let length = |ms: u32| Duration::from_millis(ms.into()).min(4 * self.timing.check());
        let mut reply = pb::CheckReply::default();
        match what {
            None | Some(What::Padding(_)) => {}
            Some(What::MeasureMs(ms)) => reply.vitals = Some(self.measure(length(ms)).await),
            Some(What::SpinMs(ms)) => {
                reply.cpu_percent = cpu::spin(&self.offload, length(ms)).await
            }
            Some(What::SendLen(len)) => {
                reply.bytes_per_second = self.send_padding(asker, len).await
            }
            Some(What::FallsSilent(_)) => self.patience.excuse(asker),
            Some(What::Slow(finding)) => {
                if self.vitals.set_slow(finding) {
                    tracing::warn!("{} is slow: {finding}", self.channels.identity.me().name);
                }
            }
        }
        reply
    }

    /// All voters but this replica.
    pub fn other_voters(&self) -> Vec<Peer> {
        let view = self.view();
        let member = |id| self.peers.find(id).or_else(|| view.member(id).cloned());
        let others = view.voters().into_iter().filter(|id| *id != view.id());
        others.filter_map(|id| Some(Peer { id, member: member(id)? })).collect()
    }

    async fn measure(&self, length: Duration) -> pb::Vitals {
        let (end, writes, peers) =
            (Instant::now() + length, self.log.writes(), self.other_voters());
        let pings = join_all(peers.iter().map(|peer| self.ping(peer, end)));
        let (wait, pings) = tokio::join!(self.mean_wait(end), pings);
        pb::Vitals {
            wait_us: micros(wait),
            write_us: self.log.writes().mean_since(&writes).map(micros),
            pings: pings.into_iter().flatten().collect(),
            was_slow: self.vitals.was_slow(),
        }
    }

    /// The mean time by which a timer is late.
    async fn mean_wait(&self, end: Instant) -> Duration {
        let (mut alarm, mut count, mut total) = (self.channels.alarm(), 0, Duration::ZERO);
        while Instant::now() < end {
            let due = Instant::now() + self.timing.heartbeat / 2;
            alarm.wait(due).await;
            (count, total) = (count + 1, total + due.elapsed());
        }
        total / count.max(1)
    }

    /// Sends one ping at a time, so that a lost packet costs what it costs a lone request.
    async fn ping(&self, peer: &Peer, end: Instant) -> Option<pb::Pings> {
        let mut pings = pb::Pings { to: peer.id, count: 0, total_us: 0 };
        while Instant::now() < end {
            let sent = Instant::now();
            match self.channels.check(peer, None, end - sent).await {
                Ok(_) => pings.count += 1,
                Err(status) if status.code() == Code::DeadlineExceeded => {}
                Err(_) => return None,
            }
            pings.total_us += micros(sent.elapsed());
            sleep(self.timing.heartbeat).await;
        }
        Some(pings)
    }

    /// The bytes per second with which a voter other than `asker` takes `len` bytes; 0 if none does.
    async fn send_padding(&self, asker: ReplicaId, len: u32) -> u64 {
        let len = len.min(PADDING_LEN_MAX);
        let mut peers = self.other_voters();
        peers.retain(|peer| peer.id != asker);
        let (limit, ping) =
            (self.timing.check(), |peer| self.channels.check(peer, None, self.timing.call()));
        let answers = join_all(peers.iter().map(ping)).await;
        let Some((peer, _)) = peers.iter().zip(answers).find(|(_, answer)| answer.is_ok()) else {
            return 0;
        };
        let (padding, begun) = (What::Padding(vec![0; len as usize].into()), Instant::now());
        let sent = self.channels.check(peer, Some(padding), limit).await;
        sent.map_or(0, |_| u64::from(len) * 1_000_000 / micros(begun.elapsed()).max(1))
    }
}

/// The most bytes that a trial of a link sends.
pub const PADDING_LEN_MAX: u32 = 4 * 1024 * 1024;
