//! A set of futures that one task polls, each only when it was woken.
//!
//! Unlike `FuturesUnordered` it allocates nothing for a future, and never wakes its task while that is running, which would make
//! tokio wake another worker.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use env::sync::Mutex;

use crate::BoxFuture;

/// Futures with the output `T`, each with a key `K`.
pub struct PollSet<'a, K, T> {
    slots: Vec<Slot<'a, K, T>>,
    vacant: Vec<usize>,
    woken: Arc<Mutex<Woken>>,
    /// An empty buffer that takes turns with that of `woken`.
    spare: Vec<usize>,
}

struct Slot<'a, K, T> {
    /// It serves all futures that occupy the slot, so a future may be polled needlessly.
    waker: Waker,
    entry: Option<(K, BoxFuture<'a, T>)>,
}

#[derive(Default)]
struct Woken {
    slots: Vec<usize>,
    /// The task, while it is not polling the set.
    task: Option<Waker>,
}

struct SlotWaker {
    slot: usize,
    woken: Arc<Mutex<Woken>>,
}

impl Wake for SlotWaker {
    fn wake(self: Arc<Self>) {
        let mut woken = self.woken.lock();
        woken.slots.push(self.slot);
        if let Some(task) = woken.task.take() {
            drop(woken);
            // The futures that a corked thread wakes are polled together.
            env::cork::wake_task(&task);
        }
    }
}

impl<'a, K, T> PollSet<'a, K, T> {
    pub fn new() -> PollSet<'a, K, T> {
        PollSet { slots: Vec::new(), vacant: Vec::new(), woken: Arc::default(), spare: Vec::new() }
    }

    /// Polls a new future, and keeps it unless it is ready.
    pub fn start(&mut self, key: K, future: BoxFuture<'a, T>) -> Option<(K, T)> {
        let slot = self.vacant.pop().unwrap_or_else(|| {
            let slot = self.slots.len();
            let waker = Waker::from(Arc::new(SlotWaker { slot, woken: self.woken.clone() }));
            self.slots.push(Slot { waker, entry: None });
            slot
        });
        debug_assert!(self.slots[slot].entry.is_none(), "the slot is vacant");
        self.slots[slot].entry = Some((key, future));
        self.poll_slot(slot)
    }

    /// Polls the futures that have been woken, and passes on the outputs. The task must call [`PollSet::poll_wake_up`] before it waits.
    pub fn poll_woken(&mut self, mut on_output: impl FnMut(K, T)) {
        let mut slots = std::mem::take(&mut self.spare);
        let mut woken = self.woken.lock();
        woken.task = None;
        std::mem::swap(&mut woken.slots, &mut slots);
        drop(woken);
        for slot in slots.drain(..) {
            if let Some((key, output)) = self.poll_slot(slot) {
                on_output(key, output);
            }
        }
        self.spare = slots;
    }

    /// Ready when a future has been woken.
    pub fn poll_wake_up(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut woken = self.woken.lock();
        if !woken.slots.is_empty() {
            return Poll::Ready(());
        }
        woken.task = Some(cx.waker().clone());
        Poll::Pending
    }

    /// The futures that have neither ended nor panicked.
    pub fn into_futures(self) -> Vec<BoxFuture<'a, T>> {
        self.slots.into_iter().filter_map(|slot| slot.entry).map(|(_, future)| future).collect()
    }

    fn poll_slot(&mut self, slot: usize) -> Option<(K, T)> {
        let Slot { waker, entry } = &mut self.slots[slot];
        let (key, mut future) = entry.take()?;
        let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(waker)) else {
            *entry = Some((key, future));
            return None;
        };
        self.vacant.push(slot);
        Some((key, output))
    }
}
