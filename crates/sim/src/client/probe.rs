//! A client that only finds out whether an endpoint serves. Its key is not in the history.

use oracle::{Input, Ttl};

use super::codec::{Reply, Request};
use super::connection::Connection;
use crate::cluster::Cluster;
use crate::network::HostId;

/// Views a page again and again: a `get`, and then a `set`.
pub(crate) struct Probe {
    pub(crate) at: HostId,
    connection: Option<Connection>,
    idle_until_us: u64,
}

impl Probe {
    pub(crate) fn new(at: HostId) -> Self {
        Self { at, connection: None, idle_until_us: 0 }
    }

    /// Sends the next request, or collects its reply. Returns the result of a page view that has
    /// just ended; a request fails after `patience_us` at the latest.
    pub(crate) fn run(
        &mut self,
        cluster: &Cluster,
        patience_us: u64,
    ) -> Option<Result<(), String>> {
        if cluster.now_us < self.idle_until_us {
            return None;
        }
        let result = self.view_page(cluster, patience_us).transpose()?;
        (self.connection, self.idle_until_us) = (None, cluster.now_us + PAUSE_US);
        Some(result)
    }

    fn view_page(&mut self, cluster: &Cluster, patience_us: u64) -> Result<Option<()>, String> {
        let request = |input| vec![Request::new(KEY.to_owned(), input)];
        let Some(connection) = &mut self.connection else {
            let listens = cluster
                .hosts
                .get(self.at)
                .is_none_or(|it| it.is_serving() && !it.refuses_clients());
            let opened = listens.then(|| Connection::open(cluster, self.at, 0)).flatten();
            let connection = self.connection.insert(opened.ok_or("it refuses connections")?);
            connection.send(request(Input::Get), cluster.now_us);
            return Ok(None);
        };
        match connection.receive()? {
            Some((sent, Reply::Answered(_))) if sent.request.input == Input::Get => {
                let set = Input::Set { value: "page".to_owned(), ttl: Ttl::Never };
                connection.send(request(set), cluster.now_us);
                Ok(None)
            }
            Some((_, Reply::Answered(_))) => Ok(Some(())),
            Some((_, Reply::Unknown)) => Err("a write has an unknown outcome".to_owned()),
            Some((sent, Reply::NotDone(why))) => Err(format!("{}: {why}", name(&sent.request))),
            None if connection.is_closed => Err("it closes the connection".to_owned()),
            None => match connection.in_flight.front() {
                Some(sent) if sent.call_us + patience_us < cluster.now_us => {
                    Err(format!("{} gets no reply", name(&sent.request)))
                }
                Some(_) | None => Ok(None),
            },
        }
    }
}

fn name(request: &Request) -> &'static str {
    if request.input == Input::Get { "a read" } else { "a write" }
}

const KEY: &str = "probe";
const PAUSE_US: u64 = 50_000;
