//! Gives a finished plan the shape that the optimiser expects.

use crate::plan::{Append, Node, Plan, SetKind, deeper};

pub(super) fn normalise(plan: &mut Plan) {
    normalise_inputs(plan);
    fix_column_order(plan);
}

fn normalise_inputs(plan: &mut Plan) {
    flatten_union_all(plan);
    let is_read_whole: smallvec::SmallVec<[bool; 8]> =
        (0..plan.node.input_list().len()).map(|index| plan.node.reads_whole_input(index)).collect();
    for (input, is_read_whole) in plan.node.inputs_mut().into_iter().zip(is_read_whole) {
        deeper(|| if is_read_whole { normalise(input) } else { normalise_inputs(input) });
    }
}

/// Turns a tree of UNION ALL into one `Append`.
fn flatten_union_all(plan: &mut Plan) {
    let is_union_all = |plan: &Plan| matches!(plan.node, Node::SetOperation { kind: SetKind::Union, all: true, .. });
    let operands = |plan: &mut Plan| plan.node.inputs_mut().into_iter().rev().map(Plan::take).collect::<Vec<_>>();
    if !is_union_all(plan) {
        return;
    }
    let (mut inputs, mut pending) = (Vec::new(), operands(plan));
    while let Some(mut next) = pending.pop() {
        match is_union_all(&next) {
            true => pending.extend(operands(&mut next)),
            false => inputs.push(next),
        }
    }
    plan.node = Node::Append(Append { inputs, partitioning: None, order: Vec::new() });
}

/// Adds a projection if the optimiser could otherwise change the order or the number of the output columns.
fn fix_column_order(plan: &mut Plan) {
    let mut sources = std::iter::successors(Some(&*plan), |plan| plan.node.passed_through().next());
    if sources.any(|plan| matches!(plan.node, Node::Join(_) | Node::Apply(_))) {
        *plan = plan.take().forwarding(|_| true);
    }
}
