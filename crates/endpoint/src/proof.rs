//! The proofs that items can move out of a server, and that the server is not this cluster.
//!
//! A move ends with a delete on the old server. If that server led back to this cluster, the delete
//! would remove the only copy.

use std::hash::{BuildHasher as _, RandomState};
use std::io;

use engine::{Command, Database, Delete, Outcome, Unavailable};
use replication::Agent;

use crate::RedisReply;
use crate::connection::{Connection, wrong_kind};
use crate::moving::{LOCK_PREFIX, propose, take_lock};
use crate::old_server::Request;

impl Connection {
    /// Tries the commands of a move on a key that no server has. Returns whether the user may move
    /// a string under such a key, and not only the keys or the hashes of its application.
    pub(crate) async fn prove_rights(&mut self) -> io::Result<bool> {
        let key = unique_key();
        let Some(redis) = self.redis else {
            self.finds(Request::Get, &key).await?;
            return self.finds(Request::Delete, &key).await.map(|_| true);
        };
        if redis.is_replica {
            return Err(wrong_kind(
                "a replica cannot delete the items that move: name the primary",
            ));
        }
        if redis.has_field_ttls {
            return Err(wrong_kind(
                "the Redis has hash fields with their own TTL, which would never expire here: \
                 copy the other keys with import --prefix",
            ));
        }
        let names = ["GET", "HGETALL", "TYPE", "PTTL", "DEL"];
        let commands = names.map(|name| (Database::FIRST, vec![name.as_bytes(), &key]));
        let replies = self.redis_ask(&commands).await?;
        // A user may be limited to its application's keys. Redis checks the command before the key.
        let is_limited = replies.iter().any(RedisReply::is_forbidden)
            && self.has_writable_keys().await? != Some(false);
        let mut errors = names.iter().zip(&replies).map(|(name, reply)| {
            let RedisReply::Error(why) = reply else { return None };
            let text = format!("the Redis refuses {name}, which a move needs: {why}");
            let error =
                if reply.is_forbidden() { wrong_kind(text) } else { io::Error::other(text) };
            let is_about_key = reply.is_forbidden() && !why.contains("to run the");
            (!(is_limited && is_about_key)).then_some(error)
        });
        // One of the two reads is enough for an application that has only strings, or only hashes.
        let (string, hash) = (errors.next().flatten(), errors.next().flatten());
        hash.and(string).or(errors.flatten().next()).map_or(Ok(()), Err)?;
        let mut replies = names.iter().zip(&replies);
        Ok(replies.all(|(name, reply)| *name == "HGETALL" || !reply.is_forbidden()))
    }

    /// Stores an item, and takes it out with the requests of a move, because a hit has other replies
    /// than a miss. A server that refuses the item passes, because no move needs to store one.
    pub(crate) async fn move_own_item(&mut self) -> io::Result<()> {
        let key = unique_key();
        let is_stored = if self.redis.is_some() {
            let set = [(Database::FIRST, vec![&b"SET"[..], &key, b"1", b"EX", b"60"])];
            self.redis_ask(&set).await?.first().and_then(RedisReply::text).is_some()
        } else {
            self.ask(&[b"set ", &key[..], b" 0 60 1\r\n1\r\n"].concat()).await? == b"STORED"
        };
        if !is_stored {
            return Ok(());
        }
        let requests = [Request::Look, Request::Get, Request::Delete, Request::Look];
        let (mut out, mut found) = (Vec::new(), Vec::new());
        requests.iter().for_each(|request| self.put(*request, &key, &mut out));
        self.send(&out).await?;
        for request in requests {
            found.push(self.reply(request, &key, 1).await?);
        }
        match &found[..] {
            [Some(_), Some(item), _, None] if item.value.as_deref() == Some(b"1") => Ok(()),
            [.., Some(_)] => Err(io::Error::other("the server keeps a test item after its delete")),
            _ => Err(io::Error::other("the server does not return a test item that it has stored")),
        }
    }

    /// Whether a key pattern of the Redis user allows writes; `None` if the server does not tell.
    async fn has_writable_keys(&mut self) -> io::Result<Option<bool>> {
        let name = self.redis_ask(&[(Database::FIRST, vec![b"ACL", b"WHOAMI"])]).await?;
        let Some(name) = name.first().and_then(RedisReply::text) else { return Ok(None) };
        let user = self.redis_ask(&[(Database::FIRST, vec![b"ACL", b"GETUSER", name])]).await?;
        Ok(user.first().filter(|user| !user.list().is_empty()).map(allows_writes))
    }

    /// Stores a new key in the cluster, and fails if this server then has it. Unlike a comparison of
    /// ids or addresses, that sees through proxies, agents and other shards. Returns false if the
    /// cluster has no room for the key, so that nothing is proven.
    pub(crate) async fn prove_foreign(&mut self, agent: &Agent) -> io::Result<bool> {
        let unsure = |why| io::Error::other(format!("cannot compare it with the cluster: {why}"));
        let key = unique_key();
        match take_lock(agent, &key).await {
            Ok(_) => {}
            Err(Unavailable::NoRoomForOldItem | Unavailable::NoSpace) => return Ok(false),
            Err(why) => return Err(unsure(why)),
        }
        let is_found = if self.redis.is_some() {
            match self.redis_ask(&[(Database::FIRST, vec![b"TYPE", &key])]).await?.pop() {
                // raftcached has no rights for single keys.
                Some(reply) if reply.is_forbidden() => false,
                Some(RedisReply::Error(why)) => return Err(io::Error::other(why)),
                reply => reply != Some(RedisReply::Text(b"none".into())),
            }
        } else {
            self.finds(Request::Look, &key).await?
        };
        let delete = Command::Delete(Delete { key: &key, ..Delete::default() });
        let deleted = propose(agent, &delete).await;
        if is_found {
            return Err(wrong_kind("the address leads to this cluster itself"));
        }
        // A key that was evicted or flushed meanwhile is missing on every server.
        Ok(deleted.map_err(unsure)? == Outcome::Deleted)
    }

    async fn finds(&mut self, request: Request, key: &[u8]) -> io::Result<bool> {
        let mut out = Vec::new();
        self.put(request, key, &mut out);
        self.send(&out).await?;
        Ok(self.reply(request, key, 0).await?.is_some())
    }
}

/// Whether a user or a selector, as `ACL GETUSER` describes it, has keys that are not read-only.
fn allows_writes(rules: &RedisReply) -> bool {
    rules.list().as_chunks().0.iter().any(|[name, value]| match (name.text(), value.text()) {
        (Some(b"keys"), Some(patterns)) => patterns
            .split(|byte| *byte == b' ')
            .any(|pattern| !pattern.is_empty() && !pattern.starts_with(b"%R~")),
        // Redis 6 has a list, and no read-only patterns.
        (Some(b"keys"), None) => !value.list().is_empty(),
        (Some(b"selectors"), _) => value.list().iter().any(allows_writes),
        _ => false,
    })
}

fn unique_key() -> Vec<u8> {
    format!("{LOCK_PREFIX}{:016x}", RandomState::new().hash_one(())).into_bytes()
}
