//! The threads of a node's runtime, and how they stay available while a statement computes.
//!
//! Statements share tokio's workers with sockets, timers, Raft connections and the oracle, which saves a thread switch
//! for each request. A task that computes for [`POLL_TIME_MAX`] without yielding keeps its thread, but stops being a
//! worker: another thread takes over its queue and the sockets. The checkpoints of `interrupt` drive this, so no list
//! of slow functions exists.
#![expect(clippy::disallowed_methods, reason = "this is where the operating system's threads enter")]

use std::cell::Cell;
use std::pin::Pin;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use interrupt::{Account, Worker};
use rustix::mm::{Advice, madvise};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::block_in_place;

use crate::task_priority::{IS_URGENT, OF_TASK, OF_THREAD, TaskPriority};
use crate::{BoxFuture, cork, processor_time, starvation};

/// The stack of a thread that runs statements. Only the pages that a deep recursion touches take memory. Unoptimised code has
/// larger frames.
pub const STACK_BYTES: usize = if cfg!(debug_assertions) { 128 << 20 } else { 64 << 20 };

/// Threads for disk access, as in tokio's default.
const BLOCKING_THREADS: usize = 512;

/// The threads that tasks of low priority may occupy with long computations. Further ones delay each other.
const LOW_PRIORITY_THREADS: usize = 4096;

/// Five of the executor's time slices.
const POLL_TIME_MAX: Duration = Duration::from_millis(10);

/// The time that another thread gets to take over.
const HANDOVER_TIME: Duration = Duration::from_millis(1);

/// The longest pause of a computation, which delays its cancellation.
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// The intervals of [`wake_parked_workers`], with and without a busy worker.
const WATCH_BUSY: Duration = Duration::from_millis(10);
const WATCH_IDLE: Duration = Duration::from_millis(100);

/// The polls of this thread's runtime that are running and have exceeded [`POLL_TIME_MAX`].
fn long_polls() -> &'static AtomicU32 {
    static BY_PRIORITY: [AtomicU32; 2] = [const { AtomicU32::new(0) }; 2];
    &BY_PRIORITY[OF_THREAD.get() as usize]
}

#[derive(Clone, Copy)]
enum Polling {
    No,
    /// Most polls end before the clock is first read.
    Untimed,
    /// The poll has computed for `periods` times [`POLL_TIME_MAX`] before `since`.
    Timed {
        since: Instant,
        periods: u32,
    },
}

thread_local! {
    static POLLING: Cell<Polling> = const { Cell::new(Polling::No) };
    /// True for the threads of [`node_runtime`], whose workers run their tasks in [turns](cork).
    static HAS_TURNS: Cell<bool> = const { Cell::new(false) };
}

/// The runtime of a node with up to `sessions` sessions, each of which may occupy a thread.
pub fn node_runtime(sessions: usize) -> std::io::Result<Runtime> {
    processor_time::note_node_runtime();
    start_runtime(&mut Builder::new_multi_thread(), sessions, TaskPriority::Normal)
}

/// The runtime for tasks of low priority, which starts with its first task. It leaves one core unused, because
/// priorities have no effect across control groups or on a container's quota.
pub(crate) fn low_priority_runtime() -> &'static Handle {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads((cores - 1).max(1)).thread_name("low priority");
        start_runtime(&mut builder, LOW_PRIORITY_THREADS, TaskPriority::Low).expect("the system starts threads for us")
    });
    RUNTIME.handle()
}

fn start_runtime(builder: &mut Builder, sessions: usize, priority: TaskPriority) -> std::io::Result<Runtime> {
    let runtime = builder
        .enable_all()
        .thread_stack_size(STACK_BYTES)
        .max_blocking_threads(BLOCKING_THREADS + sessions)
        .on_thread_start(move || {
            interrupt::supervise_thread(STACK_BYTES, &TokioWorker);
            match priority {
                TaskPriority::Normal => {
                    HAS_TURNS.set(true);
                    processor_time::count_thread();
                }
                TaskPriority::Low => lower_thread(),
            }
        })
        .on_thread_park(|| {
            cork::end_turn();
            release_stack();
        })
        .on_thread_stop(interrupt::end_thread)
        .build()?;
    let handle = runtime.handle().clone();
    std::thread::Builder::new().name("worker watch".to_owned()).spawn(move || wake_parked_workers(&handle))?;
    if priority == TaskPriority::Low {
        let handle = runtime.handle().clone();
        std::thread::Builder::new().name("starvation watch".to_owned()).spawn(move || starvation::watch(&handle))?;
    }
    Ok(runtime)
}

/// Where a sandbox refuses the idle scheduling class, the highest niceness is the next best.
fn lower_thread() {
    OF_THREAD.set(TaskPriority::Low);
    starvation::register_thread();
    // SAFETY: zeros are a valid `sched_param`, which the call only reads. On Linux it concerns only this thread.
    if unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &std::mem::zeroed()) } != 0 {
        let _may_be_refused = rustix::process::nice(19);
    }
}

/// Gives a task its memory account, times its polls, and moves it to the runtime of its priority.
pub(crate) fn supervised(future: BoxFuture<'static, ()>) -> impl Future<Output = ()> + Send {
    Supervised(Some(Task { future, account: Account::default(), priority: TaskPriority::Normal, home: None }))
}

/// Empty once the task has moved.
struct Supervised(Option<Task>);

struct Task {
    future: BoxFuture<'static, ()>,
    account: Account,
    priority: TaskPriority,
    /// The runtime to return to, while the task is on that of the low priority.
    home: Option<Handle>,
}

impl Future for Supervised {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Some(Task { future, account, priority, .. }) = &mut self.0 else { return Poll::Ready(()) };
        starvation::give_way();
        POLLING.set(Polling::Untimed);
        OF_TASK.set(Some(*priority));
        if HAS_TURNS.get() {
            cork::begin_poll();
        }
        let _end = EndOfPoll;
        let progress = account.charge(|| future.as_mut().poll(cx));
        *priority = TaskPriority::current();
        let wanted = if IS_URGENT.get() { TaskPriority::Normal } else { *priority };
        let Some(mut task) = self.0.take_if(|_| progress.is_pending() && wanted != OF_THREAD.get()) else {
            return progress;
        };
        let runtime = task.home.take().unwrap_or_else(|| {
            task.home = Some(Handle::current());
            low_priority_runtime().clone()
        });
        // Its first poll there replaces the wakers that it has registered here.
        runtime.spawn(Supervised(Some(task)));
        Poll::Ready(())
    }
}

struct EndOfPoll;

impl Drop for EndOfPoll {
    fn drop(&mut self) {
        OF_TASK.set(None);
        IS_URGENT.set(false);
        cork::end_poll();
        if let Polling::Timed { periods: 1.., .. } = POLLING.replace(Polling::No) {
            long_polls().fetch_sub(1, Relaxed);
            release_stack();
        }
    }
}

/// Returns the pages that a deep recursion has touched. Call it between polls.
fn release_stack() {
    /// More than the frames above and below this one, and a multiple of any page size.
    const MARGIN_BYTES: usize = 1 << 20;
    if interrupt::take_stack_peak() < interrupt::DEEP_STACK_BYTES {
        return;
    }
    let mut local = 0_u8;
    let here = std::hint::black_box(&raw mut local);
    let length = STACK_BYTES - 4 * MARGIN_BYTES;
    let start = here.wrapping_sub(here.addr() % MARGIN_BYTES + MARGIN_BYTES + length);
    // SAFETY: only the threads of `start_runtime` report a peak, and their stacks grow down for `STACK_BYTES`. Between
    // polls less than the margin is in use, so the span is within this thread's stack and holds no frame.
    let _stays_resident = unsafe { madvise(start.cast(), length, Advice::LinuxDontNeed) };
}

struct TokioWorker;

impl Worker for TokioWorker {
    fn on_progress(&self) -> Duration {
        starvation::give_way();
        // Even a short poll may make one call, because the steps are counted across polls.
        if matches!(POLLING.get(), Polling::Timed { .. }) {
            cork::end_turn();
        }
        let periods = match POLLING.get() {
            Polling::Untimed => 0,
            Polling::Timed { since, periods } if since.elapsed() >= POLL_TIME_MAX => {
                long_polls().fetch_add(u32::from(periods == 0), Relaxed);
                step_aside(periods + 1);
                periods + 1
            }
            Polling::Timed { periods, .. } => return POLL_TIME_MAX * periods,
            Polling::No => return Duration::ZERO,
        };
        POLLING.set(Polling::Timed { since: Instant::now(), periods });
        POLL_TIME_MAX * periods
    }

    fn run_blocking(&self, work: &mut dyn FnMut()) {
        cork::end_turn();
        block_in_place(work);
    }
}

/// Hands this thread's worker to another thread. `block_in_place` offers it, and takes it back only if no thread has
/// accepted. Tokio does not say which happened, so the offer is repeated. Long polls also pause in turn, so that
/// together they use about as many cores as there are workers.
fn step_aside(periods: u32) {
    let workers = Handle::current().metrics().num_workers() as u32;
    let turns_of_others = POLL_TIME_MAX * long_polls().load(Relaxed).saturating_sub(workers) / workers;
    let handover = if periods.is_power_of_two() { HANDOVER_TIME } else { Duration::ZERO };
    block_in_place(|| std::thread::sleep(turns_of_others.clamp(handover, PAUSE_MAX)));
}

/// Wakes a parked worker periodically, until the process ends. The worker that polls sockets and timers may be stuck
/// without checkpoints, as in a disk read, and the others would then stay parked (tokio issue 4730).
fn wake_parked_workers(runtime: &Handle) {
    let metrics = runtime.metrics();
    let mut counts = vec![0; metrics.num_workers()];
    loop {
        let (mut busy, mut is_any_stuck) = (0, false);
        for (worker, before) in counts.iter_mut().enumerate() {
            // The count is odd while the worker is parked.
            let count = metrics.worker_park_unpark_count(worker);
            if count.is_multiple_of(2) {
                busy += 1;
                is_any_stuck |= count == *before;
            }
            *before = count;
        }
        if is_any_stuck && busy < counts.len() {
            runtime.spawn(async {});
        }
        std::thread::sleep(if busy > 0 { WATCH_BUSY } else { WATCH_IDLE });
    }
}
