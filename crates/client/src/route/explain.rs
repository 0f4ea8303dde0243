//! Asks all nodes of a key's cluster what has happened to the key.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use engine::{Ending, Lookup, Unavailable, Wanted};
use futures_util::future::try_join_all;

use super::router::Router;
use super::target::Target;
use crate::link::explanation::{AskedNode, Explanation, KeyEvent, KeyState, NodeAnswer};

impl Router {
    /// The state of `key` at one moment of this call, which does not count as a use of the item.
    ///
    /// # Errors
    ///
    /// The error that a client would get for a read of the key.
    pub async fn explain(&self, key: &[u8]) -> Result<Explanation, Unavailable> {
        // The read finds the key's cluster, and is the answer if no node gives its history.
        let fetched = self.fetch(vec![Wanted::item(key, false)]).await?;
        let item = match fetched.known.front().map(|(_, lookup)| lookup) {
            Some(Lookup::Hit(item, _)) => Some(item),
            Some(Lookup::Miss(_)) => None,
            Some(Lookup::Unknown(error)) => return Err(*error),
            Some(Lookup::Head(_) | Lookup::Inspected(_)) | None => {
                return Err(Unavailable::Timeout);
            }
        };
        let routes = self.routes();
        let target = routes.target_of(key).ok_or(Unavailable::Elsewhere)?;
        let shard = if routes.targets.len() == 1 { Vec::new() } else { target.peers() };
        let read = Explanation::of_read(item, fetched.at);
        Ok(Explanation { shard, ..best_of(target.explain(key).await, read) })
    }

    /// As [`engine::Backend::endings`].
    ///
    /// # Errors
    ///
    /// If no node of a key's cluster answers.
    pub async fn endings(&self, keys: Vec<Vec<u8>>) -> Result<Vec<Ending>, Unavailable> {
        let (routes, keys) = (self.routes(), Vec::from_iter(keys.into_iter().map(Bytes::from)));
        let ask = |(place, target): (usize, &Arc<dyn Target>)| {
            let own =
                keys.iter().enumerate().filter(|(_, key)| routes.place_of(key) == Some(place));
            let (numbers, own): (Vec<_>, Vec<_>) = own.map(|(at, key)| (at, key.clone())).unzip();
            let target = Arc::clone(target);
            async move {
                let found = if own.is_empty() { Vec::new() } else { target.endings(own).await? };
                Ok::<_, Unavailable>(numbers.into_iter().zip(found))
            }
        };
        let asked: Vec<_> = routes.targets.iter().enumerate().map(ask).collect();
        let found: BTreeMap<_, _> = try_join_all(asked).await?.into_iter().flatten().collect();
        Ok((0..keys.len()).map(|number| found.get(&number).copied().unwrap_or_default()).collect())
    }
}

/// Each answer was true at some moment of the call, so the most informative one is taken whole.
fn best_of(mut answers: Vec<NodeAnswer>, read: Explanation) -> Explanation {
    answers.sort_by(|one, other| one.0.cmp(&other.0));
    let asked = |(name, answer): &NodeAnswer| AskedNode {
        name: name.clone(),
        error: answer.as_ref().err().cloned(),
    };
    let nodes = answers.iter().map(asked).collect();
    let best = answers.into_iter().filter_map(|(_, answer)| answer.ok()).max_by_key(|it| {
        let known = |event: &KeyEvent| (event.endpoint.is_some(), event.address.is_some());
        let [removal, flush] = [&it.removal, &it.last_flush].map(|it| it.as_ref().map(known));
        (it.state != KeyState::Unknown, removal, Reverse(it.history_since_ms), flush)
    });
    let detail = (read.state == KeyState::Unknown).then(|| "no node has given its history".into());
    Explanation { nodes, ..best.unwrap_or(Explanation { detail, ..read }) }
}
