//! Has a condition without columns tested once, although it reads settings that may change between two rows.
//!
//! A scan tests such a condition when it starts. That is not enough if a join reads the scan for each row or has several copies of the
//! condition, or if the scan has a policy, all terms of which are tested for each row. So the condition gets a slot before it
//! moves. After the search an `InitPlan` fills that slot, unless the condition is tested once in any case.
//!
//! ```text
//! Filter is_open()        LookupJoin b, let $1 = is_open() in $1        InitPlan $1 = is_open()
//!   Join ┬ Scan a     →     Scan a                                  →     LookupJoin b, $1
//!        └ Scan b                                                           Scan a
//! ```
//!
//! Without a join, each partition tests the condition for itself, as in PostgreSQL.

use std::ops::Range;

use functions::Expr;
use sqlstate::SqlResult;
use types::SqlType;

use crate::optimise::analysis::sargs::is_scan_constant;
use crate::optimise::analysis::slots::{bound_by, has_slot};
use crate::optimise::logical::PassContext;
use crate::plan::expression::{boolean, named_value, reads_settings};
use crate::plan::{Apply, ApplyKind, Join, JoinKind, Node, Plan, deeper};

pub fn name_one_time_conditions(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    // An incremental view reads no settings, and has no search after which the slots would be filled.
    if cx.requires_joins {
        return Ok(());
    }
    let first = cx.slots;
    name_below(plan, &mut Vec::new(), cx)?;
    cx.one_time_slots = first..cx.slots;
    Ok(())
}

/// `outer` has the slots of the enclosing subqueries.
fn name_below(plan: &mut Plan, outer: &mut Vec<usize>, cx: &mut PassContext<'_>) -> SqlResult<()> {
    let depth = outer.len();
    match &mut plan.node {
        Node::Filter { input, .. } if is_table_with_policies(input) => {}
        Node::Filter { condition, .. } | Node::Join(Join { kind: JoinKind::Inner, condition: Some(condition), .. }) => {
            let terms = if let Expr::And(terms) = condition { &mut terms[..] } else { std::slice::from_mut(condition) };
            for term in terms.iter_mut().filter(|it| is_scan_constant(it) && reads_settings(it) && !has_slot(it, outer))
            {
                let slot = cx.new_slot();
                let (value, body) = (Box::new(std::mem::replace(term, boolean(true))), Box::new(outcome(slot)));
                *term = Expr::Let { slot, value, body, each_element: false };
            }
        }
        Node::Apply(apply) => outer.extend(bound_by(apply)),
        _ => {}
    }
    cx.each_input(plan, |input, cx| name_below(input, outer, cx))?;
    outer.truncate(depth);
    Ok(())
}

/// Whether the plan returns the rows of a table with policies before they have passed its barrier.
fn is_table_with_policies(mut plan: &Plan) -> bool {
    while matches!(plan.node, Node::Filter { .. } | Node::Project { .. } | Node::Apply(_) | Node::Sample { .. }) {
        plan = plan.node.input_list()[0];
    }
    plan.node.scan().is_some_and(|scan| scan.has_policies)
}

fn outcome(slot: usize) -> Expr {
    Expr::Param { index: slot, ty: SqlType::BOOL }
}

pub fn place_one_time_conditions(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if cx.one_time_slots.is_empty() {
        return Ok(());
    }
    let slots = cx.one_time_slots.clone();
    let mut placement = Placement { conditions: vec![Condition::default(); slots.len()], slots };
    placement.count(plan, false, false);
    let pending = placement.replace(plan, false, cx)?;
    placement.fill_slots(plan, pending, cx);
    Ok(())
}

struct Placement {
    slots: Range<usize>,
    /// One for each slot.
    conditions: Vec<Condition>,
}

#[derive(Clone, Default)]
struct Condition {
    copies: usize,
    /// The plan would test it more than once.
    is_retested: bool,
}

/// A copy of a condition whose slot is not filled yet.
struct Pending {
    slot: usize,
    value: Expr,
}

impl Placement {
    /// The slot and the value of an expression that is a named condition.
    fn condition<'e>(&self, expr: &'e Expr) -> Option<(usize, &'e Expr)> {
        named_value(expr).filter(|(slot, _)| self.slots.contains(slot))
    }

    /// Whether a join runs an input several times, although the query as written has it once. `is_repeated` says that of the node.
    fn is_input_repeated(&self, node: &Node, index: usize, is_repeated: bool) -> bool {
        match (node, index) {
            // Only the search makes a subquery after the conditions have got their slots.
            (Node::Apply(apply), 1) if !apply.bindings.is_empty() => {
                apply.bindings.iter().all(|(slot, _)| *slot >= self.slots.end) || is_plain_lateral(apply)
            }
            (Node::Recursive { .. }, 1) => false,
            _ => is_repeated,
        }
    }

    fn count(&mut self, plan: &Plan, is_repeated: bool, is_joined: bool) {
        let node = &plan.node;
        let tests_each_row = matches!(node, Node::LookupJoin { .. } | Node::Join(_))
            || node.scan().is_some_and(|scan| scan.is_protected);
        let mut count = |part: &Expr| {
            if let Some((slot, _)) = self.condition(part) {
                let condition = &mut self.conditions[slot - self.slots.start];
                condition.copies += 1;
                condition.is_retested |= is_repeated || tests_each_row || is_joined && condition.copies > 1;
            }
        };
        node.exprs(&mut |expr| expr.walk(&mut count));
        let is_joined = is_joined || matches!(node, Node::Join(_) | Node::LookupJoin { .. } | Node::Apply(_));
        for (index, input) in node.input_list().into_iter().enumerate() {
            deeper(|| self.count(input, self.is_input_repeated(node, index, is_repeated), is_joined));
        }
    }

    /// Replaces each named condition by its slot or by its value. Returns the copies whose slots must be filled above the plan.
    fn replace(&self, plan: &mut Plan, is_repeated: bool, cx: &mut PassContext<'_>) -> SqlResult<Vec<Pending>> {
        let (mut pending, inputs) = (Vec::new(), plan.node.input_list().len());
        // An aggregate or a sort must stay next to its scan, whose ranges do a part of its work.
        let stays_with_input = inputs == 1 && !plan.node.is_write();
        let repeated: Vec<bool> =
            (0..inputs).map(|index| self.is_input_repeated(&plan.node, index, is_repeated)).collect();
        for (input, is_repeated) in plan.node.inputs_mut().into_iter().zip(repeated) {
            let below = cx.step(|cx| self.replace(input, is_repeated, cx))?;
            pending.extend(if is_repeated || stays_with_input { below } else { self.fill_slots(input, below, cx) });
        }
        let mut replace = |part: &mut Expr| {
            let Some((slot, value)) = self.condition(part) else { return };
            if self.conditions[slot - self.slots.start].is_retested {
                pending.push(Pending { slot, value: value.clone() });
                // In this form a failed slot raises its error when the scan starts, even if the scan has a policy.
                *part = Expr::Coalesce { args: vec![outcome(slot), boolean(false)], ty: SqlType::BOOL };
            } else {
                *part = value.clone();
            }
        };
        plan.node.exprs_mut(&mut |expr| expr.walk_mut(&mut replace));
        Ok(pending)
    }

    /// Fills the slots of which the plan has all copies, in the order in which they were written. Returns the other copies.
    fn fill_slots(&self, plan: &mut Plan, mut pending: Vec<Pending>, cx: &mut PassContext<'_>) -> Vec<Pending> {
        pending.sort_by_key(|copy| copy.slot);
        let mut others = Vec::new();
        while let Some(slot) = pending.last().map(|copy| copy.slot) {
            let mut copies = pending.split_off(pending.partition_point(|copy| copy.slot < slot));
            if copies.len() < self.conditions[slot - self.slots.start].copies {
                others.append(&mut copies);
                continue;
            }
            let value = Plan::one_row().forwarding(|_| false).with_column(cx.new_column(), copies.swap_remove(0).value);
            let Plan { rows, cost, startup_cost, .. } = *plan;
            let node = Node::InitPlan { slot, value: Box::new(value), body: Box::new(plan.take()) };
            *plan = Plan { rows, cost, startup_cost, ..Plan::passing(node) };
        }
        others
    }
}

/// Whether PostgreSQL merges a lateral subquery into the query around it.
fn is_plain_lateral(apply: &Apply) -> bool {
    let is_plain = |node: &Node| match node {
        Node::Append(append) => append.partitioning.is_some(),
        Node::Project { .. } => !node.is_volatile(),
        _ => matches!(node, Node::Scan(_) | Node::Filter { .. } | Node::Join(_) | Node::LookupJoin { .. }),
    };
    matches!(apply.kind, ApplyKind::Lateral { left_join: false, .. }) && apply.inner.nodes().all(is_plain)
}
