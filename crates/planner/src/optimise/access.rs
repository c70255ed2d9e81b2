//! Chooses an index for each scan, and removes the sorts that an index makes unnecessary.
//!
//! The order that a `Sort` wants travels down through the nodes that keep the order of their input. If the scan at the
//! bottom can give it, the `Sort` goes.

mod fit;
mod path;

use expr::{Expr, SortKey};

use self::path::choose_path;
use super::estimate::{self, expected_count};
use super::sargs::{Columns, conditions_of, plain_column};
use super::{deeper, take};
use crate::plan::expression::{columns, is_volatile, same, substitute};
use crate::plan::{ApplyKind, JoinKind, Node, Plan, Scan};
use catalog::ColumnId;

pub fn choose_indexes(plan: &mut Plan) {
    choose(plan, &Wanted::default());
}

/// What the consumer of a plan asks of it.
#[derive(Clone, Default)]
struct Wanted {
    /// Empty for any order.
    order: Vec<SortKey>,
    /// About so many rows are read. For costs only.
    limit: Option<u64>,
}

impl Wanted {
    fn order(order: &[SortKey]) -> Wanted {
        Wanted { order: order.to_vec(), limit: None }
    }
}

/// Returns whether the plan's rows come in the wanted order.
fn choose(plan: &mut Plan, wanted: &Wanted) -> bool {
    deeper(|| choose_in(plan, wanted)) || wanted.order.is_empty()
}

fn choose_in(plan: &mut Plan, wanted: &Wanted) -> bool {
    match &mut plan.node {
        Node::VirtualScan { table, columns, equal, filter } => {
            *equal = lookups(Columns { table, ids: columns }, filter.as_ref());
            false
        }
        Node::Scan(scan) => choose_path(scan, wanted),
        Node::Sort { input, keys, limit: None } => {
            let is_wanted_order = begins_with(keys, &wanted.order);
            if choose(input, &Wanted { order: keys.clone(), limit: wanted.limit }) {
                let fields = std::mem::take(&mut plan.fields);
                *plan = Plan { fields, ..take(input) };
            }
            is_wanted_order
        }
        Node::Limit { input, limit, offset, with_ties } => {
            let skipped = offset.as_ref().map_or(0, expected_count);
            let limit = limit.as_ref().filter(|_| with_ties.is_none());
            // The order of the consumer stays above: below, it would decide which rows are within the limit.
            let limit = limit.map(|limit| expected_count(limit).saturating_add(skipped));
            choose(input, &Wanted { order: Vec::new(), limit });
            false
        }
        Node::Project { input, exprs } => {
            let mut below = wanted.clone();
            below.order.iter_mut().for_each(|key| substitute(&mut key.expr, exprs));
            if below.order.iter().all(|key| plain_column(&key.expr).is_some()) {
                return choose(input, &below);
            }
            choose_indexes(input);
            false
        }
        Node::Filter { input, .. } => choose(input, &Wanted::order(&wanted.order)),
        Node::LockRows { input, .. } => choose(input, wanted),
        Node::Join(join) => {
            choose(&mut join.right, &Wanted::default());
            // Other joins add the unmatched rows of the right side at the end.
            if matches!(join.kind, JoinKind::Inner | JoinKind::Left | JoinKind::Semi | JoinKind::Anti) {
                return choose_outer(&mut join.left, wanted);
            }
            choose(&mut join.left, &Wanted::default());
            false
        }
        Node::LookupJoin { input, .. } => choose_outer(input, wanted),
        Node::Apply(apply) => {
            choose(&mut apply.inner, &Wanted { order: Vec::new(), limit: rows_needed(&apply.kind) });
            choose_outer(&mut apply.outer, wanted)
        }
        Node::With { ctes, body } => {
            ctes.iter_mut().for_each(|cte| choose_indexes(&mut cte.plan));
            choose(body, wanted)
        }
        Node::InitPlan { value, body, .. } => {
            choose_indexes(value);
            choose(body, wanted)
        }
        node => {
            node.inputs_mut().into_iter().for_each(choose_indexes);
            false
        }
    }
}

/// Are rows that are sorted by `keys` also sorted by `prefix`?
fn begins_with(keys: &[SortKey], prefix: &[SortKey]) -> bool {
    let agree = |(a, b): (&SortKey, &SortKey)| {
        (a.descending, a.nulls_first) == (b.descending, b.nulls_first)
            && same(&a.expr, &b.expr)
            && !is_volatile(&a.expr)
    };
    prefix.len() <= keys.len() && keys.iter().zip(prefix).all(agree)
}

/// How many rows of a subquery decide its result.
fn rows_needed(kind: &ApplyKind) -> Option<u64> {
    match kind {
        ApplyKind::Exists => Some(1),
        ApplyKind::Scalar => Some(2),
        _ => None,
    }
}

/// For the input whose columns begin a join's row, and whose order the join keeps.
fn choose_outer(outer: &mut Plan, wanted: &Wanted) -> bool {
    let mut is_of_outer = true;
    for key in &wanted.order {
        columns(&key.expr, &mut |column| is_of_outer &= column < outer.width());
    }
    choose(outer, &Wanted::order(if is_of_outer { &wanted.order } else { &[] })) && is_of_outer
}

/// The equalities by which a system relation may look its rows up. The filter keeps them.
fn lookups(columns: Columns<'_>, filter: Option<&Expr>) -> Vec<(ColumnId, Expr)> {
    let mut out: Vec<(ColumnId, Expr)> = Vec::new();
    for sarg in columns.sargs(filter.into_iter().flat_map(conditions_of), 0) {
        if let Some(value) = sarg.value()
            && let Some(column) = columns.table.column(sarg.column)
            && (value.ty().base() == column.ty.base() || column.ty == expr::SqlType::OID || column.ty.is_string())
            && !out.iter().any(|(known, _)| *known == sarg.column)
        {
            out.push((sarg.column, value.clone()));
        }
    }
    out
}

/// What a scan costs through its best index.
pub fn best_cost(scan: &Scan) -> f64 {
    let mut scan = scan.clone();
    choose_path(&mut scan, &Wanted::default());
    estimate::scan_cost(&scan)
}

/// Would the first row of a scan in this order be read from an index, without a sort?
pub fn has_first_row_by(scan: &Scan, key: &SortKey) -> bool {
    choose_path(&mut scan.clone(), &Wanted { order: vec![key.clone()], limit: Some(1) })
}
