//! The parameter slots through which a correlated subquery sees the outer row.

use functions::Expr;

use crate::plan::{Apply, Plan, deeper};

pub fn bound_by(apply: &Apply) -> Vec<usize> {
    apply.bindings.iter().map(|(slot, _)| *slot).collect()
}

pub fn has_slot(expr: &Expr, slots: &[usize]) -> bool {
    expr.any(&mut |node| matches!(node, Expr::Param { index, .. } if slots.contains(index)))
}

pub fn refers_to_slots(plan: &Plan, slots: &[usize]) -> bool {
    plan.any_expr(|expr| has_slot(expr, slots))
}

/// Substitutes the bound expressions for their slots.
pub fn fill_slots(expr: &mut Expr, bindings: &[(usize, Expr)]) {
    expr.walk_mut(&mut |node| {
        if let Expr::Param { index, .. } = node
            && let Some((_, value)) = bindings.iter().find(|(slot, _)| slot == index)
        {
            debug_assert_eq!(value.ty().oid, node.ty().oid, "a slot has the type of its value");
            *node = value.clone();
        }
    });
}

/// Like [`fill_slots`], for all expressions of a plan.
pub fn fill_all_slots(plan: &mut Plan, values: &[(usize, Expr)]) {
    plan.node.exprs_mut(&mut |expr| fill_slots(expr, values));
    plan.node.inputs_mut().into_iter().for_each(|input| deeper(|| fill_all_slots(input, values)));
}
