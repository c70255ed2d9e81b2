//! Keeps whole-row references in a table's stored expressions in step with its columns.
//!
//! `OLD.*` is stored as a row constructor that lists the columns. Without these adjustments,
//! `WHEN (OLD.* IS DISTINCT FROM NEW.*)` would ignore a column that is added later.

use std::collections::{BTreeMap, BTreeSet};

use catalog::{Catalog, CheckDescriptor, ColumnId, ColumnReference, StoredExpr, TableDescriptor};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use types::Oid;

/// Appends a column, which the descriptor already has as its last, to each whole row.
pub fn add_column(catalog: &Catalog, table: &mut TableDescriptor, id: ColumnId) {
    let Some(ty) = table.column(id).map(|column| column.ty) else { return };
    let earlier = table.visible_columns().map(|column| column.id).take_while(|other| *other != id).collect();
    edit(catalog, table, &earlier, |fields, offset| fields.push(Expr::Column { index: offset + id.0 as usize, ty }));
}

/// Removes the columns that are about to be dropped from each whole row.
pub fn remove_columns(catalog: &Catalog, table: &mut TableDescriptor, ids: &[ColumnId]) {
    edit(catalog, table, &visible_ids(table), |fields, offset| {
        fields.retain(|field| ids.iter().all(|id| index_of(field) != Some(offset + id.0 as usize)))
    });
}

/// Records a column's new type in each whole row.
pub fn retype_column(catalog: &Catalog, table: &mut TableDescriptor, id: ColumnId) {
    let Some(ty) = table.column(id).map(|column| column.ty) else { return };
    edit(catalog, table, &visible_ids(table), |fields, offset| {
        let index = offset + id.0 as usize;
        fields
            .iter_mut()
            .filter(|field| index_of(field) == Some(index))
            .for_each(|field| *field = Expr::Column { index, ty });
    });
}

/// True if the expression reads the column other than as a part of a whole row.
pub fn names_column(catalog: &Catalog, table: &TableDescriptor, stored: &StoredExpr, id: ColumnId) -> bool {
    let Ok(mut expr) = stored.to_expr() else { return true };
    for_each_row(&mut expr, &field_orders(catalog, table), &visible_ids(table), |fields, _| fields.clear());
    StoredExpr::new(expr).columns().contains(&id)
}

/// True if a check or an index reads the whole row.
pub fn is_checked_or_indexed(catalog: &Catalog, table: &TableDescriptor) -> bool {
    is_indexed(catalog, table) || is_read_by(catalog, table, table.checks.iter().map(|check| &check.condition))
}

/// True if a check or an index on the whole row cannot follow a change of the column's type. Until the statement ends, routines
/// see the old row type. So does the binder, which a check needs again if it also names the column.
pub fn prevents_retyping(catalog: &Catalog, table: &TableDescriptor, id: ColumnId) -> bool {
    let conditions = table.checks.iter().map(|check| &check.condition);
    let need_row_type = conditions.filter(|stored| {
        names_column(catalog, table, stored, id) || stored.to_expr().is_ok_and(|expr| expr.names_routine())
    });
    is_indexed(catalog, table) || is_read_by(catalog, table, need_row_type)
}

/// True if the entries of an index depend on which columns the table has, and those differ in `after`.
pub fn changes_entries(catalog: &Catalog, before: &TableDescriptor, after: &TableDescriptor) -> bool {
    visible_ids(before) != visible_ids(after) && is_indexed(catalog, before)
}

pub fn is_indexed(catalog: &Catalog, table: &TableDescriptor) -> bool {
    is_read_by(catalog, table, table.indexes.iter().flat_map(|index| index.expressions.iter().chain(&index.predicate)))
}

/// Fails if the check reads the whole row. A copy in another table would not follow later changes of the columns.
pub fn check_copyable(catalog: &Catalog, table: &TableDescriptor, check: &CheckDescriptor) -> SqlResult<()> {
    if !is_read_by(catalog, table, std::iter::once(&check.condition)) {
        return Ok(());
    }
    let detail = format!("Constraint \"{}\" contains a whole-row reference to table \"{}\".", check.name, table.name);
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot convert whole-row table reference").with_detail(detail))
}

/// True if one of the expressions reads the whole row.
fn is_read_by<'t>(
    catalog: &Catalog,
    table: &TableDescriptor,
    mut expressions: impl Iterator<Item = &'t StoredExpr>,
) -> bool {
    let (types, columns) = (field_orders(catalog, table), visible_ids(table));
    expressions
        .any(|stored| stored.to_expr().is_ok_and(|mut expr| for_each_row(&mut expr, &types, &columns, |_, _| {})))
}

/// For each type that a whole row can have, the table's columns in the order of its fields.
pub type FieldOrders = BTreeMap<Oid, Vec<ColumnId>>;

/// The types are the table's own, and those of the partitioned tables from which it inherits.
pub fn field_orders(catalog: &Catalog, table: &TableDescriptor) -> FieldOrders {
    let owners = std::iter::successors(Some(table), |it| catalog.table(it.partition_of?).map(|parent| &**parent));
    let order = |owner: &TableDescriptor| {
        let columns = owner.visible_columns().filter_map(|field| table.column_named(&field.name));
        Some((owner.row_type()?, columns.map(|column| column.id).collect()))
    };
    owners.filter_map(order).collect()
}

/// True if all fields are columns, in the given order. `ROW(b, a)::t` has all columns of `t`, but is not its whole row.
pub fn lists_columns(fields: &[Expr], order: &[ColumnId]) -> bool {
    let position = |index: usize| order.iter().position(|id| *id == ColumnReference::from_index(index).column);
    fields.iter().all(|field| index_of(field).is_some())
        && fields.iter().filter_map(index_of).filter_map(position).is_sorted_by(|a, b| a < b)
}

fn visible_ids(table: &TableDescriptor) -> BTreeSet<ColumnId> {
    table.visible_columns().map(|column| column.id).collect()
}

fn index_of(field: &Expr) -> Option<usize> {
    if let Expr::Column { index, .. } = field { Some(*index) } else { None }
}

/// Applies [`for_each_row`] to the stored expressions of a table.
fn edit(
    catalog: &Catalog,
    table: &mut TableDescriptor,
    columns: &BTreeSet<ColumnId>,
    change: impl Fn(&mut Vec<Expr>, usize),
) {
    let types = field_orders(catalog, table);
    let conditions = table.triggers.iter_mut().filter_map(|trigger| trigger.condition.as_mut());
    let checks = table.checks.iter_mut().map(|check| &mut check.condition);
    let of_indexes =
        table.indexes.iter_mut().flat_map(|index| index.expressions.iter_mut().chain(&mut index.predicate));
    for stored in conditions.chain(checks).chain(of_indexes) {
        let Ok(mut expr) = stored.to_expr() else { continue };
        if for_each_row(&mut expr, &types, columns, &change) {
            *stored = StoredExpr::new(expr);
        }
    }
    for check in table.checks.iter_mut().filter(|check| check.condition.to_expr().is_ok()) {
        check.columns = check.condition.columns();
    }
}

/// Calls `change` with the fields of each row of one of `types` that consists of exactly `columns`, and with the offset of
/// their stored indexes from the column ids, which distinguishes NEW from OLD. Returns true if there was such a row.
fn for_each_row(
    expr: &mut Expr,
    types: &FieldOrders,
    columns: &BTreeSet<ColumnId>,
    change: impl Fn(&mut Vec<Expr>, usize),
) -> bool {
    let mut is_found = false;
    expr.walk_mut(&mut |node| {
        if let Expr::Row { fields, ty } = node
            && types.get(&ty.oid).is_some_and(|order| lists_columns(fields, order))
            && let Some(offset) = offset_of(fields, columns)
        {
            change(fields, offset);
            is_found = true;
        }
    });
    is_found
}

/// `None` unless the fields are exactly these columns of one row.
fn offset_of(fields: &[Expr], columns: &BTreeSet<ColumnId>) -> Option<usize> {
    let mut indexes: Vec<usize> = fields.iter().map(index_of).collect::<Option<_>>()?;
    indexes.sort_unstable();
    let offset = indexes.first()?.checked_sub(columns.first()?.0 as usize)?;
    columns.iter().map(|id| offset + id.0 as usize).eq(indexes).then_some(offset)
}
