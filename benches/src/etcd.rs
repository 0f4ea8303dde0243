//! A cluster of etcd, and the load on it: `KV.Put` over gRPC, as etcd's own benchmark does it.
//!
//! Field numbers are those of etcd's `api/etcdserverpb/rpc.proto` and `api/mvccpb/kv.proto`. Unused
//! fields are left out, and prost skips them.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use cluster_tests::{Process, free_addresses};
use hdrhistogram::Histogram;
use http::uri::PathAndQuery;
use load::{Random, Work};
use tokio::runtime::Runtime;
use tokio::task::{JoinSet, LocalSet};
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use crate::contest::{Asked, Busy, Contender, ITEM_COUNT};
use crate::interrupt;
use crate::summary::Phase;

/// Three members of etcd, and the single-threaded runtime of their clients.
#[derive(Debug)]
struct Etcd {
    members: Vec<Member>,
    runtime: Runtime,
    value_len: u16,
}

#[derive(Debug)]
struct Member {
    process: Process,
    client: SocketAddr,
}

/// Open connections to the leader.
struct BusyEtcd<'a> {
    etcd: &'a Etcd,
    connections: Vec<Connection>,
}

/// A dedicated HTTP/2 connection with one request in flight.
#[derive(Debug, Clone)]
struct Connection {
    rpc: Grpc<Channel>,
    /// Keys are `index`, `index + stride`, ...: no two connections share one.
    index: usize,
    stride: usize,
    random: Random,
    /// Makes every value differ from the one before.
    version: u64,
    /// The key and the value of the last acknowledged put.
    last: Option<(Vec<u8>, Vec<u8>)>,
    value_len: u16,
}

/// Starts three members, which store values of this length; none if etcd is not installed.
///
/// # Errors
///
/// If the members do not form a cluster in time.
pub(crate) fn start(
    program: &Path,
    directory: &Path,
    value_len: u16,
) -> anyhow::Result<Option<Contender>> {
    let mut command = Command::new(program);
    command.arg("--version").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    if !command.status().is_ok_and(|status| status.success()) {
        eprintln!("etcd left out: there is no {}", program.display());
        return Ok(None);
    }
    let etcd = Etcd::start(program, directory, value_len)?;
    let pids = etcd.members.iter().map(|member| crate::cpu::pid(member.process.id()));
    Ok(Some(Contender::new("etcd", pids.collect(), etcd)))
}

impl Etcd {
    /// Starts the members with etcd's default timers, and waits until each knows a leader.
    fn start(program: &Path, directory: &Path, value_len: u16) -> anyhow::Result<Self> {
        let addresses = free_addresses(2 * MEMBER_COUNT)?;
        let (clients, peers) = addresses.split_at(MEMBER_COUNT);
        let cluster: Vec<String> = peers
            .iter()
            .enumerate()
            .map(|(index, peer)| format!("e{}=http://{peer}", index + 1))
            .collect();
        let mut members = Vec::new();
        for (index, (client, peer)) in clients.iter().zip(peers).enumerate() {
            let name = format!("e{}", index + 1);
            let (client_url, peer_url) = (format!("http://{client}"), format!("http://{peer}"));
            let mut command = Command::new(program);
            command.arg("--data-dir").arg(directory.join(&name)).args(["--name", &name]);
            command.args(["--listen-client-urls", &client_url]);
            command.args(["--advertise-client-urls", &client_url]);
            command.args(["--listen-peer-urls", &peer_url]);
            command.args(["--initial-advertise-peer-urls", &peer_url]);
            command.args(["--initial-cluster", &cluster.join(",")]);
            command.args(["--logger", "zap", "--log-level", "error"]);
            command.args(["--quota-backend-bytes", BACKEND_LEN_MAX]);
            let process = Process::launch(&command, &directory.join(format!("{name}.log")))?;
            members.push(Member { process, client: *client });
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.context("starting a runtime")?;
        let mut etcd = Self { members, runtime, value_len };
        for member in &mut etcd.members {
            let (client, runtime) = (member.client, &etcd.runtime);
            let led = |_: &Process| {
                runtime.block_on(status(client)).is_ok_and(|status| status.leader != 0)
            };
            member.process.wait_until("led", led)?;
        }
        Ok(etcd)
    }

    async fn leader(&self) -> anyhow::Result<SocketAddr> {
        for member in &self.members {
            let status = status(member.client).await?;
            if status.header.is_some_and(|header| header.member_id == status.leader) {
                return Ok(member.client);
            }
        }
        anyhow::bail!("no member of etcd leads")
    }
}

impl Asked for Etcd {
    fn connect(&self, work: Work) -> anyhow::Result<Box<dyn Busy + '_>> {
        self.runtime.block_on(async {
            let leader = self.leader().await?;
            let mut connections = Vec::new();
            for index in 0..work.connections {
                connections.push(Connection {
                    rpc: connect(leader).await?,
                    index,
                    stride: work.connections,
                    random: Random(index as u64),
                    version: 0,
                    last: None,
                    value_len: self.value_len,
                });
            }
            Ok(Box::new(BusyEtcd { etcd: self, connections }) as Box<dyn Busy>)
        })
    }
}

impl Busy for BusyEtcd<'_> {
    fn run(&mut self, length: Duration) -> anyhow::Result<Phase> {
        let latency_ns = Histogram::new_with_bounds(1, LATENCY_NS_MAX, 3).context("histogram")?;
        let latency_ns = Rc::new(RefCell::new(latency_ns));
        let start = Instant::now();
        let run = async {
            let mut tasks = JoinSet::new();
            for mut connection in self.connections.drain(..) {
                let latency_ns = Rc::clone(&latency_ns);
                tasks.spawn_local(async move {
                    while start.elapsed() < length {
                        let took = connection.put().await?;
                        let took = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
                        latency_ns.borrow_mut().saturating_record(took);
                    }
                    anyhow::Ok(connection)
                });
            }
            while let Some(connection) = tasks.join_next().await {
                self.connections.push(connection.context("a connection's task")??);
            }
            anyhow::Ok(())
        };
        LocalSet::new().block_on(&self.etcd.runtime, run)?;
        interrupt::check()?;
        let latency_ns = latency_ns.borrow().clone();
        Ok(Phase { reply_count: latency_ns.len(), elapsed: start.elapsed(), latency_ns })
    }

    fn check(&mut self) -> anyhow::Result<()> {
        self.etcd.runtime.block_on(async {
            for member in &self.etcd.members {
                let mut rpc = connect(member.client).await?;
                for (key, value) in self.connections.iter().filter_map(|one| one.last.as_ref()) {
                    let range = RangeRequest { key: key.clone() };
                    let reply: RangeResponse = unary(&mut rpc, "KV/Range", range).await?;
                    let have = reply.kvs.first().map(|item| &item.value);
                    let key = key.escape_ascii();
                    ensure!(have == Some(value), "{} has another value of {key}", member.client);
                }
            }
            Ok(())
        })
    }
}

impl Connection {
    /// Writes the next version of one of this connection's keys, and returns the latency.
    async fn put(&mut self) -> anyhow::Result<Duration> {
        let own_count = ITEM_COUNT.saturating_sub(self.index).div_ceil(self.stride);
        let key = self.index + self.stride * self.random.below(own_count);
        self.version += 1;
        let key = format!("bench:{key:06}").into_bytes();
        let version = self.version.to_be_bytes();
        let index = self.index.to_be_bytes();
        let value: Vec<u8> =
            version.iter().chain(&index).copied().cycle().take(self.value_len.into()).collect();
        let put = PutRequest { key: key.clone(), value: value.clone() };
        let begun = Instant::now();
        let _: PutResponse = unary(&mut self.rpc, "KV/Put", put).await?;
        let took = begun.elapsed();
        self.last = Some((key, value));
        Ok(took)
    }
}

async fn connect(address: SocketAddr) -> anyhow::Result<Grpc<Channel>> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).context("an address")?;
    let endpoint = endpoint.connect_timeout(STALL).timeout(STALL).tcp_nodelay(true);
    let channel = endpoint.connect().await;
    Ok(Grpc::new(channel.with_context(|| format!("connecting to {address}"))?))
}

async fn status(member: SocketAddr) -> anyhow::Result<StatusResponse> {
    let mut rpc = connect(member).await?;
    unary(&mut rpc, "Maintenance/Status", StatusRequest {}).await
}

async fn unary<Q, A>(rpc: &mut Grpc<Channel>, method: &str, message: Q) -> anyhow::Result<A>
where
    Q: prost::Message + Default + Send + Sync + 'static,
    A: prost::Message + Default + Send + Sync + 'static,
{
    let path = PathAndQuery::try_from(format!("/etcdserverpb.{method}")).context("a method")?;
    rpc.ready().await.context("etcd's connection")?;
    let codec = ProstCodec::<Q, A>::default();
    let reply = rpc.unary(tonic::Request::new(message), path, codec).await;
    Ok(reply.with_context(|| method.to_owned())?.into_inner())
}

#[derive(Clone, PartialEq, prost::Message)]
struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct PutResponse {}

/// A request that has only a key is a linearizable read of that key.
#[derive(Clone, PartialEq, prost::Message)]
struct RangeRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct KeyValue {
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct StatusRequest {}

#[derive(Clone, PartialEq, prost::Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}

const MEMBER_COUNT: usize = 3;
/// History is kept until etcd is told to compact it, and the default of 2 GiB ends a long run.
const BACKEND_LEN_MAX: &str = "8589934592";
/// The timeout of connections and requests. A timeout ends the run.
const STALL: Duration = Duration::from_secs(10);
const LATENCY_NS_MAX: u64 = 60_000_000_000;
