//! Corking: what one poll hands to another thread or node leaves together.
//!
//! A sender queues its message and then [`flush`]es the queue, which wakes a thread or writes to a socket. Inside [`corked`] the
//! flush happens when the poll ends. So the prewrites of a commit take one packet for each node, and one turn of each log.
//!
//! Only short polls should be corked, because their messages wait for all their work.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::task::Waker;

thread_local! {
    static IS_CORKED: Cell<bool> = const { Cell::new(false) };
    static POSTPONED: RefCell<Vec<Waker>> = const { RefCell::new(Vec::new()) };
}

/// Wakes `flusher` at once, or a single time when the cork of this thread is removed. The caller must hold no lock that it takes.
pub fn flush(flusher: &Waker) {
    if !IS_CORKED.get() {
        return flusher.wake_by_ref();
    }
    POSTPONED.with_borrow_mut(|postponed| {
        if !postponed.iter().any(|other| other.data() == flusher.data()) {
            postponed.push(flusher.clone());
        }
    });
}

/// Postpones the flushes of `work` until it returns.
pub fn with_cork<T>(work: impl FnOnce() -> T) -> T {
    let _outermost = (!IS_CORKED.replace(true)).then(|| Cork);
    work()
}

/// Postpones the flushes of each poll of `future` until that poll ends.
pub async fn corked<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    std::future::poll_fn(|context| with_cork(|| future.as_mut().poll(context))).await
}

struct Cork;

impl Drop for Cork {
    fn drop(&mut self) {
        IS_CORKED.set(false);
        while let Some(flusher) = POSTPONED.with_borrow_mut(Vec::pop) {
            flusher.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Flushes(AtomicUsize);

    impl Wake for Flushes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn each_queue_is_flushed_once_by_the_outermost_cork() {
        let queues = [Arc::new(Flushes::default()), Arc::new(Flushes::default())];
        let counts = || queues.each_ref().map(|queue| queue.0.load(Ordering::Relaxed));
        let [first, second] = queues.clone().map(Waker::from);
        with_cork(|| {
            flush(&first);
            with_cork(|| [&first, &second].into_iter().for_each(flush));
            assert_eq!(counts(), [0, 0]);
        });
        assert_eq!(counts(), [1, 1]);
        flush(&first);
        assert_eq!(counts(), [2, 1]);
    }
}
