//! Computes the costly entries of a select list after `ORDER BY … LIMIT`, for the rows of the page only.
//!
//! As in PostgreSQL, cheap entries stay below the sort, where they often make its rows narrower. An excerpt of a value that
//! may be large is not cheap, since it needs the whole value. It stays only if it can fail, so that its errors are still raised.

use functions::Expr;
use sqlstate::SqlResult;

use super::pull_up::{input_of, put_above, take_top, take_unread_subqueries};
use crate::optimise::logical::{ColumnSet, PassContext, column, forwards, refers_to};
use crate::plan::expression::{columns, is_volatile, may_be_large, node_count};
use crate::plan::failure::can_fail;
use crate::plan::{Node, Plan};

/// About ten operators with their operands.
const CHEAP_NODES_MAX: usize = 20;

pub fn postpone_costly_columns(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, postpone_costly_columns)?;
    if matches!(plan.node, Node::Limit { limit: Some(_), .. }) {
        let outer_list = take_list_above_sort(plan);
        postpone(plan);
        outer_list.into_iter().for_each(|projection| put_above(plan, projection));
    }
    Ok(())
}

/// Takes out the projection between a LIMIT and the sort of a view or derived table.
fn take_list_above_sort(limit: &mut Plan) -> Option<Plan> {
    let Node::Limit { input, with_ties: None, .. } = &mut limit.node else { return None };
    let is_between = matches!(&input.node, Node::Project { input, .. } if matches!(input.node, Node::Sort { .. }));
    (is_between && !input.node.is_volatile()).then(|| take_top(input))
}

fn postpone(plan: &mut Plan) {
    let (mut select_list, mut keys) = (&mut *plan, ColumnSet::default());
    while matches!(select_list.node, Node::Limit { .. } | Node::Sort { .. } | Node::Distinct { on: Some(_), .. }) {
        select_list.node.column_refs(&mut |id| _ = keys.insert(id));
        select_list = input_of(select_list, 0);
    }
    for node in take_costly(select_list, &keys).into_iter().rev() {
        put_above(plan, node);
    }
}

/// Takes the costly columns other than `keys` out of a projection. Returns the nodes that compute them, outermost first.
fn take_costly(projection: &mut Plan, keys: &ColumnSet) -> Vec<Plan> {
    let Node::Project { input, exprs } = &mut projection.node else { return Vec::new() };
    if exprs.iter().any(is_volatile) {
        return Vec::new();
    }
    let mut read = ColumnSet::default();
    for (_, key) in projection.ids.iter().zip(exprs.iter()).filter(|(id, _)| keys.contains(**id)) {
        columns(key, &mut |id| _ = read.insert(id));
    }
    let is_sorted = projection.ids.iter().any(|id| keys.contains(*id));
    let mut taken = take_unread_subqueries(input, read.clone());
    let results: ColumnSet = taken.iter().map(|subquery| subquery.ids[0]).collect();
    let is_late = |id: usize, expr: &Expr| {
        !keys.contains(id)
            && (refers_to(expr, |id| results.contains(id))
                || expr.calls_routine()
                || node_count(expr) > CHEAP_NODES_MAX
                || is_sorted && is_excerpt(expr, &read))
    };
    if taken.is_empty() && !projection.ids.iter().zip(exprs.iter()).any(|(id, expr)| is_late(*id, expr)) {
        return taken;
    }
    let mut early = input.take().forwarding(|_| true);
    for (id, expr) in projection.ids.iter().zip(exprs.iter_mut()) {
        if !is_late(*id, expr) && !forwards(expr, *id) {
            let reference = column(*id, expr.ty());
            early = early.with_column(*id, std::mem::replace(expr, reference));
        }
    }
    taken.insert(0, std::mem::replace(projection, early));
    taken
}

/// Whether an entry is computed from a value that may be large, and that is not `read` anyway.
fn is_excerpt(expr: &Expr, read: &ColumnSet) -> bool {
    let mut is_large =
        |part: &Expr| matches!(part, Expr::Column { index, ty } if may_be_large(*ty) && !read.contains(*index));
    !matches!(expr, Expr::Column { .. }) && expr.any(&mut is_large) && !can_fail(expr)
}
