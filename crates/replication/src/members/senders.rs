//! The endpoints behind the origins of batches, because the log has only their random ids.

use std::collections::BTreeMap;
use std::net::IpAddr;

use client::agent::report::{AgentStatus, printable};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The endpoints that have called this node last, including those that have ended.
#[derive(Default)]
pub(crate) struct Senders(Mutex<BTreeMap<u64, (Sender, Instant)>>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Sender {
    pub(crate) name: Option<String>,
    pub(crate) address: Option<IpAddr>,
}

impl Senders {
    pub(crate) fn note_node(&self, id: u64, name: &str) {
        self.note(id, None, || Some(name.to_owned()));
    }

    /// Notes an agent, or a node of another cluster, whose `report` is empty.
    pub(crate) fn note_guest(&self, id: u64, address: IpAddr, report: &str) {
        let name = || serde_json::from_str::<AgentStatus>(report).ok().map(|it| it.name);
        self.note(id, Some(address.to_canonical()), name);
    }

    pub(crate) fn get(&self, id: u64) -> Sender {
        self.0.lock().get(&id).map(|(sender, _)| sender.clone()).unwrap_or_default()
    }

    fn note(&self, id: u64, address: Option<IpAddr>, name: impl FnOnce() -> Option<String>) {
        if id == 0 {
            return;
        }
        let (mut senders, now) = (self.0.lock(), Instant::now());
        let (sender, called_at) =
            senders.entry(id).or_insert((Sender { name: None, address }, now));
        *called_at = now;
        if sender.name.is_none() {
            sender.name = name().as_deref().map(printable);
        }
        if SENDERS_MAX < senders.len()
            && let Some(oldest) = senders.iter().min_by_key(|(_, (_, at))| *at).map(|(id, _)| *id)
        {
            senders.remove(&oldest);
        }
    }
}

const SENDERS_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_endpoint_that_is_silent_longest_is_forgotten() {
        let (senders, address) = (Senders::default(), IpAddr::from([192, 0, 2, 7]));
        senders.note_guest(1, address, "");
        senders.note_node(2, "n2");
        tokio::time::advance(std::time::Duration::from_secs(1)).await;
        senders.note_guest(1, address, r#"{"name": "shop\n"}"#);
        (3..).take(SENDERS_MAX - 1).for_each(|id| senders.note_node(id, "n3"));
        assert_eq!(senders.get(1), Sender { name: Some("shop?".into()), address: Some(address) });
        assert_eq!(senders.get(2), Sender::default());
    }
}
