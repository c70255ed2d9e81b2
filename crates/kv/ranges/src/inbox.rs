//! Routes inputs to the Raft threads or to the log loop, and parks and wakes the Raft threads.
//!
//! A sender wakes a thread only if all are parked. So a load that one thread can carry stays on one thread, in large batches.
//! Further threads are woken by a thread that leaves work behind.

use env::sync::Mutex;
use rpc::{KvError, KvResult};
use tokio::sync::{Notify, mpsc};

use crate::input::{Input, RaftInput};

pub struct Inbox {
    log_loop: mpsc::UnboundedSender<Input>,
    queue: Mutex<Queue>,
    /// One for each Raft thread.
    wakers: Box<[Notify]>,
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

struct Queue {
    mode: PoolMode,
    inputs: Vec<RaftInput>,
    /// The last thread is woken first, because its caches are warm.
    parked: Vec<usize>,
}

impl Inbox {
    /// Also returns the log loop's end.
    pub fn new(raft_threads: usize) -> (Inbox, mpsc::UnboundedReceiver<Input>) {
        let (log_loop, inputs) = mpsc::unbounded_channel();
        let queue = Mutex::new(Queue { mode: PoolMode::Bypassed, inputs: Vec::new(), parked: Vec::new() });
        (Inbox { log_loop, queue, wakers: (0..raft_threads).map(|_| Notify::new()).collect() }, inputs)
    }

    pub fn send(&self, input: Input) -> KvResult<()> {
        let Input::Raft(input) = input else { return self.send_to_log_loop(input) };
        let mut queue = self.queue.lock();
        if matches!(queue.mode, PoolMode::Bypassed | PoolMode::Ended) {
            drop(queue);
            return self.send_to_log_loop(Input::Raft(input));
        }
        queue.inputs.push(input);
        let needs_thread = queue.mode == PoolMode::Running && queue.parked.len() == self.wakers.len();
        let woken = queue.parked.pop_if(|_| needs_thread);
        drop(queue);
        self.notify(woken);
        Ok(())
    }

    pub fn send_to_log_loop(&self, input: Input) -> KvResult<()> {
        self.log_loop.send(input).map_err(|_| stopping())
    }

    pub fn mode(&self) -> PoolMode {
        self.queue.lock().mode
    }

    /// Returns the queued inputs, for which the caller is responsible from now on.
    #[must_use]
    pub fn switch_to(&self, mode: PoolMode) -> Vec<RaftInput> {
        let mut queue = self.queue.lock();
        if queue.mode != PoolMode::Ended {
            queue.mode = mode;
        }
        if mode == PoolMode::Ended {
            self.wakers.iter().for_each(Notify::notify_one);
        }
        std::mem::take(&mut queue.inputs)
    }

    /// Moves the queued inputs to `inputs`, if the pool is running.
    pub fn take(&self, inputs: &mut Vec<RaftInput>) -> PoolMode {
        assert!(inputs.is_empty(), "earlier inputs were delivered");
        let mut queue = self.queue.lock();
        if queue.mode == PoolMode::Running {
            std::mem::swap(&mut queue.inputs, inputs);
        }
        queue.mode
    }

    /// Registers a thread that has nothing to do. Returns false if an input has arrived meanwhile.
    pub fn park(&self, thread: usize) -> bool {
        let mut queue = self.queue.lock();
        let may_park = queue.inputs.is_empty() || queue.mode != PoolMode::Running;
        queue.parked.extend(may_park.then_some(thread));
        may_park
    }

    /// Waits until a parked thread is woken, which may be spurious. It must then call [`Inbox::unpark`].
    pub async fn woken(&self, thread: usize) {
        self.wakers[thread].notified().await;
    }

    pub fn unpark(&self, thread: usize) {
        self.queue.lock().parked.retain(|parked| *parked != thread);
    }

    /// Wakes one more thread, if any is parked.
    pub fn wake_thread(&self) {
        let woken = self.queue.lock().parked.pop();
        self.notify(woken);
    }

    fn notify(&self, thread: Option<usize>) {
        if let Some(thread) = thread {
            self.wakers[thread].notify_one();
        }
    }
}

pub fn stopping() -> KvError {
    KvError::Stopping { why: "the node is shutting down".to_owned() }
}
