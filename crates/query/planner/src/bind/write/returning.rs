//! RETURNING.
//!
//! The `Modify` node computes a list without subqueries itself. Otherwise it returns its rows unchanged, as a CTE that
//! a query above it reads:
//!
//! ```text
//! With changed (Modify, returning whole rows)
//!   Project ─ Apply (SELECT …) ─ CTE Scan on changed
//! ```

use catalog::{SystemColumn, TriggerEvent};
use functions::Expr;
use sqlstate::SqlResult;
use syntax::ast;
use types::{CastMethod, Datum, FunctionId, SqlType};

use super::target::Target;
use super::view::redirect;
use crate::bind::from::system_field;
use crate::bind::scope::{Clause, Column, Scope};
use crate::bind::stage::{Applied, apply_subqueries, substitute};
use crate::bind::{Binder, cte};
use crate::plan::write::LocationColumns;
use crate::plan::{Cte, Field, Modify, Node, Plan};

#[derive(Default)]
pub(super) struct Returning {
    /// The output of the `Modify` node.
    exprs: Vec<Expr>,
    fields: Vec<Field>,
    location: LocationColumns,
    above: Option<QueryAbove>,
}

/// A query over the CTE `id`, which is the `Modify` node.
struct QueryAbove {
    id: usize,
    plan: Plan,
}

/// `pg_current_xact_id()`.
const CURRENT_TRANSACTION: FunctionId = FunctionId(5059);

/// The `xmin` of rows that this transaction writes.
fn own_xid() -> Expr {
    let id = Expr::Call { function: CURRENT_TRANSACTION, args: Vec::new(), ty: SqlType::XID8 };
    Expr::Cast { arg: Box::new(id), method: CastMethod::Function, ty: SqlType::XID, explicit: true }
}

/// A system column of a row that INSERT writes. The table row has `width` columns. With `may_update`
/// ON CONFLICT's flag follows it, and then `tableoid` and `ctid`.
fn inserted_value(column: SystemColumn, width: usize, may_update: bool) -> Expr {
    let number = |value| Expr::Const { value: Datum::Oid(value), ty: column.ty() };
    match (column, may_update) {
        (SystemColumn::Ctid, _) => Expr::Column { index: width + 2, ty: column.ty() },
        (SystemColumn::TableOid, _) => Expr::Column { index: width + 1, ty: column.ty() },
        (SystemColumn::Xmin, _) => own_xid(),
        // PostgreSQL locks a conflicting row before updating it. Applications test `xmax = 0` to recognise new rows.
        (SystemColumn::Xmax, true) => Expr::Case {
            whens: vec![(Expr::Column { index: width, ty: SqlType::BOOL }, own_xid())],
            otherwise: Some(Box::new(number(0))),
            ty: SqlType::XID,
        },
        (SystemColumn::Xmax | SystemColumn::Cmin | SystemColumn::Cmax, _) => number(0),
    }
}

impl Binder<'_> {
    /// RETURNING of UPDATE and DELETE, over the names of the current level.
    pub(super) fn returning_of_change(
        &mut self,
        targets: &[ast::Target],
        target: &Target,
        input: &Plan,
    ) -> SqlResult<Returning> {
        if targets.is_empty() {
            return Ok(Returning::default());
        }
        let is_update = target.event == TriggerEvent::Update;
        let scope = self.level().scope.clone();
        let row = &input.fields[..scope.width];
        let mut returning = self.returning(targets, target, scope, row)?;
        // The input has the system columns of the old row.
        let outdated = |column| {
            let at = self.system_columns.iter().position(|it| *it == column)?;
            (is_update && target.table.has_system_columns()).then(|| target.table.row_columns().count() + at)
        };
        returning.location =
            LocationColumns { table_oid: outdated(SystemColumn::TableOid), ctid: outdated(SystemColumn::Ctid) };
        if let Some(xmin) = outdated(SystemColumn::Xmin) {
            for expr in &mut returning.exprs {
                substitute(expr, &mut |index| (index == xmin).then(own_xid));
            }
        }
        Ok(returning)
    }

    /// `may_update`: the statement has ON CONFLICT DO UPDATE.
    pub(super) fn returning_of_insert(
        &mut self,
        insert: &ast::Insert,
        target: &Target,
        may_update: bool,
    ) -> SqlResult<Returning> {
        if insert.returning.is_empty() {
            return Ok(Returning::default());
        }
        let mut scope = self.insert_scope(target.relation(), insert.alias.as_ref()).needing_select(target.mentions[0]);
        let mut row = target.row_fields();
        let width = row.len();
        scope.width = width;
        let mut system_values = Vec::new();
        for column in &self.system_columns {
            let field = system_field(&target.table, *column);
            let mention = Some(target.mentions[0]);
            scope.relations[0].columns.push(Column { hidden: true, mention, ..Column::of_field(scope.width, &field) });
            scope.width += 1;
            row.push(field);
            system_values.push(inserted_value(*column, width, may_update));
        }
        let mut returning = self.returning(&insert.returning, target, scope, &row)?;
        for expr in &mut returning.exprs {
            substitute(expr, &mut |index: usize| system_values.get(index.checked_sub(width)?).cloned());
        }
        let is_read = |column: SystemColumn| self.system_columns.contains(&column);
        returning.location = LocationColumns {
            table_oid: is_read(SystemColumn::TableOid).then_some(width + 1),
            ctid: is_read(SystemColumn::Ctid).then_some(width + 2),
        };
        Ok(returning)
    }

    /// Binds the list over rows that have the fields `row`, and the names in `scope`.
    fn returning(
        &mut self,
        targets: &[ast::Target],
        target: &Target,
        mut scope: Scope,
        row: &[Field],
    ) -> SqlResult<Returning> {
        let id = self.new_cte();
        let mut rows = Plan::new(Node::CteScan { id }, row.to_vec());
        // The columns of a view are computed from the new table row.
        if !target.views.is_empty() && target.event != TriggerEvent::Delete {
            let columns;
            (rows, columns) = self.through_views(target, 0, rows, &|_| false)?;
            redirect(&mut scope.relations[0].columns, &columns);
            redirect(&mut scope.visible, &columns);
        }
        let ((mut exprs, fields), level) = self.in_level(scope, Clause::Returning, |binder| {
            let (mut exprs, mut fields) = (Vec::new(), Vec::new());
            for target in binder.targets(targets)? {
                let expr = binder.settle(target.expr, target.at)?;
                fields.push(Field { name: target.name, ty: expr.ty(), origin: target.origin });
                exprs.push(expr);
            }
            Ok((exprs, fields))
        })?;
        let rows = apply_subqueries(rows, &mut exprs, &level.pending.subqueries, &mut Applied::default());
        if matches!(rows.node, Node::CteScan { .. }) {
            return Ok(Returning { exprs, fields, ..Returning::default() });
        }
        let whole = row.iter().enumerate().map(|(index, field)| Expr::Column { index, ty: field.ty }).collect();
        let above = Some(QueryAbove { id, plan: Plan::new(Node::Project { input: Box::new(rows), exprs }, fields) });
        Ok(Returning { exprs: whole, fields: row.to_vec(), location: LocationColumns::default(), above })
    }

    /// The plan of a whole statement.
    pub(super) fn with_returning(&mut self, node: Modify, returning: Returning) -> Plan {
        let node = Modify { returning: returning.exprs, location: returning.location, ..node };
        let changed = Plan::new(Node::Modify(Box::new(node)), returning.fields);
        let Some(QueryAbove { id, plan }) = returning.above else { return changed };
        cte::with_ctes(vec![Cte { id, name: "changed".to_owned(), plan: changed, materialized: true }], plan)
    }
}
