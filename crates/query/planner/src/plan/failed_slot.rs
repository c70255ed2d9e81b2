//! The plan that runs in place of the body of an `InitPlan` whose subquery has failed.
//!
//! The subquery runs early so that its value can be a key, but its error counts only if a row needs the value.

use functions::Expr;
use types::{CastMethod, Datum, SqlType};

use super::expression::{constant, with_slot_filled};
use super::{Append, KeyRanges, Node, Plan, deeper};

impl Plan {
    /// Makes a lowered plan raise a data exception where it would read the slot, which has the type `ty`, and as late as possible.
    pub fn fail_at_slot(&mut self, slot: usize, ty: SqlType) {
        for input in self.node.inputs_mut() {
            deeper(|| input.fail_at_slot(slot, ty));
        }
        let has_lost_keys = match &mut self.node {
            Node::Scan(scan) => widen(&mut scan.ranges, slot),
            Node::Append(Append { partitioning: Some(partitioning), .. }) => widen(&mut partitioning.ranges, slot),
            _ => false,
        };
        let failing = failing_value(ty);
        self.node.exprs_mut(&mut |expr| {
            if let Expr::And(terms) = expr {
                terms.sort_by_key(|term| reads(term, slot));
            }
            *expr = with_slot_filled(expr, slot, &failing);
        });
        if has_lost_keys {
            // Any row would have to be compared with the key. A filter without columns would fail even if there is none.
            let input = Box::new(std::mem::replace(self, Plan::one_row()));
            let fields = input.fields.clone();
            *self = Plan::new(Node::Distinct { input, on: Some(vec![failing]), ordered: true }, fields);
        }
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
