//! Lateral items: the functions and subqueries of FROM that read the rows before them.

use crate::plan::expression::is_volatile;
use crate::plan::failure::can_fail;
use crate::plan::{Apply, ApplyKind, Node};

/// What a lateral item may do if it runs for a row that the query does not return.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Risk {
    Harmless,
    Fallible,
    /// It may write or lock, and the number of its runs shows.
    Volatile,
}

pub fn lateral_item(node: &Node) -> Option<&Apply> {
    match node {
        Node::Apply(apply) if matches!(apply.kind, ApplyKind::Lateral { .. }) => Some(apply),
        _ => None,
    }
}

pub fn risk_of(item: &Apply) -> Risk {
    let mut arguments = item.bindings.iter().map(|(_, value)| value);
    let has_volatile_condition =
        matches!(&item.kind, ApplyKind::Lateral { condition: Some(condition), .. } if is_volatile(condition));
    if has_volatile_condition || !item.inner.is_repeatable() || arguments.clone().any(is_volatile) {
        Risk::Volatile
    } else if item.inner.can_fail() || arguments.any(can_fail) {
        Risk::Fallible
    } else {
        Risk::Harmless
    }
}
