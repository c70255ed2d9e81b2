//! Runs an uncorrelated subquery first if its value can be an index key, guards a condition that can fail, or decides by itself
//! whether any row passes.
//!
//! `WHERE id = (SELECT …)` and `WHERE id = ANY (ARRAY(SELECT …))` become conditions on a parameter slot, which an
//! `InitPlan` fills before the scan starts. So does the operand in `ORDER BY place <-> (SELECT …)`, and the first key of
//! `ORDER BY (SELECT NULL), id`. Other subqueries stay as they are, and run only if a row needs them.
//!
//! Nothing can undo a subquery that is volatile or locks rows, or hide its error. It runs first only if an index needs its value.

use catalog::SystemColumn;
use functions::Expr;
use functions::distance::Distance;
use functions::inverted::spatial::metric;
use sqlstate::SqlResult;

use super::pull_up::{input_of, pull_up};
use super::push_filters::push_filters;
use crate::optimise::analysis::indexes::{Candidate, TableScan, is_indexed};
use crate::optimise::analysis::inverted::search_for;
use crate::optimise::analysis::sargs::{Sarg, conditions_of, is_scan_constant};
use crate::optimise::analysis::slots::has_slot;
use crate::optimise::analysis::uniqueness::is_unique_on;
use crate::optimise::logical::{ColumnSet, Definitions, PassContext, refers_to};
use crate::plan::expression::conjunction;
use crate::plan::failure::{can_fail, can_fail_by_row};
use crate::plan::{Apply, ApplyKind, JoinKind, Node, Plan, deeper};

pub fn hoist_key_subqueries(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if let Node::Filter { input, condition } = &mut plan.node
        && limits_reads(input, condition)
        && may_run_early(input, condition, cx)?
    {
        let (slot, value) = hoist(input, cx);
        push_filters(plan, cx)?;
        *plan = Plan::passing(Node::InitPlan { slot, value: Box::new(value), body: Box::new(plan.take()) });
    } else if let Node::Filter { input, condition } = &mut plan.node
        && let Some(subquery) = guard_operand(input, condition)
    {
        let (slot, value) = hoist(subquery, cx);
        pull_up(plan, cx)?;
        *plan = Plan::passing(Node::InitPlan { slot, value: Box::new(value), body: Box::new(plan.take()) });
    } else if let Node::Sort { input, keys, .. } = &mut plan.node
        && let Some(key) = keys.first()
        && let Some(subquery) = sort_operand(input, &key.expr)
    {
        let (slot, value) = hoist(subquery, cx);
        *plan = Plan::passing(Node::InitPlan { slot, value: Box::new(value), body: Box::new(plan.take()) });
    }
    cx.each_input(plan, hoist_key_subqueries)
}

/// Replaces a subquery by a parameter. Returns its slot, and the plan of its value.
fn hoist(input: &mut Plan, cx: &mut PassContext<'_>) -> (usize, Plan) {
    let (slot, mut value) = (cx.new_slot(), input.take());
    let parameter = Expr::Param { index: slot, ty: value.fields[0].ty };
    let rows = std::mem::replace(value.node.inputs_mut().swap_remove(0), Plan::one_row());
    if let Node::Apply(apply) = &mut value.node {
        let own = apply.guard.take().filter(is_scan_constant);
        apply.guard = conjunction(one_time_conditions(&rows).cloned().chain(own));
    }
    *input = rows.forwarding(|_| true).with_column(value.ids[0], parameter);
    (slot, value)
}

/// The subquery that `plan` adds to its rows, if it has one value for all of them.
fn uncorrelated_value(plan: &Plan) -> Option<&Apply> {
    let Node::Apply(apply) = &plan.node else { return None };
    let is_value = matches!(apply.kind, ApplyKind::Scalar | ApplyKind::Exists | ApplyKind::Array);
    if is_value && apply.bindings.is_empty() { Some(apply) } else { None }
}

/// The first of the uncorrelated subqueries that decide whether `input` runs, as in `id > coalesce((SELECT …), (SELECT …))`. Once they
/// are parameters, `input` can run first too.
fn guard_operand<'p>(input: &'p mut Plan, condition: &Expr) -> Option<&'p mut Plan> {
    let is_constant = |plan: &Plan| uncorrelated_value(plan).is_some_and(|apply| apply.inner.is_repeatable());
    let Node::Apply(Apply { guard: Some(guard), outer, .. }) = &input.node else { return None };
    let may_be_key =
        |term: &Expr| refers_to(term, |id| id == input.ids[0]) && refers_to(term, |id| is_indexed(outer, id));
    if !is_constant(input) || !conditions_of(condition).iter().any(may_be_key) {
        return None;
    }
    let below = std::iter::successors(Some(&**outer), |plan| plan.node.input_list().first().copied());
    let subqueries: Vec<&Plan> = below.take_while(|plan| is_constant(plan)).collect();
    let depth = subqueries.iter().rposition(|plan| refers_to(guard, |id| id == plan.ids[0]))?;
    let has_constant_guard = !subqueries[depth].node.any_expr(|guard| !is_scan_constant(guard) || can_fail(guard));
    if !has_constant_guard || refers_to(guard, |id| subqueries.iter().all(|plan| plan.ids[0] != id)) {
        return None;
    }
    Some((0..=depth).fold(input, |plan, _| input_of(plan, 0)))
}

/// The uncorrelated subquery in `plan` that is `key`, or from whose value `key` measures the distance of a shape or a vector.
fn sort_operand<'p>(plan: &'p mut Plan, key: &Expr) -> Option<&'p mut Plan> {
    if let Node::Apply(apply) = &plan.node {
        let is_distance = |function| metric(function).is_some() || Distance::of_function(function).is_some();
        let is_constant = matches!(key, Expr::Column { .. })
            && apply.inner.is_repeatable()
            && !apply.inner.can_fail()
            && has_valid_result(apply);
        let is_target = (is_constant || matches!(key, Expr::Call { function, .. } if is_distance(*function)))
            && matches!(apply.kind, ApplyKind::Scalar)
            && apply.bindings.is_empty()
            && apply.guard.is_none()
            && refers_to(key, |id| id == plan.ids[0]);
        return is_target.then_some(plan);
    }
    let Node::Project { input, exprs } = &mut plan.node else { return None };
    let Node::Apply(_) = input.node else { return None };
    let mut key = key.clone();
    Definitions::new(&plan.ids, &exprs[..]).substitute(&mut key);
    sort_operand(input, &key)
}

/// Whether `input` is an uncorrelated subquery whose value `condition` tests alone, or needs in a scan.
fn limits_reads(input: &Plan, condition: &Expr) -> bool {
    let Node::Apply(apply) = &input.node else { return false };
    let is_exists = matches!(apply.kind, ApplyKind::Exists);
    let limits = |term: &Expr| match refers_to(term, |id| id != input.ids[0]) {
        // A Boolean is no key by itself, but it may choose one: `id = CASE WHEN EXISTS (…) …`.
        true if is_exists => matches!(term, Expr::Call { .. }) && refers_to(term, |id| is_indexed(&apply.outer, id)),
        true => refers_to(term, |id| is_indexed(&apply.outer, id)) || may_be_guard(term, apply),
        false => apply.outer.nodes().any(|node| node.scan().is_some()),
    };
    apply.bindings.is_empty()
        && apply
            .guard
            .as_ref()
            .is_none_or(|guard| is_scan_constant(guard) && !can_fail(guard) || only_saves_work(guard, apply))
        && (is_exists || matches!(apply.kind, ApplyKind::Scalar | ApplyKind::Array))
        && conditions_of(condition).iter().any(|term| refers_to(term, |id| id == input.ids[0]) && limits(term))
}

/// Whether running the subquery `input` before any row does not show, or is what PostgreSQL does with the same indexes.
fn may_run_early(input: &Plan, condition: &Expr, cx: &mut PassContext<'_>) -> SqlResult<bool> {
    let Node::Apply(apply) = &input.node else { return Ok(false) };
    let (slot, id) = (cx.slots, input.ids[0]);
    let terms = conditions_of(condition).iter().filter(|term| refers_to(term, |read| read == id));
    if apply.inner.is_repeatable() || terms.clone().any(|term| !refers_to(term, |read| read != id)) {
        return Ok(true);
    }
    if is_unique_on(&apply.outer, &ColumnSet::default()) && apply.outer.nodes().filter_map(Node::scan).count() == 1 {
        return Ok(false);
    }
    // The subqueries below become parameters next, as in `id = (SELECT …) + (SELECT …)`.
    let (mut rows, mut values) = (input, Vec::new());
    while let Some(subquery) = uncorrelated_value(rows) {
        values.push(rows.ids[0]);
        rows = &*subquery.outer;
    }
    let with_parameters = |mut term: Expr| {
        term.walk_mut(&mut |part| {
            if let Expr::Column { index, ty } = *part
                && values.contains(&index)
            {
                *part = Expr::Param { index: slot, ty };
            }
        });
        term
    };
    let mut trial = Plan::clone(rows).filtered(terms.cloned().map(with_parameters));
    push_filters(&mut trial, cx)?;
    Ok(is_searched_by(&trial, slot))
}

/// Whether a scan can find its rows by the value of the slot, or a join may look them up by it.
fn is_searched_by(plan: &Plan, slot: usize) -> bool {
    if matches!(&plan.node, Node::Join(join) if join.condition.iter().any(|it| has_slot(it, &[slot]))) {
        return true;
    }
    match TableScan::of(plan) {
        Some(table) => table.conditions().iter().any(|term| is_key_condition(term, table, slot)),
        None => plan.node.input_list().into_iter().any(|input| deeper(|| is_searched_by(input, slot))),
    }
}

/// The partitions and children of a table are not known yet, so any of its columns may be a key.
fn is_key_condition(condition: &Expr, table: TableScan<'_>, slot: usize) -> bool {
    let is_searchable = |index: Candidate<'_>| match index.classes.is_empty() {
        true => {
            let is_part = |sarg: &Sarg| index.index.columns.iter().any(|part| part.column == sarg.column);
            index.keys.sargs([condition], 0).iter().any(is_part)
        }
        false => search_for(&[index], [condition]).is_some(),
    };
    let needs_no_index = |sarg: &Sarg| sarg.column == SystemColumn::Ctid.id() || table.scan.table.may_have_children();
    match condition {
        _ if !has_slot(condition, &[slot]) => false,
        Expr::And(terms) | Expr::Or(terms) => terms.iter().any(|term| deeper(|| is_key_condition(term, table, slot))),
        _ => {
            is_scan_constant(condition)
                || table.keys().sargs([condition], 0).iter().any(needs_no_index)
                || table.candidates_if(|_| true).any(is_searchable)
        }
    }
}

/// Whether `term` must be tested before a condition that has moved into a scan: `kind = (SELECT …) AND value::int > 0`.
fn may_be_guard(term: &Expr, apply: &Apply) -> bool {
    let mut scans = apply.outer.nodes().filter_map(Node::scan);
    !can_fail(term)
        && apply.inner.is_repeatable()
        && scans.any(|scan| scan.filter.as_ref().is_some_and(can_fail_by_row))
}

/// Whether a guard merely skips a subquery for the rows that another operand of AND or OR has decided. One that can fail runs
/// early only if indexes may serve all these operands, as in `sender = (SELECT …) OR recipient = (SELECT …)`.
fn only_saves_work(guard: &Expr, apply: &Apply) -> bool {
    let is_undecided = |term: &Expr| matches!(term, Expr::IsBool { negated: true, .. }) && !is_scan_constant(term);
    let is_harmless = || has_valid_result(apply) && !apply.inner.can_fail();
    let may_be_key = || {
        !matches!(apply.kind, ApplyKind::Exists)
            && conditions_of(guard).iter().all(|term| refers_to(term, |id| is_indexed(&apply.outer, id)))
            && !is_unique_on(&apply.outer, &ColumnSet::default())
            && !apply.inner.nodes().any(|node| matches!(node, Node::Recursive { .. } | Node::CteScan { .. }))
    };
    conditions_of(guard).iter().all(is_undecided) && apply.inner.is_repeatable() && (is_harmless() || may_be_key())
}

/// Whether the rows of a subquery always make a value.
pub(super) fn has_valid_result(apply: &Apply) -> bool {
    match apply.kind {
        ApplyKind::Scalar => is_unique_on(&apply.inner, &ColumnSet::default()),
        ApplyKind::Array => apply.inner.outputs().iter().all(|column| column.field.ty.element().is_none()),
        ApplyKind::Exists | ApplyKind::Compare { .. } | ApplyKind::Lateral { .. } => false,
    }
}

/// Conditions without columns that hold if the plan has any row. They have moved to its leftmost scan.
fn one_time_conditions(mut plan: &Plan) -> impl Iterator<Item = &Expr> {
    loop {
        plan = match &plan.node {
            Node::Filter { input, .. } | Node::Project { input, .. } | Node::Barrier { input } => input,
            Node::Join(join) if !matches!(join.kind, JoinKind::Right | JoinKind::Full) => &join.left,
            Node::Apply(apply) => &apply.outer,
            _ => break,
        };
    }
    let filter = plan.node.scan().and_then(|scan| scan.filter.as_ref());
    filter.into_iter().flat_map(conditions_of).filter(|term| is_scan_constant(term))
}
