//! Applies user-defined casts to `json` to the values that a function converts to JSON.
//!
//! The built-in functions cannot call a routine, so their arguments are converted first. As in PostgreSQL's
//! `json_categorize_type`, only a cast with a function counts, and only one from a scalar type that is not part of the core.

use catalog::CastConversion;
use functions::{Expr, Function};
use sqlstate::SqlResult;
use syntax::ast;
use types::{FunctionId, SqlType};

use super::row::field_of;
use super::{Binder, literal};

/// `to_json(anyelement)` in `pg_proc`.
const TO_JSON: FunctionId = FunctionId(3176);

/// Whether a function converts arguments of any type to JSON.
pub(super) fn converts_to_json(function: &Function) -> bool {
    let Function::BuiltIn(entry) = function else { return false };
    let name = entry.name.trim_start_matches("variadic_");
    let operation = name.strip_prefix("json_").or_else(|| name.strip_prefix("jsonb_"));
    matches!(name, "to_json" | "to_jsonb" | "row_to_json" | "array_to_json")
        || operation.is_some_and(|it| ["build_", "agg", "object_agg"].iter().any(|prefix| it.starts_with(prefix)))
}

impl Binder<'_> {
    pub(super) fn with_json_casts(&mut self, values: Vec<Expr>, at: ast::At) -> SqlResult<Vec<Expr>> {
        values.into_iter().map(|value| self.with_json_cast(value, at)).collect()
    }

    pub(super) fn json_value_of(&mut self, value: Expr, at: ast::At) -> SqlResult<Expr> {
        Ok(Expr::Call { function: TO_JSON, args: vec![self.with_json_cast(value, at)?], ty: SqlType::JSON })
    }

    /// Whether the type, or a type within it, has such a cast.
    pub(super) fn needs_json_cast(&self, ty: SqlType) -> bool {
        interrupt::checkpoint();
        let scalar = ty.element().unwrap_or(ty);
        // A view of an earlier release keeps its results.
        !self.is_of_earlier_release()
            && match self.row_columns_of(scalar) {
                Some(fields) => fields.iter().any(|(_, ty)| self.needs_json_cast(*ty)),
                None => self.json_cast(scalar).is_some(),
            }
    }

    fn json_cast(&self, from: SqlType) -> Option<FunctionId> {
        if from.entry().is_some_and(|entry| entry.extension.is_none()) {
            return None;
        }
        match self.catalog().cast(self.environment.path.database, from.oid, SqlType::JSON.oid)?.conversion {
            CastConversion::Function(function) => Some(FunctionId(function.0)),
            CastConversion::InOut | CastConversion::Binary => None,
        }
    }

    fn with_json_cast(&mut self, value: Expr, at: ast::At) -> SqlResult<Expr> {
        if !self.needs_json_cast(value.ty()) {
            return Ok(value);
        }
        if value.ty().element().is_some() {
            let message = "applying a user-defined cast to json to the elements of an array is not supported";
            let error = self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message);
            return Err(error.with_hint("Apply json_agg to the results of unnest."));
        }
        let unless_null = |binder: &mut Self, value: Expr| -> SqlResult<Expr> {
            let converted = binder.convert_for_json(value.clone(), at)?;
            let (exists, ty) = (binder.is_null_value(value, true, at)?, converted.ty());
            Ok(Expr::Case { whens: vec![(exists, converted)], otherwise: None, ty })
        };
        let is_constructor = matches!(value, Expr::Row { .. });
        let has_names = value.ty().is_composite() || (value.ty().is_row() && !is_constructor);
        // SQL has no text for a record with field names, so a stored expression keeps the original row, which is printed.
        if has_names && self.is_definition && self.level().clause.without_subqueries().is_some() {
            return self.in_slot(value, unless_null);
        }
        if is_constructor {
            let convert = |binder: &mut Self, row| binder.convert_for_json(row, at);
            // In a query the row may be a key of GROUP BY, which its fields are not.
            return if self.is_definition { convert(self, value) } else { self.in_slot(value, convert) };
        }
        self.evaluated_once(value, unless_null)
    }

    /// Converts a value that is not NULL. A row becomes a record with the same field names.
    fn convert_for_json(&mut self, value: Expr, at: ast::At) -> SqlResult<Expr> {
        if let Some(columns) = self.row_columns_of(value.ty()) {
            let fields = columns.iter().enumerate().map(|(index, (_, ty))| field_of(&value, index, *ty)).collect();
            let fields = self.with_json_casts(fields, at)?;
            let names = columns.iter().map(|(name, _)| name.clone());
            return Ok(Expr::Row { ty: SqlType::record_of(names.zip(fields.iter().map(Expr::ty))), fields });
        }
        let Some(function) = self.json_cast(value.ty()) else { return Ok(value) };
        let function = self.function_by_id(function)?;
        let mut args = vec![value, literal::integer(-1), literal::boolean(true)];
        args.truncate(function.args().len());
        self.call_function(function, args, at)
    }
}
