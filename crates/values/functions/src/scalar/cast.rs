//! Casts between built-in types, and the application of type modifiers.

use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use types::casts::{self, CastContext};
use types::datetime::arithmetic::{adjust_interval, date_to_timestamp, round_time, round_timestamp, timestamp_to_date};
use types::datetime::{DATE_MIN, DAY, date_out_of_range, is_finite_timestamp, timestamp_out_of_range};
use types::io::{apply_length, byte_of_char, char_of_byte};
use types::numeric::out_of_range;
use types::{ArrayValue, BuiltIn, CastMethod, Datum, EvalContext, Jsonb, Numeric, SqlType};

use crate::native::limited;
use crate::resolve::{Coercion, Resolver};

/// Converts a value of type `from` to `to`, then applies the modifier of `to`.
pub(crate) fn cast(
    value: Datum,
    from: SqlType,
    to: SqlType,
    method: CastMethod,
    explicit: bool,
    ctx: &EvalContext<'_>,
) -> SqlResult<Datum> {
    if value.is_null() {
        return Ok(Datum::Null);
    }
    limited(value.shallow_bytes(), ctx, || {
        let converted = match method {
            CastMethod::Relabel => relabel(value, to)?,
            CastMethod::Function => match module_cast(from, to) {
                Some(function) => call_cast(function, &value, from, to, explicit, ctx)?,
                None => convert(value, from, to, ctx)?,
            },
            CastMethod::InOut if from == SqlType::UNKNOWN => through_text(&value, from, to, &ctx.for_literals())?,
            // The binder calls an input function in this way if it must see the modifier.
            CastMethod::InOut if from == SqlType::CSTRING && !explicit => {
                Datum::parse(&value.text_form(from, ctx)?, to, ctx)?
            }
            CastMethod::InOut => through_text(&value, from, to, ctx)?,
            CastMethod::Array => elements(&value, from, to, explicit, ctx)?,
        };
        if to.typmod < 0 { Ok(converted) } else { apply_typmod(converted, to, explicit) }
    })
}

/// Applies the length, precision or scale of a type. A value that is too long is truncated if `explicit`, and is
/// otherwise an error.
pub fn apply_typmod(value: Datum, ty: SqlType, explicit: bool) -> SqlResult<Datum> {
    if ty.typmod < 0 {
        return Ok(value);
    }
    Ok(match value {
        Datum::Text(text) => match apply_length(&text, ty, explicit)? {
            brought if brought.len() == text.len() => Datum::Text(text),
            brought => Datum::text(&*brought),
        },
        Datum::Numeric(value) => Datum::Numeric(value.apply_typmod(ty.typmod)?),
        Datum::Timestamp(value) => Datum::Timestamp(round_timestamp(value, ty.typmod)),
        Datum::TimestampTz(value) => Datum::TimestampTz(round_timestamp(value, ty.typmod)),
        Datum::Time(value) => Datum::Time(round_time(value, ty.typmod)),
        Datum::TimeTz(value, zone) => Datum::TimeTz(round_time(value, ty.typmod), zone),
        Datum::Interval(value) => Datum::Interval(Box::new(adjust_interval(*value, ty.typmod)?)),
        Datum::Array(array) => {
            let element = array.element.with_typmod(ty.typmod);
            let elements = array.elements.iter().map(|value| apply_typmod(value.clone(), element, explicit));
            let elements = elements.collect::<SqlResult<Vec<_>>>()?;
            Datum::Array(Arc::new(ArrayValue {
                element: array.element,
                dimensions: array.dimensions.clone(),
                elements,
            }))
        }
        other => other.coerced(ty, explicit)?,
    })
}

/// Whether [`apply_typmod`] would leave the value as it is. The common types need no copy.
pub fn satisfies_typmod(value: &Datum, ty: SqlType) -> bool {
    match value {
        _ if ty.typmod < 0 => true,
        Datum::Text(text) => apply_length(text, ty, false).is_ok_and(|brought| brought.len() == text.len()),
        Datum::Numeric(value) => value.satisfies_typmod(ty.typmod),
        Datum::Time(value) | Datum::TimeTz(value, _) => round_time(*value, ty.typmod) == *value,
        Datum::Interval(value) => adjust_interval(**value, ty.typmod).is_ok_and(|adjusted| adjusted == **value),
        Datum::Timestamp(value) | Datum::TimestampTz(value) => round_timestamp(*value, ty.typmod) == *value,
        _ => apply_typmod(value.clone(), ty, false).is_ok_and(|applied| applied.is_identical(value)),
    }
}

/// A binary-coercible cast. The variant of the value can still change.
fn relabel(value: Datum, to: SqlType) -> SqlResult<Datum> {
    Ok(match (value, to.base()) {
        (Datum::Int4(value), ty) if ty != SqlType::INT4 => Datum::Oid(value as u32),
        (Datum::Oid(value), SqlType::INT4) => Datum::Int4(value as i32),
        (Datum::Array(array), ty) => match ty.element() {
            // Elements of a composite type keep it, because `record` does not name their fields.
            Some(element) if element != array.element.base() && element != SqlType::RECORD => {
                let elements = array.elements.iter().map(|value| relabel(value.clone(), element));
                let elements = elements.collect::<SqlResult<_>>()?;
                Datum::Array(Arc::new(ArrayValue { element, dimensions: array.dimensions.clone(), elements }))
            }
            _ => Datum::Array(array),
        },
        (value, ty) => value.coerced(ty, false)?,
    })
}

/// The conversion function, if one of the types is not a basic one that [`convert`] knows.
fn module_cast(from: SqlType, to: SqlType) -> Option<&'static super::FunctionEntry> {
    if from.capabilities().is_basic && to.capabilities().is_basic {
        return None;
    }
    // The cast of a type to itself only applies a modifier.
    super::by_id(casts::find(from.oid, to.oid).filter(|_| from.oid != to.oid)?.function?)
}

/// A conversion function takes the value, and optionally the modifier and whether the cast is explicit.
fn call_cast(
    function: &super::FunctionEntry,
    value: &Datum,
    from: SqlType,
    to: SqlType,
    explicit: bool,
    ctx: &EvalContext<'_>,
) -> SqlResult<Datum> {
    let args = [value, &Datum::Int4(to.typmod), &Datum::Bool(explicit)];
    super::call(function.id, &super::Call::new(ctx, &[from], to), &args[..function.args.len()])
}

fn through_text(value: &Datum, from: SqlType, to: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    // The modifier is applied afterwards, as for an explicit cast. An interval literal needs it during input, because
    // it gives a bare number its unit: interval '5' minute.
    let is_interval_literal = from == SqlType::UNKNOWN && to.base() == SqlType::INTERVAL;
    let to = if is_interval_literal { to } else { to.base() };
    match value {
        Datum::Text(text) => Datum::parse(text, to, ctx),
        other if to == SqlType::TEXT => other.to_text_datum(from, ctx),
        other => Datum::parse(&other.text_form(from, ctx)?, to, ctx),
    }
}

fn elements(value: &Datum, from: SqlType, to: SqlType, explicit: bool, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    let (Datum::Array(array), Some(target)) = (value, to.element()) else {
        return Err(no_such_cast(from, to));
    };
    let method = match Resolver::new(&BuiltIn).coercion(array.element.oid, target.oid, CastContext::Explicit) {
        Some(Coercion::Cast(method)) => method,
        // The binder allowed the cast, so CREATE CAST … WITH INOUT defined it.
        _ => CastMethod::InOut,
    };
    let convert = |value: &Datum| cast(value.clone(), array.element, target, method, explicit, ctx);
    let elements = array.elements.iter().map(convert).collect::<SqlResult<Vec<_>>>()?;
    Ok(Datum::Array(Arc::new(ArrayValue { element: target.base(), dimensions: array.dimensions.clone(), elements })))
}

fn no_such_cast(from: SqlType, to: SqlType) -> SqlError {
    SqlError::new(sqlstate::CANNOT_COERCE, format!("cannot cast type {} to {}", from.base(), to.base()))
}

fn int_of(value: &Datum) -> Option<i64> {
    match value {
        Datum::Int2(v) => Some(i64::from(*v)),
        Datum::Int4(v) => Some(i64::from(*v)),
        Datum::Int8(v) => Some(*v),
        Datum::Oid(v) => Some(i64::from(*v)),
        Datum::Bool(v) => Some(i64::from(*v)),
        _ => None,
    }
}

fn float_of(value: &Datum) -> Option<f64> {
    match value {
        Datum::Float4(v) => Some(f64::from(*v)),
        Datum::Float8(v) => Some(*v),
        _ => None,
    }
}

/// Rounds a double to an integer type, with ties to even.
fn rounded(value: f64, low: f64, high: f64, name: &str) -> SqlResult<i64> {
    let nearest = value.round_ties_even();
    // `high` itself is one above the largest.
    if nearest.is_nan() || nearest < low || nearest >= high { Err(out_of_range(name)) } else { Ok(nearest as i64) }
}

const I64_LIMIT: f64 = 9_223_372_036_854_775_808.0;

/// The conversions that `pg_cast` has functions for.
fn convert(value: Datum, from: SqlType, to: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    use SqlType as T;
    let target = to.base();
    if from.base() == target {
        // A cast to the same type only applies a modifier, which the caller does.
        return Ok(value);
    }
    if let Datum::Jsonb(document) = &value {
        return from_jsonb(document, target);
    }
    Ok(match target {
        T::INT2 | T::INT4 | T::INT8 if let Datum::Bytea(bytes) = &value => {
            let bits = bytes.iter().fold(0_i64, |bits, byte| bits << 8 | i64::from(*byte));
            match (target, bytes.len()) {
                (T::INT2, ..=2) => Datum::Int2(bits as i16),
                (T::INT4, ..=4) => Datum::Int4(bits as i32),
                (T::INT8, ..=8) => Datum::Int8(bits),
                _ => return Err(out_of_range(&target.to_string())),
            }
        }
        T::BYTEA => {
            let mut bytes = Vec::new();
            value.to_binary(from, ctx, &mut bytes)?;
            Datum::Bytea(bytes.into())
        }
        T::INT2 => Datum::Int2(
            i16::try_from(to_int(&value, "smallint", -32_768.0, 32_768.0)?).map_err(|_| out_of_range("smallint"))?,
        ),
        T::INT4 => match (&value, from.base()) {
            (Datum::Text(text), _) => Datum::Int4(i32::from(byte_of_char(text) as i8)),
            _ => Datum::Int4(
                i32::try_from(to_int(&value, "integer", -2_147_483_648.0, 2_147_483_648.0)?)
                    .map_err(|_| out_of_range("integer"))?,
            ),
        },
        T::INT8 => Datum::Int8(to_int(&value, "bigint", -I64_LIMIT, I64_LIMIT)?),
        T::FLOAT8 => Datum::Float8(match (&value, int_of(&value), float_of(&value)) {
            (Datum::Numeric(v), ..) => v.to_f64()?,
            (_, Some(v), _) => v as f64,
            (.., Some(v)) => v,
            _ => return Err(no_such_cast(from, to)),
        }),
        T::FLOAT4 => Datum::Float4(match (&value, int_of(&value), float_of(&value)) {
            (Datum::Numeric(v), ..) => v.to_f32()?,
            (_, Some(v), _) => v as f32,
            (.., Some(v)) => narrow(v)?,
            _ => return Err(no_such_cast(from, to)),
        }),
        T::NUMERIC => Datum::Numeric(match (&value, int_of(&value)) {
            (_, Some(v)) => Numeric::from(v),
            (Datum::Float8(v), _) => Numeric::from_f64(*v),
            (Datum::Float4(v), _) => Numeric::from_f32(*v),
            _ => return Err(no_such_cast(from, to)),
        }),
        T::BOOL => Datum::Bool(int_of(&value).ok_or_else(|| no_such_cast(from, to))? != 0),
        T::XID => match value {
            Datum::Int8(txn) => Datum::xid(txn as u64),
            _ => return Err(no_such_cast(from, to)),
        },
        T::DATE => Datum::Date(match value {
            Datum::Timestamp(v) => timestamp_to_date(v),
            Datum::TimestampTz(v) => local_date(v, ctx)?,
            _ => return Err(no_such_cast(from, to)),
        }),
        T::TIMESTAMP => Datum::Timestamp(match value {
            Datum::Date(v) => date_to_timestamp(v)?,
            Datum::TimestampTz(v) => local(v, ctx)?,
            _ => return Err(no_such_cast(from, to)),
        }),
        T::TIMESTAMPTZ => Datum::TimestampTz(match value {
            Datum::Date(v) => utc(date_to_timestamp(v)?, ctx)?,
            Datum::Timestamp(v) => utc(v, ctx)?,
            _ => return Err(no_such_cast(from, to)),
        }),
        T::TIME => match to_time(&value, ctx)? {
            Some(time) => Datum::Time(time),
            None => return Ok(Datum::Null),
        },
        T::TIMETZ => return to_timetz(&value, from, to, ctx),
        T::INTERVAL => match value {
            Datum::Time(v) => Datum::Interval(Box::new(types::Interval { micros: v, ..types::Interval::ZERO })),
            _ => return Err(no_such_cast(from, to)),
        },
        T::CHAR => to_char_type(&value)?.ok_or_else(|| no_such_cast(from, to))?,
        T::NAME => Datum::parse(trimmed(&value, from), T::NAME, ctx)?,
        T::REGCLASS if matches!(value, Datum::Text(_)) => Datum::parse(trimmed(&value, from), T::REGCLASS, ctx)?,
        T::TEXT | T::VARCHAR | T::BPCHAR | T::CITEXT => match &value {
            Datum::Bool(v) => Datum::text(if *v { "true" } else { "false" }),
            Datum::Text(text) if from.oid == T::BPCHAR.oid => match text.trim_end_matches(' ') {
                trimmed if trimmed.len() == text.len() => Datum::Text(text.clone()),
                trimmed => Datum::text(trimmed),
            },
            Datum::Text(text) => Datum::Text(text.clone()),
            _ => return Err(no_such_cast(from, to)),
        },
        T::JSONB => Datum::Jsonb(Jsonb::parse(&value.text_form(from, ctx)?)?.into()),
        T::JSON => Datum::text(value.text_form(from, ctx)?),
        T::XML => Datum::parse(&value.text_form(from, ctx)?, T::XML, ctx)?,
        // oid and the reg* types.
        _ => Datum::Oid(match value {
            Datum::Int8(v) => u32::try_from(v).map_err(|_| out_of_range("OID"))?,
            Datum::Int4(v) => v as u32,
            Datum::Int2(v) => i32::from(v) as u32,
            _ => return Err(no_such_cast(from, to)),
        }),
    })
}

fn to_int(value: &Datum, name: &str, low: f64, high: f64) -> SqlResult<i64> {
    if let Some(value) = int_of(value) {
        return Ok(value);
    }
    match value {
        Datum::Float4(v) => rounded(f64::from(*v), low, high, name),
        Datum::Float8(v) => rounded(*v, low, high, name),
        Datum::Numeric(v) => match name {
            "smallint" => v.to_i16().map(i64::from),
            "integer" => v.to_i32().map(i64::from),
            _ => v.to_i64(),
        },
        other => Err(types::convert::mismatch("a number", other)),
    }
}

fn narrow(value: f64) -> SqlResult<f32> {
    let single = value as f32;
    if single.is_infinite() && value.is_finite() {
        return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow"));
    }
    if single == 0.0 && value != 0.0 {
        return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: underflow"));
    }
    Ok(single)
}

pub(super) fn local(utc: i64, ctx: &EvalContext<'_>) -> SqlResult<i64> {
    ctx.settings.time_zone.to_local(utc).ok_or_else(timestamp_out_of_range)
}

fn local_date(utc: i64, ctx: &EvalContext<'_>) -> SqlResult<i32> {
    let date = timestamp_to_date(ctx.settings.time_zone.wall_clock(utc));
    // The range of dates begins where that of timestamps does and ends much later, so only the lower bound is checked.
    if is_finite_timestamp(utc) && date < DATE_MIN { Err(date_out_of_range()) } else { Ok(date) }
}

pub(super) fn utc(local: i64, ctx: &EvalContext<'_>) -> SqlResult<i64> {
    ctx.settings.time_zone.to_utc(local).ok_or_else(timestamp_out_of_range)
}

/// The time of day; an infinite timestamp has none.
fn to_time(value: &Datum, ctx: &EvalContext<'_>) -> SqlResult<Option<i64>> {
    Ok(match value {
        Datum::Timestamp(v) if is_finite_timestamp(*v) => Some(v.rem_euclid(DAY)),
        Datum::TimestampTz(v) if is_finite_timestamp(*v) => Some(ctx.settings.time_zone.wall_clock(*v).rem_euclid(DAY)),
        Datum::Interval(v) if !v.is_finite() => {
            return Err(SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "cannot convert infinite interval to time"));
        }
        Datum::Interval(v) => Some(v.micros.rem_euclid(DAY)),
        Datum::TimeTz(v, _) => Some(*v),
        _ => None,
    })
}

fn to_timetz(value: &Datum, from: SqlType, to: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    let zone = &ctx.settings.time_zone;
    Ok(match value {
        Datum::TimestampTz(v) if is_finite_timestamp(*v) => {
            Datum::TimeTz(zone.wall_clock(*v).rem_euclid(DAY), -zone.offset_at(*v))
        }
        Datum::TimestampTz(_) => Datum::Null,
        Datum::Time(v) => {
            // Uses the offset that the zone has at this time today.
            let today = local(ctx.transaction_time, ctx)?.div_euclid(DAY) * DAY;
            Datum::TimeTz(*v, -zone.offset_of_local(today + v))
        }
        _ => return Err(no_such_cast(from, to)),
    })
}

fn to_char_type(value: &Datum) -> SqlResult<Option<Datum>> {
    Ok(match value {
        Datum::Text(text) => Some(char_of_byte(byte_of_char(text))),
        Datum::Int4(code) => Some(char_of_byte(i8::try_from(*code).map_err(|_| out_of_range("\"char\""))? as u8)),
        _ => None,
    })
}

/// The text, without the blanks that pad a char(n).
fn trimmed(value: &Datum, from: SqlType) -> &str {
    match value {
        Datum::Text(text) if from.oid == SqlType::BPCHAR.oid => text.trim_end_matches(' '),
        Datum::Text(text) => text,
        _ => "",
    }
}

fn from_jsonb(document: &Jsonb, to: SqlType) -> SqlResult<Datum> {
    let wrong = || {
        let found = match document {
            Jsonb::Null => "null",
            Jsonb::Number(_) => "numeric",
            other => other.type_name(),
        };
        SqlError::invalid_parameter(format!("cannot cast jsonb {found} to type {to}"))
    };
    Ok(match (document, to) {
        (Jsonb::Bool(value), SqlType::BOOL) => Datum::Bool(*value),
        (Jsonb::Number(value), SqlType::NUMERIC) => Datum::Numeric(value.clone()),
        (Jsonb::Number(value), SqlType::INT2) => Datum::Int2(value.to_i16()?),
        (Jsonb::Number(value), SqlType::INT4) => Datum::Int4(value.to_i32()?),
        (Jsonb::Number(value), SqlType::INT8) => Datum::Int8(value.to_i64()?),
        (Jsonb::Number(value), SqlType::FLOAT4) => Datum::Float4(value.to_f32()?),
        (Jsonb::Number(value), SqlType::FLOAT8) => Datum::Float8(value.to_f64()?),
        (document, SqlType::JSON | SqlType::TEXT) => Datum::text(document.to_string()),
        _ => return Err(wrong()),
    })
}

/// The casts that are also called by name: `int4(x)`, `timestamptz(x, 3)`.
pub(super) fn by_call(call: &super::Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let Some((value, modifier)) = args.split_first() else { return Ok(Datum::Null) };
    let (from, to) = (call.arg_type(0), call.result.base());
    let converted = convert((*value).clone(), from, to, call.ctx)?;
    match modifier.first() {
        Some(Datum::Int4(typmod)) => {
            let explicit = !matches!(modifier.get(1), Some(Datum::Bool(false)));
            apply_typmod(converted, to.with_typmod(*typmod), explicit)
        }
        _ => Ok(converted),
    }
}
