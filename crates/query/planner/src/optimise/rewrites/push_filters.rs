//! Moves conditions down to the nodes that define their columns.
//!
//! A condition above an outer join that rejects null-extended rows makes the join an inner one on that side, and one that
//! accepts only such rows makes it an anti join. A right join becomes a left one. A volatile condition never moves past a
//! node that changes the number of rows.

use functions::Expr;
use sqlstate::SqlResult;
use types::Datum;

use super::outer_joins::reduced_kind;
use super::substitution::{has_room, inline};
use crate::optimise::analysis::nulls::{is_not_null, propagates_nulls, rejects_nulls};
use crate::optimise::analysis::partition_keys::wanted_keys;
use crate::optimise::analysis::sargs::conditions_of;
use crate::optimise::analysis::sides::{Side, join_key, side_of};
use crate::optimise::analysis::uniqueness::may_tell_equals_apart;
use crate::optimise::logical::{Column, ColumnSet, Definitions, PassContext, forwards, refers_to};
use crate::plan::expression::{boolean, conjunction, conjuncts, constant, is_row_free, is_volatile};
use crate::plan::failure::{can_fail, can_fail_by_row, is_leakproof};
use crate::plan::{
    Append, Apply, ApplyKind, Join, JoinKey, JoinKind, KeyRanges, Node, Partitioning, Plan, Scan, SetKind,
};

pub fn push_filters(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    push(plan, Vec::new(), cx)
}

/// Makes `conditions` hold for all rows of the plan.
pub fn push(plan: &mut Plan, mut conditions: Vec<Expr>, cx: &mut PassContext<'_>) -> SqlResult<()> {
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
    reduce_outer_join(plan, &mut conditions);
    let remaining = cx.step(|cx| push_into_node(plan, conditions, cx))?;
    if !remaining.is_empty() {
        *plan = plan.take().filtered(remaining);
    }
    Ok(())
}

/// Returns the conditions that must stay above the node.
fn push_into_node(plan: &mut Plan, conditions: Vec<Expr>, cx: &mut PassContext<'_>) -> SqlResult<Vec<Expr>> {
    if matches!(plan.node, Node::Window { .. } | Node::Distinct { on: Some(_), .. }) {
        let (pushed, remaining) = split(conditions, |condition| keeps_whole_groups(&plan.node, condition));
        return push(plan.node.inputs_mut().swap_remove(0), pushed, cx).map(|()| remaining);
    }
    let ids = &plan.ids;
    match &mut plan.node {
        Node::Scan(Scan { filter, .. }) | Node::VirtualScan { filter, .. } => {
            let known = filter.as_ref().map_or(&[][..], conditions_of);
            let is_new = |term: &Expr| !known.iter().any(|known| known.same_as(term)) || is_volatile(term);
            let new: Vec<Expr> = conditions.into_iter().filter(is_new).collect();
            *filter = conjunction(filter.take().into_iter().chain(new));
            Ok(Vec::new())
        }
        Node::Project { input, exprs } => {
            push_through(input, conditions, &Definitions::new(ids, exprs.iter()), |_| true, cx)
        }
        Node::ProjectSet { input, exprs } => {
            let scalars = Definitions::of_scalars(ids, exprs);
            push_through(input, conditions, &scalars, |id| scalars.get(id).is_some(), cx)
        }
        // A grouping set without keys has a row even for an empty input. A key that a set lacks is NULL in its rows.
        Node::Aggregate { input, keys, grouping_sets, .. }
            if !keys.is_empty() && grouping_sets.iter().flatten().all(|set| !set.is_empty()) =>
        {
            let is_common = |key: &usize| grouping_sets.iter().flatten().all(|set| set.contains(key));
            let keys: Definitions<'_> = (0..keys.len()).filter(is_common).map(|key| (ids[key], &keys[key])).collect();
            push_through(input, conditions, &keys, |id| keys.get(id).is_some(), cx)
        }
        // As in PostgreSQL, a subquery locks only the rows that pass the conditions of the query around it.
        Node::LockRows { input, limit: None, .. }
        | Node::Sort { input, limit: None, .. }
        | Node::Distinct { input, on: None, .. } => {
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

/// Whether a condition on the input of a node that works on groups of rows has one value for all rows of a group.
pub fn keeps_whole_groups(node: &Node, condition: &Expr) -> bool {
    let reads_only = |keys: &[Expr]| !refers_to(condition, |id| !keys.iter().any(|key| forwards(key, id)));
    let reads_only_keys = match node {
        Node::Window { calls, .. } => calls.iter().all(|call| reads_only(&call.partition_by)),
        Node::Distinct { on, .. } => on.as_deref().is_none_or(reads_only),
        Node::Aggregate { keys, grouping_sets: None, .. } => !keys.is_empty() && reads_only(keys),
        _ => false,
    };
    reads_only_keys && !may_tell_equals_apart(condition)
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
    let (mut pushed, remaining) =
        split(conditions, |condition| has_room(condition, definitions) && !refers_to(condition, is_blocked));
    pushed.iter_mut().for_each(|condition| inline(condition, definitions));
    push(input, pushed.into_iter().flat_map(conjuncts).collect(), cx).map(|()| remaining)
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
    if let Node::Append(Append { inputs, partitioning: None, .. }) = &mut plan.node
        && !inputs.iter().all(is_empty)
    {
        inputs.retain(|input| !is_empty(input));
    }
    Ok(remaining)
}

fn is_empty(mut plan: &Plan) -> bool {
    while let Node::Project { input, .. } = &plan.node {
        plan = input;
    }
    matches!(&plan.node, Node::Values { rows } if rows.is_empty())
}

/// Records the values of the partition key that the conditions allow, so that the executor can skip partitions.
pub fn restrict_partitions(partitioning: &mut Partitioning, ids: &[usize], conditions: &[Expr]) {
    let Partitioning { table, columns, key_limits, ranges, .. } = partitioning;
    if matches!(ranges, KeyRanges::All) {
        *ranges = wanted_keys(table, key_limits, columns, ids, conditions).guarded_by(conditions);
    }
}

fn push_into_join(join: &mut Join, conditions: Vec<Expr>, cx: &mut PassContext<'_>) -> SqlResult<Vec<Expr>> {
    let right = join.right.output_set();
    let (mut to_left, mut to_right, mut on, mut above) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for condition in join.condition.take().into_iter().flat_map(conjuncts) {
        match (join.kind, side_of(&condition, &right)) {
            _ if is_volatile(&condition) => on.push(condition),
            (JoinKind::Inner | JoinKind::Semi, Side::Left | Side::Neither) => to_left.push(condition),
            (JoinKind::Inner | JoinKind::Left | JoinKind::Semi | JoinKind::Anti, Side::Right) => {
                to_right.push(condition)
            }
            (JoinKind::Left | JoinKind::Anti, Side::Neither) => to_right.push(condition),
            _ => on.push(condition),
        }
    }
    for condition in conditions {
        match (join.kind, side_of(&condition, &right)) {
            _ if is_volatile(&condition) => above.push(condition),
            (JoinKind::Inner, Side::Both) => on.push(condition),
            (JoinKind::Inner, Side::Right) => to_right.push(condition),
            (JoinKind::Full, _) if let Some([of_left, of_right]) = for_each_side(&condition, &on, &right) => {
                to_left.push(of_left);
                to_right.push(of_right);
            }
            (JoinKind::Right | JoinKind::Full, _) | (_, Side::Right | Side::Both) => above.push(condition),
            (_, Side::Left | Side::Neither) => to_left.push(condition),
        }
    }
    // Either side may run first, so each needs the conditions that guard its use of a parameter.
    if to_left.iter().any(is_row_free)
        && (to_right.iter().chain(&on).any(may_need_guard) || join.right.any_expr(may_need_guard))
    {
        to_right.splice(..0, to_left.iter().filter(|condition| is_row_free(condition)).cloned());
    }
    join.condition = conjunction(on.into_iter().filter(|condition| !is_true(condition)));
    push(&mut join.left, to_left, cx)?;
    push(&mut join.right, to_right, cx).map(|()| above)
}

/// Restates a condition that reads only the merged keys of a full join, `coalesce(left, right)`, for its left and its right
/// input. Two rows that match pass or fail together, so the join then needs no filter above it.
fn for_each_side(condition: &Expr, on: &[Expr], right: &ColumnSet) -> Option<[Expr; 2]> {
    let is_merged = |key: &JoinKey, expr: &Expr| {
        let Expr::Coalesce { args, ty } = expr else { return false };
        let is_alike = |arg: &Expr| (arg.ty().oid, arg.ty().collation) == (ty.oid, ty.collation);
        // Computed keys can be equal without being identical, and their columns do not show that.
        let is_traceable = |arg: &Expr| matches!(arg, Expr::Column { .. }) || types::keys::restores(*ty);
        args.len() == 2
            && [&key.left, &key.right].into_iter().all(|side| args.iter().any(|arg| arg.same_as(side)))
            && args.iter().all(|arg| is_alike(arg) && is_traceable(arg) && propagates_nulls(arg, &|_| true))
    };
    let keys: Vec<JoinKey> = on.iter().filter_map(|term| join_key(term, right)).collect();
    let restated = |side: Side| {
        let mut own = condition.clone();
        own.walk_mut(&mut |part| {
            if let Some(key) = keys.iter().find(|key| is_merged(key, part)) {
                *part = if side == Side::Left { key.left.clone() } else { key.right.clone() };
            }
        });
        let is_own = [side, Side::Neither].contains(&side_of(&own, right));
        (is_own && !may_tell_equals_apart(&own) && !can_fail_by_row(&own)).then_some(own)
    };
    Some([restated(Side::Left)?, restated(Side::Right)?])
}

/// Whether a part without columns can fail, as `$1::int` does unless `$1 ~ '^[0-9]+$'`.
fn may_need_guard(expr: &Expr) -> bool {
    expr.any(&mut |part| is_row_free(part) && can_fail(part))
}

/// Gives an outer join the simplest kind that has the same rows below the conditions. Removes one that it then ensures.
fn reduce_outer_join(plan: &mut Plan, conditions: &mut Vec<Expr>) {
    let Node::Join(join) = &mut plan.node else { return };
    let is_needed = |side: &Plan| {
        !conditions.is_empty() && {
            let own = side.output_set();
            conditions.iter().any(|condition| rejects_nulls(condition, &|id| own.contains(id)))
        }
    };
    join.kind = reduced_kind(join.kind, || is_needed(&join.left), || is_needed(&join.right));
    if join.kind == JoinKind::Right {
        std::mem::swap(&mut join.left, &mut join.right);
        join.kind = JoinKind::Left;
    }
    let Some(position) = conditions.iter().position(|condition| means_no_match(condition, join)) else { return };
    conditions.remove(position);
    join.kind = JoinKind::Anti;
    let (left, right) = (join.left.outputs(), join.right.outputs());
    let nulls = right.iter().map(|column| constant(Datum::Null, column.field.ty));
    let exprs = left.iter().copied().map(Column::expr).chain(nulls).collect();
    let columns = Plan::defining(Node::Values { rows: Vec::new() }, left.into_iter().chain(right));
    *plan = Plan { node: Node::Project { input: Box::new(plan.take()), exprs }, ..columns };
}

/// Whether the condition holds exactly for the null-extended rows of a left join.
fn means_no_match(condition: &Expr, join: &Join) -> bool {
    let (JoinKind::Left, Expr::IsNull { arg, negated: false }) = (join.kind, condition) else { return false };
    let Expr::Column { index, ty } = **arg else { return false };
    let is_compared = || join.condition.as_ref().is_some_and(|on| rejects_nulls(on, &|id| id == index));
    !ty.is_row()
        && join.right.output_set().contains(index)
        && (is_compared() || is_not_null(&join.right, index))
        && !join.condition.as_ref().is_some_and(is_volatile)
        && join.right.is_repeatable()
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
