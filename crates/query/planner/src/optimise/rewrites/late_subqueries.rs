//! Moves the correlated subqueries in the select list of a view or derived table above the joins that read it.
//!
//! They then run only for the rows that the join keeps, as they do in PostgreSQL once it has flattened the query.

use sqlstate::SqlResult;

use crate::optimise::logical::{ColumnSet, PassContext, forwards, refers_to};
use crate::plan::expression::is_volatile;
use crate::plan::{ApplyKind, JoinKind, Node, Plan};

pub fn postpone_subqueries(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, postpone_subqueries)?;
    let mut join = plan;
    for side in 0..2 {
        for _ in 0..movable_nodes(join, side) {
            cx.check_cancelled()?;
            join = swap_with_input(join, side);
        }
    }
    Ok(())
}

/// The number of projections and subqueries at the top of one input of a join that move above it.
fn movable_nodes(plan: &Plan, side: usize) -> usize {
    let Node::Join(join) = &plan.node else { return 0 };
    let Some(condition) = join.condition.as_ref().filter(|condition| !is_volatile(condition)) else { return 0 };
    let mut input = match (join.kind, side) {
        (JoinKind::Inner | JoinKind::Semi | JoinKind::Anti, 0) => &*join.left,
        (JoinKind::Inner, _) => &*join.right,
        _ => return 0,
    };
    let (mut depth, mut movable) = (0, 0);
    loop {
        let computed: ColumnSet = match &input.node {
            Node::Project { exprs, .. } => {
                input.ids.iter().zip(exprs).filter(|(id, expr)| !forwards(expr, **id)).map(|(id, _)| *id).collect()
            }
            Node::Apply(apply) if !matches!(apply.kind, ApplyKind::Lateral { .. }) && apply.inner.is_repeatable() => {
                input.ids.iter().copied().collect()
            }
            _ => return movable,
        };
        if input.node.is_volatile() || refers_to(condition, |id| computed.contains(id)) {
            return movable;
        }
        depth += 1;
        if matches!(&input.node, Node::Apply(apply) if !apply.bindings.is_empty()) {
            movable = depth;
        }
        input = input.node.input_list()[0];
    }
}

/// Moves the top node of one input above the join. Returns the join in its new position.
fn swap_with_input(plan: &mut Plan, side: usize) -> &mut Plan {
    let mut join = plan.take();
    let mut top = input_of(&mut join, side).take();
    if let (Node::Project { exprs, .. }, Node::Join(node)) = (&mut top.node, &join.node)
        && node.kind.returns_right()
    {
        for column in if side == 0 { &node.right } else { &node.left }.outputs() {
            top.ids.push(column.id);
            top.fields.push(column.field.clone());
            exprs.push(column.expr());
        }
    }
    *input_of(&mut join, side) = input_of(&mut top, 0).take();
    *input_of(&mut top, 0) = join;
    *plan = top;
    input_of(plan, 0)
}

fn input_of(plan: &mut Plan, index: usize) -> &mut Plan {
    plan.node.inputs_mut().swap_remove(index)
}
