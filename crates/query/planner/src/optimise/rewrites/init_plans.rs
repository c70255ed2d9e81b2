//! Runs the uncorrelated subqueries of conditions first.
//!
//! `WHERE id = (SELECT …)` and `WHERE id = ANY (ARRAY(SELECT …))` become conditions on a parameter slot, which an
//! `InitPlan` fills before the scan starts. They then move down like any other. So does the operand in
//! `ORDER BY place <-> (SELECT …)`, and the first key of `ORDER BY (SELECT NULL), id`. Other subqueries stay as they are, and run
//! only if a row needs them.
//!
//! Where [running first has a price](Context::allows_freely), a subquery does so only if an index needs its value, or if its
//! condition then spares rows a volatile call or a lock.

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
use crate::optimise::analysis::slots::{has_slot, refers_to_slots};
use crate::optimise::analysis::uniqueness::is_unique_on;
use crate::optimise::logical::{ColumnSet, Definitions, PassContext, refers_to};
use crate::plan::expression::conjunction;
use crate::plan::failure::{can_fail, can_fail_by_row};
use crate::plan::{Apply, ApplyKind, JoinKind, Node, Plan, Scan, deeper};

/// PostgreSQL uses no index to find a row among so few.
const SMALL_TABLE_ROWS: f64 = 200.0;

/// What the statement around a subquery does.
#[derive(Clone, Copy)]
struct Context {
    may_change_settings: bool,
    has_volatile_cte: bool,
    /// The subquery is part of a plan that runs for each outer row or iteration.
    is_repeated: bool,
}

impl Context {
    /// Whether a subquery may run first at no price. Nothing can undo one that is volatile or locks rows, or hide its error. In a
    /// repeated plan, an init plan rules out the uncorrelated form and the reuse of hash tables.
    fn allows_freely(self, subquery: &Plan) -> bool {
        let depends_on_timing = |node: &Node| {
            self.may_change_settings && node.reads_settings()
                || self.has_volatile_cte && matches!(node, Node::CteScan { .. })
        };
        !self.is_repeated && subquery.is_repeatable() && !subquery.nodes().any(depends_on_timing)
    }
}

pub fn hoist_subqueries(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if cx.requires_joins || !plan.nodes().any(|node| matches!(node, Node::Apply(_))) {
        return Ok(());
    }
    let defines_volatile_cte =
        |node: &Node| matches!(node, Node::With { ctes, .. } if ctes.iter().any(|cte| !cte.plan.is_repeatable()));
    let has_volatile_cte = plan.nodes().any(defines_volatile_cte);
    visit(plan, Context { may_change_settings: plan.may_run_statements(), has_volatile_cte, is_repeated: false }, cx)
}

fn visit(plan: &mut Plan, context: Context, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if let Node::Filter { input, condition } = &mut plan.node
        && runs_first(input, condition, context, cx)?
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
    let repeats = match &plan.node {
        Node::Apply(apply) => !apply.bindings.is_empty(),
        node => matches!(node, Node::Recursive { .. }),
    };
    for (index, input) in plan.node.inputs_mut().into_iter().enumerate() {
        let is_repeated = context.is_repeated || repeats && index == 1;
        cx.step(|cx| visit(input, Context { is_repeated, ..context }, cx))?;
    }
    Ok(())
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

/// Whether `input` is an uncorrelated subquery that `condition` reads, and that becomes an init plan.
fn runs_first(input: &Plan, condition: &Expr, context: Context, cx: &mut PassContext<'_>) -> SqlResult<bool> {
    let Some(apply) = uncorrelated_value(input) else { return Ok(false) };
    let (slot, id) = (cx.slots, input.ids[0]);
    let terms = conditions_of(condition).iter().filter(|term| refers_to(term, |read| read == id));
    let may_pass = |guard: &Expr| is_scan_constant(guard) && !can_fail(guard) || only_saves_work(guard, apply);
    if terms.clone().next().is_none() || !apply.guard.as_ref().is_none_or(may_pass) {
        return Ok(false);
    }
    let is_worthwhile = |term: &Expr| match refers_to(term, |read| read != id) {
        true => context.allows_freely(&apply.inner) || may_be_guard(term, apply),
        // PostgreSQL, too, tests such a term before it reads a row.
        false => apply.outer.nodes().any(|node| node.scan().is_some()),
    };
    if terms.clone().any(is_worthwhile) {
        return Ok(true);
    }
    let is_one_row =
        is_unique_on(&apply.outer, &ColumnSet::default()) && apply.outer.nodes().filter_map(Node::scan).count() == 1;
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
    let is_key = !is_one_row && !may_be_unneeded(apply) && is_searched_by(&trial, slot);
    Ok(is_key || trial.nodes().any(|node| is_spared_by(node, slot)))
}

/// Whether a volatile subquery is the key of so small a table that PostgreSQL reads all of it, and no row may come to need the value.
fn may_be_unneeded(apply: &Apply) -> bool {
    let is_small = |scan: &Scan| scan.statistics.as_ref().is_some_and(|it| it.rows <= SMALL_TABLE_ROWS);
    let scans = || apply.outer.nodes().filter_map(Node::scan);
    apply.inner.nodes().any(Node::is_volatile)
        && !apply.inner.has_effects()
        && scans().all(|scan| scan.was_empty || is_small(scan))
        && scans().any(|scan| scan.was_empty || scan.filter.is_some())
}

/// Whether a node has an effect for each row, and a condition on the slot selects these rows.
fn is_spared_by(node: &Node, slot: usize) -> bool {
    let has_effect = match node {
        Node::Apply(apply) => !apply.bindings.is_empty() && !apply.inner.is_repeatable(),
        _ => matches!(node, Node::LockRows { .. }),
    };
    (has_effect || node.is_volatile()) && node.input_list().first().is_some_and(|input| refers_to_slots(input, &[slot]))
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
/// early only if its rows have effects, or if indexes may serve all operands, as in `sender = (SELECT …) OR recipient = (SELECT …)`.
fn only_saves_work(guard: &Expr, apply: &Apply) -> bool {
    let is_undecided = |term: &Expr| matches!(term, Expr::IsBool { negated: true, .. }) && !is_scan_constant(term);
    let is_harmless = || has_valid_result(apply) && !apply.inner.can_fail();
    let may_be_key = || {
        !matches!(apply.kind, ApplyKind::Exists)
            && conditions_of(guard).iter().all(|term| refers_to(term, |id| is_indexed(&apply.outer, id)))
            && !is_unique_on(&apply.outer, &ColumnSet::default())
            && !apply.inner.nodes().any(|node| matches!(node, Node::Recursive { .. } | Node::CteScan { .. }))
    };
    conditions_of(guard).iter().all(is_undecided)
        && apply.inner.is_repeatable()
        && (is_harmless() || may_be_key() || !apply.outer.is_repeatable())
}

/// Whether the rows of a subquery always make a value.
pub fn has_valid_result(apply: &Apply) -> bool {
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
