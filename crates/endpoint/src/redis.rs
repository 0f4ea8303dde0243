//! The client's side of the Redis protocol, as far as moving items in from a Redis needs it.
//!
//! Keys are those of items here: their prefix selects the database of the Redis.

use std::io;
use std::time::Duration;

use engine::{Database, Expiry, HASH_FLAGS, hash_value};
use protocol::RespReply;

use crate::connection::{Connection, Login, wrong_kind};
use crate::diagnosis::NEEDS_PASSWORD;
use crate::old_server::{OldItem, Request};

/// The state of a connection to a Redis.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Redis {
    /// The databases that the server has, of those that raftcached has.
    pub(crate) database_count: u8,
    /// Whether further databases may have keys, which this user cannot select.
    hides_databases: bool,
    pub(crate) is_replica: bool,
    /// Whether the server had told of hash fields with a TTL when the connection was opened.
    pub(crate) has_field_ttls: bool,
    /// The database after the requests that were sent, and after those whose replies were read.
    sent_to: Database,
    read_from: Database,
}

/// A whole reply of a Redis that holds no value of an item.
#[derive(Debug, PartialEq, Eq)]
pub enum RedisReply {
    /// A simple or a bulk string.
    Text(Vec<u8>),
    /// An error, with control bytes escaped.
    Error(String),
    /// An integer.
    Number(i64),
    /// A null, or a string that was too long to keep.
    Null,
    /// An array.
    List(Vec<Self>),
}

impl RedisReply {
    /// The bytes of a string.
    pub fn text(&self) -> Option<&[u8]> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    /// The value of an integer that is not negative.
    pub fn number(&self) -> Option<u64> {
        if let Self::Number(number) = self { u64::try_from(*number).ok() } else { None }
    }

    /// The elements of an array. Other replies have none.
    pub fn list(&self) -> &[Self] {
        if let Self::List(list) = self { list } else { &[] }
    }

    /// Whether an ACL has refused the command.
    pub fn is_forbidden(&self) -> bool {
        matches!(self, Self::Error(why) if why.starts_with("NOPERM"))
    }
}

/// A reply, or an element of one.
#[derive(Debug, PartialEq, Eq)]
enum Element {
    Status(Vec<u8>),
    Error(String),
    Number(i64),
    Null,
    /// `None` if it was too long to keep.
    Bulk(Option<Vec<u8>>),
    /// The elements follow.
    Array(u64),
}

impl Redis {
    /// Whether the server can have an item under `key`.
    pub(crate) fn can_have(&self, key: &[u8]) -> bool {
        Database::split(key).0.number() < self.database_count
    }

    /// Whether the server may have an item under `key`, but cannot be asked for it.
    pub(crate) fn hides(&self, key: &[u8]) -> bool {
        self.hides_databases && !self.can_have(key)
    }

    /// Appends the commands of `request`, for a key that the server [can have](Redis::can_have).
    pub(crate) fn put(&mut self, request: Request, key: &[u8], out: &mut Vec<u8>) {
        let (database, key) = Database::split(key);
        self.put_select(database, out);
        // The type is not known, so one of the two reads fails.
        let names: &[&str] = match request {
            Request::Delete => &["DEL"],
            Request::Look => &["TYPE", "PTTL"],
            Request::Get => &["GET", "HGETALL", "PTTL"],
        };
        names.iter().for_each(|name| put_command(&[name.as_bytes(), key], out));
    }

    fn put_select(&mut self, database: Database, out: &mut Vec<u8>) {
        if std::mem::replace(&mut self.sent_to, database) != database {
            put_command(&[b"SELECT", database.number().to_string().as_bytes()], out);
        }
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "every other reply is unexpected")]
impl Connection {
    /// Logs in, and checks that this one server has all keys.
    pub(crate) async fn greet_redis(&mut self, login: Option<&Login>) -> io::Result<()> {
        if let Some(Login { user, password }) = login {
            // Versions before 6 have no users.
            let user = Some(user.as_bytes()).filter(|user| *user != b"default");
            let words: Vec<_> = [Some(&b"AUTH"[..]), user, Some(password.as_bytes())].into();
            self.send_command(&words.into_iter().flatten().collect::<Vec<_>>()).await?;
            if let Element::Error(why) = self.element(0).await? {
                return Err(wrong_kind(format!("the Redis refuses the password: {why}")));
            }
        }
        let info = self.redis_description().await?;
        let has = |field: &str| info.lines().any(|line| line.ends_with(field));
        if has("_mode:sentinel") || has("_mode:cluster") || has("cluster_enabled:1") {
            return Err(wrong_kind("a Sentinel or a Redis Cluster is no source: name one primary"));
        }
        let (is_replica, has_field_ttls) = (has("role:slave"), info.lines().any(counts_field_ttls));
        self.redis =
            Some(Redis { is_replica, has_field_ttls, ..self.find_databases(&info).await? });
        Ok(())
    }

    /// Tries to select each database, and ends in the first.
    async fn find_databases(&mut self, info: &str) -> io::Result<Redis> {
        let mut redis = Redis::default();
        let mut selects = Vec::new();
        let databases: Vec<_> = (1..=u8::MAX).map_while(Database::new).collect();
        let all = databases.iter().chain([&Database::FIRST]);
        all.clone().for_each(|database| redis.put_select(*database, &mut selects));
        self.send(&selects).await?;
        let mut replies = Vec::new();
        for _ in all {
            replies.push(self.redis_receive(0).await?);
        }
        let is_done = |reply: &RedisReply| reply.text().is_some();
        if !replies.pop().as_ref().is_some_and(is_done) && replies.iter().any(is_done) {
            return Err(wrong_kind("the Redis refuses SELECT 0: allow SELECT for all databases"));
        }
        // A proxy may know no `SELECT`.
        redis.database_count = replies.iter().take_while(|it| is_done(it)).fold(1, |n, _| n + 1);
        redis.hides_databases = if info.contains("# Keyspace") {
            let mut others = (redis.database_count..=u8::MAX).map_while(Database::new);
            others.any(|it| info.contains(&format!("\ndb{}:", it.number())))
        } else {
            replies.iter().any(RedisReply::is_forbidden)
        };
        Ok(redis)
    }

    /// The reply to `INFO`. If that is forbidden or renamed, the mode and the role in the same form.
    async fn redis_description(&mut self) -> io::Result<String> {
        self.send_command(&[b"INFO", b"default"]).await?;
        match self.element(TEXT_LEN_MAX).await? {
            Element::Bulk(Some(text)) => return Ok(String::from_utf8_lossy(&text).into_owned()),
            Element::Error(why) if why.starts_with("NOPERM") || why.starts_with("ERR unknown") => {}
            Element::Error(why) if why.starts_with("NOAUTH") => {
                return Err(wrong_kind(format!("{NEEDS_PASSWORD} ({why})")));
            }
            Element::Error(why) if why.starts_with("NO") => {
                return Err(wrong_kind(format!("the Redis refuses INFO: {why}")));
            }
            other => return Err(unexpected(&other)),
        }
        self.send_command(&[b"HELLO", b"2"]).await?;
        let hello = self.redis_receive(0).await?;
        let lines = hello.list().iter().filter_map(|word| match word.text()? {
            b"sentinel" => Some("redis_mode:sentinel\n"),
            b"cluster" => Some("redis_mode:cluster\n"),
            b"replica" => Some("role:slave\n"),
            _ => None,
        });
        Ok(lines.collect())
    }

    pub(crate) async fn redis_ask(
        &mut self,
        commands: &[(Database, Vec<&[u8]>)],
    ) -> io::Result<Vec<RedisReply>> {
        let (mut out, mut replies) = (Vec::new(), Vec::new());
        for (database, words) in commands {
            self.redis.iter_mut().for_each(|redis| redis.put_select(*database, &mut out));
            put_command(words, &mut out);
        }
        self.send(&out).await?;
        for (database, _) in commands {
            self.read_select(*database).await?;
            replies.push(self.redis_receive(0).await?);
        }
        Ok(replies)
    }

    /// Reads a reply, or an element within `depth` arrays.
    pub(crate) async fn redis_receive(&mut self, depth: u8) -> io::Result<RedisReply> {
        Ok(match self.element(TEXT_LEN_MAX).await? {
            Element::Status(text) | Element::Bulk(Some(text)) => RedisReply::Text(text),
            Element::Error(why) => RedisReply::Error(why),
            Element::Number(number) => RedisReply::Number(number),
            Element::Null | Element::Bulk(None) => RedisReply::Null,
            Element::Array(count @ ..=ELEMENTS_MAX) if depth < DEPTH_MAX => {
                let mut list = Vec::new();
                for _ in 0..count {
                    list.push(Box::pin(self.redis_receive(depth + 1)).await?);
                }
                RedisReply::List(list)
            }
            other => return Err(unexpected(&other)),
        })
    }

    /// Reads the replies to what [`Redis::put`] has appended. An item that is too large, or neither a
    /// string nor a hash, has no value. After a forbidden `Get`, the connection stays usable.
    pub(crate) async fn redis_reply(
        &mut self,
        request: Request,
        key: &[u8],
        value_len_max: u64,
    ) -> io::Result<Option<OldItem>> {
        self.read_select(Database::split(key).0).await?;
        let content = match request {
            Request::Get => match self.content(value_len_max).await {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    return self.element(0).await.and(Err(error));
                }
                content => content?,
            },
            // Other types never move, so a write of their key must not delete them.
            Request::Look => match self.element(0).await? {
                Element::Status(kind) => {
                    matches!(&kind[..], b"string" | b"hash").then_some((0, None))
                }
                other => return Err(unexpected(&other)),
            },
            Request::Delete => None,
        };
        let expiry = match self.element(0).await? {
            Element::Number(_) if request == Request::Delete => return Ok(None),
            Element::Number(-2) => return Ok(None),
            Element::Number(ms) => u64::try_from(ms).map_or(Expiry::Never, Expiry::AfterMillis),
            other => return Err(unexpected(&other)),
        };
        Ok(content.map(|(flags, value)| OldItem { flags, expiry, value }))
    }

    /// The flags and the value, from the replies to `GET` and `HGETALL`.
    async fn content(&mut self, len_max: u64) -> io::Result<Option<(u32, Option<Vec<u8>>)>> {
        let is_other =
            |it: &Element| matches!(it, Element::Error(why) if why.starts_with("WRONGTYPE"));
        let (string, hash) = (self.element(len_max).await?, self.element(0).await?);
        let (mut parts, mut room) = (Some(Vec::new()), len_max);
        for _ in 0..if let Element::Array(count) = hash { count } else { 0 } {
            let part = self.bulk(room).await?;
            room = room.saturating_sub(part.as_ref().map_or(room, |part| part.len() as u64 + 4));
            parts = parts.zip(part).filter(|_| room != 0).map(|(mut parts, part)| {
                parts.push(part);
                parts
            });
        }
        let encode = |parts: Vec<Vec<u8>>| {
            hash_value(parts.as_chunks().0.iter().map(|[name, value]| (&name[..], &value[..])))
        };
        Ok(match (string, hash) {
            (_, Element::Array(2..)) => Some((HASH_FLAGS, parts.map(encode))),
            (Element::Bulk(value), _) => Some((0, value)),
            (string, hash) if is_other(&string) && is_other(&hash) => Some((0, None)),
            // The key was deleted or created between the two.
            (string, Element::Array(0)) if string == Element::Null || is_other(&string) => None,
            (Element::Null, hash) if is_other(&hash) => None,
            (string, other) if is_other(&string) => return Err(unexpected(&other)),
            (Element::Null, other) | (other, _) => return Err(unexpected(&other)),
        })
    }

    async fn read_select(&mut self, database: Database) -> io::Result<()> {
        let before = self.redis.as_mut().map(|it| std::mem::replace(&mut it.read_from, database));
        if before == Some(database) {
            return Ok(());
        }
        let reply = self.element(0).await?;
        if let Element::Status(_) = reply { Ok(()) } else { Err(unexpected(&reply)) }
    }

    async fn send_command(&mut self, words: &[&[u8]]) -> io::Result<()> {
        let mut out = Vec::new();
        put_command(words, &mut out);
        self.send(&out).await
    }

    async fn bulk(&mut self, len_max: u64) -> io::Result<Option<Vec<u8>>> {
        let reply = self.element(len_max).await?;
        if let Element::Bulk(bytes) = reply { Ok(bytes) } else { Err(unexpected(&reply)) }
    }

    /// Keeps a string of up to `len_max` bytes. A server that runs a long script or loads its data
    /// gives an error of the kind `ResourceBusy`, so that no caller takes that for a refusal.
    async fn element(&mut self, len_max: u64) -> io::Result<Element> {
        let line = self.line().await?;
        let (kind, rest) = line.split_first().unwrap_or((&0, &[]));
        let number = str::from_utf8(rest).ok().and_then(|it| it.parse::<i64>().ok());
        Ok(match (kind, number, number.and_then(|it| u64::try_from(it).ok())) {
            (b'+', ..) => Element::Status(rest.to_vec()),
            (b'-', ..) if rest.starts_with(b"BUSY ") || rest.starts_with(b"LOADING ") => {
                let why = format!("the Redis replies {}", rest.escape_ascii());
                return Err(io::Error::new(io::ErrorKind::ResourceBusy, why));
            }
            (b'-', ..) => Element::Error(rest.escape_ascii().to_string()),
            (b':', Some(number), _) => Element::Number(number),
            (b'$' | b'*', Some(-1), _) => Element::Null,
            (b'$', _, Some(len)) => Element::Bulk(self.value(len, len <= len_max).await?),
            (b'*', _, Some(count)) => Element::Array(count),
            _ => return Err(io::Error::other("the server's reply is not in the Redis protocol")),
        })
    }
}

impl OldItem {
    /// The time that the item has left; `None` if it never expires.
    pub fn ttl(&self) -> Option<Duration> {
        if let Expiry::AfterMillis(ms) = self.expiry {
            Some(Duration::from_millis(ms))
        } else {
            None
        }
    }
}

/// Whether a line of `INFO` counts keys with fields that expire, as Redis 7.4 and Valkey 9 have.
pub fn counts_field_ttls(line: &str) -> bool {
    line.split(',').filter_map(|it| it.split_once('=')).any(|(name, count)| {
        matches!(name, "subexpiry" | "keys_with_volatile_items") && count != "0"
    })
}

fn put_command(words: &[&[u8]], out: &mut Vec<u8>) {
    RespReply::default().array(words.len(), out);
    words.iter().for_each(|word| RespReply::default().bulk(word, out));
}

/// Quotes only errors, because other replies hold clients' data.
fn unexpected(reply: &Element) -> io::Error {
    let why = if let Element::Error(why) = reply { why } else { "something unexpected" };
    let is_forbidden = why.starts_with("NOPERM");
    let kind = if is_forbidden { io::ErrorKind::PermissionDenied } else { io::ErrorKind::Other };
    io::Error::new(kind, format!("the Redis replies {why}"))
}

const TEXT_LEN_MAX: u64 = 1 << 20;
const ELEMENTS_MAX: u64 = 1 << 20;
/// `HELLO` nests the arguments of modules four deep.
const DEPTH_MAX: u8 = 8;
