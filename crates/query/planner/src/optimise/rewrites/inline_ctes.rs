//! Substitutes a CTE for its only reader, unless it modifies rows or calls a volatile function.
//!
//! `MATERIALIZED` prevents that, as in PostgreSQL. A `NOT MATERIALIZED` CTE with several readers is still computed once.

use sqlstate::SqlResult;

use crate::optimise::logical::PassContext;
use crate::plan::{Node, Plan, deeper};

pub fn inline_ctes(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, inline_ctes)?;
    let Node::With { ctes, body } = &mut plan.node else { return Ok(()) };
    // Last first: a CTE may be read by those after it.
    for index in (0..ctes.len()).rev() {
        cx.check_cancelled()?;
        let id = ctes[index].id;
        let per_row = if is_plain_join(&ctes[index].plan) { 1 } else { 2 };
        let later = ctes[index + 1..].iter().map(|cte| reads(&cte.plan, id, per_row));
        let readers = reads(body, id, per_row) + later.sum::<usize>();
        if readers <= 1 && !ctes[index].materialized && is_inlinable(&ctes[index].plan) {
            let mut definition = Some(ctes.remove(index).plan);
            replace(body, id, &mut definition);
            ctes[index..].iter_mut().for_each(|later| replace(&mut later.plan, id, &mut definition));
        }
    }
    if ctes.is_empty() {
        *plan = body.take();
    }
    Ok(())
}

/// How often a CTE is read. A reader counts as two in a recursive step, and as `per_row` in a correlated subquery.
fn reads(plan: &Plan, id: usize, per_row: usize) -> usize {
    let of = |input: &Plan| reads(input, id, per_row);
    deeper(|| match &plan.node {
        Node::CteScan { id: read } => usize::from(*read == id),
        Node::Recursive { base, step, .. } => of(base) + 2 * of(step).min(1),
        Node::Apply(apply) if !apply.bindings.is_empty() => of(&apply.outer) + per_row * of(&apply.inner).min(2),
        node => node.input_list().into_iter().map(of).sum(),
    })
}

/// Whether the conditions of a correlated subquery would reach the tables of the plan, so that no run computes it whole.
fn is_plain_join(plan: &Plan) -> bool {
    plan.nodes().all(|node| {
        matches!(
            node,
            Node::Scan(_)
                | Node::Filter { .. }
                | Node::Project { .. }
                | Node::Join(_)
                | Node::Append(_)
                | Node::Barrier { .. }
        )
    })
}

fn is_inlinable(plan: &Plan) -> bool {
    plan.is_repeatable() && !plan.nodes().any(|node| matches!(node, Node::Recursive { .. } | Node::WorkingTable { .. }))
}

fn replace(plan: &mut Plan, id: usize, definition: &mut Option<Plan>) {
    if matches!(plan.node, Node::CteScan { id: read } if read == id)
        && let Some(definition) = definition.take()
    {
        let reader = std::mem::replace(plan, definition);
        // The ids differ if an earlier reader was in a CTE that has been dropped.
        if !plan.outputs().iter().map(|column| column.id).eq(reader.ids.iter().copied()) {
            let exprs = plan.outputs().into_iter().map(|column| column.expr()).collect();
            *plan = Plan { node: Node::Project { input: Box::new(plan.take()), exprs }, ..reader };
        }
    } else if definition.is_some() {
        plan.node.inputs_mut().into_iter().for_each(|input| deeper(|| replace(input, id, definition)));
    }
}
