//! WHERE CURRENT OF.
//!
//! The query of a cursor returns the primary keys of its tables after its result columns. A statement with WHERE CURRENT
//! OF compares the primary key of its target with parameter slots, which the caller fills from the cursor's current row.

use std::ops::Range;

use catalog::{IndexState, Table};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use syntax::ast;
use types::{Datum, Oid, SqlType};

use super::Binder;
use crate::plan::expression::conjunction;
use crate::plan::{LockTarget, Plan};

const REFCURSOR: Oid = Oid(1790);

/// Where the rows of a cursor have the key of a table.
#[derive(Clone, Debug)]
pub struct CursorKey {
    pub table: Table,
    /// Positions in a row. The columns of all keys follow the result columns, in order.
    pub columns: Range<usize>,
}

/// A WHERE CURRENT OF clause.
#[derive(Clone, Debug)]
pub struct CurrentOf {
    /// The cursor's name: a constant, or the parameter of a PL/pgSQL variable.
    pub cursor: Expr,
    pub table: Table,
    /// The slots for the columns of the key.
    pub slots: Vec<usize>,
}

/// A table, and the ids of its key columns.
pub(super) struct TableKey {
    pub table: Table,
    pub columns: Vec<usize>,
}

impl TableKey {
    pub fn of_lock(target: &LockTarget) -> TableKey {
        let columns = match target.table.stores_rows() {
            true => target.key.clone(),
            false => key_positions(&target.table).into_iter().map(|position| target.key[position]).collect(),
        };
        TableKey { table: target.table.clone(), columns }
    }
}

/// The positions of the primary key or of the hidden row id in a table row.
fn key_positions(table: &Table) -> Vec<usize> {
    let key = match table.primary().filter(|index| {
        index.is_home_storage() || index.primary && (index.state == IndexState::Public || table.row_id().is_none())
    }) {
        Some(primary) => primary.columns.iter().map(|part| part.column).collect(),
        None => Vec::from_iter(table.row_id().map(|column| column.id)),
    };
    key.into_iter().filter_map(|id| table.row_columns().position(|column| column.id == id)).collect()
}

impl Binder<'_> {
    /// Whether the SELECT being bound is the whole query of a cursor.
    pub(super) fn is_cursor_query(&self) -> bool {
        self.environment.is_cursor && self.scopes.nesting == 1
    }

    /// The key of the only item of FROM, if that is a table.
    pub(super) fn key_of_only_table(&self, from: &[ast::TableRef]) -> Option<TableKey> {
        let ([ast::TableRef::Relation { only, .. }], [relation]) =
            (from, &self.scopes.levels.last()?.scope.relations[..])
        else {
            return None;
        };
        let table = self.catalog().table(relation.table?).filter(|table| table.is_table())?;
        let table = if *only { table.clone() } else { self.catalog().hierarchy(table) };
        let columns = key_positions(&table).into_iter().map(|position| relation.columns[position].id).collect();
        Some(TableKey { table, columns })
    }

    /// Keeps the first `width` columns of a query, followed by `keys`.
    pub(super) fn with_cursor_keys(&mut self, plan: Plan, width: usize, keys: Vec<TableKey>) -> Plan {
        if keys.is_empty() {
            let row = plan.row_ids();
            return plan.with_row(&row[..width]);
        }
        let (mut kept, fields) = (plan.row_exprs(), plan.fields_by_id());
        kept.truncate(width);
        for key in keys {
            let first = kept.len();
            kept.extend(key.columns.iter().map(|id| Expr::Column { index: *id, ty: fields[id].ty }));
            self.findings.cursor_keys.push(CursorKey { table: key.table, columns: first..kept.len() });
        }
        self.ids.project(plan, kept)
    }

    /// Keeps the rows of `plan` that begin with the row of `table` on which the cursor is positioned.
    pub(super) fn current_of(&mut self, plan: Plan, table: &Table, cursor: &ast::Name) -> SqlResult<Plan> {
        if !table.is_table() {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "WHERE CURRENT OF on a view is not implemented",
            ));
        }
        let (mut slots, mut conditions) = (Vec::new(), Vec::new());
        let row = plan.row_exprs();
        for position in key_positions(table) {
            let (slot, ty) = (self.new_slot(), row[position].ty());
            conditions.push(self.binary("=", row[position].clone(), Expr::Param { index: slot, ty }, cursor.at)?);
            slots.push(slot);
        }
        let variable = self.variable(std::slice::from_ref(cursor), cursor.at)?.filter(|it| it.ty().oid == REFCURSOR);
        let cursor = variable.unwrap_or_else(|| Expr::Const { value: Datum::text(cursor.as_str()), ty: SqlType::TEXT });
        self.findings.current_of.push(CurrentOf { cursor, table: table.clone(), slots });
        let no_key = || SqlError::not_supported(format!("WHERE CURRENT OF on \"{}\", which has no key,", table.name));
        Ok(plan.filtered([conjunction(conditions).ok_or_else(no_key)?]))
    }
}
