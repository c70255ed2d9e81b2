//! A bounded count of slots for connections that have not identified themselves yet.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::sync::oneshot;

use crate::sync::Mutex;

/// When all slots are taken, a new connection evicts the oldest one. So a flood of idle connections cannot lock out
/// clients.
#[derive(Clone, Debug)]
pub struct Places(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    count: usize,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    next: u64,
    /// The occupied slots, oldest first.
    by_age: BTreeMap<u64, oneshot::Sender<()>>,
}

/// A slot, which is released on drop. As a future it resolves when the slot is evicted.
#[derive(Debug)]
pub struct Place {
    shared: Arc<Shared>,
    number: u64,
    lost: Option<oneshot::Receiver<()>>,
}

impl Places {
    pub fn new(count: usize) -> Places {
        assert!(count > 0, "at least one slot is needed");
        Places(Arc::new(Shared { count, taken: Mutex::default() }))
    }

    pub fn take(&self) -> Place {
        let (keep, lost) = oneshot::channel();
        let mut taken = self.0.taken.lock();
        if taken.by_age.len() >= self.0.count {
            taken.by_age.pop_first();
        }
        let number = taken.next;
        taken.next += 1;
        taken.by_age.insert(number, keep);
        Place { shared: self.0.clone(), number, lost: Some(lost) }
    }
}

impl Future for Place {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        // The sender never sends. It is dropped on eviction.
        if let Some(lost) = &mut self.lost {
            let _dropped = ready!(Pin::new(lost).poll(cx));
            self.lost = None;
        }
        Poll::Ready(())
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.shared.taken.lock().by_age.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn the_oldest_is_evicted() {
        let places = Places::new(2);
        let (mut first, mut second) = (places.take(), places.take());
        assert_eq!((&mut first).now_or_never(), None);
        let mut third = places.take();
        assert_eq!((&mut first).now_or_never(), Some(()));
        assert_eq!((&mut second).now_or_never(), None);
        drop(second);
        let _fourth = places.take();
        assert_eq!((&mut third).now_or_never(), None, "a place was free");
    }
}
