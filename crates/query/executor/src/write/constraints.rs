//! Generated columns, the types of values, NOT NULL and CHECK.

use catalog::{Catalog, ColumnId, TriggerDescriptor, TriggerEvent, TriggerTiming};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Row, SqlType};

use super::column_mask::ColumnMask;
use super::plan::WritePlan;
use crate::Context;
use crate::large_values::is_unread;
use crate::representation::{apply_modifiers, has_known_labels, has_modifiers, has_representation};

/// PostgreSQL truncates each value in "Failing row contains (…)" to this many bytes.
const SHOWN_BYTES_MAX: usize = 64;

/// Whether a write gives the column at `position` a value that it did not have.
fn is_gained(old: Option<&Row>, new: &Row, position: usize) -> bool {
    old.is_none_or(|old| is_unread(&old[position]) || !old[position].is_identical(&new[position]))
}

#[inline]
fn suits_modifiers(ctx: &Context, value: &Datum, ty: SqlType) -> bool {
    is_unread(value) || has_modifiers(&ctx.shared.catalog, value, ty)
}

impl WritePlan {
    pub(super) async fn compute_generated(&self, ctx: &Context, row: &mut Row) -> SqlResult<()> {
        for (position, expr) in &self.generated {
            row[*position] = self.evaluator.value(ctx, expr, row).await?;
        }
        Ok(())
    }

    /// Computes the generated columns that an update affects. The others keep their values, which may date from another type of
    /// the column or another version of a function.
    pub(super) async fn update_generated(
        &self,
        ctx: &Context,
        old: &Row,
        new: &mut Row,
        assigned: &[String],
    ) -> SqlResult<()> {
        for (position, expr) in &self.generated {
            let column = self.column(*position);
            let is_computed = column.is_virtual || self.is_updated(column.id, assigned);
            new[*position] =
                if is_computed { self.evaluator.value(ctx, expr, new).await? } else { old[*position].clone() };
        }
        Ok(())
    }

    /// Whether an update that assigns the named columns sets the column `id`, directly or by its generation expression.
    pub(super) fn is_updated(&self, id: ColumnId, assigned: &[String]) -> bool {
        let table = &self.table;
        // A BEFORE trigger may change what a generated column is computed from.
        let changes_row = |it: &TriggerDescriptor| {
            it.for_each_row && it.timing == TriggerTiming::Before && it.events.contains(&TriggerEvent::Update)
        };
        let is_named = |id: ColumnId| table.column(id).is_some_and(|it| assigned.contains(&it.name));
        // A child or a partition may have generation expressions of its own.
        let generated = table.column(id).and_then(|it| it.generated.as_ref());
        is_named(id)
            || generated
                .is_some_and(|it| table.triggers.iter().any(changes_row) || it.columns().into_iter().any(is_named))
    }

    /// Converts the row values that were made before their type gained or lost attributes, as in a cursor or a deferred event.
    pub(super) fn update_row_values(&self, ctx: &Context, row: &mut [Datum]) -> SqlResult<()> {
        self.alterable.iter().try_for_each(|(position, ty)| ctx.eval().update_fields(&mut row[*position], *ty))
    }

    /// Applies the modifiers of the columns to the values that the row gains. The binder omits that cast for an expression that
    /// has the modifier already, but a field of a `record` may only be expected to have it.
    pub(super) fn apply_modifiers(
        &self,
        ctx: &Context,
        old: Option<&Row>,
        new: &mut Row,
        touched: ColumnMask,
    ) -> SqlResult<()> {
        for &(at, ty) in &self.with_modifiers {
            if touched.may_contain(at) && !suits_modifiers(ctx, &new[at], ty) && is_gained(old, new, at) {
                let applied = apply_modifiers(&ctx.shared.catalog, &mut new[at], ty);
                applied.map_err(|error| error.on_column(&self.column(at).name))?;
            }
        }
        Ok(())
    }

    /// The position of the first NULL that a NOT NULL constraint forbids.
    #[inline]
    fn forbidden_null(&self, row: &[Datum]) -> Option<usize> {
        self.not_null.iter().copied().find(|position| row[*position].is_null())
    }

    /// The position of the first row value that was made before its type was altered, as in a variable or a cursor.
    #[inline]
    fn outdated_value(&self, ctx: &Context, row: &[Datum]) -> Option<usize> {
        let found = self.alterable.iter().find(|(at, ty)| !has_representation(&ctx.shared.catalog, &row[*at], *ty));
        found.map(|(position, _)| *position)
    }

    /// The positions of the values that are not of their column's type.
    #[inline]
    fn mistyped_values(&self, row: &[Datum], among: ColumnMask) -> impl Iterator<Item = usize> {
        let values = row.iter().zip(&self.types).enumerate().filter(move |(position, _)| among.may_contain(*position));
        values.filter(|(_, (value, ty))| !value.has_variant_of(**ty) && !is_unread(value)).map(|(position, _)| position)
    }

    /// 42804 for a value that the row gains, and that is not of its column's type. No statement should compute one, but if it
    /// were stored, the row could become unreadable.
    pub(super) fn check_types(
        &self,
        ctx: &Context,
        old: Option<&Row>,
        new: &Row,
        touched: ColumnMask,
    ) -> SqlResult<()> {
        let Some(position) = self.mistyped_values(new, touched).find(|at| is_gained(old, new, *at)) else {
            return Ok(());
        };
        let (column, ty) = (&self.column(position).name, ctx.eval().describe_type(self.types[position]));
        let message = format!("value for column \"{column}\" is not of type {ty}");
        Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message).on_column(column))
    }

    /// 55P04 for an enum value that the row gains, and whose label has been rolled back. It could never be printed.
    pub(super) fn check_labels(&self, ctx: &Context, old: Option<&Row>, new: &Row) -> SqlResult<()> {
        for &(position, ty) in &self.alterable {
            let is_known_in = |catalog: &Catalog| has_known_labels(catalog, &new[position], ty);
            // A nested statement may have added the label.
            let is_valid = is_known_in(&ctx.shared.catalog)
                || old.is_some_and(|old| old[position].is_identical(&new[position]))
                || is_known_in(&ctx.session()?.session_catalog());
            if !is_valid {
                let column = &self.column(position).name;
                let message = format!("value for column \"{column}\" has an enum label that was rolled back");
                return Err(SqlError::new(sqlstate::UNSAFE_NEW_ENUM_VALUE_USAGE, message).on_column(column));
            }
        }
        Ok(())
    }

    /// Whether the checks of this module accept the row, apart from CHECK constraints.
    #[inline]
    pub(super) fn fits_columns(&self, ctx: &Context, row: &[Datum]) -> bool {
        self.forbidden_null(row).is_none()
            && self.mistyped_values(row, ColumnMask::ALL).next().is_none()
            && self.with_modifiers.iter().all(|(at, ty)| suits_modifiers(ctx, &row[*at], *ty))
            && self.outdated_value(ctx, row).is_none()
            && self.alterable.iter().all(|(at, ty)| has_known_labels(&ctx.shared.catalog, &row[*at], *ty))
    }

    /// 42804, 23502 or 23514. A table rewrite passes `only_validated`, because existing rows may violate a NOT VALID constraint.
    pub(super) async fn check_row(&self, ctx: &Context, row: &Row, only_validated: bool) -> SqlResult<()> {
        let table = &self.table.name;
        if let Some(position) = self.outdated_value(ctx, row) {
            let column = &self.column(position).name;
            let message = format!("value for column \"{column}\" does not match the current definition of its type");
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message).on_column(column));
        }
        if let Some(position) = self.forbidden_null(row) {
            return Err(self.null_violation(ctx, row, position));
        }
        for check in self.checks.iter().filter(|check| check.is_validated || !only_validated) {
            if let Datum::Bool(false) = self.evaluator.value(ctx, &check.condition, row).await? {
                if let Some(position) = check.not_null {
                    return Err(self.null_violation(ctx, row, position));
                }
                let message = format!("new row for relation \"{table}\" violates check constraint \"{}\"", check.name);
                return Err(self.row_error(ctx, sqlstate::CHECK_VIOLATION, message, row).on_constraint(&check.name));
            }
        }
        Ok(())
    }

    fn null_violation(&self, ctx: &Context, row: &Row, position: usize) -> SqlError {
        let (table, column) = (&self.table.name, &self.column(position).name);
        let message = format!("null value in column \"{column}\" of relation \"{table}\" violates not-null constraint");
        self.row_error(ctx, sqlstate::NOT_NULL_VIOLATION, message, row).on_column(column)
    }

    /// An error about the table that shows the offending row.
    pub(super) fn row_error(&self, ctx: &Context, state: &'static str, message: String, row: &Row) -> SqlError {
        let error = SqlError::new(state, message).with_detail(self.failing_row(ctx, row));
        error.on_table(ctx.schema_of(&self.table), &self.table.name)
    }

    fn failing_row(&self, ctx: &Context, row: &Row) -> String {
        let columns = self.table.visible_columns().zip(row);
        let values: Vec<String> = columns
            .map(|(column, value)| if column.is_virtual { "virtual".to_owned() } else { shown(ctx, value, column.ty) })
            .collect();
        format!("Failing row contains ({}).", values.join(", "))
    }
}

/// A value as an error's detail shows it.
pub(super) fn shown(ctx: &Context, value: &Datum, ty: SqlType) -> String {
    if value.is_null() {
        return "null".to_owned();
    }
    if crate::large_values::is_unread(value) {
        return "...".to_owned();
    }
    let text = value.describe(ty, &ctx.eval());
    if text.len() <= SHOWN_BYTES_MAX {
        return text;
    }
    let end = (0..=SHOWN_BYTES_MAX).rfind(|end| text.is_char_boundary(*end)).unwrap_or(0);
    format!("{}...", &text[..end])
}
