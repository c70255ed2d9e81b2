//! Moves conditions down to the nodes that define their columns.
//!
//! A condition above an outer join that rejects null-extended rows makes the join an inner one on that side. A volatile
//! condition never moves past a node that changes the number of rows.

use functions::Expr;
use sqlstate::SqlResult;
use types::{Datum, operators};

use crate::optimise::analysis::fit::Fit;
use crate::optimise::analysis::nulls::rejects_nulls;
use crate::optimise::analysis::sargs::Keys;
use crate::optimise::analysis::sides::{Side, side_of};
use crate::optimise::logical::{ColumnSet, Definitions, PassContext, forwards, refers_to};
use crate::plan::expression::{boolean, columns, conjunction, conjuncts, is_volatile, node_count};
use crate::plan::failure::{can_fail, is_leakproof};
use crate::plan::{
    Append, Apply, ApplyKind, Join, JoinKind, KeyRanges, Node, Partitioning, Plan, Scan, SetExpr, SetKind,
};

/// The most expression nodes that substitution may add to a condition. Otherwise it could double in size with each
/// level of `SELECT a + a AS a FROM (…)`.
const COPIED_NODES_MAX: usize = 1000;

pub fn push_filters(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    push(plan, Vec::new(), cx)
}

/// Makes `conditions` hold for all rows of the plan.
fn push(plan: &mut Plan, mut conditions: Vec<Expr>, cx: &mut PassContext<'_>) -> SqlResult<()> {
    while let Node::Filter { input, condition } = &mut plan.node {
        // The inner condition comes first: the outer ones may fail for rows that it removes.
        conditions.splice(..0, conjuncts(std::mem::replace(condition, boolean(true))));
        *plan = input.take();
    }
    conditions.retain(|condition| !is_true(condition));
    if conditions.iter().any(is_never_true) && !plan.has_effects() {
        let empty = Plan::defining(Node::Values { rows: Vec::new() }, plan.outputs());
        *plan = empty;
        return Ok(());
    }
    let remaining = cx.step(|cx| push_into_node(plan, conditions, cx))?;
    if !remaining.is_empty() {
        *plan = plan.take().filtered(remaining);
    }
    Ok(())
}

/// Returns the conditions that must stay above the node.
fn push_into_node(plan: &mut Plan, conditions: Vec<Expr>, cx: &mut PassContext<'_>) -> SqlResult<Vec<Expr>> {
    let ids = &plan.ids;
    match &mut plan.node {
        Node::Scan(Scan { filter, .. }) | Node::VirtualScan { filter, .. } => {
            *filter = conjunction(filter.take().into_iter().chain(conditions));
            Ok(Vec::new())
        }
        Node::Project { input, exprs } => {
            push_through(input, conditions, &Definitions::new(ids, exprs.iter()), |_| true, cx)
        }
        Node::ProjectSet { input, exprs } => {
            let each_column = exprs.iter().flat_map(|expr| std::iter::repeat_n(expr, expr.width())).zip(ids);
            let scalars: Definitions<'_> = each_column
                .filter_map(|(expr, id)| if let SetExpr::Scalar(expr) = expr { Some((*id, expr)) } else { None })
                .collect();
            push_through(input, conditions, &scalars, |id| scalars.get(id).is_some(), cx)
        }
        // Without keys there is a row even for an empty input. Grouping sets replace keys by NULL.
        Node::Aggregate { input, keys, grouping_sets: None, .. } if !keys.is_empty() => {
            let keys = Definitions::new(ids, keys.iter());
            push_through(input, conditions, &keys, |id| keys.get(id).is_some(), cx)
        }
        Node::Window { input, calls, .. } => {
            let partitions_by = |id| calls.iter().all(|call| call.partition_by.iter().any(|key| forwards(key, id)));
            let is_constant = |it: &Expr| !refers_to(it, |id| !partitions_by(id)) && !may_tell_equals_apart(it);
            let (pushed, remaining) = split(conditions, is_constant);
            push(input, pushed, cx).map(|()| remaining)
        }
        Node::Sort { input, limit: None, .. } | Node::Distinct { input, on: None, .. } => {
            push_through(input, conditions, &Definitions::new(&[], []), |_| true, cx)
        }
        Node::Barrier { input } => {
            let (pushed, remaining) = split(conditions, is_leakproof);
            push(input, pushed, cx).map(|()| remaining)
        }
        Node::Join(join) => push_into_join(join, conditions, cx),
        Node::Apply(apply) => push_into_apply(apply, ids, conditions, cx),
        Node::SetOperation { .. } | Node::Append(_) => push_into_set_operation(plan, conditions, cx),
        Node::With { ctes, body } => {
            ctes.iter_mut().try_for_each(|cte| push_filters(&mut cte.plan, cx))?;
            push(body, conditions, cx).map(|()| Vec::new())
        }
        Node::InitPlan { value, body, .. } => {
            push_filters(value, cx)?;
            push(body, conditions, cx).map(|()| Vec::new())
        }
        _ => cx.each_input(plan, push_filters).map(|()| conditions),
    }
}

/// Whether the result may differ for rows whose columns are equal but not identical, like 1.0 and 1.00.
fn may_tell_equals_apart(expr: &Expr) -> bool {
    if let Expr::Column { ty, .. } = expr {
        return !types::keys::restores(*ty);
    }
    let operator = expr.builtin_function().and_then(operators::by_function);
    let compares = matches!(expr, Expr::IsNull { .. })
        || expr.ty() == types::SqlType::BOOL
            && operator.is_some_and(|it| matches!(it.name, "=" | "<>" | "<" | "<=" | ">" | ">="));
    let is_compared = |operand: &Expr| compares && matches!(operand, Expr::Column { .. });
    expr.children().into_iter().any(|operand| !is_compared(operand) && may_tell_equals_apart(operand))
}

/// Pushes the conditions that read only `available` columns into `input`, with `definitions` substituted.
fn push_through(
    input: &mut Plan,
    conditions: Vec<Expr>,
    definitions: &Definitions<'_>,
    available: impl Fn(usize) -> bool,
    cx: &mut PassContext<'_>,
) -> SqlResult<Vec<Expr>> {
    let is_blocked = |id| !available(id) || definitions.get(id).is_some_and(is_volatile);
    let (mut pushed, remaining) = split(conditions, |condition| {
        let mut copied = 0;
        columns(condition, &mut |id| definitions.get(id).iter().for_each(|expr| copied += node_count(expr) - 1));
        copied <= COPIED_NODES_MAX && !refers_to(condition, is_blocked)
    });
    pushed.iter_mut().for_each(|condition| definitions.substitute(condition));
    push(input, pushed, cx).map(|()| remaining)
}

fn push_into_set_operation(plan: &mut Plan, conditions: Vec<Expr>, cx: &mut PassContext<'_>) -> SqlResult<Vec<Expr>> {
    let is_except = matches!(plan.node, Node::SetOperation { kind: SetKind::Except, .. });
    // Below EXCEPT a condition also sees the rows that the right side removes.
    let (pushed, remaining) = split(conditions, |condition| !is_except || !can_fail(condition));
    if let Node::Append(Append { partitioning: Some(partitioning), .. }) = &mut plan.node {
        restrict_partitions(partitioning, &plan.ids, &pushed);
    }
    for (index, input) in plan.node.inputs_mut().into_iter().enumerate() {
        let mut conditions = if is_except && index == 1 { Vec::new() } else { pushed.clone() };
        if !conditions.is_empty() {
            let of_input: Vec<Expr> = input.outputs().into_iter().map(|column| column.expr()).collect();
            let definitions = Definitions::new(&plan.ids, &of_input);
            conditions.iter_mut().for_each(|condition| definitions.substitute(condition));
        }
        push(input, conditions, cx)?;
    }
    Ok(remaining)
}

/// Records the values of the partition key that the conditions allow, so that the executor can skip partitions.
fn restrict_partitions(partitioning: &mut Partitioning, ids: &[usize], conditions: &[Expr]) {
    let (KeyRanges::All, Some(scheme)) = (&partitioning.ranges, partitioning.table.partition_scheme()) else { return };
    let keys = Keys::new(&partitioning.table, &partitioning.columns, ids)
        .with_expressions(&scheme.expressions)
        .with_limits(Some(&partitioning.key_limits));
    let fit = Fit::of(&scheme.columns, keys.sargs(conditions, 0).iter());
    if !fit.is_whole() && keys.is_searchable(&scheme.columns) {
        partitioning.ranges = KeyRanges::Some(fit.ranges);
    }
}

fn push_into_join(join: &mut Join, conditions: Vec<Expr>, cx: &mut PassContext<'_>) -> SqlResult<Vec<Expr>> {
    let right = join.right.output_set();
    for condition in &conditions {
        join.kind = reduced_kind(join.kind, condition, &right);
    }
    let (mut to_left, mut to_right, mut on, mut above) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for condition in join.condition.take().into_iter().flat_map(conjuncts) {
        match (join.kind, side_of(&condition, &right)) {
            _ if is_volatile(&condition) => on.push(condition),
            (JoinKind::Inner | JoinKind::Right | JoinKind::Semi, Side::Left) => to_left.push(condition),
            (JoinKind::Inner | JoinKind::Left | JoinKind::Semi | JoinKind::Anti, Side::Right) => {
                to_right.push(condition)
            }
            (JoinKind::Inner | JoinKind::Semi, Side::Neither) => to_left.push(condition),
            _ => on.push(condition),
        }
    }
    for condition in conditions {
        match (join.kind, side_of(&condition, &right)) {
            _ if is_volatile(&condition) => above.push(condition),
            (JoinKind::Inner, Side::Both) => on.push(condition),
            (JoinKind::Inner | JoinKind::Right, Side::Right) | (JoinKind::Right, Side::Neither) => {
                to_right.push(condition)
            }
            (JoinKind::Right | JoinKind::Full, _) | (_, Side::Right | Side::Both) => above.push(condition),
            (_, Side::Left | Side::Neither) => to_left.push(condition),
        }
    }
    join.condition = conjunction(on.into_iter().filter(|condition| !is_true(condition)));
    push(&mut join.left, to_left, cx)?;
    push(&mut join.right, to_right, cx).map(|()| above)
}

/// The kind of join that gives the same rows below a filter with `condition`.
fn reduced_kind(kind: JoinKind, condition: &Expr, right: &ColumnSet) -> JoinKind {
    let needs_left = || rejects_nulls(condition, &|id| !right.contains(id));
    let needs_right = || rejects_nulls(condition, &|id| right.contains(id));
    match kind {
        JoinKind::Left if needs_right() => JoinKind::Inner,
        JoinKind::Right if needs_left() => JoinKind::Inner,
        JoinKind::Full => match (needs_left(), needs_right()) {
            (true, true) => JoinKind::Inner,
            (true, false) => JoinKind::Left,
            (false, true) => JoinKind::Right,
            (false, false) => JoinKind::Full,
        },
        kind => kind,
    }
}

fn push_into_apply(
    apply: &mut Apply,
    own: &[usize],
    mut conditions: Vec<Expr>,
    cx: &mut PassContext<'_>,
) -> SqlResult<Vec<Expr>> {
    let ApplyKind::Lateral { left_join, condition } = &mut apply.kind else {
        let (to_outer, above) = split(conditions, |condition| !refers_to(condition, |id| own.contains(&id)));
        push(&mut apply.outer, to_outer, cx)?;
        return push_filters(&mut apply.inner, cx).map(|()| above);
    };
    let inner = apply.inner.output_set();
    *left_join &= !conditions.iter().any(|condition| rejects_nulls(condition, &|id| inner.contains(id)));
    let mut on: Vec<Expr> = condition.take().into_iter().flat_map(conjuncts).collect();
    if !*left_join {
        conditions.splice(..0, std::mem::take(&mut on));
    }
    let (to_outer, mut above) = split(conditions, |condition| !refers_to(condition, |id| inner.contains(id)));
    if !*left_join {
        on = std::mem::take(&mut above);
    }
    let (to_inner, on) = split(on, |condition| side_of(condition, &inner) == Side::Right);
    *condition = conjunction(on);
    push(&mut apply.outer, to_outer, cx)?;
    push(&mut apply.inner, to_inner, cx).map(|()| above)
}

/// The conditions that may move, and those that stay.
fn split(conditions: Vec<Expr>, may_move: impl Fn(&Expr) -> bool) -> (Vec<Expr>, Vec<Expr>) {
    conditions.into_iter().partition(|condition| may_move(condition) && !is_volatile(condition))
}

fn is_true(condition: &Expr) -> bool {
    matches!(condition, Expr::Const { value: Datum::Bool(true), .. })
}

fn is_never_true(condition: &Expr) -> bool {
    matches!(condition, Expr::Const { value: Datum::Bool(false) | Datum::Null, .. })
}
