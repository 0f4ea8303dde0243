//! A memcached or a Redis that items are moved out of. All requests share a few connections, on which they are
//! pipelined, so that the server keeps its connections for its own clients.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use engine::Expiry;
use parking_lot::Mutex;
use protocol::client::{Found, Ttl, parse_delete};
use replication::Agent;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::OldServers;
use crate::connection::{Connection, Route};
use crate::diagnosis::explain;

/// One old server, with its queue of requests.
pub(crate) struct OldServer {
    /// `HOST:PORT`.
    pub(crate) address: String,
    route: Route,
    /// The cluster from which the server must differ; `None` before the agent has started.
    agent: Option<Agent>,
    value_len_max: u64,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Asked>,
    idle: Vec<Open>,
    /// The tasks that work on `waiting`, each with one connection.
    worker_count: usize,
}

struct Open {
    connection: Connection,
    /// Whether the connection is proven not to lead to this cluster. Only then may it delete.
    is_foreign: bool,
}

struct Asked {
    request: Request,
    key: Box<[u8]>,
    reply: oneshot::Sender<Result<Option<OldItem>, String>>,
}

/// Each request can be repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Request {
    /// Returns an item without its value.
    Look,
    Get,
    /// Returns no item.
    Delete,
}

/// An item as read from an old server.
#[derive(Debug)]
pub struct OldItem {
    /// The client's opaque number.
    pub flags: u32,
    pub(crate) expiry: Expiry,
    /// `None` if the value was not asked for, is too large, or has a type that items do not have.
    pub value: Option<Vec<u8>>,
}

impl OldServer {
    pub(crate) fn new(address: String, options: OldServers, agent: Option<Agent>) -> Arc<Self> {
        let OldServers { login, tls, value_len_max, .. } = options;
        let route = Route::Client { address: address.clone(), login, tls };
        Arc::new(Self { address, route, agent, value_len_max, queue: Mutex::default() })
    }

    /// The cluster may take larger items than this agent's own `-I` allows.
    fn value_len_max(&self) -> u64 {
        self.agent.as_ref().and_then(Agent::item_len_max).unwrap_or(0).max(self.value_len_max)
    }

    /// Returns the reply, or the reason why there is none.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        request: Request,
        key: &[u8],
    ) -> Result<Option<OldItem>, String> {
        let (reply, replied) = oneshot::channel();
        {
            let mut queue = self.queue.lock();
            queue.waiting.push_back(Asked { request, key: key.into(), reply });
            if queue.worker_count < CONNECTIONS_MAX {
                queue.worker_count += 1;
                tokio::spawn(Arc::clone(self).work());
            }
        }
        let replied = timeout(REPLY_WITHIN, replied).await.ok().and_then(Result::ok);
        replied.unwrap_or_else(|| Err(format!("no reply within {REPLY_WITHIN:?}")))
    }

    /// Tries all that a move needs, on a new connection. An error that only an operator can mend
    /// has the kind `Unsupported`.
    pub(crate) async fn prove(&self) -> io::Result<()> {
        let proof = async {
            let mut connection = self.open().await?.connection;
            if within(REPLY_WITHIN, connection.prove_rights()).await? {
                within(REPLY_WITHIN, connection.move_own_item()).await?;
            }
            Ok(())
        };
        let Err(error) = proof.await else { return Ok(()) };
        // Only the start probes, because a running agent repeats this proof every second.
        Err(explain(error, &self.route, "--move-from", self.agent.is_none()).await)
    }

    /// Each connection has its own proof, because a name or a proxy may lead elsewhere at any time.
    async fn open(&self) -> io::Result<Open> {
        let mut connection = within(REPLY_WITHIN, Connection::open(&self.route)).await?;
        Ok(Open { is_foreign: self.prove_foreign(&mut connection).await?, connection })
    }

    async fn prove_foreign(&self, connection: &mut Connection) -> io::Result<bool> {
        let Some(agent) = &self.agent else { return Ok(false) };
        // A slow cluster may cost the first request its reply, but the next one has a connection.
        within(REPLY_WITHIN + 2 * agent.budget(), connection.prove_foreign(agent)).await
    }

    /// Sends the waiting requests, until there are none.
    async fn work(self: Arc<Self>) {
        let mut connection = self.queue.lock().idle.pop();
        loop {
            let mut batch: VecDeque<_> = {
                let mut queue = self.queue.lock();
                queue.waiting.retain(|asked| !asked.reply.is_closed());
                if queue.waiting.is_empty() {
                    queue.worker_count -= 1;
                    return queue.idle.extend(connection);
                }
                let count = queue.waiting.len().min(PIPELINE_COUNT_MAX);
                queue.waiting.drain(..count).collect()
            };
            // The server may have closed an idle connection, so a failure is retried on a new one.
            let was_idle = connection.is_some();
            let mut result = self.exchange(&mut connection, &mut batch).await;
            if was_idle && result.is_err() {
                result = self.exchange(&mut connection, &mut batch).await;
            }
            if let Err(error) = result {
                batch.into_iter().for_each(|asked| drop(asked.reply.send(Err(error.to_string()))));
            }
        }
    }

    /// Answers the requests of `batch` and removes them. After an error, `kept` has no connection.
    async fn exchange(
        &self,
        kept: &mut Option<Open>,
        batch: &mut VecDeque<Asked>,
    ) -> io::Result<()> {
        let Open { mut connection, mut is_foreign } = match kept.take() {
            Some(open) => open,
            None => self.open().await?,
        };
        if !is_foreign && batch.iter().any(|asked| asked.request == Request::Delete) {
            is_foreign = self.prove_foreign(&mut connection).await?;
            if !is_foreign {
                return Err(io::Error::other("the cluster is too full to be compared with it"));
            }
        }
        batch.retain(|asked| !asked.reply.is_closed());
        let exchange = async {
            let mut requests = Vec::new();
            batch.iter().for_each(|it| connection.put(it.request, &it.key, &mut requests));
            connection.send(&requests).await?;
            while let Some(Asked { request, key, .. }) = batch.front() {
                let item = connection.reply(*request, key, self.value_len_max()).await?;
                let is_hidden = connection.redis.is_some_and(|redis| redis.hides(key));
                let reply = if is_hidden { Err(HIDDEN.to_owned()) } else { Ok(item) };
                batch.pop_front().map(|asked| asked.reply.send(reply));
            }
            *kept = Some(Open { connection, is_foreign });
            Ok(())
        };
        within(REPLY_WITHIN, exchange).await
    }
}

async fn within<T>(limit: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(limit, work)
        .await
        .map_err(|_| io::Error::other(format!("no reply within {limit:?}")))?
}

impl Connection {
    fn can_have(&self, key: &[u8]) -> bool {
        self.redis.map_or(self.dialect.can_name(key), |redis| redis.can_have(key))
    }

    /// Appends a request, for whose reply [`Connection::reply`] is called in the same order.
    pub(crate) fn put(&mut self, request: Request, key: &[u8], out: &mut Vec<u8>) {
        match (self.can_have(key), &mut self.redis, request) {
            (false, ..) => {}
            (true, Some(redis), _) => redis.put(request, key, out),
            (true, None, Request::Delete) => self.dialect.put_delete(key, out),
            (true, None, _) => self.dialect.put_get(key, request == Request::Get, out),
        }
    }

    pub(crate) async fn reply(
        &mut self,
        request: Request,
        key: &[u8],
        value_len_max: u64,
    ) -> io::Result<Option<OldItem>> {
        if !self.can_have(key) {
            return Ok(None);
        }
        if self.redis.is_some() {
            return self.redis_reply(request, key, value_len_max).await;
        }
        let line = self.line().await?;
        if request == Request::Delete {
            return parse_delete(&line).map(|()| None).map_err(io::Error::other);
        }
        let found = self.dialect.parse_get(&line).map_err(io::Error::other)?;
        let Some(Found { flags, ttl, value_len, .. }) = found else { return Ok(None) };
        let value = match value_len {
            Some(len) => self.value(len, request == Request::Get && len <= value_len_max).await?,
            None => None,
        };
        let left = match ttl {
            Ttl::Endless => None,
            Ttl::Left(left) => Some(left.max(Duration::from_secs(1))),
            Ttl::Unknown => Some(UNKNOWN_TTL),
        };
        let after = |left: Duration| Expiry::AfterMillis(left.as_secs().saturating_mul(1000));
        Ok(Some(OldItem { flags, expiry: left.map_or(Expiry::Never, after), value }))
    }
}

const HIDDEN: &str = "the Redis refuses SELECT: allow it for all databases, and restart the agent";
/// The connections of one agent to one old server.
const CONNECTIONS_MAX: usize = 4;
/// A pipeline of this length fits into a socket buffer, so sending never waits for the replies.
const PIPELINE_COUNT_MAX: usize = 128;
/// The TTL of an item whose server reports none. Session stores renew it at the next page view.
const UNKNOWN_TTL: Duration = Duration::from_secs(24 * 60 * 60);
/// Shorter than a client waits for the cluster.
const REPLY_WITHIN: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

    use super::*;

    /// Method: a server that knows no meta commands, as those of version 1.5, and closes
    /// connections.
    #[tokio::test]
    async fn a_server_of_version_1_5() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let serving = tokio::spawn(async move {
            for _ in 0..2 {
                let mut stream = BufReader::new(listener.accept().await.unwrap().0);
                for (asked, reply) in [
                    ("mn\r\n", "ERROR\r\n"),
                    ("gets k\r\n", "VALUE k 7 5 1\r\nvalue\r\nEND\r\n"),
                    ("gets large\r\n", "VALUE large 7 6 1\r\nvalues\r\nEND\r\n"),
                    ("gets none\r\n", "END\r\n"),
                ] {
                    let mut line = String::new();
                    stream.read_line(&mut line).await.unwrap();
                    assert_eq!(line, asked);
                    stream.write_all(reply.as_bytes()).await.unwrap();
                }
            }
        });
        let options = OldServers { value_len_max: 5, ..OldServers::default() };
        let server = OldServer::new(address, options, None);
        let get = async |key: &str| server.ask(Request::Get, key.as_bytes()).await;
        for _ in 0..2 {
            let item = get("k").await.unwrap().unwrap();
            assert_eq!((item.flags, item.value), (7, Some(b"value".to_vec())));
            assert_eq!(get("large").await.unwrap().unwrap().value, None);
            assert!(get("none").await.unwrap().is_none());
        }
        serving.await.unwrap();
        assert!(get("a key").await.unwrap().is_none(), "no item can have it");
        assert!(get("k").await.is_err(), "the server has ended");
    }
}
