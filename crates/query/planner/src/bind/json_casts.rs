//! Applies user-defined casts to `json` to the values that a function converts to JSON.
//!
//! The built-in functions cannot call a routine, so their arguments are converted first. The catalog decides which casts count,
//! and does the same for a stored expression when it is loaded: see [`catalog::CatalogDefinitions::apply_json_casts`].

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
    matches!(function, Function::BuiltIn(entry) if catalog::converts_to_json(entry))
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
        self.definitions().needs_json_cast(ty)
    }

    fn with_json_cast(&mut self, value: Expr, at: ast::At) -> SqlResult<Expr> {
        if self.defers_json_casts || !self.needs_json_cast(value.ty()) {
            return Ok(value);
        }
        if matches!(value, Expr::Row { .. }) {
            let convert = |binder: &mut Self, row| binder.convert_for_json(row, at);
            // In a query the row may be a key of GROUP BY, which its fields are not.
            return if self.is_definition { convert(self, value) } else { self.in_slot(value, convert) };
        }
        if let Some(ty) = value.ty().element() {
            // The stored conversion outlives its cast, and has no SQL text that a dump could then restore.
            if self.is_definition {
                let message = "this definition cannot apply a user-defined cast to json to the elements of an array";
                return Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
            let slot = self.slots.for_let(0);
            let body = self.with_json_cast(Expr::Param { index: slot, ty }, at)?;
            return Ok(Expr::Let { slot, value: Box::new(value), body: Box::new(body), each_element: true });
        }
        self.evaluated_once(value, |binder, value| {
            let converted = binder.convert_for_json(value.clone(), at)?;
            let (exists, ty) = (binder.is_null_value(value, true, at)?, converted.ty());
            Ok(Expr::Case { whens: vec![(exists, converted)], otherwise: None, ty })
        })
    }

    /// Converts a value that is not NULL. A row becomes a record with the same field names.
    fn convert_for_json(&mut self, value: Expr, at: ast::At) -> SqlResult<Expr> {
        if let Some(columns) = self.row_columns_of(value.ty()) {
            let fields = columns.iter().enumerate().map(|(index, (_, ty))| field_of(&value, index, *ty)).collect();
            let fields = self.with_json_casts(fields, at)?;
            let names = columns.iter().map(|(name, _)| name.clone());
            return Ok(Expr::Row { ty: SqlType::record_of(names.zip(fields.iter().map(Expr::ty))), fields });
        }
        let Some(function) = self.definitions().json_cast(value.ty()) else { return Ok(value) };
        let function = self.function_by_id(function)?;
        let mut args = vec![value, literal::integer(-1), literal::boolean(true)];
        args.truncate(function.args().len());
        self.call_function(function, args, at)
    }
}
