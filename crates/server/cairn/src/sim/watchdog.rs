//! Runs a seed on a thread of its own, and gives up on one that does not end.
//!
//! A task that never waits stops simulated time, so nothing inside the simulation can notice it. The limit is on processor time,
//! because a healthy seed takes arbitrarily long on a busy machine.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use env::ThreadClock;
use rustix::process::setpriority_process;
use rustix::thread::gettid;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A thread that has not run at all during so many checks in a row, five minutes, waits for a lock that is never released.
const IDLE_CHECKS_MAX: u32 = 3000;

const LOWEST_PRIORITY: i32 = 19;

/// Why a thread has no result.
#[derive(Debug, PartialEq, Eq)]
pub enum Unfinished {
    Panicked,
    /// It has used up its processor time.
    Spinning,
    Blocked,
}

/// A thread cannot be ended from outside, so one that is abandoned runs at the lowest priority until the process exits.
pub fn run<T: Send + 'static>(limit: Duration, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Unfinished> {
    let ((begin, begun), (finish, finished)) = (mpsc::channel(), mpsc::channel());
    thread::spawn(move || {
        begin.send((gettid(), ThreadClock::current())).expect("the watchdog waits for this");
        let _may_be_abandoned = finish.send(work());
    });
    let (id, clock) = begun.recv().expect("the thread sends this first");
    let (mut used, mut idle_checks) = (Duration::ZERO, 0);
    while used <= limit {
        match finished.recv_timeout(CHECK_INTERVAL) {
            Ok(result) => return Ok(result),
            Err(RecvTimeoutError::Disconnected) => return Err(Unfinished::Panicked),
            Err(RecvTimeoutError::Timeout) => {}
        }
        let now = clock.used().unwrap_or(used);
        (used, idle_checks) = (now, if now == used { idle_checks + 1 } else { 0 });
        if idle_checks == IDLE_CHECKS_MAX {
            return Err(Unfinished::Blocked);
        }
    }
    let _may_have_ended = setpriority_process(Some(id), LOWEST_PRIORITY);
    Err(Unfinished::Spinning)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::TryRecvError;

    use super::*;

    #[test]
    fn only_processor_time_counts() {
        assert_eq!(run(CHECK_INTERVAL, || thread::sleep(4 * CHECK_INTERVAL)), Ok(()));
    }

    #[test]
    fn the_caller_outlives_a_thread_that_spins_or_panics() {
        let (_until_the_end, ended) = mpsc::channel::<()>();
        let spin = move || while ended.try_recv() == Err(TryRecvError::Empty) {};
        assert_eq!(run(CHECK_INTERVAL / 10, spin), Err(Unfinished::Spinning));
        assert_eq!(run::<()>(Duration::MAX, || panic!("on purpose")), Err(Unfinished::Panicked));
    }
}
