//! Passes the items that this replica evicts to the clients and agents that watch them.

use std::sync::{Arc, OnceLock};

use engine::{Listed, Page, Reader, UnixMillis};
use futures_util::{Stream, stream};
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::broadcast::{Receiver, Sender};

/// Costs nothing until the first watcher comes.
#[derive(Default)]
pub struct Evictions(OnceLock<Sender<Arc<(Listed, UnixMillis)>>>);

impl Evictions {
    /// The evictions from now on. A watcher that is too slow loses the oldest ones.
    pub fn watch(&self, reader: &Reader) -> impl Stream<Item = Page> + use<> {
        let sender = self.0.get_or_init(|| {
            let sender = Sender::new(QUEUE_COUNT_MAX);
            let evicted = sender.clone();
            reader.on_eviction(Box::new(move |item, usage, at| {
                if evicted.receiver_count() != 0 {
                    let _ = evicted.send(Arc::new((Listed::new(item, usage), at)));
                }
            }));
            sender
        });
        stream::unfold(sender.subscribe(), async |mut receiver| {
            Some((next_page(&mut receiver).await?, receiver))
        })
    }
}

async fn next_page(receiver: &mut Receiver<Arc<(Listed, UnixMillis)>>) -> Option<Page> {
    let mut page = Page::default();
    let mut next = receiver.recv().await;
    loop {
        match next {
            Ok(evicted) => {
                page.items.push(evicted.0.clone());
                page.at = evicted.1;
            }
            Err(RecvError::Lagged(count)) => page.skipped += count,
            Err(RecvError::Closed) => return None,
        }
        if Page::ITEMS_MAX <= page.items.len() {
            return Some(page);
        }
        next = match receiver.try_recv() {
            Ok(evicted) => Ok(evicted),
            Err(TryRecvError::Lagged(count)) => Err(RecvError::Lagged(count)),
            Err(TryRecvError::Empty | TryRecvError::Closed) => return Some(page),
        };
    }
}

const QUEUE_COUNT_MAX: usize = 8192;
