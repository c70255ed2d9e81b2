//! Subqueries that run once for each outer row.

mod lateral;
mod membership;
mod memo;
mod outer_rows;
mod run;
mod spilled_keys;
mod subquery;
mod value;

use planner::plan::{ApplyKind, Node};

use self::lateral::LateralJoin;
use self::outer_rows::OuterRows;
use self::subquery::Subquery;
use self::value::SubqueryValue;
use crate::plan_ref::node_part;
use crate::scope::Opener;
use crate::stepping::Step;
use crate::{BoxOperator, Demand, PlanRef, Scope};

pub fn open(
    outer: BoxOperator,
    plan: &PlanRef,
    scope: &Scope,
    opener: Opener,
    demand: &Demand,
    step: Step,
) -> BoxOperator {
    let node = node_part!(plan, Node::Apply(apply) => apply);
    let subquery = Subquery::new(plan, scope, opener);
    let outer = OuterRows::new(outer, demand, step);
    match node.kind {
        ApplyKind::Lateral { left_join, .. } => Box::new(LateralJoin::new(outer, subquery, left_join, demand)),
        _ => Box::new(SubqueryValue::new(outer, subquery, scope.hash_table(plan), scope.meter(plan))),
    }
}
