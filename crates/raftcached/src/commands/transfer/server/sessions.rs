//! What a raftcached knows about sessions, and a memcached does not.

use anyhow::{Context as _, bail};
use engine::{Ending, UnixMillis};
use protocol::client::{Dialect, number};

use super::Server;
use crate::commands::transfer::Item;
use crate::commands::transfer::batch::Room;

/// Tells the sessions of a cluster by their keys.
#[derive(Debug, Clone, Default)]
pub(crate) struct SessionGuess {
    /// The prefixes of the cluster's `--reserve`.
    pub(super) reserved: Vec<Vec<u8>>,
}

impl SessionGuess {
    /// Whether an item looks like a session, as `status` counts them.
    pub(crate) fn is_session(&self, key: &[u8], value_len: usize) -> bool {
        engine::is_session(key, value_len, self.is_reserved(key))
    }

    /// Whether a key looks like that of a session, or of its lock or companion.
    pub(crate) fn is_part_of_session(&self, key: &[u8]) -> bool {
        engine::is_part_of_session(key, self.is_reserved(key))
    }

    fn is_reserved(&self, key: &[u8]) -> bool {
        let name = engine::Database::split(key).1;
        self.reserved.iter().any(|prefix| name.starts_with(prefix))
    }
}

impl Server {
    /// Reads the sessions among the `stored` items once, as their users have done before. They are
    /// then safe from eviction, like sessions whose users have come back.
    pub(super) fn protect_sessions<'a>(
        &mut self,
        stored: impl Iterator<Item = &'a Item>,
    ) -> anyhow::Result<()> {
        let is_session =
            |item: &&Item| self.is_raftcached && self.guess.is_session(&item.key, item.value.len());
        let (sessions, mut requests) = (Vec::from_iter(stored.filter(is_session)), Vec::new());
        sessions.iter().for_each(|item| self.dialect.put_meta(b'g', &item.key, "", &mut requests));
        self.send(&requests)?;
        sessions.iter().try_for_each(|_| self.line().map(drop))
    }

    /// Whether the server answers [`Server::endings`].
    pub(crate) fn has_history(&mut self) -> anyhow::Result<bool> {
        self.send(b"ended\r\n")?;
        Ok(self.line()? != b"ERROR")
    }

    /// For each key, whether an application has ended its item on purpose. Of keys that are asked
    /// for together, all get the shortest history.
    pub(crate) fn endings(&mut self, keys: &[&[u8]]) -> anyhow::Result<Vec<Ending>> {
        let mut all = Vec::new();
        for keys in Room::ENDED.split(keys, |key| key) {
            let (mut request, mut endings) = (Vec::new(), vec![Ending::default(); keys.len()]);
            Dialect::put_ended(keys, &mut request);
            self.send(&request)?;
            let known_since = loop {
                let line = self.line()?;
                let words: Vec<_> = line.split(|byte| *byte == b' ').collect();
                match words[..] {
                    [b"END"] => break None,
                    [b"END", since] => break number(since).map(UnixMillis),
                    [b"ENDED", place, at] => {
                        named(&mut endings, place)?.at = number(at).map(UnixMillis)
                    }
                    [b"RETURNED", place] => named(&mut endings, place)?.is_returned = true,
                    _ => bail!("{} replies to ended: {}", self.link.address, line.escape_ascii()),
                }
            };
            all.extend(endings.into_iter().map(|ending| Ending { known_since, ..ending }));
        }
        Ok(all)
    }
}

fn named<'a>(endings: &'a mut [Ending], place: &[u8]) -> anyhow::Result<&'a mut Ending> {
    let place = number(place).and_then(|place| usize::try_from(place).ok());
    place.and_then(|place| endings.get_mut(place)).context("the reply to ended names no key")
}
