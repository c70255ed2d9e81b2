//! Estimates of the number of rows that a plan returns.

use functions::Expr;
use types::Datum;

use super::indexes::TableScan;
use super::selectivity::{Estimator, UNKNOWN_COUNT, VIRTUAL_ROWS};
use super::set_functions::{ROWS_IN_FROM, ROWS_IN_SELECT};
use crate::plan::{ApplyKind, Join, JoinKind, Node, Plan, SetExpr, SetKind, deeper};

impl Estimator<'_> {
    /// Estimates the rows of a plan by walking all of it.
    pub fn rows(self, plan: &Plan) -> f64 {
        deeper(|| self.node_rows(plan, &|input| self.rows(input)))
    }

    /// Estimates the rows of a node whose inputs have their estimates in `Plan::rows`.
    pub fn rows_from_inputs(self, plan: &Plan) -> f64 {
        self.node_rows(plan, &|input| input.rows)
    }

    fn node_rows(self, plan: &Plan, rows: &dyn Fn(&Plan) -> f64) -> f64 {
        match &plan.node {
            Node::Values { rows } => rows.len() as f64,
            Node::Scan(scan) => self.filtered_rows(TableScan { scan, ids: &plan.ids }).max(1.0),
            Node::VirtualScan { filter, .. } => (VIRTUAL_ROWS * self.optional(filter.as_ref())).max(1.0),
            Node::FunctionScan { calls, .. } => self.rows_of_calls(calls, ROWS_IN_FROM),
            Node::CteScan { id } => self.sources.cte_rows(*id),
            Node::Filter { input, condition } => (rows(input) * self.selectivity(condition)).max(1.0),
            Node::Project { input, .. }
            | Node::Barrier { input }
            | Node::Window { input, .. }
            | Node::LookupJoin { input, .. }
            | Node::LockRows { input, .. } => rows(input),
            Node::ProjectSet { input, exprs } => {
                rows(input) * self.rows_of_calls(exprs.iter().filter_map(SetExpr::call), ROWS_IN_SELECT)
            }
            Node::Join(join) => self.join_rows(join, rows(&join.left), rows(&join.right)),
            Node::Apply(apply) => match &apply.kind {
                ApplyKind::Lateral { condition, .. } => {
                    rows(&apply.outer) * rows(&apply.inner) * self.optional(condition.as_ref())
                }
                _ => rows(&apply.outer),
            },
            Node::Aggregate { keys, .. } if keys.is_empty() => 1.0,
            Node::Aggregate { input, keys, .. } => self.groups(keys, rows(input), 10.0),
            Node::Sort { input, limit, .. } | Node::Limit { input, limit, .. } => {
                rows(input).min(limit.as_ref().and_then(|limit| self.count(limit)).unwrap_or(f64::MAX))
            }
            Node::Distinct { input, on: Some(keys), .. } => self.groups(keys, rows(input), 5.0),
            Node::Distinct { input, on: None, .. } => {
                let keys: Vec<Expr> = input.outputs().into_iter().map(|column| column.expr()).collect();
                self.groups(&keys, rows(input), 5.0)
            }
            Node::SetOperation { kind, all, left, right } => match (kind, all) {
                (SetKind::Union, true) => rows(left) + rows(right),
                (SetKind::Union, false) => ((rows(left) + rows(right)) / 2.0).max(1.0),
                _ => rows(left),
            },
            Node::Recursive { base, .. } => rows(base) * 10.0,
            Node::WorkingTable { .. } => 10.0,
            Node::With { body, .. } | Node::InitPlan { body, .. } => rows(body),
            Node::Sample { input, .. } => (rows(input) * 0.1).max(1.0),
            Node::Append(append) => append.inputs.iter().map(rows).sum(),
            Node::Modify(modify) => rows(&modify.input),
        }
    }

    /// The value of a LIMIT or OFFSET, or a guess. `None` if it is NULL, as in LIMIT ALL.
    pub fn count(self, count: &Expr) -> Option<f64> {
        // Only a plan with statistics has variants for the values of its parameters.
        let count = match (count, self.has_statistics().then(|| self.value(count))) {
            (Expr::Const { .. }, _) => number(count)?,
            (_, Some(Some(Datum::Int8(value)))) => value.max(0).cast_unsigned(),
            _ => UNKNOWN_COUNT,
        };
        Some(count as f64)
    }

    /// The number of different `keys` among so many rows. Without statistics, each is assumed to occur `repeats` times.
    pub fn groups(self, keys: &[Expr], rows: f64, repeats: f64) -> f64 {
        let known = self.distinct_groups(keys);
        known.filter(|_| self.has_statistics()).map_or(rows / repeats, |groups| groups.min(rows)).max(1.0)
    }

    /// A rough estimate, for joins that the search has not seen yet.
    fn join_rows(self, join: &Join, left: f64, right: f64) -> f64 {
        let matched = (left * right * self.optional(join.condition.as_ref())).max(1.0);
        match join.kind {
            JoinKind::Inner => matched,
            JoinKind::Left => matched.max(left),
            JoinKind::Right => matched.max(right),
            JoinKind::Full => matched.max(left).max(right),
            JoinKind::Semi => matched.min(left),
            JoinKind::Anti => (left / 2.0).max(1.0),
        }
    }
}

/// A constant count.
pub fn number(expr: &Expr) -> Option<u64> {
    match expr {
        Expr::Const { value: Datum::Int8(n), .. } => u64::try_from(*n).ok(),
        Expr::Const { value: Datum::Int4(n), .. } => u64::try_from(*n).ok(),
        Expr::Const { value: Datum::Int2(n), .. } => u64::try_from(*n).ok(),
        _ => None,
    }
}
