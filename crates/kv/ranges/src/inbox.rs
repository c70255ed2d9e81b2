//! Routes inputs to the Raft threads or to the log loop, and parks and wakes the Raft threads.
//!
//! A sender wakes a thread only if no other will take its input soon, and only when its [cork](env::cork) is removed. So a load
//! that one thread can carry stays on one thread, in large batches. Further threads are woken by a thread that leaves work behind.

use std::sync::Arc;
use std::task::{Wake, Waker};

use env::cork;
use env::sync::Mutex;
use rpc::{KvError, KvResult};
use tokio::sync::{Notify, mpsc};

use crate::input::{Input, RaftInput};

pub struct Inbox {
    log_loop: mpsc::UnboundedSender<Input>,
    threads: Arc<Threads>,
    /// Wakes one of `threads`, if the queued inputs need that.
    flusher: Waker,
}

/// Says which threads drive the replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PoolMode {
    /// The Raft threads do.
    Running,
    /// The log loop does for a moment. Inputs wait for the Raft threads.
    Paused,
    /// The log loop does, and gets all inputs.
    Bypassed,
    /// The log loop has ended.
    Ended,
}

/// How long a Raft thread's sync of the log is expected to take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncLength {
    /// Inputs wait for that thread, until the log loop next resumes the pool.
    Brief,
    /// Inputs wake another thread.
    Long,
}

struct Threads {
    queue: Mutex<Queue>,
    /// One for each Raft thread.
    wakers: Box<[Notify]>,
}

struct Queue {
    mode: PoolMode,
    inputs: Vec<RaftInput>,
    /// The last thread is woken first, because its caches are warm.
    parked: Vec<usize>,
    /// Set while a Raft thread syncs the log between its turns.
    sync: Option<SyncLength>,
}

impl Inbox {
    /// Also returns the log loop's end. There is one thread more than may run turns, which stands in for the one that syncs.
    pub fn new(raft_threads: usize) -> (Inbox, mpsc::UnboundedReceiver<Input>) {
        let (log_loop, inputs) = mpsc::unbounded_channel();
        let queue = Mutex::new(Queue { mode: PoolMode::Bypassed, inputs: Vec::new(), parked: Vec::new(), sync: None });
        let count = if raft_threads == 0 { 0 } else { raft_threads + 1 };
        let threads = Arc::new(Threads { queue, wakers: (0..count).map(|_| Notify::new()).collect() });
        (Inbox { log_loop, flusher: Waker::from(threads.clone()), threads }, inputs)
    }

    /// The count of Raft threads.
    pub fn threads(&self) -> usize {
        self.threads.wakers.len()
    }

    pub fn send(&self, input: Input) -> KvResult<()> {
        let Input::Raft(input) = input else { return self.send_to_log_loop(input) };
        let mut queue = self.threads.queue.lock();
        if matches!(queue.mode, PoolMode::Bypassed | PoolMode::Ended) {
            drop(queue);
            return self.send_to_log_loop(Input::Raft(input));
        }
        queue.inputs.push(input);
        let needs_thread = self.threads.are_needed_for(&queue);
        drop(queue);
        if needs_thread {
            cork::flush(&self.flusher);
        }
        Ok(())
    }

    pub fn send_to_log_loop(&self, input: Input) -> KvResult<()> {
        self.log_loop.send(input).map_err(|_| stopping())
    }

    pub fn mode(&self) -> PoolMode {
        self.threads.queue.lock().mode
    }

    /// Returns the queued inputs, for which the caller is responsible from now on.
    #[must_use]
    pub fn switch_to(&self, mode: PoolMode) -> Vec<RaftInput> {
        let mut queue = self.threads.queue.lock();
        if queue.mode != PoolMode::Ended {
            queue.mode = mode;
        }
        if mode == PoolMode::Ended {
            self.threads.wakers.iter().for_each(Notify::notify_one);
        }
        // Every tick gets here. So a disk that stalls unexpectedly holds up inputs for one tick at most.
        queue.sync = queue.sync.and(Some(SyncLength::Long));
        std::mem::take(&mut queue.inputs)
    }

    /// Moves the queued inputs to `inputs`, if the pool is running.
    pub fn take(&self, inputs: &mut Vec<RaftInput>) -> PoolMode {
        assert!(inputs.is_empty(), "earlier inputs were delivered");
        let mut queue = self.threads.queue.lock();
        if queue.mode == PoolMode::Running {
            std::mem::swap(&mut queue.inputs, inputs);
        }
        queue.mode
    }

    /// Registers that the calling Raft thread syncs the log until [`Inbox::end_sync`].
    pub fn begin_sync(&self, length: SyncLength) {
        let earlier = self.threads.queue.lock().sync.replace(length);
        assert!(earlier.is_none(), "one sync runs at a time");
        if length == SyncLength::Long {
            // An input may have arrived that counted on this thread.
            self.flusher.wake_by_ref();
        }
    }

    pub fn end_sync(&self) {
        self.threads.queue.lock().sync = None;
    }

    /// Registers a thread that has nothing to do. Returns false if an input has arrived meanwhile.
    pub fn park(&self, thread: usize) -> bool {
        let mut queue = self.threads.queue.lock();
        let may_park = queue.inputs.is_empty() || queue.mode != PoolMode::Running;
        queue.parked.extend(may_park.then_some(thread));
        may_park
    }

    /// Waits until a parked thread is woken.
    pub async fn woken(&self, thread: usize) {
        self.threads.wakers[thread].notified().await;
    }

    /// Wakes one more thread, if any is parked.
    pub fn wake_thread(&self) {
        self.threads.wake_if(|_| true);
    }
}

impl Threads {
    /// True if inputs are queued that no thread will take soon.
    fn are_needed_for(&self, queue: &Queue) -> bool {
        let absent = queue.parked.len() + usize::from(queue.sync == Some(SyncLength::Long));
        queue.mode == PoolMode::Running && !queue.inputs.is_empty() && absent == self.wakers.len()
    }

    fn wake_if(&self, condition: impl FnOnce(&Queue) -> bool) {
        let mut queue = self.queue.lock();
        let woken = if condition(&queue) { queue.parked.pop() } else { None };
        drop(queue);
        if let Some(thread) = woken {
            self.wakers[thread].notify_one();
        }
    }
}

impl Wake for Threads {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.wake_if(|queue| self.are_needed_for(queue));
    }
}

pub fn stopping() -> KvError {
    KvError::Stopping { why: "the node is shutting down".to_owned() }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use keyspace::RangeId;

    use super::*;

    /// An inbox for one Raft thread and its spare, of which these are parked.
    fn running_inbox(parked: &[usize]) -> Inbox {
        let (inbox, _) = Inbox::new(1);
        assert!(inbox.switch_to(PoolMode::Running).is_empty());
        assert!(parked.iter().all(|thread| inbox.park(*thread)));
        inbox
    }

    fn send(inbox: &Inbox) {
        inbox.send(Input::Raft(RaftInput::BroadcastCommit(RangeId(2)))).unwrap();
    }

    fn count_woken(inbox: &Inbox) -> usize {
        (0..inbox.threads()).filter(|thread| inbox.woken(*thread).now_or_never().is_some()).count()
    }

    #[test]
    fn corked_inputs_wake_one_thread_at_the_end() {
        let inbox = running_inbox(&[0, 1]);
        cork::with_cork(|| {
            (0..3).for_each(|_| send(&inbox));
            assert_eq!(count_woken(&inbox), 0);
        });
        send(&inbox);
        assert_eq!(count_woken(&inbox), 1);
    }

    #[test]
    fn inputs_wait_for_a_brief_sync_only_until_the_next_tick() {
        let inbox = running_inbox(&[1]);
        inbox.begin_sync(SyncLength::Brief);
        send(&inbox);
        assert_eq!(count_woken(&inbox), 0);
        assert_eq!([PoolMode::Paused, PoolMode::Running].map(|mode| inbox.switch_to(mode).len()), [1, 0]);
        send(&inbox);
        assert_eq!(count_woken(&inbox), 1);
    }

    #[test]
    fn a_long_sync_leaves_the_queued_inputs_to_another_thread() {
        let inbox = running_inbox(&[1]);
        send(&inbox);
        assert_eq!(count_woken(&inbox), 0);
        inbox.begin_sync(SyncLength::Long);
        assert_eq!(count_woken(&inbox), 1);
    }
}
