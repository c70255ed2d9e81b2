//! Keeps a statement that computes without waiting from holding its thread.
//!
//! Yielding lets the other tasks of that thread run, and is cheaper than the handover that `interrupt` would cause.
//! Operators call `Context::yield_if_due` for each batch, and `Context::step` in loops over rows. Evaluating an
//! expression is a step too.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize};
use std::time::Duration;

use env::{Env, Mono};
use sqlstate::SqlResult;

use super::CancelToken;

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
    key_bytes: AtomicUsize,
    /// [`Mono`] time; 0 before the first check.
    slice_began: AtomicU64,
}

/// Counts an event, and says whether it is the last of its period.
#[inline]
fn completes(counter: &AtomicU32, period: u32) -> bool {
    let count = counter.load(Relaxed).wrapping_add(1);
    counter.store(count, Relaxed);
    count.is_multiple_of(period)
}

impl Pace {
    /// Fails if the statement was cancelled or exceeds a limit, and yields if its time slice is over.
    /// The next slice begins at the next check.
    pub async fn yield_if_due(&self, env: &Env, cancel: &CancelToken) -> SqlResult<()> {
        cancel.check()?;
        interrupt::check()?;
        let now = env.now();
        let began = Some(self.slice_began.load(Relaxed)).filter(|began| *began != 0).map_or(now, Mono);
        let is_over = completes(&self.checks, CHECKS_PER_SLICE) || now.since(began) >= TIME_SLICE;
        self.slice_began.store(if is_over { 0 } else { began.0 }, Relaxed);
        if is_over {
            txn::yield_now().await;
        }
        Ok(())
    }

    /// The calls of [`Pace::yield_if_due`] so far, which measure work without a clock. The count wraps around.
    pub(crate) fn checks(&self) -> u32 {
        self.checks.load(Relaxed)
    }

    /// The bytes of all keys and bounds that the statement has computed for its scans.
    pub(crate) fn key_bytes(&self) -> usize {
        self.key_bytes.load(Relaxed)
    }

    pub(crate) fn count_key_bytes(&self, bytes: usize) {
        self.key_bytes.store(self.key_bytes() + bytes, Relaxed);
    }

    /// Counts a step, unless it is the last of its period.
    #[inline]
    pub(crate) fn try_step(&self) -> bool {
        let count = self.steps.load(Relaxed).wrapping_add(1);
        let is_free = !count.is_multiple_of(STEPS_PER_CHECK);
        if is_free {
            self.steps.store(count, Relaxed);
        }
        is_free
    }

    /// Counts a step, and says whether it is time for [`Pace::yield_if_due`].
    #[inline]
    pub(crate) fn count_step(&self) -> bool {
        completes(&self.steps, STEPS_PER_CHECK)
    }
}
