//! The plan that runs in place of the body of an `InitPlan` whose subquery has failed.
//!
//! The subquery runs early so that its value can be a key, but its error counts only if a row needs the value.

use std::ops::Range;

use functions::Expr;
use types::{CastMethod, Datum, SqlType};

use super::expression::{boolean, conjunction, conjuncts, constant, is_row_free, with_slot_filled};
use super::failure::can_fail;
use super::{Append, Join, JoinKind, KeyRanges, Node, Plan, deeper};

impl Plan {
    /// Makes a lowered plan raise a data exception where it would read the slot, which has the type `ty`, and as late as possible.
    pub fn fail_at_slot(&mut self, slot: usize, ty: SqlType) {
        // The slot may be in a condition that hides rows, and an expression that can fail would reveal them.
        let hides_rows = self.nodes().filter_map(Node::scan).any(|scan| scan.is_protected) && self.can_fail();
        let failing = failing_value(ty);
        if self.postpone_failure(slot, &failing, hides_rows) {
            self.fail_at_first_row(&failing);
        }
    }

    /// Removes the keys and conditions that need the slot, and substitutes `failing` for its other uses. Returns true if
    /// any row that the plan now returns would have needed it. A join above may still discard that row.
    fn postpone_failure(&mut self, slot: usize, failing: &Expr, hides_rows: bool) -> bool {
        // Rows are locked and checked again through the scans and conditions that found them, so those must stay.
        if matches!(self.node, Node::LockRows { .. }) {
            self.fail_in_place(slot, failing, hides_rows);
            return false;
        }
        let passing = if hides_rows { 0..0 } else { passing_inputs(&self.node) };
        let mut is_pending = false;
        for (position, input) in self.node.inputs_mut().into_iter().enumerate() {
            match deeper(|| input.postpone_failure(slot, failing, hides_rows)) {
                true if passing.contains(&position) => is_pending = true,
                true => input.fail_at_first_row(failing),
                false => {}
            }
        }
        is_pending |= match &mut self.node {
            Node::Scan(scan) => {
                // A filter that has all conditions skips the slot for a row that an earlier alternative accepts.
                let is_rechecked = matches!(scan.ranges, KeyRanges::Union(_) | KeyRanges::Inverted(_));
                widen(&mut scan.ranges, slot) && !is_rechecked
            }
            Node::Append(Append { partitioning: Some(partitioning), .. }) => widen(&mut partitioning.ranges, slot),
            _ => false,
        };
        is_pending |= !hides_rows && remove_conditions(&mut self.node, slot);
        substitute(&mut self.node, slot, failing, hides_rows);
        is_pending
    }

    fn fail_in_place(&mut self, slot: usize, failing: &Expr, hides_rows: bool) {
        for input in self.node.inputs_mut() {
            deeper(|| input.fail_in_place(slot, failing, hides_rows));
        }
        substitute(&mut self.node, slot, failing, hides_rows);
    }

    /// A filter without columns would fail even if there is no row.
    fn fail_at_first_row(&mut self, failing: &Expr) {
        let input = Box::new(std::mem::replace(self, Plan::one_row()));
        let fields = input.fields.clone();
        *self = Plan::new(Node::Distinct { input, on: Some(vec![failing.clone()]), ordered: true }, fields);
    }
}

/// Substitutes `failing` for the slot, and moves the terms that read it behind the others.
fn substitute(node: &mut Node, slot: usize, failing: &Expr, hides_rows: bool) {
    node.exprs_mut(&mut |expr| {
        if let Expr::And(terms) = expr {
            terms.sort_by_key(|term| reads(term, slot) || hides_rows && can_fail(term));
        }
        *expr = with_slot_filled(expr, slot, failing);
    });
}

/// The inputs of which each output row needs a row, and whose further rows can only add to the output.
fn passing_inputs(node: &Node) -> Range<usize> {
    match node {
        _ if node.is_volatile() => 0..0,
        Node::Join(join) => match join.kind {
            JoinKind::Inner | JoinKind::Semi => 0..2,
            JoinKind::Left | JoinKind::Anti => 0..1,
            JoinKind::Right => 1..2,
            JoinKind::Full => 0..0,
        },
        Node::Apply(apply) if apply.inner.is_repeatable() => 0..1,
        Node::Filter { .. } | Node::Project { .. } | Node::LookupJoin { .. } | Node::Sort { limit: None, .. } => 0..1,
        Node::InitPlan { .. } => 1..2,
        _ => 0..0,
    }
}

/// Removes the conditions on the slot that each output row of the node would have to meet. Returns whether it had any.
///
/// A condition without columns stays, because PostgreSQL tests it before any row unless it is part of a policy.
fn remove_conditions(node: &mut Node, slot: usize) -> bool {
    let is_protected = node.scan().is_some_and(|scan| scan.is_protected);
    let remove_terms = |condition: &mut Option<Expr>| {
        let terms = condition.take().into_iter().flat_map(conjuncts);
        let (removed, remaining): (Vec<Expr>, Vec<Expr>) =
            terms.partition(|term| always_reads(term, slot) && (is_protected || !is_row_free(term)));
        *condition = conjunction(remaining);
        !removed.is_empty()
    };
    match node {
        Node::Scan(scan) => remove_terms(&mut scan.filter),
        Node::Join(Join { kind: JoinKind::Inner | JoinKind::Semi, condition, .. }) => remove_terms(condition),
        Node::LookupJoin { kind: JoinKind::Inner | JoinKind::Semi, scan, condition, .. } => {
            remove_terms(&mut scan.filter) | remove_terms(condition)
        }
        Node::Filter { condition, .. } => {
            let mut remaining = Some(condition.clone());
            let is_removed = remove_terms(&mut remaining);
            *condition = remaining.unwrap_or_else(|| boolean(true));
            is_removed
        }
        _ => false,
    }
}

/// Whether no OR, CASE or the like can skip the slot.
fn always_reads(expr: &Expr, slot: usize) -> bool {
    match expr {
        Expr::Param { index, .. } => *index == slot,
        Expr::Call { .. }
        | Expr::Cast { .. }
        | Expr::Collate { .. }
        | Expr::Not(_)
        | Expr::AnyAll { .. }
        | Expr::IsNull { .. }
        | Expr::IsBool { .. }
        | Expr::IsDistinct { .. } => expr.children().into_iter().any(|operand| always_reads(operand, slot)),
        _ => false,
    }
}

fn reads(expr: &Expr, slot: usize) -> bool {
    expr.any(&mut |part| matches!(part, Expr::Param { index, .. } if *index == slot))
}

/// Drops ranges that depend on the slot, and returns whether they did.
fn widen(ranges: &mut KeyRanges, slot: usize) -> bool {
    let mut is_read = false;
    ranges.exprs(&mut |expr| is_read |= reads(expr, slot));
    if is_read {
        *ranges = KeyRanges::All;
    }
    is_read
}

/// `CASE WHEN ''::boolean THEN NULL END`
fn failing_value(ty: SqlType) -> Expr {
    let arg = Box::new(constant(Datum::text(""), SqlType::TEXT));
    let invalid = Expr::Cast { arg, method: CastMethod::InOut, ty: SqlType::BOOL, explicit: true };
    Expr::Case { whens: vec![(invalid, constant(Datum::Null, ty))], otherwise: None, ty }
}
