//! The processor time of one thread, as other threads can read it.

use std::time::Duration;

#[derive(Clone, Copy, Debug)]
pub struct ThreadClock(libc::clockid_t);

impl ThreadClock {
    /// The clock of the calling thread.
    pub fn current() -> ThreadClock {
        let mut clock: libc::clockid_t = 0;
        // SAFETY: the thread is the running one, and `clock` is valid for the call to write.
        let code = unsafe { libc::pthread_getcpuclockid(libc::pthread_self(), &raw mut clock) };
        assert_eq!(code, 0, "a running thread has a clock");
        ThreadClock(clock)
    }

    /// The processor time since the thread began. `None` if it has ended.
    pub fn used(self) -> Option<Duration> {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: `time` is a valid timespec that the call fills in.
        let code = unsafe { libc::clock_gettime(self.0, &raw mut time) };
        (code == 0).then(|| Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
    }
}
