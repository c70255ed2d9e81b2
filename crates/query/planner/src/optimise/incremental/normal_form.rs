//! Gives a bound query the form from which a circuit is made.

use sqlstate::SqlResult;

use super::cross_joins::avoid_cross_joins;
use super::refusal::refuse;
use super::ties::{break_ties, may_observe_order};
use crate::optimise::logical::{ColumnSet, PassContext};
use crate::optimise::rewrites::REWRITES;
use crate::plan::{Append, Node, Plan, SetKind};

pub(super) fn normalise(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.requires_joins = true;
    let keeps_sorts = plan.nodes().any(may_observe_order);
    prepare(plan, keeps_sorts, cx)?;
    for (_, pass) in REWRITES {
        pass(plan, cx)?;
    }
    avoid_cross_joins(plan, cx)?;
    let result = plan.output_set();
    narrow_joins(plan, &result, cx)?;
    break_ties(plan, false, false, cx)
}

/// Removes needless sorts, splits UNION into its two operators, and lets all CTEs be inlined.
fn prepare(plan: &mut Plan, keeps_sorts: bool, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, |input, cx| prepare(input, keeps_sorts, cx))?;
    match &mut plan.node {
        // The rewrites would remove the barrier, and a circuit evaluates conditions in an order of its own.
        Node::Barrier { .. } => return Err(refuse("row-level security or a security barrier")),
        Node::Sort { input, limit: None, .. } if !keeps_sorts => *plan = input.take(),
        Node::With { ctes, .. } => ctes.iter_mut().for_each(|cte| cte.materialized = Some(false)),
        Node::SetOperation { kind: SetKind::Union, all, left, right } => {
            let (is_distinct, inputs) = (!*all, vec![left.take(), right.take()]);
            plan.node = Node::Append(Append { inputs, partitioning: None, order: Vec::new() });
            if is_distinct {
                *plan = Plan::passing(Node::Distinct { input: Box::new(plan.take()), on: None, ordered: false });
            }
        }
        _ => {}
    }
    Ok(())
}

/// Reduces the inputs of joins to the columns that are read above them. An update of another column then cancels out
/// before the join looks for its partners.
fn narrow_joins(plan: &mut Plan, above: &ColumnSet, cx: &mut PassContext<'_>) -> SqlResult<()> {
    let (mut needed, is_join) = (above.clone(), matches!(plan.node, Node::Join(_)));
    plan.node.column_refs(&mut |id| _ = needed.insert(id));
    let whole: Vec<bool> = (0..plan.node.input_list().len()).map(|index| plan.node.reads_whole_input(index)).collect();
    for (input, is_read_whole) in plan.node.inputs_mut().into_iter().zip(whole) {
        if is_read_whole {
            needed.insert_all(&input.output_set());
        }
        cx.step(|cx| narrow_joins(input, &needed, cx))?;
        if is_join && input.outputs().iter().any(|column| !needed.contains(column.id)) {
            *input = input.take().forwarding(|id| needed.contains(id));
        }
    }
    Ok(())
}
