//! The servers in which applications keep sessions, and one client for both protocols.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::LazyLock;

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::{Bed, Process, RespClient, RespValue, Rng, TextClient};

/// The server that a site moves away from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OldServer {
    /// A memcached that never evicts, because `import` passes no delete on during evictions.
    RoomyMemcached,
    FullMemcached,
    FullRedis,
}

/// The setting of an application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Store {
    Memcached(SocketAddr),
    Redis(SocketAddr),
}

pub(super) enum Connection {
    Memcached(TextClient),
    Redis(RespClient),
}

impl OldServer {
    /// The first spare machine.
    const HOST: usize = 3;

    pub(super) fn program(self) -> &'static str {
        if self == Self::FullRedis { "redis-server" } else { "memcached" }
    }

    /// Starts the server for `mib` of items, under the names and the port that the manual uses.
    pub(super) fn start(self, bed: &Bed, mib: usize) -> Result<Process> {
        let options = match self {
            Self::RoomyMemcached => format!("-u root -m {}", 4 * mib),
            Self::FullMemcached => format!("-u root -m {mib}"),
            Self::FullRedis => format!(
                "--port {PORT} --protected-mode no --save '' --maxmemory {mib}mb \
                 --maxmemory-policy allkeys-lru"
            ),
        };
        for name in ["cache.example", "old1.example"] {
            bed.point_name(name, &[Self::HOST]);
        }
        let mut process = bed.shell(Self::HOST)?.start(&format!("{} {options}", self.program()))?;
        process.wait_until("listening", |_| self.store(bed).connect(bed, 0).is_ok())?;
        Ok(process)
    }

    pub(super) fn store(self, bed: &Bed) -> Store {
        let address = SocketAddr::from((bed.hosts.address(Self::HOST), PORT));
        if self == Self::FullRedis { Store::Redis(address) } else { Store::Memcached(address) }
    }
}

impl Store {
    /// The agent on the application's own host.
    pub(super) fn agent() -> Self {
        Self::Memcached((Ipv4Addr::LOCALHOST, PORT).into())
    }

    pub(super) fn connect(self, bed: &Bed, application: usize) -> Result<Connection> {
        Ok(match self {
            Self::Memcached(address) => {
                Connection::Memcached(bed.connect_to(application, address)?.into())
            }
            Self::Redis(address) => Connection::Redis(bed.connect_to(application, address)?.into()),
        })
    }
}

impl Connection {
    /// The number that [`Self::set`] has stored.
    pub(super) fn get(&mut self, key: &str) -> Result<Option<u64>> {
        let value = match self {
            Self::Memcached(client) => client.get(key)?.map(|item| item.value),
            Self::Redis(client) => {
                let reply = client.ask(&format!("GET {key}"))?;
                if reply == RespValue::Nil {
                    return Ok(None);
                }
                let RespValue::Bulk(value) = reply else { bail!("answered {reply:?}") };
                Some(value)
            }
        };
        let Some(value) = value else { return Ok(None) };
        let number = u64::from_le_bytes(*value.first_chunk().context("a truncated value")?);
        ensure!(value == value_of(key, number), "a corrupt value");
        Ok(Some(number))
    }

    /// Stores `number`, padded to [`VALUE_LEN`], under each key in one pipeline.
    pub(super) fn set(&mut self, keys: &[&str], number: u64) -> Result<()> {
        match self {
            Self::Memcached(client) => {
                let set = |key: &&str| {
                    let line = format!("set {key} 0 {TTL_SECONDS} {VALUE_LEN}\r\n");
                    [line.as_bytes(), &value_of(key, number), b"\r\n"].concat()
                };
                client.send(&keys.iter().map(set).collect::<Vec<_>>().concat())?;
                Ok(client.all_stored(keys.len())?)
            }
            Self::Redis(client) => {
                let set = |key: &&str| {
                    let value = value_of(key, number);
                    RespClient::encode(&[b"SETEX", key.as_bytes(), TTL_SECONDS.as_bytes(), &value])
                };
                client.send(&keys.iter().map(set).collect::<Vec<_>>().concat())?;
                keys.iter().try_for_each(|_| {
                    let reply = client.reply()?;
                    ensure!(matches!(reply, RespValue::Status(_)), "answered {reply:?}");
                    Ok(())
                })
            }
        }
    }

    pub(super) fn delete(&mut self, key: &str) -> Result<()> {
        match self {
            Self::Memcached(client) => Ok(client.delete(key).map(drop)?),
            Self::Redis(client) => Ok(client.ask(&format!("DEL {key}")).map(drop)?),
        }
    }
}

/// The padding is random, because snapshots are compressed.
fn value_of(key: &str, number: u64) -> Vec<u8> {
    static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| Rng::new(0).bytes(NOISE_LEN + VALUE_LEN));
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(key);
    let (_, noise) = NOISE.split_at(Rng::new(hash).index(NOISE_LEN));
    let (padding, _) = noise.split_at(VALUE_LEN - size_of::<u64>());
    [&number.to_le_bytes(), padding].concat()
}

/// Far more than the window of the compression.
const NOISE_LEN: usize = 2 << 20;
/// Sessions and cache entries have one size, so that they compete for the same memory.
pub(super) const VALUE_LEN: usize = 4000;
const TTL_SECONDS: &str = "86400";
const PORT: u16 = 11211;
