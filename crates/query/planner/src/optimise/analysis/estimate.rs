//! Estimates of the number of rows that a plan returns.

use functions::Expr;
use types::{Datum, SqlType};

use super::indexes::{TableScan, is_key};
use super::selectivity::{Estimator, UNKNOWN_COUNT, VIRTUAL_ROWS, table_rows};
use super::set_functions::{ROWS_IN_FROM, ROWS_IN_SELECT};
use crate::plan::{ApplyKind, Join, JoinKind, KeyRanges, Node, Plan, SetExpr, SetKind, deeper};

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
            Node::Scan(scan) => self.scan_rows(TableScan { scan, ids: &plan.ids }).max(1.0),
            Node::VirtualScan { filter, .. } => (VIRTUAL_ROWS * self.optional(filter.as_ref())).max(1.0),
            Node::FunctionScan { calls, .. } => self.rows_of_calls(calls, ROWS_IN_FROM),
            Node::CteScan { id } => self.sources.cte_rows(*id),
            Node::Filter { input, condition } => (rows(input) * self.selectivity(condition)).max(1.0),
            Node::Project { input, .. }
            | Node::Barrier { input }
            | Node::Window { input, .. }
            | Node::LockRows { input, .. } => rows(input),
            Node::ProjectSet { input, exprs } => {
                rows(input) * self.rows_of_calls(exprs.iter().filter_map(SetExpr::call), ROWS_IN_SELECT)
            }
            Node::Join(join) => self.join_rows(join, rows(&join.left), rows(&join.right)),
            Node::LookupJoin { input, kind, scan, condition } => {
                let (outer, each) = (rows(input), self.scan_rows(TableScan { scan, ids: &plan.ids }));
                let each = if scan.statistics.is_some() { each } else { each.max(1.0) };
                let matched = outer * each * self.optional(condition.as_ref());
                match kind {
                    JoinKind::Left => matched.max(outer),
                    JoinKind::Semi => matched.min(outer),
                    JoinKind::Anti if scan.statistics.is_some() => unmatched_rows(outer, matched),
                    JoinKind::Anti => (outer - matched).max(1.0),
                    _ => matched.max(1.0),
                }
            }
            Node::Apply(apply) => match &apply.kind {
                ApplyKind::Lateral { condition, .. } => {
                    rows(&apply.outer) * rows(&apply.inner) * self.optional(condition.as_ref())
                }
                _ => rows(&apply.outer),
            },
            Node::Aggregate { keys, .. } if keys.is_empty() => 1.0,
            Node::Aggregate { input, keys, .. } => self.groups(keys, rows(input), 10.0),
            Node::Sort { input, limit, .. } | Node::Limit { input, limit, .. } => at_most(rows(input), limit.as_ref()),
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
            Node::WorkingTable { .. } => 100.0,
            Node::With { body, .. } | Node::InitPlan { body, .. } => rows(body),
            Node::Sample { input, .. } => (rows(input) * 0.1).max(1.0),
            Node::Append(append) => append.inputs.iter().map(rows).sum(),
            Node::Modify(modify) => rows(&modify.input),
        }
    }

    fn scan_rows(self, table: TableScan<'_>) -> f64 {
        let scan = table.scan;
        let rows = match &scan.ranges {
            KeyRanges::Ctids(values) => values.len() as f64,
            KeyRanges::Some(_) => self.size_of_scan(scan).rows * self.optional(scan.filter.as_ref()),
            KeyRanges::All | KeyRanges::Union(_) | KeyRanges::Intersection(_) | KeyRanges::Inverted(_) => {
                self.filtered_rows(table)
            }
        };
        scan.limit_hint.into_iter().chain(scan.rows_expected).fold(rows, |rows, limit| rows.min(limit as f64))
    }

    /// The number of different `keys` among so many rows. Without statistics, each is assumed to occur `repeats` times.
    fn groups(self, keys: &[Expr], rows: f64, repeats: f64) -> f64 {
        let known = self.distinct_groups(keys);
        known.filter(|_| self.has_statistics()).map_or(rows / repeats, |groups| groups.min(rows)).max(1.0)
    }

    fn join_rows(self, join: &Join, left: f64, right: f64) -> f64 {
        let mut matched = left * right * self.optional(join.condition.as_ref());
        if self.has_statistics() {
            matched *= self.of_keys(join.equal.iter().map(|key| (&key.left, &key.right)));
        } else {
            for key in &join.equal {
                matched /=
                    guess_distinct(&join.left, left, &key.left).max(guess_distinct(&join.right, right, &key.right));
            }
        }
        let matched = matched.max(1.0);
        match join.kind {
            JoinKind::Inner => matched,
            JoinKind::Left => matched.max(left),
            JoinKind::Right => matched.max(right),
            JoinKind::Full => matched.max(left).max(right),
            JoinKind::Semi if self.has_statistics() => left.min(matched),
            JoinKind::Anti if self.has_statistics() => unmatched_rows(left, matched),
            JoinKind::Semi => (left * 0.5).min(matched).max(1.0),
            JoinKind::Anti => (left * 0.5).max(1.0),
        }
    }
}

/// The matches are assumed to fall on the rows at random.
fn unmatched_rows(rows: f64, matches: f64) -> f64 {
    (rows * (-matches / rows.max(1.0)).exp().max(0.1)).max(1.0)
}

fn at_most(rows: f64, limit: Option<&Expr>) -> f64 {
    limit.map_or(rows, |limit| rows.min(expected_count(limit) as f64))
}

/// The value of a LIMIT or OFFSET, or a guess.
pub fn expected_count(count: &Expr) -> u64 {
    match count {
        // LIMIT ALL.
        Expr::Const { .. } => number(count).unwrap_or(u64::MAX),
        _ => UNKNOWN_COUNT,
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

/// Without statistics: how many different values an expression takes over a plan of so many `rows`. At least 1.
pub fn guess_distinct(plan: &Plan, rows: f64, expr: &Expr) -> f64 {
    let unique = match expr {
        Expr::Column { index, .. } => is_unique_column(plan, *index),
        Expr::Cast { arg, .. } => matches!(**arg, Expr::Column { index, .. } if is_unique_column(plan, index)),
        _ => false,
    };
    // A column that is no key repeats its values: the root lies between a constant and a key.
    if unique { base_rows(plan).max(rows) } else { rows.sqrt().max(1.0) }
}

fn base_rows(plan: &Plan) -> f64 {
    match &plan.node {
        Node::Scan(scan) => table_rows(scan),
        Node::Filter { input, .. } | Node::Project { input, .. } | Node::Sort { input, .. } => base_rows(input),
        _ => 1.0,
    }
}

/// Whether the column is a key of the table that it comes from.
fn is_unique_column(plan: &Plan, id: usize) -> bool {
    match (&plan.node, plan.own_position(id)) {
        (Node::Scan(scan), Some(position)) => {
            let column = scan.columns[position];
            // System views declare no keys. Their first column is one if it is an OID.
            let is_oid = scan.table.storage().is_none()
                && scan.table.columns.first().is_some_and(|first| first.id == column && first.ty == SqlType::OID);
            is_oid || is_key(&scan.table, column)
        }
        (Node::Filter { input, .. } | Node::Sort { input, .. }, _) => is_unique_column(input, id),
        (Node::Project { input, exprs }, Some(position)) => {
            matches!(exprs[position], Expr::Column { index, .. } if is_unique_column(input, index))
        }
        _ => false,
    }
}
