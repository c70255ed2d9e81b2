//! The processor time of the threads that serve requests: the node's runtime and its dedicated threads.
//!
//! It leaves out RocksDB's flushes and compactions, and work at [`Priority::Background`](crate::Priority::Background). Those come in
//! bursts, and no move of a leader would relieve a node of them.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::ThreadId;
use std::time::Duration;

use crate::sync::Mutex;
use crate::thread_clock::ThreadClock;

struct Threads {
    running: Vec<(ThreadId, ThreadClock)>,
    /// The time of the threads that have ended.
    ended: Duration,
}

static THREADS: Mutex<Threads> = Mutex::new(Threads { running: Vec::new(), ended: Duration::ZERO });

/// False if the process is not a node, such as a test that runs several nodes on one runtime.
static IS_NODE: AtomicBool = AtomicBool::new(false);

/// A counted thread. It is dropped when its thread ends.
struct Counted(ThreadId);

impl Counted {
    fn current() -> Counted {
        let id = std::thread::current().id();
        THREADS.lock().running.push((id, ThreadClock::current()));
        Counted(id)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut threads = THREADS.lock();
        threads.running.retain(|(id, _)| *id != self.0);
        threads.ended += ThreadClock::current().used().unwrap_or_default();
    }
}

thread_local! {
    static COUNTED: Counted = Counted::current();
}

/// Counts the calling thread until it ends.
pub(crate) fn count_thread() {
    COUNTED.with(|_| {});
}

pub(crate) fn note_node_runtime() {
    IS_NODE.store(true, Relaxed);
}

pub(crate) fn total() -> Option<Duration> {
    IS_NODE.load(Relaxed).then(sum)
}

fn sum() -> Duration {
    let threads = THREADS.lock();
    threads.ended + threads.running.iter().filter_map(|(_, clock)| clock.used()).sum::<Duration>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "it needs a real thread")]
    fn the_time_of_a_thread_counts_after_its_end() {
        const WORK: Duration = Duration::from_millis(5);
        let before = sum();
        let compute = || {
            count_thread();
            while ThreadClock::current().used() < Some(WORK) {}
        };
        std::thread::spawn(compute).join().unwrap();
        assert!(sum() >= before + WORK);
    }
}
