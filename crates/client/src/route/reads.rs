//! Reads of keys that may be in several clusters.

use std::collections::{BTreeSet, VecDeque};

use engine::{Lookup, Unavailable, Wanted};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use super::router::{Router, Routes};
use crate::read::fetcher::Fetched;

impl Router {
    /// Fetches keys for a linearizable read that starts now: the first one at least, and as many
    /// others as fit into a message.
    pub async fn fetch(&self, wanted: Vec<Wanted>) -> Result<Fetched, Unavailable> {
        let since = Instant::now();
        let looks: Vec<_> =
            wanted.iter().filter(|it| !it.is_use).map(|it| it.key.clone()).collect();
        let mut fetched = self.routes().fetch(wanted).await?;
        loop {
            void_overtaking(&mut fetched);
            let moved = fetched.known.iter().filter(|(_, lookup)| is_elsewhere(lookup));
            let again = moved.map(|(key, _)| Wanted::item(key, !looks.contains(key)));
            let again: Vec<_> = again.collect();
            let Some(first) = again.first() else { return Ok(fetched) };
            if !self.await_retry(&first.key, since).await {
                return Ok(fetched);
            }
            let routes = self.routes();
            let Ok(Ok(mut more)) = timeout_at(since + self.budget, routes.fetch(again)).await
            else {
                return Ok(fetched);
            };
            let renew = |known: (_, _)| {
                if is_elsewhere(&known.1) { more.pop(fetched.at) } else { Some(known) }
            };
            fetched.known = fetched.known.into_iter().map_while(renew).collect();
        }
    }
}

impl Routes {
    /// Asks each cluster for its keys, all at the same time.
    async fn fetch(&self, wanted: Vec<Wanted>) -> Result<Fetched, Unavailable> {
        if let [target] = &self.targets[..] {
            return target.fetch(wanted).await;
        }
        let places: Vec<_> = wanted.iter().map(|one| self.place_of(&one.key)).collect();
        let mut asked = Vec::new();
        for (place, target) in self.targets.iter().enumerate() {
            let share = wanted.iter().zip(&places).filter(|(_, of)| **of == Some(place));
            let share: Vec<_> = share.map(|(one, _)| one.clone()).collect();
            asked.push(async move {
                if share.is_empty() { Ok(Fetched::default()) } else { target.fetch(share).await }
            });
        }
        let mut replies = join_all(asked).await;
        let at = replies.iter().flatten().map(|reply| reply.at).max().unwrap_or_default();
        let known = wanted.into_iter().zip(places).map_while(|(one, place)| {
            match replies.get_mut(place?)? {
                Ok(reply) => reply.pop(at),
                Err(error) => Some((one.key, Lookup::Unknown(*error))),
            }
        });
        Ok(Fetched { at, known: known.collect() })
    }
}

/// Voids each lookup that follows a refused lookup of the same key. The retry of the earlier one may
/// find a newer value, and a pipeline must not go back in time.
fn void_overtaking(fetched: &mut Fetched) {
    let mut refused = BTreeSet::new();
    for (key, lookup) in &mut fetched.known {
        if is_elsewhere(lookup) {
            refused.insert(&*key);
        } else if refused.contains(&*key) {
            *lookup = Lookup::Unknown(Unavailable::Elsewhere);
        }
    }
}

/// Whether the cluster that was asked does not serve the key.
#[inline]
pub fn is_elsewhere(lookup: &Lookup) -> bool {
    matches!(lookup, Lookup::Unknown(Unavailable::Elsewhere))
}

/// The lookups that were fetched for one connection, until its requests take them.
#[derive(Debug, Default)]
pub struct Prefetched(Mutex<VecDeque<(Box<[u8]>, Lookup)>>);

impl Prefetched {
    /// Replaces all lookups.
    #[inline]
    pub fn set(&self, fetched: Fetched) {
        *self.0.lock() = fetched.known;
    }

    /// The next lookup, if it is of `key`. Each is given out once, so that no later read sees it.
    #[inline]
    pub fn take(&self, key: &[u8]) -> Option<Lookup> {
        let (next, lookup) = self.0.lock().pop_front()?;
        (*next == *key).then_some(lookup)
    }
}

#[cfg(test)]
mod tests {
    use engine::Missing;

    use super::*;

    #[test]
    fn a_lookup_behind_a_refusal_of_its_key_is_repeated() {
        let (refused, miss) =
            (Lookup::Unknown(Unavailable::Elsewhere), Lookup::Miss(Missing::Absent));
        let known = [(b"a", &miss), (b"a", &refused), (b"b", &miss), (b"a", &miss)];
        let known = known.map(|(key, lookup)| (key.as_slice().into(), lookup.clone()));
        let mut fetched = Fetched { known: known.into(), ..Fetched::default() };
        void_overtaking(&mut fetched);
        let repeated: Vec<_> = fetched.known.iter().map(|(_, it)| is_elsewhere(it)).collect();
        assert_eq!(repeated, [false, true, false, true]);
    }
}
