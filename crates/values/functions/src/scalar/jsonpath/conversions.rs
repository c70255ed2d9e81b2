//! The item methods that convert to a number, a boolean or a string.

use sqlstate::{SqlError, SqlResult};
use types::{Datum, EvalContext, Jsonb, Numeric, SqlType};

use super::item::Item::{self, Json};

pub(super) fn convert(method: &str, modifiers: &[i32], item: Item<'_>, ctx: &EvalContext<'_>) -> SqlResult<Jsonb> {
    let error = |message: String| SqlError::new(sqlstate::NON_NUMERIC_SQL_JSON_ITEM, message);
    let (ty, operands) = match method {
        "string" => (SqlType::TEXT, "boolean, string, numeric, or datetime"),
        "boolean" => (SqlType::BOOL, "boolean, string, or numeric"),
        "integer" => (SqlType::INT4, "string or numeric"),
        "bigint" => (SqlType::INT8, "string or numeric"),
        _ => (SqlType::NUMERIC, "string or numeric"),
    };
    let text = match (item, ty) {
        (Item::Datetime(value), SqlType::TEXT) => return value.to_json(ctx),
        (Json(Jsonb::String(text)), _) => text.to_string(),
        (Json(Jsonb::Number(number)), _) => number.to_string(),
        (Json(Jsonb::Bool(value)), SqlType::TEXT | SqlType::BOOL) => value.to_string(),
        _ => return Err(error(format!("jsonpath item method .{method}() can only be applied to a {operands} value"))),
    };
    let invalid = |_: SqlError| {
        error(format!("argument \"{text}\" of jsonpath item method .{method}() is invalid for type {ty}"))
    };
    let value = match (item, ty) {
        (Json(Jsonb::Number(number)), SqlType::INT4) => number.to_i32().map(Datum::Int4),
        (Json(Jsonb::Number(number)), SqlType::INT8) => number.to_i64().map(Datum::Int8),
        (Json(Jsonb::Number(_)), SqlType::BOOL) => {
            Datum::parse(&text, SqlType::INT4, ctx).map(|it| Datum::Bool(!matches!(it, Datum::Int4(0))))
        }
        // Unlike a cast, the method allows no blanks around a Boolean value.
        (_, SqlType::BOOL) if text.trim().len() < text.len() => Err(error(String::new())),
        _ => Datum::parse(&text, ty, ctx),
    };
    Ok(match value.map_err(invalid)? {
        Datum::Bool(value) => Jsonb::Bool(value),
        Datum::Int4(value) => Jsonb::Number(Numeric::from(value)),
        Datum::Int8(value) => Jsonb::Number(Numeric::from(value)),
        Datum::Numeric(number) if !number.is_finite() => {
            return Err(error(format!("NaN or Infinity is not allowed for jsonpath item method .{method}()")));
        }
        Datum::Numeric(number) if modifiers.is_empty() => Jsonb::Number(number),
        Datum::Numeric(number) => {
            Jsonb::Number(number.apply_typmod(types::typmod_in(ty.oid, modifiers)?).map_err(invalid)?)
        }
        _ => Jsonb::String(text.as_str().into()),
    })
}
