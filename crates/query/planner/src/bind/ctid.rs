//! Makes a stale `ctid` an error.
//!
//! A `ctid` is valid only in the transaction that has read it. Any other value would equal no row, so a write would silently
//! do nothing, or with `NOT IN` change everything. Once a statement has named `ctid`, it therefore checks each `tid` that it
//! tests for equality. Orderings are not checked, because clients use arbitrary values as bounds.

use catalog::SystemColumn;
use functions::Expr;
use types::{FunctionId, Oid, SqlType};

use super::Binder;
use crate::plan::Plan;

/// `checked_ctid(anyelement)`, which returns its argument or fails.
const CHECKED_CTID: FunctionId = FunctionId(9930);

impl Binder<'_> {
    /// Adds the check to an operand of the operator `symbol`, if it needs one. Its columns are those of the current level.
    pub(super) fn checked_ctid(&self, operand: Expr, symbol: &str) -> Expr {
        let origin = match &operand {
            Expr::Column { index, ty: SqlType::TID } => {
                self.scopes.levels.last().and_then(|level| level.scope.column_by_id(*index)?.origin)
            }
            _ => None,
        };
        self.checked_ctid_from(origin, operand, symbol)
    }

    /// The same for an operand that is the table column `origin`, or none.
    pub(super) fn checked_ctid_from(&self, origin: Option<(Oid, i16)>, operand: Expr, symbol: &str) -> Expr {
        let ty = operand.ty();
        let needs_check = self.findings.names_ctid
            && matches!(symbol, "=" | "<>" | "<@" | "@>" | "&&")
            && ty.element().unwrap_or(ty).base() == SqlType::TID
            && origin.is_none_or(|(_, attnum)| attnum != SystemColumn::Ctid.attnum());
        if needs_check { Expr::Call { function: CHECKED_CTID, args: vec![operand], ty } } else { operand }
    }

    /// Adds the check to the columns of an operand of INTERSECT or EXCEPT.
    pub(super) fn with_checked_ctids(&self, operand: Plan) -> Plan {
        if !self.findings.names_ctid {
            return operand;
        }
        let columns = operand.row_exprs().into_iter().zip(operand.result_fields());
        let exprs: Vec<Expr> =
            columns.map(|(column, field)| self.checked_ctid_from(field.origin, column, "=")).collect();
        if exprs.iter().all(|expr| matches!(expr, Expr::Column { .. })) {
            return operand;
        }
        let fields = operand.result_fields().to_vec();
        self.ids.project_as(operand, exprs, fields)
    }
}

/// An operand without the check, for an equality that is only a step of an ordering.
pub(super) fn unchecked(operand: Expr) -> Expr {
    match operand {
        Expr::Call { function: CHECKED_CTID, mut args, .. } => args.remove(0),
        other => other,
    }
}
