//! Cancellation of a single function call that can run for long.

use crate::{Environment, EvalContext};
use sqlstate::SqlResult;

/// Steps between two checks. A step is a few nanoseconds of work, such as one comparison.
const STEPS_PER_CHECK: usize = 1 << 16;

/// Counts the work of a loop, and checks at intervals whether the statement was cancelled.
pub struct Progress<'a> {
    environment: &'a dyn Environment,
    steps: usize,
}

impl<'a> Progress<'a> {
    #[inline]
    pub fn new(ctx: &EvalContext<'a>) -> Progress<'a> {
        Progress { environment: ctx.environment, steps: 0 }
    }

    #[inline]
    pub fn advance(&mut self, steps: usize) -> SqlResult<()> {
        self.steps += steps;
        if self.steps < STEPS_PER_CHECK {
            return Ok(());
        }
        interrupt::advance(std::mem::take(&mut self.steps));
        self.environment.check_cancelled()
    }
}
