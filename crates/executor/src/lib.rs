//! Operators that pull batches of rows.
//!
//! [`open`] turns a plan into a tree of operators, one for each node, one file for each kind. The operators borrow the plan
//! (nothing of a cached plan is copied to run it) and hold only what they are in the middle of. Whoever wants rows calls
//! [`Operator::next`] at the root until it gives `None`; each batch pulls what it needs from below.
//!
//! * A batch is never empty and has about [`BATCH_ROWS`] rows.
//! * What leaves traces when it makes a row makes no more than are wanted ([`Demand`]).
//! * Every operator that holds rows charges them to the statement's budget (53200 when it is used up).
//! * An error in a row is raised only when the rows before it have been consumed ([`deferred_error`]).
//! * Every loop notices cancellation and lets other tasks run ([`pace`]).
//! * Reads see what earlier statements of the transaction wrote, never what this one writes (no Halloween problem).

mod aggregate;
mod apply;
mod cancel;
mod context;
mod cte;
mod deferred_error;
mod demand;
mod distinct;
mod eval;
mod filter;
mod function_scan;
mod hash_join;
mod hash_key;
mod host;
mod init_plan;
mod limit;
mod lock_rows;
mod lookup_join;
mod nested_loop;
mod operator;
mod pace;
mod point;
mod profile;
mod project;
mod project_set;
mod row_format;
mod row_locks;
mod row_places;
mod scan;
mod set_operation;
mod set_rows;
mod shard;
mod sort;
mod sorted_lists;
mod spans;
mod values;
pub mod verify;
mod virtual_scan;
mod window;
pub mod write;

pub use cancel::{CancelToken, timed_out};
pub use context::{Context, HeldRows, Shared, datum_bytes, row_bytes};
pub use cte::Scope;
pub use demand::Demand;
use expr::SqlType;
pub use host::Host;
pub use operator::{BoxOperator, NextBatch, Operator};
pub use pace::Pace;
pub use point::PointRead;
pub use profile::Profile;
pub use row_format::{Formats, TableFormat};
pub use row_locks::{OnNewer, rechecks_all};
pub use row_places::RowPlaces;
use txn::LockMode;

use catalog::SqlResult;
use planner::plan::{Node, Plan, Scan, SetKind, deeper};

/// Rows in a batch, roughly.
pub const BATCH_ROWS: usize = 1024;

/// Operators for `plan` and all below it, for somebody who takes all of its rows. Nothing runs yet.
pub fn open<'p>(plan: &'p Plan, scope: &Scope<'p>) -> SqlResult<BoxOperator<'p>> {
    open_for(plan, scope, &Demand::default())
}

/// The same for somebody who may not take all of them.
pub fn open_for<'p>(plan: &'p Plan, scope: &Scope<'p>, demand: &Demand) -> SqlResult<BoxOperator<'p>> {
    let operator = deeper(|| open_node(plan, scope, demand))?;
    Ok(scope.measured(plan, operator))
}

fn open_node<'p>(plan: &'p Plan, scope: &Scope<'p>, demand: &Demand) -> SqlResult<BoxOperator<'p>> {
    Ok(match &plan.node {
        Node::Values { rows } => Box::new(values::Values::new(rows)),
        Node::Scan(node) => open_scan(node, demand),
        Node::VirtualScan { table, columns, equal, filter } => {
            Box::new(virtual_scan::VirtualScan::new(table, columns, equal, filter.as_ref()))
        }
        Node::LookupJoin { input, kind, scan, condition } => {
            let input = open_for(input, scope, demand)?;
            Box::new(lookup_join::LookupJoin::new(input, *kind, scan, condition.as_ref(), demand)?)
        }
        Node::LockRows { input, targets, limit } => {
            Box::new(lock_rows::LockRows::open(input, targets, limit.as_ref(), scope, demand)?)
        }
        Node::Insert(node) => Box::new(write::Insert::new(node, open(&node.input, scope)?, scope)),
        Node::Update(node) => {
            let mode = write::update_lock(node);
            Box::new(write::Update::new(node, write::Target::open(&node.input, &node.table, mode, scope)?))
        }
        Node::Delete(node) => {
            Box::new(write::Delete::new(node, write::Target::open(&node.input, &node.table, LockMode::Update, scope)?))
        }
        Node::Filter { input, condition } => {
            Box::new(filter::Filter::new(open_for(input, scope, demand)?, condition, demand))
        }
        Node::FunctionScan { calls, ordinality } => Box::new(function_scan::FunctionScan::new(calls, *ordinality)),
        Node::ProjectSet { input, exprs } => {
            Box::new(project_set::ProjectSet::new(open_for(input, scope, demand)?, exprs, demand))
        }
        Node::Project { input, exprs } => {
            Box::new(project::Project::new(open_for(input, scope, demand)?, exprs, demand))
        }
        Node::Join(join) if join.equal.is_empty() => Box::new(nested_loop::NestedLoop::open(join, scope, demand)?),
        Node::Join(join) => Box::new(hash_join::HashJoin::open(join, scope, demand)?),
        Node::Aggregate { input, keys, grouping_sets, aggregates, ordered: _ } => {
            let input = open(input, scope)?;
            Box::new(aggregate::Aggregate::new(input, keys, grouping_sets.as_deref(), aggregates))
        }
        Node::Window { input, calls } => Box::new(window::Window::new(open(input, scope)?, calls)),
        Node::Apply(node) => Box::new(apply::Apply::open(node, scope, demand)?),
        Node::Sort { input, keys, limit } => Box::new(sort::Sort::new(open(input, scope)?, keys, limit.as_ref())),
        Node::Limit { input, limit, offset, with_ties } => {
            let wanted = Demand::stated();
            let input = open_for(input, scope, &wanted)?;
            let ties = with_ties.as_deref();
            Box::new(limit::Limit::new(input, wanted, limit.as_ref(), offset.as_ref(), ties, demand))
        }
        Node::Distinct { input, on } => {
            Box::new(distinct::Distinct::new(open(input, scope)?, types_of(input), on.as_deref()))
        }
        Node::SetOperation { kind: SetKind::Union, all: true, left, right } => {
            let (first, second) = (open_for(left, scope, demand)?, open_for(right, scope, demand)?);
            set_operation::open(SetKind::Union, true, types_of(left), first, second)
        }
        Node::SetOperation { kind, all, left, right } => {
            set_operation::open(*kind, *all, types_of(left), open(left, scope)?, open(right, scope)?)
        }
        Node::Recursive { id, base, step, distinct } => {
            Box::new(cte::Recursive::open(*id, base, step, *distinct, scope, demand)?)
        }
        Node::WorkingTable { id } => Box::new(cte::WorkingTable::open(*id, scope)),
        Node::With { ctes, body } => Box::new(cte::With::open(ctes, body, scope, demand)?),
        Node::InitPlan { slot, value, body } => {
            Box::new(init_plan::InitPlan::new(*slot, open(value, scope)?, open_for(body, scope, demand)?))
        }
        Node::CteScan { id } => Box::new(cte::CteScan::open(*id, scope, demand)),
    })
}

/// A scan evaluates its filter page by page: one that may do something is not left to it where rows may not be wanted.
fn open_scan<'p>(node: &'p Scan, demand: &Demand) -> BoxOperator<'p> {
    match &node.filter {
        Some(filter) if node.lock.is_none() && demand.concerns(filter) => {
            Box::new(filter::Filter::new(Box::new(scan::Scan::unfiltered(node)), filter, demand))
        }
        _ => Box::new(scan::Scan::for_demand(node, demand)),
    }
}

fn types_of(plan: &Plan) -> Vec<SqlType> {
    plan.fields.iter().map(|field| field.ty).collect()
}

/// All rows of a plan at once, charged to the statement.
pub async fn collect(operator: &mut dyn Operator, ctx: &Context) -> SqlResult<HeldRows> {
    let mut held = HeldRows::new(ctx);
    while let Some(rows) = operator.next(ctx).await? {
        held.extend(rows)?;
    }
    Ok(held)
}
