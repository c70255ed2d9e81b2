//! Substitutes a CTE for its only reader, unless it modifies rows or calls a volatile function.
//!
//! `MATERIALIZED` prevents that, as in PostgreSQL. With `NOT MATERIALIZED`, each of several readers gets a copy.
//!
//! A correlated subquery would compute the CTE again in each run, so it gets the definition only if its conditions narrow that.
//! Otherwise the CTE is computed once, and the executor indexes its rows.

use functions::Expr;
use sqlstate::SqlResult;

use crate::optimise::analysis::indexes::is_indexed;
use crate::optimise::analysis::sargs::conditions_of;
use crate::optimise::analysis::slots::{bound_by, has_slot};
use crate::optimise::logical::{ColumnSet, PassContext, refers_to, renew_ids};
use crate::plan::{Cte, Join, Node, Plan, deeper};

/// The most nodes in all copies of one CTE. A chain of CTEs could otherwise double the plan with each link.
const COPIED_NODES_MAX: usize = 1000;

pub fn inline_ctes(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, inline_ctes)?;
    let Node::With { ctes, body } = &mut plan.node else { return Ok(()) };
    // Last first: a CTE may be read by those after it.
    for index in (0..ctes.len()).rev() {
        cx.check_cancelled()?;
        let id = ctes[index].id;
        let scope = || ctes[index + 1..].iter().map(|cte| &cte.plan).chain([&**body]);
        let is_narrowed = is_plain_join(&ctes[index].plan) || scope().any(|plan| searches_index(plan, &ctes[index]));
        let readers: usize = scope().map(|plan| reads(plan, id, if is_narrowed { 1 } else { 2 })).sum();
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

/// Whether a condition of the plan compares an indexed column of the CTE with an outer row, or with another relation.
fn searches_index(plan: &Plan, cte: &Cte) -> bool {
    let Some(reader) = first_reader(plan, cte.id) else { return false };
    let columns = reader.ids.iter().zip(cte.plan.outputs());
    let indexed: ColumnSet = columns.filter(|(_, own)| is_indexed(&cte.plan, own.id)).map(|(id, _)| *id).collect();
    let (mut slots, mut terms) = (Vec::new(), Vec::<&Expr>::new());
    for node in plan.nodes() {
        match node {
            Node::Apply(apply) => slots.extend(bound_by(apply)),
            Node::Filter { condition, .. } | Node::Join(Join { condition: Some(condition), .. }) => {
                terms.extend(conditions_of(condition));
            }
            _ => {}
        }
    }
    terms.into_iter().any(|term| {
        refers_to(term, |id| indexed.contains(id))
            && (has_slot(term, &slots) || refers_to(term, |id| !reader.ids.contains(&id)))
    })
}

fn first_reader(plan: &Plan, id: usize) -> Option<&Plan> {
    match &plan.node {
        Node::CteScan { id: read } => (*read == id).then_some(plan),
        node => node.input_list().into_iter().find_map(|input| deeper(|| first_reader(input, id))),
    }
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
