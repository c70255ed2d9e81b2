//! Whether a query has given its rows an order that later steps must keep.
//!
//! SQL promises no order for the rows of a subquery. PostgreSQL keeps it all the same unless the query joins or groups
//! them, and programs rely on that: `SELECT json_agg(t) FROM (SELECT … ORDER BY …) t`.

use crate::plan::{ApplyKind, JoinKind, Node, Plan, deeper};

pub fn has_observable_order(plan: &Plan) -> bool {
    deeper(|| match &plan.node {
        Node::Sort { .. }
        | Node::Window { .. }
        | Node::Values { .. }
        | Node::FunctionScan { .. }
        | Node::ProjectSet { .. }
        | Node::CteScan { .. }
        | Node::Recursive { .. }
        | Node::Modify(_) => true,
        Node::Scan(_)
        | Node::VirtualScan { .. }
        | Node::Sample { .. }
        | Node::Aggregate { .. }
        | Node::SetOperation { .. }
        | Node::WorkingTable { .. } => false,
        Node::Filter { input, .. }
        | Node::Barrier { input }
        | Node::Project { input, .. }
        | Node::Limit { input, .. }
        | Node::Distinct { input, .. }
        | Node::LockRows { input, .. }
        | Node::LookupJoin { input, .. }
        | Node::With { body: input, .. }
        | Node::InitPlan { body: input, .. } => has_observable_order(input),
        Node::Apply(apply) => {
            has_observable_order(&apply.outer)
                || matches!(apply.kind, ApplyKind::Lateral { .. }) && has_observable_order(&apply.inner)
        }
        // Subqueries are turned into joins of these kinds, which must therefore keep the order.
        Node::Join(join) => {
            matches!(join.kind, JoinKind::Left | JoinKind::Semi | JoinKind::Anti) && has_observable_order(&join.left)
        }
        Node::Append(append) => append.inputs.iter().any(has_observable_order),
    })
}
