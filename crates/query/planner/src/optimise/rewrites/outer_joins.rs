//! Reduces an outer join whose null-extended rows cannot match in a join above it.
//!
//! In `a LEFT JOIN b ON … JOIN c ON c.id = b.c_id`, both joins are inner ones. The conditions of WHERE have the same
//! effect as they pass a join on their way down.

use sqlstate::SqlResult;

use crate::optimise::analysis::nulls::add_rejected_columns;
use crate::optimise::logical::{ColumnSet, PassContext};
use crate::plan::{JoinKind, Node, Plan};

pub fn reduce_outer_joins(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    reduce(plan, &ColumnSet::default(), cx)
}

/// A row in which one of the columns `required` is NULL has no effect on the result.
fn reduce(plan: &mut Plan, required: &ColumnSet, cx: &mut PassContext<'_>) -> SqlResult<()> {
    match &mut plan.node {
        Node::Join(join) => {
            let is_required = |side: &Plan| side.outputs().iter().any(|column| required.contains(column.id));
            join.kind = reduced_kind(join.kind, || is_required(&join.left), || is_required(&join.right));
            let mut to_match = required.clone();
            join.condition.iter().for_each(|condition| add_rejected_columns(condition, &mut to_match));
            let of_left = if join.kind.drops_unmatched_left() { &to_match } else { required };
            let of_right = if join.kind.drops_unmatched_right() { &to_match } else { required };
            cx.step(|cx| reduce(&mut join.left, of_left, cx))?;
            cx.step(|cx| reduce(&mut join.right, of_right, cx))
        }
        Node::Filter { input, .. } => cx.step(|cx| reduce(input, required, cx)),
        _ => cx.each_input(plan, reduce_outer_joins),
    }
}

/// The kind of join that suffices if only rows with a left side, or with a right side, are needed.
pub fn reduced_kind(kind: JoinKind, needs_left: impl Fn() -> bool, needs_right: impl Fn() -> bool) -> JoinKind {
    match kind {
        JoinKind::Left if needs_right() => JoinKind::Inner,
        JoinKind::Right if needs_left() => JoinKind::Inner,
        JoinKind::Full => match (needs_left(), needs_right()) {
            (true, true) => JoinKind::Inner,
            (true, false) => JoinKind::Left,
            (false, true) => JoinKind::Right,
            (false, false) => JoinKind::Full,
        },
        kind => kind,
    }
}
