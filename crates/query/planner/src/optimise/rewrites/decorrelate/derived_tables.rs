//! Recognises a subquery that filters a derived table, as in `EXISTS (SELECT FROM totals WHERE id = o.id)`.
//!
//! The condition can move down into the derived table, but not back up through a set operation or a step that can fail. The
//! subquery would then run for each outer row. PostgreSQL computes such a table whole, so a join raises no error that PostgreSQL
//! would avoid.

use crate::optimise::analysis::slots::{bound_by, refers_to_slots};
use crate::plan::{Apply, ApplyKind, Node, Plan, SetKind};

pub fn tests_derived_table(apply: &Apply) -> bool {
    let mut plan = &*apply.inner;
    while let Node::Project { input, .. } = &plan.node {
        plan = input;
    }
    // A filter directly above an aggregate is the subquery's own HAVING.
    matches!(&plan.node, Node::Filter { input, .. }
        if !matches!(input.node, Node::Aggregate { .. })
            && keeps_conditions(input)
            && !refers_to_slots(input, &bound_by(apply)))
}

/// Whether a condition that has moved into the table may have to stay there.
fn keeps_conditions(table: &Plan) -> bool {
    let mut plan = table;
    while let Node::Project { input, .. } | Node::Filter { input, .. } | Node::Sort { input, .. } = &plan.node {
        plan = input;
    }
    match &plan.node {
        Node::Aggregate { .. } | Node::Window { .. } | Node::Distinct { .. } => table.can_fail(),
        Node::ProjectSet { .. } | Node::SetOperation { kind: SetKind::Except | SetKind::Intersect, .. } => true,
        // PostgreSQL may run a lateral item only for the rows that the outer query asks for.
        Node::Apply(apply) => matches!(apply.kind, ApplyKind::Lateral { .. }) && !table.can_fail(),
        _ => false,
    }
}
