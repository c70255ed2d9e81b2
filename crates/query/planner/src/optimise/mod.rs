//! The optimiser: a fixed sequence of passes over a logical plan.
//!
//! The binder's plan is correct and naive: each table is read whole, conditions stand where they were written, and each
//! subquery runs once per row. [`optimise`] gives its columns plan-wide ids, runs the passes, and lowers the result to
//! column positions again.
//!
//! * `logical` defines the form with column ids, converts to and from it, and validates it.
//! * `analysis` derives facts: nullability, search arguments, implication, estimates and costs.
//! * `passes` has the rewrites and their order.

mod analysis;
mod hints;
pub(crate) mod logical;
mod partitions;
mod passes;
mod rewrites;
mod sensitivity;
#[cfg(test)]
mod tests;

use functions::Expr;
use sqlstate::SqlResult;

pub use self::hints::Hints;
use self::logical::PassContext;
pub use self::partitions::{DependentScans, FindPartitions, PartitionChoice, Partitions, Pruning, StatisticsOf};
use self::passes::PASSES;
pub use self::sensitivity::{ParameterClass, Sensitivity};
use crate::plan::Plan;

/// What the caller shares with the optimiser for one statement.
pub struct Planning<'a> {
    /// The number of parameter slots in use. Passes may add some.
    pub slots: usize,
    /// Fails once the statement is cancelled or has timed out.
    pub cancellation: &'a dyn Fn() -> SqlResult<()>,
    pub partitions: &'a Partitions<'a>,
}

/// The bound plan as it is, in the form that the executor runs.
pub fn unoptimised(mut plan: Plan, planning: &Planning<'_>) -> SqlResult<Plan> {
    let cx = &mut PassContext::new(&plan, planning.slots, Hints::default(), planning.partitions, planning.cancellation);
    partitions::expand(&mut plan, cx)?;
    logical::lower(&mut plan, cx)?;
    Ok(plan)
}

/// An equivalent plan that costs less.
pub fn optimise(plan: Plan, planning: &mut Planning<'_>) -> SqlResult<Plan> {
    optimise_for(plan, planning, Hints::default()).map(|(plan, _)| plan)
}

/// Like [`optimise`], for a session's settings and parameters.
pub fn optimise_for(plan: Plan, planning: &mut Planning<'_>, hints: Hints<'_>) -> SqlResult<(Plan, Sensitivity)> {
    let cancellation = planning.cancellation;
    interrupt::scope(cancellation, || optimise_traced(plan, planning, hints, |_, _, _| Ok(())))
}

/// Like [`optimise_for`]. `trace` gets the name of each pass and the logical plan after it.
fn optimise_traced(
    mut plan: Plan,
    planning: &mut Planning<'_>,
    hints: Hints<'_>,
    mut trace: impl FnMut(&'static str, &Plan, &mut PassContext<'_>) -> SqlResult<()>,
) -> SqlResult<(Plan, Sensitivity)> {
    let fields = plan.result_fields().to_vec();
    let cx = &mut PassContext::new(&plan, planning.slots, hints, planning.partitions, planning.cancellation);
    if cfg!(debug_assertions) {
        logical::validate(&plan, "bind", cx)?;
    }
    for (name, pass) in PASSES {
        pass(&mut plan, cx)?;
        if cfg!(debug_assertions) {
            logical::validate(&plan, name, cx)?;
        }
        trace(name, &plan, cx)?;
    }
    logical::lower(&mut plan, cx)?;
    debug_assert_eq!(plan.width(), fields.len(), "the optimiser keeps the columns of the result");
    plan.fields = fields;
    planning.slots = cx.slots;
    Ok((plan, std::mem::take(&mut cx.sensitivity)))
}

/// Whether `predicate` is known to be true for every row for which all of `known` are.
pub fn implies(known: &[Expr], predicate: &Expr) -> bool {
    let (mut known, mut predicate) = (known.to_vec(), predicate.clone());
    known.iter_mut().chain([&mut predicate]).for_each(analysis::simplify::simplify_expr);
    analysis::implication::implies(&known, &predicate)
}
