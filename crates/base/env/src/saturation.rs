//! Whether a node's workers are saturated, and how much optional work they then leave room for.
//!
//! A thread's priority has no effect on a container's quota, so optional work also pauses between its steps.

use std::time::Duration;

use crate::sync::Mutex;
use crate::{Env, Mono};

/// The share of saturated workers' time that optional work may take.
const OPTIONAL_WORK_SHARE: f64 = 0.2;
/// The workers are saturated if they run tasks for this share of the time.
const BUSY_SHARE_MIN: f64 = 0.6;
/// The shortest interval over which that share is measured.
const INTERVAL: Duration = Duration::from_millis(400);

#[derive(Default)]
pub(crate) struct Saturation(Mutex<Sample>);

#[derive(Default)]
struct Sample {
    at: Mono,
    busy_time: Duration,
    is_saturated: bool,
}

impl Sample {
    fn advance(&mut self, now: Mono, busy_time: impl FnOnce() -> Duration) -> bool {
        let interval = now.since(self.at);
        if interval >= INTERVAL {
            let busy_time = busy_time();
            let is_saturated = busy_time.saturating_sub(self.busy_time) >= interval.mul_f64(BUSY_SHARE_MIN);
            *self = Sample { at: now, busy_time, is_saturated };
        }
        self.is_saturated
    }
}

impl Env {
    /// True if the workers were saturated between the last two measurements. A node's heartbeat keeps those recent.
    pub fn is_saturated(&self) -> bool {
        self.0.saturation.0.lock().advance(self.now(), || self.busy_time())
    }

    /// The time from the start of a step of optional work, which `took` so long, to the start of the next one.
    pub fn pace(&self, took: Duration) -> Duration {
        if self.is_saturated() { paced(took, self.0.host.workers()) } else { took }
    }
}

fn paced(took: Duration, workers: usize) -> Duration {
    took.div_f64((OPTIONAL_WORK_SHARE * workers as f64).min(1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saturation_follows_the_last_interval() {
        let mut sample = Sample::default();
        let mut at = |now_ms: u64, busy_ms: u64| {
            sample.advance(Mono::default() + Duration::from_millis(now_ms), || Duration::from_millis(busy_ms))
        };
        assert_eq!([at(1_000, 100), at(1_500, 550), at(1_600, 550), at(2_000, 600)], [false, true, true, false]);
    }

    #[test]
    fn optional_work_gets_a_share_of_all_workers_and_at_most_one() {
        let paced_ms = |workers| paced(Duration::from_millis(100), workers).as_secs_f64() * 1e3;
        assert_eq!([1, 2, 32].map(paced_ms).map(f64::round), [500.0, 250.0, 100.0]);
    }
}
