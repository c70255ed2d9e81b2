//! Estimates of the rows and the cost of a plan.
//!
//! There are no statistics, so they follow from the shape of the plan. The unit of cost is reading one row in index order.

use catalog::IndexDescriptor;
use expr::{Datum, Expr, SqlType, operators};

use super::indexes::{TableScan, is_key, is_unique};
use crate::plan::index::shards_with;
use crate::plan::{
    ApplyKind, Join, JoinKind, KeyBound, KeyMatch, KeyRange, KeyRanges, Node, Plan, Scan, SetKind, deeper,
};

/// The assumed size of a table.
const TABLE_ROWS: f64 = 10_000.0;
/// The assumed size of a system view.
const VIRTUAL_ROWS: f64 = 500.0;
/// The rows that a search of inverted indexes is assumed to find. If it finds too many, the executor reads the table.
pub const INVERTED_ROWS: f64 = 20.0;

/// The cost of fetching a row by its key.
pub const LOOKUP_COST: f64 = 4.0;

/// The selectivities of conditions.
pub const EQUALITY: f64 = 0.005;
const RANGE: f64 = 1.0 / 3.0;
const BETWEEN: f64 = 0.05;
const OTHER: f64 = 0.25;

/// The fractions of an index beyond one bound, and with NULL. They are low enough for the index to be chosen: a wrong choice
/// of the index costs a small factor, a wrong choice against it the whole table.
const OPEN_RANGE: f64 = 0.15;
const NULLS: f64 = 0.1;

/// The value assumed for a LIMIT, or for the length of an array, that is a parameter.
const UNKNOWN_COUNT: u64 = 10;

/// When indexes are compared, a list counts as no longer than this. The table's size is a guess, and a long list is a
/// sign of a large table.
const KEYS_COSTED_MAX: f64 = 20.0;

/// Estimates the rows of a plan by walking all of it.
pub fn rows(plan: &Plan) -> f64 {
    deeper(|| node_rows(plan, rows))
}

/// Estimates the rows of a node whose inputs have their estimates in `Plan::rows`.
pub fn rows_from_inputs(plan: &Plan) -> f64 {
    node_rows(plan, |input| input.rows)
}

fn node_rows(plan: &Plan, rows: fn(&Plan) -> f64) -> f64 {
    match &plan.node {
        Node::Values { rows } => rows.len() as f64,
        Node::Scan(scan) => scan_rows(TableScan { scan, ids: &plan.ids }),
        Node::VirtualScan { filter, .. } => (VIRTUAL_ROWS * filter.as_ref().map_or(1.0, selectivity)).max(1.0),
        Node::FunctionScan { .. } => 1000.0,
        Node::Filter { input, condition } => (rows(input) * selectivity(condition)).max(1.0),
        Node::Project { input, .. }
        | Node::Barrier { input }
        | Node::Window { input, .. }
        | Node::LockRows { input, .. } => rows(input),
        Node::ProjectSet { input, .. } => rows(input) * 10.0,
        Node::Join(join) => join_rows(join, rows(&join.left), rows(&join.right)),
        Node::LookupJoin { input, kind, scan, condition } => {
            let outer = rows(input);
            let matched =
                outer * scan_rows(TableScan { scan, ids: &plan.ids }) * condition.as_ref().map_or(1.0, selectivity);
            match kind {
                JoinKind::Left => matched.max(outer),
                JoinKind::Semi => matched.min(outer),
                JoinKind::Anti => (outer - matched).max(1.0),
                _ => matched.max(1.0),
            }
        }
        Node::Apply(apply) => match &apply.kind {
            ApplyKind::Lateral { condition, .. } => {
                rows(&apply.outer) * rows(&apply.inner) * condition.as_ref().map_or(1.0, selectivity)
            }
            _ => rows(&apply.outer),
        },
        Node::Aggregate { input, keys, .. } => match keys.is_empty() {
            true => 1.0,
            false => (rows(input) / 10.0).max(1.0),
        },
        Node::Sort { input, limit, .. } => at_most(rows(input), limit.as_ref()),
        Node::Limit { input, limit, .. } => at_most(rows(input), limit.as_ref()),
        Node::Distinct { input, .. } => (rows(input) / 5.0).max(1.0),
        Node::SetOperation { kind, all, left, right } => match (kind, all) {
            (SetKind::Union, true) => rows(left) + rows(right),
            (SetKind::Union, false) => ((rows(left) + rows(right)) / 2.0).max(1.0),
            _ => rows(left),
        },
        Node::Recursive { base, .. } => rows(base) * 10.0,
        Node::WorkingTable { .. } => 100.0,
        Node::With { body, .. } | Node::InitPlan { body, .. } => rows(body),
        Node::CteScan { .. } => 1000.0,
        Node::Sample { input, .. } => (rows(input) * 0.1).max(1.0),
        Node::Append(append) => append.inputs.iter().map(rows).sum(),
        Node::Modify(modify) => rows(&modify.input),
    }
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

pub fn table_rows(scan: &Scan) -> f64 {
    if scan.table.storage().is_some() { TABLE_ROWS } else { VIRTUAL_ROWS }
}

fn scan_rows(table: TableScan<'_>) -> f64 {
    let scan = table.scan;
    let filtered = match (&scan.ranges, &scan.filter) {
        (KeyRanges::Inverted(_), _) => INVERTED_ROWS,
        (KeyRanges::Some(_), filter) => RangeSize::of_scan(scan).rows * filter.as_ref().map_or(1.0, selectivity),
        (KeyRanges::All | KeyRanges::Union(_), None) => table_rows(scan),
        (KeyRanges::All | KeyRanges::Union(_), Some(_)) if table.is_single_row() => 1.0,
        (KeyRanges::All | KeyRanges::Union(_), Some(filter)) => table_rows(scan) * selectivity(filter),
    };
    let limited = scan.limit_hint.map_or(filtered, |limit| filtered.min(limit as f64));
    limited.max(1.0)
}

/// The size of some key ranges of an index.
#[derive(Clone, Copy)]
pub struct RangeSize {
    /// The positions at which reading starts, in all shards together.
    pub seeks: f64,
    pub rows: f64,
    /// The most shards that one key range covers.
    pub shards: f64,
}

impl RangeSize {
    fn of_scan(scan: &Scan) -> RangeSize {
        match (&scan.ranges, scan.table.index(scan.index)) {
            (KeyRanges::Some(ranges), Some(index)) => RangeSize::of(scan, index, ranges).0,
            _ => RangeSize { seeks: 1.0, rows: table_rows(scan), shards: 1.0 },
        }
    }

    /// For choosing among indexes: see [`KEYS_COSTED_MAX`].
    pub fn for_costing(scan: &Scan, index: &IndexDescriptor, ranges: &[KeyRange]) -> RangeSize {
        let (size, keys) = RangeSize::of(scan, index, ranges);
        let part = (KEYS_COSTED_MAX / keys).min(1.0);
        RangeSize { seeks: size.seeks * part, rows: (size.rows * part).min(table_rows(scan)), ..size }
    }

    /// Also returns the number of key prefixes.
    fn of(scan: &Scan, index: &IndexDescriptor, ranges: &[KeyRange]) -> (RangeSize, f64) {
        let mut size = RangeSize { seeks: 0.0, rows: 0.0, shards: 1.0 };
        let mut all_keys = 0.0;
        for range in ranges {
            let keys: f64 = range.equal.iter().map(key_count).product();
            let has_null = range.equal.iter().any(|part| matches!(part, KeyMatch::Null));
            let is_point = is_unique(index) && range.equal.len() == index.columns.len() && !has_null;
            let shards = f64::from(shards_with(index, range.equal.len()));
            all_keys += keys;
            size.seeks += keys * shards;
            size.rows += keys * if is_point { 1.0 } else { (table_rows(scan) * part_per_key(range)).max(1.0) };
            size.shards = size.shards.max(shards);
        }
        (size, all_keys)
    }
}

fn key_count(values: &KeyMatch) -> f64 {
    match values {
        KeyMatch::Value(_) | KeyMatch::Null => 1.0,
        KeyMatch::OneOf(list) => list.len() as f64,
        KeyMatch::AnyOf(_) => UNKNOWN_COUNT as f64,
    }
}

/// The fraction of a table within a key range, for one combination of its values.
fn part_per_key(range: &KeyRange) -> f64 {
    let equal = range.equal.iter().map(|part| if matches!(part, KeyMatch::Null) { NULLS } else { EQUALITY });
    let has_lower = range.bounds.iter().any(|bound| matches!(bound, KeyBound::Lower { .. } | KeyBound::Like(_)));
    let has_upper = range.bounds.iter().any(|bound| matches!(bound, KeyBound::Upper { .. } | KeyBound::Like(_)));
    let bounds = match (has_lower, has_upper) {
        (true, true) => BETWEEN,
        (false, false) => 1.0,
        _ => OPEN_RANGE,
    };
    equal.product::<f64>() * bounds
}

fn join_rows(join: &Join, left: f64, right: f64) -> f64 {
    let mut matched = left * right * join.condition.as_ref().map_or(1.0, selectivity);
    for key in &join.equal {
        matched /= distinct_values(&join.left, left, &key.left).max(distinct_values(&join.right, right, &key.right));
    }
    let matched = matched.max(1.0);
    match join.kind {
        JoinKind::Inner => matched,
        JoinKind::Left => matched.max(left),
        JoinKind::Right => matched.max(right),
        JoinKind::Full => matched.max(left).max(right),
        JoinKind::Semi => (left * 0.5).min(matched).max(1.0),
        JoinKind::Anti => (left * 0.5).max(1.0),
    }
}

/// How many different values an expression takes over a plan of so many `rows`. At least 1.
pub fn distinct_values(plan: &Plan, rows: f64, expr: &Expr) -> f64 {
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

/// The fraction of the rows for which a condition holds.
pub fn selectivity(condition: &Expr) -> f64 {
    match condition {
        Expr::And(list) => list.iter().map(selectivity).product(),
        Expr::Or(list) => 1.0 - list.iter().map(|part| 1.0 - selectivity(part)).product::<f64>(),
        Expr::Not(arg) => 1.0 - selectivity(arg),
        Expr::Const { value: Datum::Bool(true), .. } => 1.0,
        Expr::Const { .. } => 0.0,
        Expr::InList { list, negated, .. } => {
            let part = (EQUALITY * list.len() as f64).min(0.5);
            if *negated { 1.0 - part } else { part }
        }
        Expr::IsNull { negated, .. } => {
            if *negated {
                0.99
            } else {
                0.01
            }
        }
        Expr::Call { function, .. } => match operators::by_function(*function).map(|operator| operator.name) {
            Some("=") => EQUALITY,
            Some("<>") => 1.0 - EQUALITY,
            Some("<" | "<=" | ">" | ">=") => RANGE,
            Some("@>" | "<@" | "&&" | "@@" | "?" | "?|" | "?&") => EQUALITY,
            _ => OTHER,
        },
        Expr::AnyAll { .. } => EQUALITY * 10.0,
        _ => 0.5,
    }
}

/// The cost of reading the next entry, and of fetching its row unless the index covers the scan.
fn row_cost(scan: &Scan) -> f64 {
    if scan.is_covered() { 1.0 } else { 1.0 + LOOKUP_COST }
}

fn scan_cost(scan: &Scan) -> f64 {
    match &scan.ranges {
        KeyRanges::Inverted(_) => LOOKUP_COST + INVERTED_ROWS * (1.0 + LOOKUP_COST),
        KeyRanges::All => scan.limit_hint.map_or(table_rows(scan), |limit| limit as f64) * row_cost(scan),
        KeyRanges::Some(_) => {
            let size = RangeSize::of_scan(scan);
            size.seeks * LOOKUP_COST + size.rows * row_cost(scan)
        }
        KeyRanges::Union(scans) => {
            scans.iter().map(|scan| scan_cost(scan) + RangeSize::of_scan(scan).rows * LOOKUP_COST).sum()
        }
    }
}

/// The cost of a node whose inputs have their estimates.
pub fn cost_from_inputs(plan: &Plan) -> f64 {
    let inputs: f64 = plan.node.input_list().iter().map(|input| input.cost).sum();
    match &plan.node {
        Node::Scan(scan) => scan_cost(scan),
        Node::VirtualScan { .. } | Node::Values { .. } | Node::FunctionScan { .. } => plan.rows,
        Node::LookupJoin { input, scan, .. } => inputs + input.rows * scan_cost(scan),
        Node::Join(join) if join.equal.is_empty() => inputs + join.left.rows * join.right.rows * 0.1,
        Node::Join(join) => inputs + join.left.rows * 0.5 + join.right.rows,
        Node::Apply(apply) if apply.bindings.is_empty() => inputs,
        Node::Apply(apply) => apply.outer.cost + apply.outer.rows * apply.inner.cost,
        Node::Sort { input, .. } => inputs + input.rows * input.rows.max(2.0).log2() * 0.2,
        Node::Aggregate { input, .. } | Node::Distinct { input, .. } | Node::Window { input, .. } => {
            inputs + input.rows * 0.5
        }
        Node::Modify(_) => inputs + plan.rows * LOOKUP_COST,
        _ => inputs + plan.rows * 0.1,
    }
}
