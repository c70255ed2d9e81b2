//! Subqueries in values that an operator needs before it reads a row: LIMIT, OFFSET and the offsets of window frames.
//!
//! They run first and produce one row, which passes the values on in parameter slots:
//!
//! ```text
//! Apply LATERAL ┬ Apply (SELECT …) ─ one row
//!               └ Limit by the slots ─ the query
//! ```

use functions::Expr;

use super::Binder;
use super::phase::{Applied, apply_subqueries, has_subquery};
use super::subquery::PendingSubquery;
use crate::plan::{Apply, ApplyKind, Node, Plan};

#[derive(Default)]
pub(super) struct Upfront {
    /// `None` until a value needs a subquery.
    row: Option<Plan>,
    bindings: Vec<(usize, Expr)>,
}

impl Upfront {
    /// Runs `plan` once the slots are filled. Its columns stay as they are.
    pub fn around(self, plan: Plan) -> Plan {
        let Some(row) = self.row else { return plan };
        let columns = plan.row_ids();
        let kind = ApplyKind::Lateral { left_join: false, condition: None };
        let apply = Apply { outer: Box::new(row), inner: Box::new(plan), bindings: self.bindings, kind, guard: None };
        Plan::passing(Node::Apply(apply)).with_row(&columns)
    }
}

impl Binder<'_> {
    /// Replaces `value` by a parameter if it contains subqueries. It must not refer to columns.
    pub(super) fn compute_upfront(&mut self, value: &mut Expr, subqueries: &[PendingSubquery], upfront: &mut Upfront) {
        if !has_subquery(value) {
            return;
        }
        let row = upfront.row.take().unwrap_or_else(Plan::one_row);
        let row = apply_subqueries(row, [&mut *value], subqueries, &mut Applied::new(&self.ids));
        let (slot, ty) = (self.new_slot(), value.ty());
        let (row, column) = self.ids.extend(row, std::mem::replace(value, Expr::Param { index: slot, ty }));
        upfront.row = Some(row);
        upfront.bindings.push((slot, column));
    }
}
