//! The state of the current thread. It has no destructor and allocates nothing, because the allocator uses it.

use std::cell::Cell;
use std::time::Duration;

use sqlstate::SqlResult;

/// The runtime's side of a long computation.
pub trait Worker {
    /// Called at intervals while the thread computes. Returns for how long its task has computed without yielding.
    fn on_progress(&self) -> Duration;
    /// Runs `work`, which may reach no checkpoint for a long time, without delaying other tasks.
    fn run_blocking(&self, work: &mut dyn FnMut());
}

pub(crate) type Cancellation<'a> = dyn Fn() -> SqlResult<()> + 'a;

pub(crate) struct Thread {
    /// `None` if the thread is not supervised.
    pub worker: Cell<Option<&'static dyn Worker>>,
    pub stack_base: Cell<usize>,
    pub stack_bytes: Cell<usize>,
    /// The most stack that a checkpoint has seen in use since [`take_stack_peak`].
    pub stack_peak_bytes: Cell<usize>,
    /// The steps until the next examination.
    pub steps_left: Cell<usize>,
    /// The callback of the outermost scope, while that runs.
    pub scope: Cell<Option<*const Cancellation<'static>>>,
    /// The callback of the innermost [`crate::cancellable`], while that runs.
    pub cancellation: Cell<Option<*const Cancellation<'static>>>,
    /// The time into the running poll at which an examination last found nothing.
    pub last_passed: Cell<Duration>,
    pub is_uninterrupted: Cell<bool>,
    /// The bytes allocated less those freed, in two parts: the process's total includes only the first.
    pub flushed_bytes: Cell<isize>,
    pub unflushed_bytes: Cell<isize>,
    /// The limit of the second part, in either direction.
    pub unflushed_bytes_max: Cell<isize>,
    /// Reserved for the running computation.
    pub reserved_bytes: Cell<usize>,
    /// The fields of the running task's account.
    pub computed_bytes: Cell<usize>,
    pub computed_bytes_max: Cell<usize>,
    /// The thread's net bytes, less those of the running statement.
    pub origin_bytes: Cell<isize>,
    /// The thread's net bytes when the running poll began.
    pub poll_origin_bytes: Cell<isize>,
}

thread_local! {
    pub(crate) static THREAD: Thread = const {
        Thread {
            worker: Cell::new(None),
            stack_base: Cell::new(0),
            stack_bytes: Cell::new(0),
            stack_peak_bytes: Cell::new(0),
            steps_left: Cell::new(0),
            scope: Cell::new(None),
            cancellation: Cell::new(None),
            last_passed: Cell::new(Duration::ZERO),
            is_uninterrupted: Cell::new(false),
            flushed_bytes: Cell::new(0),
            unflushed_bytes: Cell::new(0),
            unflushed_bytes_max: Cell::new(64 << 10),
            reserved_bytes: Cell::new(0),
            computed_bytes: Cell::new(0),
            computed_bytes_max: Cell::new(usize::MAX),
            origin_bytes: Cell::new(0),
            poll_origin_bytes: Cell::new(0),
        }
    };
}

/// Activates the checkpoints of this thread. Call it at the start of a thread whose stack has `stack_bytes`.
pub fn supervise_thread(stack_bytes: usize, worker: &'static dyn Worker) {
    THREAD.with(|thread| {
        thread.worker.set(Some(worker));
        thread.stack_base.set(stack_address());
        thread.stack_bytes.set(stack_bytes);
    });
}

/// The most stack that this thread was seen to use since the last call.
pub fn take_stack_peak() -> usize {
    THREAD.with(|thread| thread.stack_peak_bytes.take())
}

fn stack_address() -> usize {
    let local = 0_u8;
    std::hint::black_box(&raw const local).addr()
}

impl Thread {
    pub fn may_interrupt(&self) -> bool {
        self.worker.get().is_some() && !self.is_uninterrupted.get()
    }

    /// False for a task that serves a request or does the node's own work.
    pub fn runs_statement(&self) -> bool {
        self.computed_bytes_max.get() < usize::MAX
    }

    pub fn used_stack_bytes(&self) -> usize {
        let used = self.stack_base.get().abs_diff(stack_address());
        self.stack_peak_bytes.set(self.stack_peak_bytes.get().max(used));
        used
    }

    pub fn net_bytes(&self) -> isize {
        self.flushed_bytes.get() + self.unflushed_bytes.get()
    }
}
