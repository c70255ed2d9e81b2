//! Pulls the conditions that refer to the outer row out of a subquery.
//!
//! A subquery sees the outer row through parameter slots. If they occur only in conditions that all its rows must meet,
//! these can become the condition of a join between the outer rows and the rest of the subquery.

use functions::Expr;

use crate::optimise::analysis::slots::{bound_by, fill_slots, has_slot, refers_to_slots};
use crate::plan::expression::{boolean, conjunction, conjuncts};
use crate::plan::{Apply, Field, JoinKind, Node, Plan, deeper};

/// Like [`pull_conditions`], with the outer columns substituted for the slots.
pub fn pull_join_conditions(apply: &mut Apply) -> Option<Vec<Expr>> {
    let slots = bound_by(apply);
    let mut conditions = pull_conditions(&mut apply.inner, &slots)?;
    conditions.iter_mut().for_each(|condition| fill_slots(condition, &apply.bindings));
    Some(conditions)
}

/// Removes the conditions that refer to `slots`, and adds the columns that they read to the plan's output. Returns `None`
/// and changes nothing if the slots also occur elsewhere.
pub fn pull_conditions(plan: &mut Plan, slots: &[usize]) -> Option<Vec<Expr>> {
    is_pullable(plan, slots).then(|| pull(plan, slots))
}

/// Whether a filter on input number `index` of a node commutes with the node.
fn commutes(node: &Node, index: usize) -> bool {
    match node {
        Node::Filter { .. } | Node::Barrier { .. } | Node::Project { .. } | Node::Sort { limit: None, .. } => true,
        Node::Join(join) if index == 0 => !matches!(join.kind, JoinKind::Right | JoinKind::Full),
        Node::Join(join) => matches!(join.kind, JoinKind::Inner | JoinKind::Right),
        Node::Apply(_) => index == 0,
        _ => false,
    }
}

fn is_pullable(plan: &Plan, slots: &[usize]) -> bool {
    let node = &plan.node;
    let has_only_conditions = match node {
        Node::Scan(_) | Node::VirtualScan { .. } | Node::Filter { .. } => true,
        Node::Join(join) => join.kind == JoinKind::Inner,
        _ => false,
    };
    (has_only_conditions || !node.any_expr(|expr| has_slot(expr, slots)))
        && node.input_list().into_iter().enumerate().all(|(index, input)| match commutes(node, index) {
            true => deeper(|| is_pullable(input, slots)),
            false => !refers_to_slots(input, slots),
        })
}

fn pull(plan: &mut Plan, slots: &[usize]) -> Vec<Expr> {
    let mut pulled = match &mut plan.node {
        Node::Scan(crate::plan::Scan { filter, .. }) | Node::VirtualScan { filter, .. } => {
            take_correlated(filter, slots)
        }
        Node::Join(join) => take_correlated(&mut join.condition, slots),
        Node::Filter { condition, .. } => {
            let mut remaining = Some(std::mem::replace(condition, boolean(true)));
            let taken = take_correlated(&mut remaining, slots);
            *condition = remaining.unwrap_or_else(|| boolean(true));
            taken
        }
        _ => Vec::new(),
    };
    for index in (0..2).filter(|index| commutes(&plan.node, *index)).collect::<Vec<_>>() {
        if let Some(input) = plan.node.inputs_mut().into_iter().nth(index) {
            pulled.extend(deeper(|| pull(input, slots)));
        }
    }
    if let Node::Project { exprs, .. } = &mut plan.node {
        for condition in &pulled {
            condition.walk(&mut |node| match node {
                Expr::Column { index, ty } if !plan.ids.contains(index) => {
                    plan.ids.push(*index);
                    plan.fields.push(Field::unnamed(*ty));
                    exprs.push(node.clone());
                }
                _ => {}
            });
        }
    }
    pulled
}

fn take_correlated(condition: &mut Option<Expr>, slots: &[usize]) -> Vec<Expr> {
    let terms = condition.take().into_iter().flat_map(conjuncts);
    let (correlated, remaining): (Vec<Expr>, Vec<Expr>) = terms.partition(|term| has_slot(term, slots));
    *condition = conjunction(remaining);
    correlated
}
