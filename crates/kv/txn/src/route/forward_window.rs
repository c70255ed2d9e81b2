//! The time from a forwarded request to its deadline.
//!
//! A short window ends the wait after a lost response soon. But a request that misses its deadline in the queue of a busy proxy runs
//! again at the gateway, which sends that proxy several requests in place of one. So the window follows the recent response times.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// It is less than a failover takes, which therefore hides the wait after a lost response.
pub(crate) const WINDOW_MIN: Duration = Duration::from_millis(500);
const WINDOW_MAX: Duration = Duration::from_secs(6);
/// The window is this multiple of the slowest recent response time.
const MARGIN: u32 = 3;
/// Each faster response lowers that time by one part in this many.
const DECAY: u64 = 16;

#[derive(Default)]
pub(crate) struct ForwardWindow {
    /// In microseconds. It stays zero while all responses are too fast to matter, so that threads only read it.
    slowest: AtomicU64,
}

impl ForwardWindow {
    pub fn get(&self) -> Duration {
        (Duration::from_micros(self.slowest.load(Relaxed)) * MARGIN).clamp(WINDOW_MIN, WINDOW_MAX)
    }

    pub fn note_response(&self, took: Duration) {
        let took = took.min(WINDOW_MAX / MARGIN).as_micros() as u64;
        let _unchanged = self.slowest.fetch_update(Relaxed, Relaxed, |before| {
            let slowest = took.max(before - before / DECAY);
            let slowest = if Duration::from_micros(slowest) * MARGIN > WINDOW_MIN { slowest } else { 0 };
            (slowest != before).then_some(slowest)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_grows_at_once_and_shrinks_gradually() {
        let window = ForwardWindow::default();
        let after = |(responses, millis): (usize, u64)| {
            (0..responses).for_each(|_| window.note_response(Duration::from_millis(millis)));
            window.get().as_millis()
        };
        assert_eq!([(9, 100), (1, 800), (1, 1), (30, 1), (1, 60_000)].map(after), [500, 2_400, 2_250, 500, 6_000]);
    }
}
