//! The state that the passes share while they work on one plan.

use std::ops::Range;

use sqlstate::SqlResult;

use super::ColumnSet;
use crate::optimise::Hints;
use crate::optimise::analysis::selectivity::{Estimator, Sources};
use crate::optimise::partitions::Partitions;
use crate::optimise::sensitivity::Sensitivity;
use crate::plan::{Plan, deeper};

/// A check for cancellation may read the clock, which costs more than most steps.
const STEPS_PER_CHECK: u32 = 8;

pub struct PassContext<'a> {
    /// The number of parameter slots in use.
    pub slots: usize,
    /// The number of column ids in use.
    pub columns: usize,
    /// After pruning: the columns that are read outside the scan that defines them.
    pub needed: ColumnSet,
    /// During the search: the columns that the conditions of joins read.
    pub joined: ColumnSet,
    /// The statement calls `set_config` repeatedly, so a stable expression may have another value for each row.
    pub changes_settings: bool,
    /// The plan is that of an incremental view, which maintains a subquery best as a join, and has no init plans.
    pub requires_joins: bool,
    /// The slots of the conditions that are tested once. All later slots are the optimiser's own.
    pub one_time_slots: Range<usize>,
    pub sources: Sources,
    pub sensitivity: Sensitivity,
    pub hints: Hints<'a>,
    pub partitions: &'a Partitions<'a>,
    cancellation: &'a dyn Fn() -> SqlResult<()>,
    steps: u32,
}

impl<'a> PassContext<'a> {
    pub fn new(
        plan: &Plan,
        slots: usize,
        hints: Hints<'a>,
        partitions: &'a Partitions<'a>,
        cancellation: &'a dyn Fn() -> SqlResult<()>,
    ) -> PassContext<'a> {
        let (needed, joined, sources, sensitivity) = Default::default();
        PassContext {
            slots,
            columns: columns_in(plan),
            partitions,
            needed,
            joined,
            changes_settings: plan.repeats_set_config(),
            requires_joins: false,
            one_time_slots: 0..0,
            sources,
            sensitivity,
            hints,
            cancellation,
            steps: 0,
        }
    }

    pub fn estimator(&self) -> Estimator<'_> {
        Estimator::new(&self.sources, &self.hints.eval)
    }

    pub fn new_slot(&mut self) -> usize {
        self.slots += 1;
        self.slots - 1
    }

    pub fn new_column(&mut self) -> usize {
        self.columns += 1;
        self.columns - 1
    }

    /// Runs one step of a loop or a recursion. Checks for cancellation, and grows the stack if needed.
    pub fn step<T>(&mut self, step: impl FnOnce(&mut Self) -> SqlResult<T>) -> SqlResult<T> {
        self.check_cancelled()?;
        deeper(|| step(self))
    }

    pub fn check_cancelled(&mut self) -> SqlResult<()> {
        self.steps = (self.steps + 1) % STEPS_PER_CHECK;
        if self.steps == 0 { (self.cancellation)() } else { Ok(()) }
    }

    /// Runs `pass` on each input of a node.
    pub fn each_input(
        &mut self,
        plan: &mut Plan,
        mut pass: impl FnMut(&mut Plan, &mut Self) -> SqlResult<()>,
    ) -> SqlResult<()> {
        plan.node.inputs_mut().into_iter().try_for_each(|input| self.step(|cx| pass(input, cx)))
    }
}

/// One more than the highest column id.
fn columns_in(plan: &Plan) -> usize {
    let below = plan.node.input_list().into_iter().map(|input| deeper(|| columns_in(input)));
    below.chain(plan.ids.iter().map(|id| id + 1)).max().unwrap_or(0)
}
