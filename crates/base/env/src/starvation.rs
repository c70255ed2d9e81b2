//! Keeps the threads of low priority from starving.
//!
//! Competing with a busy thread, the kernel lets one of the idle class wait for a second or more. It may hold a mutex
//! that Raft needs, and a process without privileges cannot raise its priority again. So if those threads could run for
//! a whole [`INTERVAL`] but did not, all other tasks pause for a tenth of it. A node with an idle core never pauses.
#![expect(clippy::disallowed_methods, reason = "this is where the operating system's threads enter")]

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use rustix::thread::{Pid, gettid};
use tokio::runtime::Handle;

use crate::sync::Mutex;
use crate::task_priority::{OF_THREAD, TaskPriority};
use crate::thread_clock::ThreadClock;

const INTERVAL: Duration = Duration::from_millis(40);
const PAUSE: Duration = Duration::from_millis(4);

/// With this much processor time in an interval, the threads do not starve.
const PROGRESS_MIN: Duration = Duration::from_millis(1);

static IS_PAUSED: AtomicBool = AtomicBool::new(false);

/// The threads that [`watch`] does not know yet.
static STARTED: Mutex<Vec<Thread>> = Mutex::new(Vec::new());

struct Thread {
    id: Pid,
    clock: ThreadClock,
    /// Its processor time at the last measurement.
    used: Duration,
}

impl Thread {
    fn current() -> Thread {
        Thread { id: gettid(), clock: ThreadClock::current(), used: Duration::ZERO }
    }

    /// Its processor time since the last call. `None` if it has ended.
    fn progress(&mut self) -> Option<Duration> {
        let before = std::mem::replace(&mut self.used, self.clock.used()?);
        Some(self.used.saturating_sub(before))
    }

    /// False while the thread is blocked on anything other than a core.
    fn is_runnable(&self) -> bool {
        let stat = std::fs::read_to_string(format!("/proc/self/task/{}/stat", self.id)).unwrap_or_default();
        stat.rsplit_once(") ").is_some_and(|(_, state)| state.starts_with('R'))
    }
}

/// Each thread of low priority calls it when it starts.
pub(crate) fn register_thread() {
    let thread = Thread::current();
    STARTED.lock().push(thread);
}

/// Waits for the end of a pause. Tasks call it before each poll, and during long ones.
#[inline]
pub(crate) fn give_way() {
    while IS_PAUSED.load(Relaxed) && OF_THREAD.get() == TaskPriority::Normal {
        std::thread::sleep(PAUSE / 4);
    }
}

/// Watches the threads of `runtime` until the process ends.
pub(crate) fn watch(runtime: &Handle) {
    let mut threads: Vec<Thread> = Vec::new();
    loop {
        // A starving thread may hold the lock.
        if let Some(mut started) = STARTED.try_lock() {
            threads.append(&mut started);
        }
        progress(&mut threads);
        let has_work = runtime.metrics().num_alive_tasks() > 0 && threads.iter().any(Thread::is_runnable);
        std::thread::sleep(INTERVAL);
        if has_work && progress(&mut threads) < PROGRESS_MIN && threads.iter().any(Thread::is_runnable) {
            IS_PAUSED.store(true, Relaxed);
            std::thread::sleep(PAUSE);
            IS_PAUSED.store(false, Relaxed);
        }
    }
}

/// Their processor time since the last call. Those that have ended are removed.
fn progress(threads: &mut Vec<Thread>) -> Duration {
    let mut total = Duration::ZERO;
    threads.retain_mut(|thread| {
        let time = thread.progress();
        total += time.unwrap_or_default();
        time.is_some()
    });
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    fn eventually(mut holds: impl FnMut() -> bool) -> bool {
        (0..10_000).any(|_| {
            std::thread::sleep(PAUSE);
            holds()
        })
    }

    #[test]
    fn running_waiting_and_ended_threads_are_told_apart() {
        let (sender, receiver) = std::sync::mpsc::sync_channel(0);
        std::thread::spawn(move || while sender.send(Thread::current()).is_ok() {});
        let mut threads = vec![Thread::current(), receiver.recv().unwrap()];
        assert!(threads[0].is_runnable());
        assert!(eventually(|| !threads[1].is_runnable()));
        drop(receiver);
        assert!(eventually(|| !progress(&mut threads).is_zero() && threads.len() == 1));
    }
}
