//! ALTER COLUMN … TYPE.

use catalog::quote::quote_ident;
use catalog::{ColumnDescriptor, ColumnId, StoredExpr, TableDescriptor};
use functions::Expr;
use planner::bind::Definition;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{OperatorName, SourceExpr};
use types::casts::CastContext;
use types::{Definitions, SqlType, numeric_precision_and_scale};

use crate::relation::columns::{ColumnType, check_unused};
use crate::relation::index::{define, method};
use crate::relation::{columns, generated, partitions, row_type, whole_row};
use crate::table::alter::alteration::Alteration;
use crate::user_type::composite;
use crate::{Editor, options, statistics};

impl Alteration {
    pub(super) fn set_type(
        &mut self,
        editor: &mut Editor<'_>,
        table: &mut TableDescriptor,
        column: &ColumnDescriptor,
        to: ColumnType,
        using: Option<&SourceExpr>,
    ) -> SqlResult<()> {
        let (id, name) = (column.id, &column.name);
        let Some(index) = self.original.visible_columns().position(|old| old.id == id) else {
            return columns::named(&self.original, name).map(drop);
        };
        if self.retyped.contains(&id) {
            let message = format!("cannot alter type of column \"{name}\" twice");
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        partitions::check_not_in_key(table, column, "alter")?;
        columns::check_not_recursive(editor, table, to.declared)?;
        options::ttl::check_conversion(
            table,
            id,
            to.declared,
            using.is_some(),
            &editor.cx.executor.eval().settings.time_zone,
        )?;
        let value = match using {
            Some(_) if column.generated.is_some() => {
                return Err(SqlError::new(
                    sqlstate::INVALID_COLUMN_DEFINITION,
                    "cannot specify USING when altering type of generated column",
                ));
            }
            Some(using) => editor.binder().bind_expr(&using.expr, Definition::Transform(&self.original))?,
            None => Expr::Column { index, ty: column.ty },
        };
        let value = editor.binder().convert(value, to.declared, CastContext::Assignment)?;
        let value = value.ok_or_else(|| not_castable(editor, name, to.declared, using.is_some()))?;
        let before = table.clone();
        let changed = columns::column_mut(table, id);
        to.assign_to(editor, changed);
        if using.is_none() && changed == column {
            return Ok(());
        }
        check_unused(editor, &before, column)?;
        composite::check_not_stored(editor, &before)?;
        if whole_row::prevents_retyping(&editor.catalog, &before, id) {
            return Err(SqlError::not_supported("changing a column's type while a check or index uses the whole row"));
        }
        row_type::check_not_computed(editor, &before)?;
        convert_expressions(editor, changed)?;
        if column.generated.is_some() && !column.is_virtual && !self.is_empty {
            changed.former_types.push(SqlType::from(column.ty.oid).with_typmod(column.ty.typmod));
        }
        options::column::reset_storage(changed);
        self.retyped.insert(id);
        if using.is_none() && gains_time_zone(column, changed) && reads_as_utc(editor, &before, id)? {
            changed.was_timestamp = true;
            // Another subcommand may rewrite the table.
            self.values.insert(id, value);
        } else if using.is_some() || !keeps_values(column, changed) {
            (changed.missing, changed.was_timestamp) = (None, false);
            self.rewrite_column(id, value);
        }
        generated::check(table)?;
        whole_row::retype_column(&editor.catalog, table, id);
        statistics::retype(editor, &before, table, id)?;
        self.rebind(editor, &before, table, id)
    }

    /// Binds the checks and indexes that use a column again, because its new type can select other operators.
    fn rebind(
        &mut self,
        editor: &Editor<'_>,
        before: &TableDescriptor,
        table: &mut TableDescriptor,
        id: ColumnId,
    ) -> SqlResult<()> {
        let after = table.clone();
        let rebind = |usage, expr: &mut StoredExpr| -> SqlResult<bool> {
            let uses_column =
                expr.columns().contains(&id) && whole_row::names_column(&editor.catalog, &after, expr, id);
            if uses_column {
                *expr = StoredExpr::of_row(&after, editor.binder().rebind(expr, before, usage)?);
            }
            Ok(uses_column)
        };
        for check in &mut table.checks {
            rebind(Definition::Check(&after), &mut check.condition)?;
        }
        for index in table.indexes.iter_mut().filter(|index| index.used_columns().contains(&id)) {
            let old_parts = index.columns.clone();
            self.must_rewrite |= index.columns.iter().any(|part| part.as_written(index.expression(part)).0 != *part);
            define::restore_written_keys(index);
            for key in &mut index.expressions {
                self.must_rewrite |= rebind(Definition::IndexKey(&after), key)?;
            }
            if let Some(predicate) = &mut index.predicate {
                self.must_rewrite |= rebind(Definition::IndexPredicate(&after), predicate)?;
            }
            if index.unique || !index.exclusion.is_empty() {
                define::compare_by_classes(editor, &after, index)?;
            }
            self.must_rewrite |= index.columns != old_parts;
            define::check_keys(editor, &after, index)?;
            let operators = index.exclusion.iter().filter_map(|oid| types::operators::by_oid(*oid));
            let names: Vec<OperatorName> = operators.map(|operator| OperatorName::plain(operator.name)).collect();

            if index.without_overlaps {
                index.exclusion.clear();
                define::exclude_overlaps(editor, &after, index)?;
            } else {
                index.exclusion = method::exclusion_operators(editor, &after, index, &Vec::from_iter(&names))?;
            }
        }
        Ok(())
    }
}

/// Converts the default or generation expression to the column's new type.
pub(super) fn convert_expressions(editor: &Editor<'_>, column: &mut ColumnDescriptor) -> SqlResult<()> {
    let (name, to) = (column.name.clone(), column.declared_type());
    for (what, stored) in [("default", &mut column.default), ("generation expression", &mut column.generated)] {
        let Some(stored) = stored else { continue };
        let mut value = stored.to_expr()?;
        while let Expr::Cast { arg, explicit: false, .. } | Expr::CheckDomain { arg, .. } = value {
            value = *arg;
        }
        let Some(converted) = editor.binder().convert(value, to, CastContext::Assignment)? else {
            let message = format!(
                "{what} for column \"{name}\" cannot be cast automatically to type {}",
                editor.lookup().type_name(to.oid)
            );
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
        };
        *stored = StoredExpr::new(converted);
    }
    Ok(())
}

fn not_castable(editor: &Editor<'_>, column: &str, to: SqlType, has_using: bool) -> SqlError {
    let ty = editor.lookup().type_name(to.oid);
    if has_using {
        return SqlError::new(
            sqlstate::DATATYPE_MISMATCH,
            format!("result of USING clause for column \"{column}\" cannot be cast automatically to type {ty}"),
        )
        .with_hint("You might need to add an explicit cast.");
    }
    let cast =
        format!("{}::{}", quote_ident(column), editor.lookup().definitions().format_type(to.oid, Some(to.typmod)));
    SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("column \"{column}\" cannot be cast automatically to type {ty}"))
        .with_hint(format!("You might need to specify \"USING {cast}\"."))
}

/// True if every stored value and index key of the old type is valid as it is for the new one.
fn keeps_values(old: &ColumnDescriptor, new: &ColumnDescriptor) -> bool {
    let (from, to) = (old.ty, new.ty);
    let is_text = |ty: SqlType| matches!(ty.base(), SqlType::TEXT | SqlType::VARCHAR);
    let is_wider = is_text(from) && is_text(to) && (to.typmod < 0 || (from.typmod >= 0 && to.typmod >= from.typmod));
    new.domain.is_none() && from.collation == to.collation && (from == to || is_wider || is_wider_numeric(from, to))
}

/// True for a change from `timestamp` to a `timestamptz` that rounds no value.
fn gains_time_zone(old: &ColumnDescriptor, new: &ColumnDescriptor) -> bool {
    let digits = |ty: SqlType| if ty.typmod < 0 { 6 } else { ty.typmod };
    (old.ty.base(), new.ty.base()) == (SqlType::TIMESTAMP, SqlType::TIMESTAMPTZ)
        && digits(old.ty) <= digits(new.ty)
        && new.domain.is_none()
        && new.generated.is_none()
}

/// True if the stored values of a `timestamp` column can be converted when they are read. Keys need no conversion, but the
/// value of an index entry must stay equal to the one that its row would get.
fn reads_as_utc(editor: &Editor<'_>, table: &TableDescriptor, column: ColumnId) -> SqlResult<bool> {
    let is_in_primary_key = table.primary().is_some_and(|primary| primary.used_columns().contains(&column));
    let is_copied =
        table.indexes.iter().skip(1).any(|index| index.include.contains(&column) || is_in_primary_key && index.unique);
    let is_utc = editor.cx.executor.eval().settings.time_zone.is_utc();
    Ok(is_utc && !is_copied)
}

fn is_wider_numeric(from: SqlType, to: SqlType) -> bool {
    let is_wider = match (numeric_precision_and_scale(from.typmod), numeric_precision_and_scale(to.typmod)) {
        (Some(from), Some(to)) => from.0 <= to.0 && from.1 == to.1,
        (_, to) => to.is_none(),
    };
    from.base() == SqlType::NUMERIC && to.base() == SqlType::NUMERIC && is_wider
}
