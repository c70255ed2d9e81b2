//! Substitutes a CTE for its only reader, unless it modifies rows or calls a volatile function.
//!
//! `MATERIALIZED` prevents that, as in PostgreSQL. With `NOT MATERIALIZED`, each of several readers gets a copy.

use sqlstate::SqlResult;

use crate::optimise::logical::{PassContext, renew_ids};
use crate::plan::{Node, Plan, deeper};

/// The most nodes in all copies of one CTE. A chain of CTEs could otherwise double the plan with each link.
const COPIED_NODES_MAX: usize = 1000;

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
        let is_wanted = match ctes[index].materialized {
            Some(true) => false,
            Some(false) if readers > 1 => readers * ctes[index].plan.nodes().count() <= COPIED_NODES_MAX,
            Some(false) | None => readers <= 1,
        };
        if is_wanted && is_inlinable(&ctes[index].plan) {
            let mut original = ctes.remove(index).plan;
            let mut definition = || if readers <= 1 { original.take() } else { copy_of(&original, cx) };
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
    let repeated = |count: usize, least: usize| if count == 0 { 0 } else { count.max(least) };
    deeper(|| match &plan.node {
        Node::CteScan { id: read } => usize::from(*read == id),
        Node::Recursive { base, step, .. } => of(base) + repeated(of(step), 2),
        Node::Apply(apply) if !apply.bindings.is_empty() => of(&apply.outer) + repeated(of(&apply.inner), per_row),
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

fn replace(plan: &mut Plan, id: usize, definition: &mut dyn FnMut() -> Plan) {
    if matches!(plan.node, Node::CteScan { id: read } if read == id) {
        let reader = std::mem::replace(plan, definition());
        // The ids differ in a copy, and if an earlier reader was in a CTE that has been dropped.
        if !plan.outputs().iter().map(|column| column.id).eq(reader.ids.iter().copied()) {
            let exprs = plan.outputs().into_iter().map(|column| column.expr()).collect();
            *plan = Plan { node: Node::Project { input: Box::new(plan.take()), exprs }, ..reader };
        }
    } else {
        plan.node.inputs_mut().into_iter().for_each(|input| deeper(|| replace(input, id, definition)));
    }
}

/// A copy whose columns have new ids.
fn copy_of(plan: &Plan, cx: &mut PassContext<'_>) -> Plan {
    let mut copy = plan.clone();
    renew_ids(&mut copy, &mut || cx.new_column());
    copy
}
