//! Keeps a statement that computes without waiting from holding its thread.
//!
//! Until a statement yields, neither its timeout nor a cancel request nor any other task of that thread gets to run.
//! Operators call [`Context::breathe`] for each batch, and [`Context::step`] in loops over rows. Evaluating an
//! expression is a step too.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use env::Mono;

use super::Context;
use catalog::SqlResult;

const TIME_SLICE: Duration = Duration::from_millis(2);

/// Reading the clock costs about as much as the cheapest step.
const STEPS_PER_CHECK: u32 = 16;

/// Where the clock stands still while a task runs, as in the simulator, a slice ends after so many checks.
const CHECKS_PER_SLICE: u32 = 1024;

/// Only the statement's own task uses it, so loads and stores need not be atomic together.
#[derive(Default)]
pub struct Pace {
    steps: AtomicU32,
    checks: AtomicU32,
    /// [`Mono`] time; 0 before the first check.
    slice_began: AtomicU64,
}

/// Counts an event, and says whether it is the last of its period.
fn completes(counter: &AtomicU32, period: u32) -> bool {
    let count = (counter.load(Relaxed) + 1) % period;
    counter.store(count, Relaxed);
    count == 0
}

impl Context {
    /// Fails if the statement was cancelled, and yields if its time slice is over.
    pub async fn breathe(&self) -> SqlResult<()> {
        if self.check_slice()? {
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// The same for a unit of work that may be tiny.
    #[inline]
    pub async fn step(&self) -> SqlResult<()> {
        if completes(&self.shared.pace.steps, STEPS_PER_CHECK) { self.breathe().await } else { Ok(()) }
    }

    /// Is the slice over? The next one begins at the next check.
    fn check_slice(&self) -> SqlResult<bool> {
        self.shared.cancel.check()?;
        let (pace, now) = (&self.shared.pace, self.shared.env.now());
        let began = Some(pace.slice_began.load(Relaxed)).filter(|began| *began != 0).map_or(now, Mono);
        let is_over = completes(&pace.checks, CHECKS_PER_SLICE) || now.since(began) >= TIME_SLICE;
        pace.slice_began.store(if is_over { 0 } else { began.0 }, Relaxed);
        Ok(is_over)
    }
}
