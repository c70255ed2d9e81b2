//! One operator for each kind of plan node, and the dispatch from nodes to operators.

mod aggregate;
mod append;
mod apply;
mod approximate_limit;
mod cte;
mod distinct;
mod filter;
mod fragments;
mod function_scan;
mod growing;
mod incremental_sort;
mod init_plan;
mod join;
mod key_hint;
mod late_columns;
mod limit;
mod lock_rows;
mod lookup_join;
mod pipeline;
mod project;
mod project_set;
mod rebatch;
mod recursive;
mod reduction;
mod sample;
mod set_operation;
mod set_rows;
pub mod shuffle;
mod sort;
mod unique;
mod values;
mod virtual_scan;
mod window;

use functions::Expr;
use planner::plan::expression::may_run_statements;
use planner::plan::{self, Node, deeper};
use sqlstate::SqlResult;

use self::approximate_limit::ApproximateLimit;
pub use self::fragments::{ScanFragment, fragments};
pub use self::pipeline::PieceWorker;
use self::pipeline::Pipelined;
use self::shuffle::{Adaptive, ShuffledPlan};
use crate::plan_ref::node_part;
use crate::scan::{Scan, WatchedScan};
use crate::stepping::Step;
use crate::{BoxOperator, Demand, PlanRef, Scope, write};

/// Opens the operators of `plan` for a consumer that reads all rows. Nothing runs until the first `next`.
pub fn open(plan: &PlanRef, scope: &Scope) -> SqlResult<BoxOperator> {
    open_for(plan, scope, &Demand::default())
}

/// Like [`open`], for a consumer that may stop early.
pub fn open_for(plan: &PlanRef, scope: &Scope, demand: &Demand) -> SqlResult<BoxOperator> {
    let operator = match Pipelined::of(plan, scope, demand, open_row_operator, open_for) {
        Some(pipelined) => Box::new(pipelined),
        None => open_row_operator(plan, scope, demand)?,
    };
    let operator: BoxOperator = match plan.loads_late_columns {
        true => Box::new(late_columns::LateColumns::new(operator, demand)),
        false => operator,
    };
    let operator = scope.measured(plan, operator);
    Ok(match ShuffledPlan::for_all_rows(plan) {
        Some(shuffled) => Box::new(Adaptive::new(shuffled, operator, scope, demand)),
        None => operator,
    })
}

/// Opens the row operator of the root of `plan`.
fn open_row_operator(plan: &PlanRef, scope: &Scope, demand: &Demand) -> SqlResult<BoxOperator> {
    deeper(|| match scope.stepping.enter(plan) {
        None => open_node(plan, scope, demand, Step::default()),
        Some((step, of_inputs)) => {
            let may_combine = step.is_limited() && !scope.stepping.may_change_above();
            let operator = open_node(plan, &scope.with_stepping(of_inputs), demand, step)?;
            Ok(if may_combine { rebatch::wrap(operator, plan, scope, demand) } else { operator })
        }
    })
}

fn open_node(plan: &PlanRef, scope: &Scope, demand: &Demand, step: Step) -> SqlResult<BoxOperator> {
    // A streaming operator passes its consumer's demand on. A blocking one reads all of its input.
    let streamed = || open_for(&plan.input(0), scope, demand);
    let whole = || open(&plan.input(0), scope);
    let growing = |output_rows| growing::open(plan, scope, open_for, demand, output_rows);
    let in_order = |ordered: bool| if ordered { growing(usize::MAX) } else { whole() };
    Ok(match &plan.node {
        Node::Values { .. } => Box::new(values::Values::new(plan, demand, step)),
        Node::Scan(_) => open_scan(node_part!(plan, Node::Scan(scan) => scan), scope, demand, step),
        Node::VirtualScan { .. } => virtual_scan::open(plan, None, demand, step),
        Node::FunctionScan { ordinality, .. } => Box::new(function_scan::FunctionScan::new(plan, *ordinality)),
        Node::Filter { .. } => {
            let condition = node_part!(plan, Node::Filter { condition, .. } => condition);
            let input = cte::CteScan::below_filter(plan, scope, demand).map_or_else(streamed, Ok)?;
            Box::new(filter::Filter::new(input, condition, demand, step))
        }
        Node::Barrier { .. } => streamed()?,
        Node::Project { .. } => Box::new(project::Project::new(streamed()?, plan, demand).with_step(step)),
        Node::ProjectSet { .. } => Box::new(project_set::ProjectSet::new(streamed()?, plan, demand, step)),
        Node::Join(node) if join::ExistenceJoin::suits(node) => {
            Box::new(join::ExistenceJoin::open(plan, scope, open_for, demand, step)?)
        }
        Node::Join(_) => Box::new(join::Join::open(plan, scope, open_for, demand, step)?),
        Node::LookupJoin { .. } => Box::new(lookup_join::LookupJoin::open(plan, scope, open_for, demand, step)?),
        Node::Apply(_) => apply::open(streamed()?, plan, scope, open_for, demand, step),
        Node::Aggregate { ordered, .. } => {
            Box::new(aggregate::Aggregation::over(plan, in_order(*ordered)?, scope).for_demand(demand))
        }
        Node::Window { ordered, .. } => window::open(in_order(*ordered)?, plan, *ordered, &scope.meter(plan)),
        Node::Sort { presorted: 0, .. } => Box::new(sort::Sort::new(whole()?, plan, scope)),
        Node::Sort { .. } => Box::new(incremental_sort::IncrementalSort::new(in_order(true)?, plan, scope.meter(plan))),
        Node::Limit { exact: Some(_), .. } => Box::new(ApproximateLimit::new(plan, scope, open_for)),
        Node::Limit { .. } => Box::new(limit::Limit::open(plan, scope, open_for, demand)?),
        Node::Distinct { ordered: true, .. } => Box::new(unique::Unique::new(in_order(true)?, plan)),
        Node::Distinct { .. } => {
            let on = node_part!(plan, Node::Distinct { on, .. } => on).transpose();
            Box::new(distinct::Distinct::new(
                growing((plan.rows as usize).saturating_add(1))?,
                plan,
                on,
                scope.meter(plan),
            ))
        }
        Node::Sample { .. } => Box::new(sample::Sample::new(plan, scope, open_for)),
        Node::Append(_) => Box::new(append::Append::new(plan, scope, open_for, demand)),
        Node::SetOperation { kind, all, .. } => set_operation::open(plan, *kind, *all, scope, open_for, demand)?,
        Node::Recursive { id, distinct, .. } => {
            Box::new(recursive::Recursive::new(streamed()?, plan, *id, *distinct, scope, open_for, demand))
        }
        Node::WorkingTable { id } => Box::new(recursive::WorkingTable::new(scope.working_table(*id))),
        Node::With { .. } => Box::new(cte::With::open(plan, scope, open_for, demand)?),
        Node::CteScan { id } => Box::new(cte::CteScan::new(scope.cte(*id), demand)),
        Node::InitPlan { slot, .. } => Box::new(init_plan::InitPlan::open(plan, *slot, scope, open_for, demand)?),
        Node::LockRows { .. } => Box::new(lock_rows::LockRows::open(plan, scope, open_for, demand)?),
        Node::Modify(_) => write::open_modify(plan, write::Subplans::new(scope, open_for))?,
    })
}

/// A scan filters a whole page at a time, so a filter with side effects goes into an operator that observes the demand.
fn open_scan(scan: PlanRef<plan::Scan>, scope: &Scope, demand: &Demand, step: Step) -> BoxOperator {
    let is_watched =
        step.is_limited() && scan.lock.is_none() && scan.filter.as_ref().is_some_and(WatchedScan::is_needed);
    let is_stepwise = |filter: &Expr| {
        step.is_limited() && (scope.stepping.is_change_certain() || may_run_statements(filter))
            || is_watched && !WatchedScan::suits(&scan)
    };
    match scan.try_map(|scan| scan.filter.as_ref()) {
        Some(filter) if scan.lock.is_none() && (demand.restricts(&filter) || is_stepwise(&filter)) => {
            let rows = Box::new(Scan::unfiltered(scan.clone(), demand));
            Box::new(filter::Filter::new(rows, filter, demand, step).protecting(scan.is_protected))
        }
        _ => {
            let scan = Scan::for_demand(scan, demand).with_step(step).approximating(scope.approximation.clone());
            if is_watched { Box::new(WatchedScan::new(scan)) } else { Box::new(scan) }
        }
    }
}
