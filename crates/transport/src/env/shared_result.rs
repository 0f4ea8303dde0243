//! One result that many tasks wait for: a batch's outcomes, a read barrier.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use smallvec::SmallVec;

/// A cell that is completed once; every waiter gets a clone of the result.
#[derive(Debug)]
pub struct Cell<T> {
    state: Mutex<State<T>>,
}

#[derive(Debug)]
struct State<T> {
    result: Option<T>,
    wakers: SmallVec<Waker, 4>,
}

impl<T: Clone> Cell<T> {
    /// A cell without a result.
    pub fn new() -> Arc<Self> {
        Arc::new(Self { state: Mutex::new(State { result: None, wakers: SmallVec::new() }) })
    }

    /// Sets the result, unless there is one, and wakes all waiting tasks.
    pub fn complete(&self, result: T) {
        let wakers = {
            let mut state = self.state.lock();
            if state.result.is_some() {
                return;
            }
            state.result = Some(result);
            std::mem::take(&mut state.wakers)
        };
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Returns the result, or registers the waker. `place` is the waiter's slot and starts as
    /// `None`.
    pub fn poll(&self, cx: &Context<'_>, place: &mut Option<usize>) -> Poll<T> {
        let mut state = self.state.lock();
        if let Some(result) = &state.result {
            return Poll::Ready(result.clone());
        }
        match place.and_then(|place| state.wakers.get_mut(place)) {
            Some(waker) => waker.clone_from(cx.waker()),
            None => {
                *place = Some(state.wakers.len());
                state.wakers.push(cx.waker().clone());
            }
        }
        Poll::Pending
    }

    /// The result, if there is one.
    pub fn peek(&self) -> Option<T> {
        self.state.lock().result.clone()
    }

    /// Waits for the result.
    pub async fn wait(&self) -> T {
        let mut place = None;
        std::future::poll_fn(|cx| self.poll(cx, &mut place)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn everybody_gets_the_first_result() {
        let cell = Cell::new();
        let waiters: Vec<_> = (0..9)
            .map(|_| {
                let cell = Arc::clone(&cell);
                tokio::spawn(async move { cell.wait().await })
            })
            .collect();
        tokio::task::yield_now().await;
        cell.complete(1);
        cell.complete(2);
        for waiter in waiters {
            assert_eq!(waiter.await.unwrap(), 1);
        }
        assert_eq!(cell.wait().await, 1);
    }
}
