//! Runs a volatile lateral item or condition once for each row of the relations that it reads, as PostgreSQL does.
//!
//! ```text
//! Lateral charge(i.id)                   Join ┬ Lateral charge(i.id)
//!   Join ┬ Scan invoice i         →           │   Semi Join ┬ Scan invoice i
//!        └ Scan line                          │             └ Scan line
//!                                             └ Scan line
//! ```
//!
//! The joins that the call does not read are taken out of its input, and [divided](divide) like those that follow a lateral item.
//! A volatile condition without columns stays where it is.

use functions::Expr;
use sqlstate::SqlResult;

use super::steps::{Action, Step, computes_condition, take_node};
use super::{Uncopyable, divide, semi_join};
use crate::optimise::analysis::lateral::{Risk, lateral_item};
use crate::optimise::analysis::sargs::conditions_of;
use crate::optimise::analysis::sides::{Side, side_of};
use crate::optimise::analysis::uniqueness::matches_at_most_one;
use crate::optimise::logical::{ColumnSet, PassContext, refers_to};
use crate::optimise::rewrites::pull_up::{input_of, pull_up};
use crate::optimise::rewrites::push_filters::push_filters;
use crate::plan::expression::{columns, conjunction, conjuncts, is_row_free, is_volatile};
use crate::plan::{Apply, ApplyKind, Join, JoinKind, Node, Plan, deeper};

pub fn place_volatile_calls(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    // The other relations may read a setting that the call changes.
    if !plan.nodes().any(is_join) || plan.is_repeatable() || plan.calls_set_config() {
        return Ok(());
    }
    if visit(plan, cx)? {
        pull_up(plan, cx)?;
        push_filters(plan, cx)?;
    }
    Ok(())
}

/// Returns whether the plan has changed.
fn visit(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<bool> {
    let mut has_changed = false;
    for input in plan.node.inputs_mut() {
        has_changed |= cx.step(|cx| visit(input, cx))?;
    }
    has_changed |= lower_volatile_terms(plan, cx);
    raise_volatile_terms(plan);
    if nodes_of_call(plan).is_none() {
        return Ok(has_changed);
    }
    let later_terms = take_later_terms(plan);
    place_call(plan, cx)?;
    for term in later_terms {
        *plan = plan.take().filtered([term]);
        place_call(plan, cx)?;
    }
    Ok(true)
}

/// Moves the joins that a call at the top of a plan does not read above it.
fn place_call(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    let Some(nodes) = nodes_of_call(plan) else { return Ok(()) };
    let mut reversed = Vec::new();
    (0..nodes).for_each(|_| take_node(plan, &mut reversed));
    let is_item = reversed.iter().any(|step| step.lateral_item().is_some());
    let read = columns_of_call(&reversed, is_item);
    let (mut joins, has_rows) = (Vec::new(), read.overlaps(&plan.output_set()));
    while has_rows && take_unread_step(plan, read.clone(), &mut joins) {
        cx.check_cancelled()?;
    }
    joins.reverse();
    let columns = plan.output_set();
    let (call, mut rest) = separate_call(reversed, is_item, columns.clone());
    if !is_item {
        joins.append(&mut rest);
    }
    // PostgreSQL tests a condition in the scan of its relation, so no join may repeat it.
    let uncopyable = if is_item { Uncopyable::Precedes } else { Uncopyable::Follows };
    let (mut early, late) = divide(joins, columns.clone(), Risk::Volatile, uncopyable, cx);
    // A cross product with an empty relation needs no call either.
    let is_tested =
        |join: &Step| late.iter().any(|it| it.condition().is_some() && it.reads_any(|id| join.defines.contains(id)));
    for join in late.iter().filter(|step| matches!(step.action, Action::Join(_)) && !is_tested(step)) {
        early.extend(semi_join(std::iter::once(join), &columns, cx));
    }
    [early, call, late, rest].into_iter().flatten().for_each(|step| step.apply_to(plan));
    push_filters(plan, cx)
}

/// Removes the volatile terms of a filter that read other columns than its first one. They may belong to other relations.
fn take_later_terms(plan: &mut Plan) -> Vec<Expr> {
    let Node::Filter { condition: Expr::And(terms), .. } = &mut plan.node else { return Vec::new() };
    let Some(first) = terms.iter().find(|term| is_volatile(term) && !is_row_free(term)) else { return Vec::new() };
    let mut read = ColumnSet::default();
    columns(first, &mut |id| _ = read.insert(id));
    terms.extract_if(.., |term| is_volatile(term) && refers_to(term, |id| !read.contains(id))).collect()
}

/// Tests the volatile terms of a left join in its right input, if they read nothing else and its rows can match several left ones.
/// A semi join keeps the rows without a match away from them. Returns whether there are such terms.
fn lower_volatile_terms(plan: &mut Plan, cx: &mut PassContext<'_>) -> bool {
    let Node::Join(Join { kind: JoinKind::Left, left, right, condition, .. }) = &mut plan.node else { return false };
    let Some(terms) = condition.as_ref().filter(|condition| is_volatile(condition)) else { return false };
    let columns = right.output_set();
    let (lowered, kept): (Vec<_>, Vec<_>) = conditions_of(terms).iter().cloned().partition(is_volatile);
    if lowered.iter().any(|term| side_of(term, &columns) != Side::Right) || matches_at_most_one(left, &columns, &kept) {
        return false;
    }
    let mut steps = vec![Step::joining(Plan::clone(left))];
    steps.extend(kept.iter().cloned().map(Step::testing));
    let Some(matching) = semi_join(steps.iter(), &columns, cx) else { return false };
    matching.apply_to(right);
    (**right, *condition) = (right.take().filtered(lowered), conjunction(kept));
    true
}

/// Makes a filter of the volatile terms of an inner join that read only one of its inputs.
fn raise_volatile_terms(plan: &mut Plan) {
    let Node::Join(Join { kind: JoinKind::Inner, right, condition, .. }) = &mut plan.node else { return };
    let Some(terms) = condition.take_if(|condition| is_volatile(condition)) else { return };
    let right = right.output_set();
    let (raised, kept): (Vec<_>, Vec<_>) = conjuncts(terms)
        .into_iter()
        .partition(|term| is_volatile(term) && matches!(side_of(term, &right), Side::Left | Side::Right));
    *condition = conjunction(kept);
    *plan = plan.take().filtered(raised);
}

/// The number of nodes at the top of a plan that form a volatile item, or a volatile condition with its subqueries. `None` if
/// there is no such call, or no join below it.
fn nodes_of_call(plan: &Plan) -> Option<usize> {
    let below = first_inputs(plan);
    let (is_call, nodes) = match &plan.node {
        Node::Filter { condition, .. } => {
            let parts: Vec<&Plan> = below.clone().take_while(|it| computes_condition(it) || is_value(it)).collect();
            let is_call = conditions_of(condition).iter().any(|term| is_volatile(term) && !is_row_free(term));
            (is_call || parts.iter().any(|part| computes_condition(part)), 1 + parts.len())
        }
        node => (!lateral_item(node)?.inner.is_repeatable() && !node.is_volatile(), 1),
    };
    (is_call && leads_to_join(below.skip(nodes - 1))).then_some(nodes)
}

/// The first input of a plan, the first input of that one, and so on.
fn first_inputs(plan: &Plan) -> impl Iterator<Item = &Plan> + Clone {
    std::iter::successors(Some(plan), |plan| plan.node.input_list().first().copied()).skip(1)
}

fn leads_to_join<'p>(path: impl Iterator<Item = &'p Plan>) -> bool {
    path.take_while(|plan| is_transparent(plan)).any(|plan| is_join(&plan.node))
}

/// Whether the node is a join, or one with a function such as `unnest` whose rows nothing filters.
fn is_join(node: &Node) -> bool {
    match lateral_item(node) {
        Some(Apply { inner, kind: ApplyKind::Lateral { condition: None, .. }, .. }) => {
            matches!(inner.node, Node::FunctionScan { .. }) && inner.is_repeatable()
        }
        _ => matches!(node, Node::Join(_)),
    }
}

/// Whether the top node adds the value of a subquery, and it does not show how often that runs.
fn is_value(plan: &Plan) -> bool {
    let Node::Apply(apply) = &plan.node else { return false };
    lateral_item(&plan.node).is_none()
        && !plan.node.is_volatile()
        && (apply.bindings.is_empty() || apply.inner.is_repeatable())
}

/// Whether a join in the first input of the top node may also run above that node.
fn is_transparent(plan: &Plan) -> bool {
    match &plan.node {
        node if node.is_volatile() => false,
        Node::Join(join) => !matches!(join.kind, JoinKind::Right | JoinKind::Full),
        Node::Apply(apply) => apply.inner.is_repeatable() || is_value(plan),
        node => matches!(node, Node::Filter { .. }),
    }
}

/// The columns that a volatile item needs, or the volatile terms of a condition. The steps come last first.
fn columns_of_call(reversed: &[Step], is_item: bool) -> ColumnSet {
    let (mut results, mut is_part) = (ColumnSet::default(), vec![false; reversed.len()]);
    for (step, is_part) in reversed.iter().zip(&mut is_part).rev() {
        *is_part = match &step.action {
            _ if is_item => step.lateral_item().is_some(),
            _ if step.reads_any(|id| results.contains(id)) => true,
            Action::Test(expr) | Action::Compute(_, _, expr) => is_volatile(expr),
            Action::Join(plan) | Action::Extend(plan) => computes_condition(plan),
        };
        if *is_part {
            results.insert_all(&step.defines);
        }
    }
    let mut read = ColumnSet::default();
    for (step, is_part) in reversed.iter().zip(is_part) {
        if is_part || read.overlaps(&step.defines) {
            read.extend(step.reads.iter().copied());
        }
    }
    read
}

/// Divides steps, which come last first, into those of the call and the others. The terms of a condition stay with the call, in
/// their order, if they can be computed from the `known` columns.
fn separate_call(reversed: Vec<Step>, is_item: bool, mut known: ColumnSet) -> (Vec<Step>, Vec<Step>) {
    for step in reversed.iter().rev() {
        if !step.reads_any(|id| !known.contains(id)) {
            known.insert_all(&step.defines);
        }
    }
    let (mut call, mut rest, mut read) = (Vec::new(), Vec::new(), ColumnSet::default());
    for step in reversed {
        let is_computable = !step.reads.is_empty() && !step.reads_any(|id| !known.contains(id));
        let is_test = !is_item && step.condition().is_some() && is_computable;
        if is_test || step.lateral_item().is_some() || read.overlaps(&step.defines) {
            read.extend(step.reads.iter().copied());
            call.push(step);
        } else {
            rest.push(step);
        }
    }
    call.reverse();
    rest.reverse();
    (call, rest)
}

/// Removes one join with a relation of which nothing above it reads a column, or a test or a subquery that may be all that reads
/// such a relation. Appends its steps, last first.
fn take_unread_step(plan: &mut Plan, mut read: ColumnSet, reversed: &mut Vec<Step>) -> bool {
    if !is_transparent(plan) {
        return false;
    }
    let mut inputs = 1;
    if let Node::Join(Join { kind: kind @ (JoinKind::Inner | JoinKind::Left), left, right, .. }) = &mut plan.node {
        let is_unread = |side: &Plan| !read.overlaps(&side.output_set()) && side.is_repeatable();
        if *kind == JoinKind::Inner {
            inputs = 2;
            if is_unread(left) && !is_unread(right) {
                std::mem::swap(left, right);
            }
        }
        if is_unread(right) {
            take_node(plan, reversed);
            return true;
        }
    }
    let is_unread = match &plan.node {
        node if let Some(item) = lateral_item(node) => is_join(node) && !read.overlaps(&item.inner.output_set()),
        _ if !leads_to_join(first_inputs(plan)) => false,
        Node::Join(join) => matches!(join.kind, JoinKind::Semi | JoinKind::Anti) && join.right.is_repeatable(),
        Node::Apply(_) => !plan.ids.iter().any(|id| read.contains(*id)),
        node => matches!(node, Node::Filter { .. }),
    };
    if is_unread {
        take_node(plan, reversed);
        return true;
    }
    plan.node.column_refs(&mut |id| _ = read.insert(id));
    (0..inputs).any(|index| deeper(|| take_unread_step(input_of(plan, index), read.clone(), reversed)))
}
