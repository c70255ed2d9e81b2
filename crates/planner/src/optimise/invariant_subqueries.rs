//! A subquery that depends on no enclosing query runs once, even inside a subquery that runs for each row.
//!
//! It becomes a CTE above the correlated subquery. Like the subquery, a CTE is computed only when a row needs it.

use super::pull::refers_to_slots;
use super::{deeper, take};
use crate::plan::{ApplyKind, Cte, Node, Plan};

pub fn share_invariant_subqueries(plan: &mut Plan) {
    Sharing { next_id: usize::MAX, varying: Vec::new(), ctes: Vec::new() }.outside(plan);
}

struct Sharing {
    /// Counts down from the largest id; the binder counts up.
    next_id: usize,
    /// The slots that get a new value for each outer row.
    varying: Vec<usize>,
    ctes: Vec<Cte>,
}

impl Sharing {
    /// Visits a plan that runs once.
    fn outside(&mut self, plan: &mut Plan) {
        let Node::Apply(apply) = &mut plan.node else {
            return plan.node.inputs_mut().into_iter().for_each(|input| deeper(|| self.outside(input)));
        };
        deeper(|| self.outside(&mut apply.outer));
        if apply.bindings.is_empty() {
            return deeper(|| self.outside(&mut apply.inner));
        }
        self.varying = apply.bindings.iter().map(|(slot, _)| *slot).collect();
        self.inside(&mut apply.inner);
        if !self.ctes.is_empty() {
            let fields = plan.fields.clone();
            *plan = Plan::new(Node::With { ctes: std::mem::take(&mut self.ctes), body: Box::new(take(plan)) }, fields);
        }
    }

    /// Visits a plan that runs for each outer row.
    fn inside(&mut self, plan: &mut Plan) {
        let depth = self.varying.len();
        match &mut plan.node {
            Node::Apply(apply) if apply.bindings.is_empty() && !matches!(apply.kind, ApplyKind::Lateral { .. }) => {
                self.share(&mut apply.inner);
            }
            Node::Apply(apply) => self.varying.extend(apply.bindings.iter().map(|(slot, _)| *slot)),
            Node::InitPlan { slot, .. } => self.varying.push(*slot),
            _ => {}
        }
        plan.node.inputs_mut().into_iter().for_each(|input| deeper(|| self.inside(input)));
        self.varying.truncate(depth);
    }

    fn share(&mut self, subquery: &mut Plan) {
        if refers_to_slots(subquery, &self.varying) || reads_cte(subquery) {
            return;
        }
        let id = self.next_id;
        self.next_id -= 1;
        let reader = Plan::new(Node::CteScan { id }, subquery.fields.clone());
        let name = format!("subquery_{}", usize::MAX - self.next_id);
        self.ctes.push(Cte { id, name, plan: std::mem::replace(subquery, reader), materialized: true });
    }
}

/// The CTE may be defined inside the correlated subquery.
fn reads_cte(plan: &Plan) -> bool {
    matches!(plan.node, Node::CteScan { .. } | Node::WorkingTable { .. })
        || plan.node.inputs().into_iter().any(reads_cte)
}
