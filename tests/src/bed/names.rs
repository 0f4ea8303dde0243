//! Name servers that can be slow or silent. They serve IPv4 addresses over UDP (RFC 1035).

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::Duration;

use anyhow::Result;

use crate::Hosts;

/// The host names of a bed. Its name servers end when this value is dropped.
#[derive(Debug, Default)]
pub struct Names(Arc<Mutex<Zone>>);

/// How the name servers reply.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Dns {
    /// All reply at once.
    #[default]
    Healthy,
    /// All reply after this delay.
    Slow(Duration),
    /// The first drops queries, so that a look-up waits for the resolver's timeout of 5 s.
    FirstSilent,
    /// All drop queries.
    Silent,
}

#[derive(Debug, Default)]
struct Zone {
    addresses: BTreeMap<String, Vec<Ipv4Addr>>,
    dns: Dns,
}

impl Names {
    /// Starts a name server on each of `servers`, and returns their `resolv.conf`.
    pub(super) fn serve(&self, hosts: &Hosts, servers: &[usize]) -> Result<String> {
        let mut resolv_conf = String::new();
        for (position, &host) in servers.iter().enumerate() {
            let address = hosts.address(host);
            let socket = Arc::new(hosts.at(host, || Ok(UdpSocket::bind((address, PORT))?))?);
            socket.set_read_timeout(Some(ENDS_WITHIN))?;
            let zone = Arc::downgrade(&self.0);
            thread::spawn(move || answer_queries(&socket, &zone, position == 0));
            resolv_conf += &format!("nameserver {address}\n");
        }
        Ok(resolv_conf)
    }

    /// Creates or moves a name.
    pub(super) fn set(&self, name: &str, addresses: Vec<Ipv4Addr>) {
        lock(&self.0).addresses.insert(name.to_owned(), addresses);
    }

    /// Changes how later queries are answered.
    pub fn set_dns(&self, dns: Dns) {
        lock(&self.0).dns = dns;
    }
}

impl Zone {
    /// The reply to a query with one question; `None` if the query is malformed.
    fn reply(&self, query: &[u8]) -> Option<Vec<u8>> {
        let (mut labels, mut offset) = (Vec::new(), usize::from(HEADER_LEN));
        while let len @ 1.. = usize::from(*query.get(offset)?) {
            labels.push(String::from_utf8_lossy(query.get(offset + 1..=offset + len)?));
            offset += 1 + len;
        }
        let question = query.get(HEADER_LEN.into()..=offset + TYPE_A_CLASS_IN.len())?;
        let known = self.addresses.get(&labels.join(".").to_lowercase());
        let addresses = known.filter(|_| question.ends_with(&TYPE_A_CLASS_IN));
        let addresses = addresses.map(Vec::as_slice).unwrap_or_default();

        let mut reply = query.get(..2)?.to_vec();
        let flags = if known.is_some() { FLAGS_FOUND } else { FLAGS_NO_SUCH_NAME };
        for field in [flags, 1, u16::try_from(addresses.len()).ok()?, 0, 0] {
            reply.extend(field.to_be_bytes());
        }
        reply.extend(question);
        for address in addresses {
            let (name_of_question, ttl, len) = ([0xc0, HEADER_LEN], [0; 4], [0, 4]);
            let record = [&name_of_question[..], &TYPE_A_CLASS_IN, &ttl, &len, &address.octets()];
            reply.extend(record.concat());
        }
        Some(reply)
    }
}

fn answer_queries(socket: &Arc<UdpSocket>, zone: &Weak<Mutex<Zone>>, is_first: bool) {
    let mut query = [0; QUERY_LEN_MAX];
    loop {
        let received = socket.recv_from(&mut query);
        let Some(zone) = zone.upgrade() else { return };
        let Ok((len, resolver)) = received else { continue };
        let zone = lock(&zone);
        let delay = match zone.dns {
            Dns::Silent => continue,
            Dns::FirstSilent if is_first => continue,
            Dns::Healthy | Dns::FirstSilent => Duration::ZERO,
            Dns::Slow(delay) => delay,
        };
        let Some(reply) = query.get(..len).and_then(|query| zone.reply(query)) else { continue };
        let socket = Arc::clone(socket);
        // Each reply has a thread, so that the delays of concurrent look-ups do not add up.
        thread::spawn(move || {
            thread::sleep(delay);
            socket.send_to(&reply, resolver)
        });
    }
}

fn lock(zone: &Mutex<Zone>) -> MutexGuard<'_, Zone> {
    zone.lock().unwrap_or_else(PoisonError::into_inner)
}

const PORT: u16 = 53;
const HEADER_LEN: u8 = 12;
const QUERY_LEN_MAX: usize = 512;
const TYPE_A_CLASS_IN: [u8; 4] = [0, 1, 0, 1];
const FLAGS_FOUND: u16 = 0x8580;
const FLAGS_NO_SUCH_NAME: u16 = 0x8583;
/// How soon an idle server notices that its zone is gone.
const ENDS_WITHIN: Duration = Duration::from_millis(200);
