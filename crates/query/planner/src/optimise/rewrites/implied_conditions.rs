//! Gives the relations of a join the conditions that the join implies for them.
//!
//! ```text
//! a.x = b.y AND a.x = 5                             b.y = 5
//! (a.x = 1 AND b.y = 2) OR (a.x = 3 AND b.y = 4)    a.x IN (1, 3), and b.y IN (2, 4)
//! ```
//!
//! A relation is any input that is not itself a join or a lateral join. The new condition moves into it like one that the user wrote, and
//! the join keeps its own. Only conditions that cannot fail are added, since they see more rows than the join does.
//!
//! As in PostgreSQL, a subquery with FOR UPDATE then locks only the rows that pass. Other sessions notice that, so it also gets
//! the constants that can fail or that come from an outer row.

use functions::{Expr, Quantifier};
use sqlstate::SqlResult;
use types::{FunctionId, SqlType, operators};

use super::pull_up::input_of;
use super::push_filters::push;
use crate::optimise::analysis::lateral::lateral_item;
use crate::optimise::analysis::sargs::{conditions_of, is_scan_constant, plain_column};
use crate::optimise::analysis::simplify::simplify_expr;
use crate::optimise::analysis::slots::{bound_by, has_slot};
use crate::optimise::logical::{ColumnSet, PassContext, refers_to};
use crate::plan::expression::{columns, conjunction, is_row_free, is_volatile};
use crate::plan::failure::can_fail;
use crate::plan::{Join, JoinKey, JoinKind, Node, Plan, Scan, deeper};

pub fn add_implied_conditions(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    visit(plan, Direction::Up, &[], cx)?;
    visit(plan, Direction::Down, &[], cx)
}

/// A constant travels up a tree of joins, and then down into its other branches.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Up,
    Down,
}

/// `outer_row` has the slots of the enclosing subqueries. Conditions on them are not copied, so that a subquery keeps
/// its uncorrelated form.
fn visit(plan: &mut Plan, direction: Direction, outer_row: &[usize], cx: &mut PassContext<'_>) -> SqlResult<()> {
    if let (Node::Join(join), Direction::Down) = (&mut plan.node, direction) {
        restrict_by_alternatives(join, outer_row, cx)?;
        copy_constants(join, outer_row, cx)?;
    }
    if let Node::Apply(apply) = &mut plan.node {
        let slots = [outer_row, &bound_by(apply)[..]].concat();
        cx.step(|cx| visit(&mut apply.outer, direction, outer_row, cx))?;
        return cx.step(|cx| visit(&mut apply.inner, direction, &slots, cx));
    }
    cx.each_input(plan, |input, cx| visit(input, direction, outer_row, cx))?;
    match (&mut plan.node, direction) {
        (Node::Join(join), Direction::Up) => copy_constants(join, outer_row, cx),
        _ => Ok(()),
    }
}

fn copy_constants(join: &mut Join, outer_row: &[usize], cx: &mut PassContext<'_>) -> SqlResult<()> {
    let Join { kind, left, right, condition: Some(condition), .. } = join else { return Ok(()) };
    for (from, to) in conditions_of(condition).iter().filter_map(equated).flat_map(|(a, b)| [(a, b), (b, a)]) {
        let (Some(source), Some(target)) = (plain_column(from), plain_column(to)) else { continue };
        let lists_of = |id: usize| {
            let mut lists = Vec::new();
            [&**left, &**right].into_iter().for_each(|side| value_lists(side, id, to, &mut lists));
            lists
        };
        let mut copies = lists_of(source);
        if copies.is_empty() {
            continue;
        }
        let known = lists_of(target);
        copies.retain(|copy| !known.iter().any(|known| known.same_as(copy)));
        let is_guarded = copies.iter().any(can_fail) && (has_one_time_filter(left) || has_one_time_filter(right));
        if copies.is_empty() {
            continue;
        }
        let Some(relation) = restrictable(*kind, left, right, target) else { continue };
        copies.retain(|copy| is_safe(copy, outer_row) || !is_guarded && relation.has_effects());
        if !copies.is_empty() {
            push(relation, copies, cx)?;
        }
    }
    Ok(())
}

/// Whether the plan has a condition without columns, which may guard a constant that can fail.
fn has_one_time_filter(plan: &Plan) -> bool {
    plan.nodes().flat_map(filter_terms).any(is_row_free)
}

fn filter_terms(node: &Node) -> &[Expr] {
    match node {
        Node::Scan(Scan { filter: Some(condition), .. })
        | Node::VirtualScan { filter: Some(condition), .. }
        | Node::Filter { condition, .. } => conditions_of(condition),
        _ => &[],
    }
}

/// The operands of an equality that is transitive with any other of their type.
fn equated(condition: &Expr) -> Option<(&Expr, &Expr)> {
    let Expr::Call { function, args, .. } = condition else { return None };
    let [a, b] = &args[..] else { return None };
    (JoinKey::hashes(*function) && compare_alike(a.ty(), b.ty())).then_some((a, b))
}

fn compare_alike(a: SqlType, b: SqlType) -> bool {
    let is_integer = |ty: SqlType| matches!(ty.base(), SqlType::INT2 | SqlType::INT4 | SqlType::INT8);
    let is_one_type = a.base() == b.base() && !a.is_row();
    is_integer(a) && is_integer(b)
        || is_one_type && !a.collation.is_named_linguistic() && !b.collation.is_named_linguistic()
}

/// Collects the conditions that list the values of the output column `id` other than NULL, restated for `operand`.
fn value_lists(plan: &Plan, id: usize, operand: &Expr, lists: &mut Vec<Expr>) {
    lists.extend(filter_terms(&plan.node).iter().filter_map(|term| restated(term, id, operand)));
    deeper(|| match (&plan.node, plan.own_position(id)) {
        (Node::Project { input, exprs } | Node::Aggregate { input, keys: exprs, .. }, Some(position)) => {
            if let Some(id) = exprs.get(position).and_then(plain_column) {
                value_lists(input, id, operand, lists);
            }
        }
        // The conditions of a second input may read a slot that the node fills.
        (Node::InitPlan { .. }, _) | (_, Some(_)) => {}
        (Node::Apply(apply), None) => value_lists(&apply.outer, id, operand, lists),
        (node, None) => node.passed_through().for_each(|input| value_lists(input, id, operand, lists)),
    })
}

/// If the condition lists the values of column `id`: the condition that `operand` has one of them.
fn restated(condition: &Expr, id: usize, operand: &Expr) -> Option<Expr> {
    let equality = |column: &Expr, function: FunctionId| {
        if plain_column(column) != Some(id) || !compare_alike(column.ty(), operand.ty()) {
            return None;
        }
        let written = operators::conventional(function).filter(|operator| operator.name == "=")?;
        if column.ty().base() == operand.ty().base() {
            return Some(function);
        }
        let mut all = operators::by_name("=").iter();
        all.find(|it| it.left == Some(operand.ty().oid) && it.right == written.right).map(|it| it.function)
    };
    let left = || Box::new(operand.clone());
    Some(match condition {
        Expr::Call { function, args, ty } => {
            let (function, value) = match &args[..] {
                [column, value] if is_scan_constant(value) => (equality(column, *function)?, value),
                [value, column] if is_scan_constant(value) => {
                    (equality(column, operators::commutator(*function)?)?, value)
                }
                _ => return None,
            };
            Expr::Call { function, args: vec![operand.clone(), value.clone()], ty: *ty }
        }
        Expr::InList { left: column, list, equals, negated: false } => {
            let equals = equality(column, *equals).filter(|_| list.iter().all(is_scan_constant))?;
            Expr::InList { left: left(), list: list.clone(), equals, negated: false }
        }
        Expr::AnyAll { left: column, array, operator, quantifier: Quantifier::Any } => {
            let operator = equality(column, *operator).filter(|_| is_scan_constant(array))?;
            Expr::AnyAll { left: left(), array: array.clone(), operator, quantifier: Quantifier::Any }
        }
        _ => return None,
    })
}

fn is_safe(condition: &Expr, outer_row: &[usize]) -> bool {
    !can_fail(condition) && !is_volatile(condition) && !has_slot(condition, outer_row)
}

fn restrict_by_alternatives(join: &mut Join, outer_row: &[usize], cx: &mut PassContext<'_>) -> SqlResult<()> {
    let Join { kind, left, right, condition: Some(condition), .. } = join else { return Ok(()) };
    for term in conditions_of(condition) {
        let Expr::Or(alternatives) = term else { continue };
        let (mut ids, mut visited) = (Vec::new(), ColumnSet::default());
        columns(&alternatives[0], &mut |id| ids.push(id));
        for id in ids {
            let Some(relation) = restrictable(*kind, left, right, id) else { continue };
            let own = relation.output_set();
            if visited.insert_all(&own)
                && let Some(restriction) = restriction(alternatives, &own, outer_row)
            {
                push(relation, conditions_of(&restriction).to_vec(), cx)?;
            }
        }
    }
    Ok(())
}

/// The condition on the columns `own` that an OR implies. `None` if one alternative does not restrict them.
fn restriction(alternatives: &[Expr], own: &ColumnSet, outer_row: &[usize]) -> Option<Expr> {
    let is_usable =
        |term: &&Expr| !is_row_free(term) && !refers_to(term, |id| !own.contains(id)) && is_safe(term, outer_row);
    let parts = alternatives.iter().map(|terms| conjunction(conditions_of(terms).iter().filter(is_usable).cloned()));
    let mut restriction = Expr::Or(parts.collect::<Option<_>>()?);
    simplify_expr(&mut restriction);
    Some(restriction)
}

/// The relation that returns the column `id`, if its rows that cannot match in the join may be dropped.
fn restrictable<'p>(kind: JoinKind, left: &'p mut Plan, right: &'p mut Plan, id: usize) -> Option<&'p mut Plan> {
    let sides = [(kind.drops_unmatched_right(), right), (kind.drops_unmatched_left(), left)];
    sides.into_iter().filter(|(drops, _)| *drops).find_map(|(_, side)| relation_of(side, id))
}

/// The relation that returns a column, if a filter there is the same as one above `plan`.
fn relation_of(plan: &mut Plan, id: usize) -> Option<&mut Plan> {
    if lateral_item(&plan.node).is_some_and(|item| item.outer.output_set().contains(id)) {
        return deeper(move || relation_of(input_of(plan, 0), id));
    }
    if !matches!(plan.node, Node::Join(_)) {
        // A condition on a computed column would compute it for more rows.
        let computes = |node: &Node| matches!(node, Node::Project { .. }) && node.can_fail();
        let is_shield = computes(&plan.node) && plan.nodes().any(|node| matches!(node, Node::Join(_)));
        let locks_rows = || plan.has_effects() && !plan.nodes().any(Node::is_write);
        let is_restrictable = plan.output_set().contains(id) && (plan.is_repeatable() || locks_rows());
        return (is_restrictable && !is_shield).then_some(plan);
    }
    let Node::Join(Join { kind, left, right, .. }) = &mut plan.node else { return None };
    let (kind, left, right) = (*kind, &mut **left, &mut **right);
    let sides = [(kind == JoinKind::Inner, right), (kind.drops_unmatched_right(), left)];
    sides.into_iter().filter(|(is_kept, _)| *is_kept).find_map(|(_, side)| deeper(move || relation_of(side, id)))
}
