//! The concurrency limit of a resource group: a first-come, first-served semaphore whose size can change while it is in use.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use monitor::proto::GroupUsage;
use tokio::sync::oneshot;

#[derive(Default)]
pub struct Slots(Mutex<Queue>);

/// Each [`Slot`] is either in `waiting` or counted in `running`. None waits while `running` is below the limit.
#[derive(Default)]
struct Queue {
    limit: Option<usize>,
    running: usize,
    /// By ticket. Dropping a sender admits its session.
    waiting: BTreeMap<u64, oneshot::Sender<()>>,
    tickets: u64,
    admitted: u64,
    waits: u64,
    wait_time: Duration,
}

/// The right to run, or a position in the queue for it. Dropping it releases either.
pub struct Slot {
    slots: Arc<Slots>,
    ticket: u64,
    turn: Option<oneshot::Receiver<()>>,
}

impl Slots {
    /// Unless the session `may_wait`, it is admitted even beyond the limit.
    pub fn request(self: &Arc<Self>, may_wait: bool) -> Slot {
        let queue = &mut *self.0.lock();
        queue.tickets += 1;
        let mut turn = None;
        if may_wait && queue.is_full() {
            let (sender, receiver) = oneshot::channel();
            queue.waiting.insert(queue.tickets, sender);
            queue.waits += 1;
            turn = Some(receiver);
        } else {
            assert!(!may_wait || queue.waiting.is_empty(), "no session waits while a slot is free");
            queue.admit();
        }
        Slot { slots: self.clone(), ticket: queue.tickets, turn }
    }

    pub fn note_wait(&self, time: Duration) {
        self.0.lock().wait_time += time;
    }

    pub(super) fn set_limit(&self, limit: Option<usize>) {
        let mut queue = self.0.lock();
        queue.limit = limit;
        queue.admit_waiting();
    }

    pub(super) fn usage(&self) -> GroupUsage {
        let queue = self.0.lock();
        GroupUsage {
            running: queue.running as u64,
            queued: queue.waiting.len() as u64,
            admitted: queue.admitted,
            waits: queue.waits,
            wait_micros: queue.wait_time.as_micros() as u64,
            ..GroupUsage::default()
        }
    }
}

impl Queue {
    fn is_full(&self) -> bool {
        self.limit.is_some_and(|limit| self.running >= limit)
    }

    fn admit(&mut self) {
        self.running += 1;
        self.admitted += 1;
    }

    fn admit_waiting(&mut self) {
        while !self.is_full() && self.waiting.pop_first().is_some() {
            self.admit();
        }
    }
}

impl Slot {
    /// `None` if the slot was free at once. Otherwise the result completes when the session is admitted.
    pub fn take_turn(&mut self) -> Option<oneshot::Receiver<()>> {
        self.turn.take()
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut queue = self.slots.0.lock();
        if queue.waiting.remove(&self.ticket).is_none() {
            queue.running = queue.running.checked_sub(1).expect("a slot that does not wait is counted as running");
            queue.admit_waiting();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_granted_in_order_under_a_changing_limit() {
        let slots = Arc::new(Slots::default());
        let state = || {
            let queue = slots.0.lock();
            (queue.running, Vec::from_iter(queue.waiting.keys().copied()))
        };
        slots.set_limit(Some(1));
        let [first, second, third, fourth] = [true; 4].map(|may_wait| slots.request(may_wait));
        drop(second);
        assert_eq!(state(), (1, vec![3, 4]));
        slots.set_limit(Some(2));
        assert_eq!(state(), (2, vec![4]));
        slots.set_limit(Some(1));
        drop(first);
        assert_eq!(state(), (1, vec![4]));
        let forced = slots.request(false);
        assert_eq!(state(), (2, vec![4]));
        drop((third, forced));
        assert_eq!(state(), (1, vec![]));
        drop(fourth);
        assert_eq!(state(), (0, vec![]));
    }
}
