//! The time that a process spends computing.
//!
//! A *step* is one poll of a task. Steps queue for the workers in their order of arrival. A long step delays its own task in
//! full, and the others only until another thread has taken over its worker. Dedicated threads do not queue.

use std::time::Duration;

use crate::Random;

/// The default takes no time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Processor {
    /// The cost of an ordinary step.
    step: Duration,
    /// The share of the steps that are long, and the most that one of them takes.
    long_steps: Option<(f64, Duration)>,
    /// When the steps that have arrived so far are done.
    free_at: Duration,
}

impl Processor {
    /// How long a step may keep a worker from other tasks.
    pub const HAND_OVER: Duration = Duration::from_millis(10);

    pub fn set_step(&mut self, step: Duration) {
        self.step = step;
    }

    pub fn set_long_steps(&mut self, long_steps: Option<(f64, Duration)>) {
        self.long_steps = long_steps;
    }

    /// Queues a step, and returns the time until it takes effect. Delays below the resolution of timers only add up.
    pub fn admit(&mut self, now: impl FnOnce() -> Duration, random: &mut Random) -> Option<Duration> {
        let cost = match self.long_steps {
            Some((share, longest)) if random.chance(share) => {
                Duration::from_millis(random.below(longest.as_millis() as u64))
            }
            None if self.step.is_zero() => return None,
            _ => self.step,
        };
        let now = now();
        let queued = self.free_at.saturating_sub(now);
        self.free_at = now + queued + cost.min(Processor::HAND_OVER);
        Some(queued + cost).filter(|delay| delay.as_millis() > 0)
    }
}
