//! Corking: the messages that a thread hands to another thread or node leave together.
//!
//! A sender queues its message and then [`flush`]es the queue, which writes to a socket or wakes a thread. That costs more than
//! most requests, so the flush is postponed while the thread may produce further messages:
//!
//! * A worker of the node's runtime flushes at the end of its *turn*, when it has no task left to run. An idle node thus sends
//!   at once, and a busy one writes to each peer once for all its ready tasks. A turn also ends after [`knobs::TURN_POLLS`] polls,
//!   and when a task computes for long or blocks.
//! * Any other thread flushes at once, or at the end of [`with_cork`].

use std::cell::{Cell, RefCell};
use std::task::Waker;

pub mod knobs {
    //! The constants of corking that `cairn start --knob` can set.

    crate::static_knobs! {
        /// The most polls of tasks that a worker runs while a flush is postponed.
        TURN_POLLS: usize = 64, in 1..=1 << 20;
    }
}

struct Corks {
    is_corked: Cell<bool>,
    /// True during a worker's poll of a task, until that takes long.
    is_in_turn: Cell<bool>,
    /// The polls that have ended since the oldest postponed flush.
    polls: Cell<usize>,
    postponed: RefCell<Vec<Waker>>,
}

thread_local! {
    static CORKS: Corks = const {
        Corks {
            is_corked: Cell::new(false),
            is_in_turn: Cell::new(false),
            polls: Cell::new(0),
            postponed: RefCell::new(Vec::new()),
        }
    };
}

impl Corks {
    fn flush_postponed(&self) {
        self.polls.set(0);
        // A flusher may itself flush, so the list is not borrowed while it runs.
        let next = || self.postponed.borrow_mut().pop();
        std::iter::from_fn(next).for_each(Waker::wake);
    }
}

/// Wakes `flusher` at once, or a single time when this thread flushes. The caller must hold no lock that it takes.
pub fn flush(flusher: &Waker) {
    CORKS.with(|corks| {
        if !corks.is_corked.get() && !corks.is_in_turn.get() {
            return flusher.wake_by_ref();
        }
        let mut postponed = corks.postponed.borrow_mut();
        if !postponed.iter().any(|other| other.data() == flusher.data()) {
            postponed.push(flusher.clone());
        }
    });
}

/// Like [`flush`] for a task. A worker wakes it at once, so that its messages leave with those of the same turn.
pub fn wake_task(task: &Waker) {
    if CORKS.with(|corks| corks.is_in_turn.get()) { task.wake_by_ref() } else { flush(task) }
}

/// Postpones the flushes of `work` at least until it returns.
pub fn with_cork<T>(work: impl FnOnce() -> T) -> T {
    let _outermost = (!CORKS.with(|corks| corks.is_corked.replace(true))).then(|| Cork);
    work()
}

struct Cork;

impl Drop for Cork {
    fn drop(&mut self) {
        CORKS.with(|corks| {
            corks.is_corked.set(false);
            if !corks.is_in_turn.get() {
                corks.flush_postponed();
            }
        });
    }
}

/// Called before a worker polls a task. The worker must call [`end_turn`] before it parks.
pub(crate) fn begin_poll() {
    CORKS.with(|corks| corks.is_in_turn.set(true));
}

pub(crate) fn end_poll() {
    CORKS.with(|corks| {
        if corks.is_in_turn.replace(false) && !corks.postponed.borrow().is_empty() {
            corks.polls.set(corks.polls.get() + 1);
            if corks.polls.get() >= knobs::TURN_POLLS.get() {
                corks.flush_postponed();
            }
        }
    });
}

/// Makes the postponed flushes. The rest of a running poll postpones none.
pub(crate) fn end_turn() {
    CORKS.with(|corks| {
        corks.is_in_turn.set(false);
        corks.flush_postponed();
    });
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;
    use crate::{Env, node_runtime};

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

    #[test]
    fn a_turn_ends_after_its_polls_at_the_latest() {
        let queue = Arc::new(Flushes::default());
        let flusher = Waker::from(queue.clone());
        for _ in 0..2 * knobs::TURN_POLLS.get() + 1 {
            begin_poll();
            with_cork(|| flush(&flusher));
            end_poll();
        }
        assert_eq!(queue.0.load(Ordering::Relaxed), 2);
        end_turn();
        assert_eq!(queue.0.load(Ordering::Relaxed), 3);
    }

    struct Signal(std::sync::mpsc::Sender<()>);

    impl Wake for Signal {
        fn wake(self: Arc<Self>) {
            self.0.send(()).unwrap();
        }
    }

    #[test]
    fn a_worker_flushes_before_it_parks_and_during_a_long_poll() {
        let runtime = node_runtime(1).unwrap();
        let (env, (signal, flushes)) = (runtime.block_on(async { Env::os() }), std::sync::mpsc::channel());
        let (flusher, is_flushed) = (Waker::from(Arc::new(Signal(signal))), Arc::new(AtomicUsize::new(0)));
        for computes in [false, true] {
            let (flusher, seen) = (flusher.clone(), is_flushed.clone());
            env.spawn("sender", async move {
                [&flusher, &flusher].into_iter().for_each(flush);
                while computes && seen.load(Ordering::Relaxed) < 2 {
                    interrupt::advance(1);
                }
            });
            flushes.recv().unwrap();
            is_flushed.fetch_add(1, Ordering::Relaxed);
        }
        assert!(flushes.try_recv().is_err());
    }
}
