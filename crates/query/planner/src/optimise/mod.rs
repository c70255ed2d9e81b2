//! The optimiser: rewrites that are always good, then one search that makes every choice.
//!
//! The binder's plan is correct and naive: each table is read whole, conditions stand where they were written, and each
//! subquery runs once per row.
//!
//! * `logical` defines the form with column ids, validates it, and lowers it to column positions.
//! * `analysis` derives facts: nullability, search arguments, implication and estimates.
//! * `rewrites` gives a query its normal form.
//! * `search` chooses indexes, the order and the methods of joins, and where to sort.
//! * `finish` prepares the chosen plan for the executor.
//! * [`incremental`] makes a circuit of the normal form instead, which maintains a materialized view.

mod analysis;
mod candidates;
mod finish;
mod hints;
pub mod incremental;
pub(crate) mod logical;
mod parameter_tests;
mod partitions;
mod rewrites;
mod search;
mod sensitivity;

use functions::Expr;
use sqlstate::SqlResult;

use self::analysis::selectivity::Sources;
pub(crate) use self::analysis::simplify::simplify_expr;
pub use self::candidates::IndexCandidate;
use self::finish::FINISH;
pub use self::hints::Hints;
use self::logical::PassContext;
pub(crate) use self::parameter_tests::with_values;
pub use self::parameter_tests::{ParameterTests, TestOutcomes};
pub use self::partitions::{DependentScans, FindPartitions, PartitionChoice, Partitions, Pruning, StatisticsOf};
use self::rewrites::{Pass, REWRITES};
pub use self::sensitivity::{ParameterClass, Sensitivity};
use crate::plan::Plan;

const SEARCH: &[(&str, Pass)] = &[("find statistics", find_statistics), ("search", search::search)];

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
    rewrites::compute_virtual_columns(&mut plan, cx)?;
    partitions::expand(&mut plan, cx)?;
    rewrites::share_volatile_subqueries(&mut plan, cx)?;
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
    interrupt::scope(cancellation, || run_passes(REWRITES, plan, planning, hints, None))
}

/// Receives the name of each pass, and the lowered plan after it.
pub type Trace<'a> = &'a mut dyn FnMut(&'static str, &Plan);

/// Like [`optimise`], and reports the result of each pass.
pub fn optimise_traced(plan: Plan, planning: &mut Planning<'_>, trace: Trace<'_>) -> SqlResult<Plan> {
    run_passes(REWRITES, plan, planning, Hints::default(), Some(trace)).map(|(plan, _)| plan)
}

/// Optimises a plan whose scans have been rewritten before. The first rewrite, for virtual columns, must run only once.
fn optimise_again(plan: Plan, planning: &mut Planning<'_>, hints: Hints<'_>) -> SqlResult<Plan> {
    let cancellation = planning.cancellation;
    let (plan, _) = interrupt::scope(cancellation, || run_passes(&REWRITES[1..], plan, planning, hints, None))?;
    Ok(plan)
}

fn run_passes(
    rewrites: &'static [(&'static str, Pass)],
    mut plan: Plan,
    planning: &mut Planning<'_>,
    hints: Hints<'_>,
    mut trace: Option<Trace<'_>>,
) -> SqlResult<(Plan, Sensitivity)> {
    let fields = plan.result_fields().to_vec();
    let cx = &mut PassContext::new(&plan, planning.slots, hints, planning.partitions, planning.cancellation);
    if cfg!(debug_assertions) {
        logical::validate(&plan, "bind", cx)?;
    }
    for (name, pass) in [rewrites, SEARCH, FINISH].into_iter().flatten() {
        pass(&mut plan, cx)?;
        if cfg!(debug_assertions) {
            logical::validate(&plan, name, cx)?;
        }
        if let Some(trace) = &mut trace {
            let mut lowered = plan.clone();
            logical::lower(&mut lowered, cx)?;
            trace(name, &lowered);
        }
    }
    logical::lower(&mut plan, cx)?;
    debug_assert_eq!(plan.width(), fields.len(), "the optimiser keeps the columns of the result");
    plan.fields = fields;
    planning.slots = cx.slots;
    Ok((plan, std::mem::take(&mut cx.sensitivity)))
}

/// Traces columns to their tables, and records which parameters the estimates depend on.
fn find_statistics(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.sources = Sources::of(plan, &cx.hints.eval);
    cx.sensitivity = Sensitivity::of(plan, &cx.sources);
    Ok(())
}

/// Whether `predicate` is known to be true for every row for which all of `known` are.
pub fn implies(known: &[Expr], predicate: &Expr) -> bool {
    let (mut known, mut predicate) = (known.to_vec(), predicate.clone());
    known.iter_mut().chain([&mut predicate]).for_each(simplify_expr);
    analysis::implication::implies(&known, &predicate)
}
