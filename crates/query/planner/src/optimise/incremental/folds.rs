//! The aggregates that a circuit keeps as states, from which values can also be removed.

use functions::Aggregate;
use types::SqlType;

use super::circuit::FoldKind;
use crate::plan::Node;

/// `None` for an aggregate whose group has to be computed again. `is_queried`: an operator above also computes its result by
/// queries, whose sums of floating-point numbers would differ from the exact ones of a state.
pub(super) fn fold_kind(call: &Aggregate, is_queried: bool) -> Option<FoldKind> {
    let kind = match types::aggregates::by_kind(call.function).filter(|_| call.user.is_none())?.function.name {
        "count" => return Some(FoldKind::Count),
        "min" | "bool_and" | "every" => return Some(FoldKind::Min),
        "max" | "bool_or" => return Some(FoldKind::Max),
        "sum" => FoldKind::Sum,
        "avg" => FoldKind::Average,
        _ => return None,
    };
    match call.ty.base() {
        SqlType::INT8 | SqlType::NUMERIC | SqlType::INTERVAL => Some(kind),
        SqlType::FLOAT4 | SqlType::FLOAT8 if !is_queried => Some(kind),
        _ => None,
    }
}

/// Whether a node is an aggregation whose groups can be stored.
pub(super) fn is_folded(node: &Node, is_queried: bool) -> bool {
    matches!(node, Node::Aggregate { aggregates, grouping_sets: None, .. }
        if aggregates.iter().all(|call| fold_kind(call, is_queried).is_some()))
}

/// Whether the result of an aggregate in a query may depend on the order of its rows.
pub(super) fn depends_on_order(call: &Aggregate) -> bool {
    fold_kind(call, true).is_none()
}

/// Whether the operator of a node computes the node's inputs by queries.
pub(super) fn queries_inputs(node: &Node, is_queried: bool) -> bool {
    match node {
        Node::Aggregate { .. } => !is_folded(node, is_queried),
        Node::Distinct { on, .. } => on.is_some(),
        Node::Sort { limit, .. } => limit.is_some(),
        _ => matches!(node, Node::Join(_) | Node::Apply(_) | Node::Window { .. } | Node::Limit { .. }),
    }
}
