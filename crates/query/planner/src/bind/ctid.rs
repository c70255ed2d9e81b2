//! Refuses comparisons of `ctid` and `xmin` that would silently select other rows than in PostgreSQL.
//!
//! A `ctid` is valid only in the transaction that has read it. Any other value would equal no row, so a write would silently
//! do nothing, or with `NOT IN` change everything. As a bound it would make a loader skip rows. Once a statement has named
//! `ctid`, it therefore checks each `tid` that it compares.
//!
//! `xmin` is a hash, so it can only be tested for equality.

use catalog::{RelationKind, SystemColumn};
use functions::Expr;
use sqlstate::SqlResult;
use syntax::ast;
use types::{Datum, FunctionId, Oid, SqlType};

use super::Binder;
use super::stage::any_column;
use super::state::Findings;
use crate::plan::expression::boolean;
use crate::plan::{Node, Plan};

/// `checked_ctid(anyelement)`, which returns its argument or fails.
const CHECKED_CTID: FunctionId = FunctionId(9930);

/// `checked_ctid_bound(anyelement, is_upper boolean)`, which returns the value to compare with, or fails.
const CHECKED_CTID_BOUND: FunctionId = FunctionId(9933);

/// `age(xid)`, which is 0 for the current transaction and 1 for any other.
const XID_AGE: FunctionId = FunctionId(1181);

/// The place of an operand in a comparison.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Comparand {
    Equal,
    /// The lesser operand of an ordering.
    LowerBound,
    UpperBound,
}

impl Comparand {
    /// The places of the left and the right operand, if the operator `symbol` compares them.
    pub fn of(symbol: &str) -> [Option<Comparand>; 2] {
        match symbol {
            "=" | "<>" | "<@" | "@>" | "&&" => [Some(Comparand::Equal); 2],
            "<" | "<=" => [Some(Comparand::LowerBound), Some(Comparand::UpperBound)],
            ">" | ">=" => [Some(Comparand::UpperBound), Some(Comparand::LowerBound)],
            _ => [None; 2],
        }
    }
}

impl Findings {
    /// The positions of the result columns that are `xmin` or a cast of it.
    pub(super) fn xmin_positions(&self, query: &Plan) -> Vec<usize> {
        let ids = &query.result_node().ids;
        (0..ids.len()).filter(|position| self.converted_xmins.contains(ids[*position])).collect()
    }

    /// Records them for a node that returns the same columns under new ids.
    pub(super) fn with_xmins_at(&mut self, positions: &[usize], copy: Plan) -> Plan {
        for id in positions.iter().filter_map(|position| copy.ids.get(*position)) {
            self.converted_xmins.insert(*id);
        }
        copy
    }
}

impl Binder<'_> {
    /// Adds the checks to the operands of the operator `symbol`, or refuses them. Their columns are those of the current level.
    pub(super) fn checked_operands(
        &self,
        left: Expr,
        symbol: &str,
        right: Expr,
        at: ast::At,
    ) -> SqlResult<(Expr, Expr)> {
        let [left_place, right_place] = Comparand::of(symbol);
        if left_place.is_some_and(|place| place != Comparand::Equal) {
            for (operand, other) in [(&left, &right), (&right, &left)] {
                if self.orders_xmin(operand, other) {
                    return Err(self
                        .error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, "ordered comparisons of xmin are not supported")
                        .with_detail(
                            "xmin identifies the transaction that wrote a row, but says nothing about when it ran.",
                        )
                        .with_hint(
                            "Find changed rows by a timestamp column, or with logical replication or a change feed.",
                        ));
                }
                if self.reads_block(operand) {
                    return Err(self
                        .error_at(
                            at,
                            sqlstate::FEATURE_NOT_SUPPORTED,
                            "reading a range of blocks by ctid is not supported",
                        )
                        .with_hint("Divide the table into ranges of its primary key."));
                }
            }
        }
        Ok((self.checked_ctid(left, left_place), self.checked_ctid(right, right_place)))
    }

    /// Whether an expression reads the `xmin` of stored rows. Clients also compare that of the system catalogs, but only to
    /// decide what they read again.
    fn reads_xmin(&self, expr: &Expr) -> bool {
        let is_stored =
            |oid| self.catalog().table(oid).is_some_and(|table| !matches!(table.kind, RelationKind::Virtual));
        let is_xmin = |(oid, attnum): (Oid, i16)| attnum == SystemColumn::Xmin.attnum() && is_stored(oid);
        let levels = || self.scopes.levels.iter();
        self.findings.names_xmin
            && expr.any(&mut |part| match part {
                Expr::Column { index, .. } => {
                    self.findings.converted_xmins.contains(*index)
                        || levels().filter_map(|level| level.scope.column_by_id(*index)?.origin).any(is_xmin)
                }
                // A column of an enclosing query.
                Expr::Param { index, .. } => levels()
                    .flat_map(|level| &level.bindings)
                    .any(|(slot, column)| slot == index && self.reads_xmin(column)),
                _ => false,
            })
    }

    /// Records the columns of a select list that are `xmin` under another type, which an outer query must not order either.
    pub(super) fn note_converted_xmins(&mut self, projection: &Plan) {
        let Node::Project { exprs, .. } = &projection.node else { return };
        for (mut expr, id) in exprs.iter().zip(&projection.ids) {
            while let Expr::Cast { arg, .. } = expr {
                expr = arg;
            }
            if matches!(expr, Expr::Column { .. } | Expr::Param { .. }) && self.reads_xmin(expr) {
                self.findings.converted_xmins.insert(*id);
            }
        }
    }

    /// Whether an expression takes a `ctid` apart, as `(ctid::text::point)[0]` does.
    fn reads_block(&self, expr: &Expr) -> bool {
        let is_ctid = |index| self.table_column(index).is_some_and(|(_, attnum)| attnum == SystemColumn::Ctid.attnum());
        self.findings.names_ctid
            && expr.any(&mut |part| part.ty() == SqlType::POINT && any_column(part, &mut |index| is_ctid(index)))
    }

    /// Whether the expression is `age(xmin)`. The literal beside it decides whether the comparison is allowed.
    pub(super) fn is_age_of_xmin(&self, expr: &Expr) -> bool {
        matches!(expr, Expr::Call { function: XID_AGE, .. }) && self.reads_xmin(expr)
    }

    /// `age(xmin) > 0` has PostgreSQL's meaning: another transaction wrote the row.
    fn orders_xmin(&self, operand: &Expr, other: &Expr) -> bool {
        let is_zero = matches!(other, Expr::Const { value: Datum::Int4(0), .. });
        self.reads_xmin(operand) && !(is_zero && self.is_age_of_xmin(operand))
    }

    fn table_column(&self, column: usize) -> Option<(Oid, i16)> {
        self.scopes.levels.last()?.scope.column_by_id(column)?.origin
    }

    /// Adds the check to an operand, if it needs one. Its columns are those of the current level.
    pub(super) fn checked_ctid(&self, operand: Expr, place: Option<Comparand>) -> Expr {
        let origin = match &operand {
            Expr::Column { index, ty: SqlType::TID } => self.table_column(*index),
            _ => None,
        };
        self.checked_ctid_from(origin, operand, place)
    }

    /// The same for an operand that is the table column `origin`, or none.
    pub(super) fn checked_ctid_from(
        &self,
        origin: Option<(Oid, i16)>,
        operand: Expr,
        place: Option<Comparand>,
    ) -> Expr {
        let ty = operand.ty();
        let needs_check = self.findings.names_ctid
            && ty.element().unwrap_or(ty).base() == SqlType::TID
            && origin.is_none_or(|(_, attnum)| attnum != SystemColumn::Ctid.attnum());
        match place.filter(|_| needs_check) {
            None => operand,
            Some(Comparand::Equal) => Expr::Call { function: CHECKED_CTID, args: vec![operand], ty },
            Some(bound) => {
                let args = vec![operand, boolean(bound == Comparand::UpperBound)];
                Expr::Call { function: CHECKED_CTID_BOUND, args, ty }
            }
        }
    }

    /// Adds the check to the columns of an operand of INTERSECT or EXCEPT.
    pub(super) fn with_checked_ctids(&self, operand: Plan) -> Plan {
        if !self.findings.names_ctid {
            return operand;
        }
        let columns = operand.row_exprs().into_iter().zip(operand.result_fields());
        let exprs: Vec<Expr> = columns
            .map(|(column, field)| self.checked_ctid_from(field.origin, column, Some(Comparand::Equal)))
            .collect();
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
