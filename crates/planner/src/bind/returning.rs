//! RETURNING.
//!
//! What it makes of a row alone, the node that changes the rows computes itself. With subqueries the node gives its rows as they
//! are, and a query over them follows, as if it had been written behind WITH:
//!
//! ```text
//! With changed (Insert, its whole rows)
//!   Project ─ Apply (SELECT …) ─ CTE Scan on changed
//! ```

use expr::{CastMethod, Datum, Expr, FunctionId, SqlType};

use super::from::system_field;
use super::insert::whole_row_fields;
use super::scope::{Clause, Column, Scope};
use super::stage::{Applied, apply_subqueries, substitute};
use super::subquery::PendingSubquery;
use super::{Binder, cte, type_of};
use crate::plan::{Cte, Field, Node, Plan};
use catalog::SqlResult;
use catalog::{SystemColumn, Table};
use syntax::ast;

#[derive(Default)]
pub(super) struct Returning {
    /// What the changing node computes.
    pub exprs: Vec<Expr>,
    pub fields: Vec<Field>,
    pub above: Option<Above>,
}

/// `pg_current_xact_id()`.
const CURRENT_TRANSACTION: FunctionId = FunctionId(5059);

/// The `xmin` of rows that this transaction writes.
pub(super) fn own_xid() -> Expr {
    let id = Expr::Call { function: CURRENT_TRANSACTION, args: Vec::new(), ty: SqlType::XID8 };
    Expr::Cast { arg: Box::new(id), method: CastMethod::Function, ty: SqlType::XID, explicit: true }
}

/// A system column of a row that INSERT writes: all but its `ctid`. `updated`: the column that says whether the row had
/// been there.
fn written_value(table: &Table, column: SystemColumn, updated: Option<usize>) -> Option<Expr> {
    let number = |value| Expr::Const { value: Datum::Oid(value), ty: column.ty() };
    Some(match (column, updated) {
        (SystemColumn::Ctid, _) => return None,
        (SystemColumn::TableOid, _) => number(table.oid.0),
        (SystemColumn::Xmin, _) => own_xid(),
        // PostgreSQL has locked such a row before it writes it again, and `xmax = 0` is how one tells them from new
        // ones.
        (SystemColumn::Xmax, Some(index)) => Expr::Case {
            whens: vec![(Expr::Column { index, ty: SqlType::BOOL }, own_xid())],
            otherwise: Some(Box::new(number(0))),
            ty: SqlType::XID,
        },
        (SystemColumn::Xmax | SystemColumn::Cmin | SystemColumn::Cmax, _) => number(0),
    })
}

/// The query over the changed rows.
pub(super) struct Above {
    exprs: Vec<Expr>,
    fields: Vec<Field>,
    subqueries: Vec<PendingSubquery>,
}

impl Binder<'_> {
    /// Over rows with the columns of `row`, which are named as `scope` has them.
    pub(super) fn returning(&mut self, targets: &[ast::Target], scope: Scope, row: &[Field]) -> SqlResult<Returning> {
        if targets.is_empty() {
            return Ok(Returning::default());
        }
        let (bound, level) = self.in_level(scope, Clause::Returning, |binder| {
            let mut bound = binder.targets(targets)?;
            for target in &mut bound {
                let expr =
                    std::mem::replace(&mut target.expr, Expr::Const { value: Datum::Null, ty: SqlType::UNKNOWN });
                target.expr = binder.settle(expr, target.at)?;
            }
            Ok(bound)
        })?;
        let field = |target: &super::target::BoundTarget| Field {
            name: target.name.clone(),
            ty: type_of(&target.expr),
            origin: target.origin,
        };
        let fields = bound.iter().map(field).collect();
        let exprs = bound.into_iter().map(|target| target.expr).collect();
        let subqueries = level.pending.subqueries;
        if subqueries.is_empty() {
            return Ok(Returning { exprs, fields, above: None });
        }
        let whole = row.iter().enumerate().map(|(index, field)| Expr::Column { index, ty: field.ty }).collect();
        Ok(Returning { exprs: whole, fields: row.to_vec(), above: Some(Above { exprs, fields, subqueries }) })
    }

    /// Over the rows as they are written. `may_update`: by ON CONFLICT, some of them having been there.
    pub(super) fn returning_of_insert(
        &mut self,
        insert: &ast::Insert,
        table: &Table,
        may_update: bool,
    ) -> SqlResult<Returning> {
        let mut scope = self.insert_scope(table, insert.alias.as_ref());
        let mut row = whole_row_fields(table);
        let width = row.len();
        let mut written = Vec::new();
        for column in &self.system_columns {
            let Some(value) = written_value(table, *column, may_update.then_some(width)) else { continue };
            let field = system_field(table, *column);
            scope.relations[0].columns.push(Column { hidden: true, ..Column::of_field(scope.width, &field) });
            scope.width += 1;
            row.push(field);
            written.push(value);
        }
        let mut returning = self.returning(&insert.returning, scope, &row)?;
        for expr in &mut returning.exprs {
            substitute(expr, &mut |index: usize| written.get(index.checked_sub(width)?).cloned());
        }
        Ok(returning)
    }

    /// A node that changes rows, with the query over them if there is one.
    pub(super) fn with_above(&mut self, changed: Plan, above: Option<Above>) -> Plan {
        let Some(Above { mut exprs, fields, subqueries }) = above else { return changed };
        let id = self.new_cte();
        let rows = Plan::new(Node::CteScan { id }, changed.fields.clone());
        let rows = apply_subqueries(rows, &mut exprs, &subqueries, &mut Applied::default());
        let body = Plan::new(Node::Project { input: Box::new(rows), exprs }, fields);
        cte::with_ctes(vec![Cte { id, name: "changed".to_owned(), plan: changed, materialized: true }], body)
    }
}
