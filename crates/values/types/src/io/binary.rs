//! The binary forms of the wire protocol: PostgreSQL's send and receive functions.

use std::sync::Arc;

use super::array::{DIMENSIONS_MAX, too_many_dimensions};
use super::unsupported_type;
use crate::binary::{Input, insufficient, invalid, write_sized, write_text};
use crate::datetime::{DAY, check_date, check_timestamp};
use crate::{ArrayValue, Datum, EvalContext, Interval, Jsonb, Numeric, Oid, SqlType};
use sqlstate::{SqlError, SqlResult};

const NUMERIC_NEGATIVE: u16 = 0x4000;
const NUMERIC_NAN: u16 = 0xc000;
const NUMERIC_INFINITY: u16 = 0xd000;
const NUMERIC_NEG_INFINITY: u16 = 0xf000;
/// PostgreSQL sends a bit of the stored sign as the scale of an infinity. Receivers ignore it.
const NUMERIC_INFINITY_SCALE: u16 = 0x20;

impl Datum {
    /// Appends the binary form. Nothing is appended for NULL.
    pub fn to_binary(&self, ty: SqlType, ctx: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        interrupt::checkpoint();
        match self {
            Datum::Null => {}
            Datum::Bool(value) => out.push(u8::from(*value)),
            Datum::Int2(value) => out.extend_from_slice(&value.to_be_bytes()),
            Datum::Int4(value) => out.extend_from_slice(&value.to_be_bytes()),
            Datum::Int8(tid) if ty.oid == SqlType::TID.oid => out.extend_from_slice(&tid.to_be_bytes()[2..]),
            Datum::Int8(value) => out.extend_from_slice(&value.to_be_bytes()),
            Datum::Float4(value) => out.extend_from_slice(&value.to_be_bytes()),
            Datum::Float8(value) => out.extend_from_slice(&value.to_be_bytes()),
            Datum::Numeric(value) => write_numeric(out, value),
            Datum::Text(text) if ty.oid == SqlType::CHAR.oid => out.push(super::byte_of_char(text)),
            Datum::Text(text) => write_text(out, text, ctx)?,
            Datum::Bytea(bytes) => out.extend_from_slice(bytes),
            Datum::Date(date) => out.extend_from_slice(&date.to_be_bytes()),
            Datum::Time(time) => out.extend_from_slice(&time.to_be_bytes()),
            Datum::TimeTz(time, zone) => {
                out.extend_from_slice(&time.to_be_bytes());
                out.extend_from_slice(&zone.to_be_bytes());
            }
            Datum::Timestamp(value) | Datum::TimestampTz(value) => out.extend_from_slice(&value.to_be_bytes()),
            Datum::Interval(interval) => {
                out.extend_from_slice(&interval.micros.to_be_bytes());
                out.extend_from_slice(&interval.days.to_be_bytes());
                out.extend_from_slice(&interval.months.to_be_bytes());
            }
            Datum::Uuid(bytes) => out.extend_from_slice(bytes),
            Datum::Oid(oid) => out.extend_from_slice(&oid.to_be_bytes()),
            Datum::Jsonb(document) => {
                out.push(1);
                write_text(out, &document.to_string(), ctx)?;
            }
            Datum::Array(array) => write_array(out, array, ctx)?,
            Datum::Record(fields) => super::record::send(out, fields, ty, ctx)?,
            Datum::Enum(_) => write_text(out, &self.text_form(ty, ctx)?, ctx)?,
            Datum::Custom(value) => value.write_binary(ctx, out)?,
        }
        Ok(())
    }

    /// Reads the binary form of a value that is not NULL. The error is 22P03 or 08P01.
    pub fn from_binary(bytes: &[u8], ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
        let mut input = Input(bytes);
        let datum = interrupt::process(bytes.len(), &interrupt::never_cancelled, || read(&mut input, ty, ctx))?;
        if input.0.is_empty() { Ok(datum) } else { Err(invalid("incorrect binary data format")) }
    }
}

fn write_array(out: &mut Vec<u8>, array: &ArrayValue, ctx: &EvalContext<'_>) -> SqlResult<()> {
    out.extend_from_slice(&(array.dimensions.len() as i32).to_be_bytes());
    out.extend_from_slice(&i32::from(array.elements.iter().any(Datum::is_null)).to_be_bytes());
    out.extend_from_slice(&array.element.oid.0.to_be_bytes());
    for (length, lower) in &array.dimensions {
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(&lower.to_be_bytes());
    }
    array.elements.iter().try_for_each(|element| write_sized(out, element, array.element, ctx))
}

fn write_numeric(out: &mut Vec<u8>, value: &Numeric) {
    let header = |out: &mut Vec<u8>, count: u16, weight: i16, sign: u16, scale: u16| {
        out.extend_from_slice(&count.to_be_bytes());
        out.extend_from_slice(&weight.to_be_bytes());
        out.extend_from_slice(&sign.to_be_bytes());
        out.extend_from_slice(&scale.to_be_bytes());
    };
    let scale = value.scale().unwrap_or(0) as u16;
    let finite = value.with_digits(|negative, weight, digits| {
        header(out, digits.len() as u16, weight as i16, if negative { NUMERIC_NEGATIVE } else { 0 }, scale);
        digits.iter().for_each(|digit| out.extend_from_slice(&digit.to_be_bytes()));
    });
    if finite.is_none() {
        let sign = if value.is_nan() {
            NUMERIC_NAN
        } else if value.signum() > 0 {
            NUMERIC_INFINITY
        } else {
            NUMERIC_NEG_INFINITY
        };
        header(out, 0, 0, sign, if value.is_nan() { 0 } else { NUMERIC_INFINITY_SCALE });
    }
}

fn read(input: &mut Input<'_>, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    interrupt::checkpoint();
    Ok(match ty.base() {
        SqlType::BOOL => Datum::Bool(input.take::<1>()? != [0]),
        SqlType::CHAR => super::char_of_byte(input.take::<1>()?[0]),
        SqlType::INT2 => Datum::Int2(i16::from_be_bytes(input.take()?)),
        SqlType::INT4 => Datum::Int4(input.i32()?),
        SqlType::INT8 | SqlType::XID8 => Datum::Int8(input.i64()?),
        SqlType::TID => Datum::Int8(i64::from(input.i32()? as u32) << 16 | i64::from(input.u16()?)),
        SqlType::FLOAT4 => Datum::Float4(f32::from_be_bytes(input.take()?)),
        SqlType::FLOAT8 => Datum::Float8(f64::from_be_bytes(input.take()?)),
        SqlType::NUMERIC => Datum::Numeric(read_numeric(input)?.apply_typmod(ty.typmod)?),
        SqlType::BYTEA => Datum::Bytea(input.rest().into()),
        SqlType::DATE => Datum::Date(
            check_date(input.i32()?)
                .ok_or_else(|| SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "date out of range"))?,
        ),
        SqlType::TIME => Datum::Time(read_time(input, ty)?),
        SqlType::TIMETZ => {
            let (time, zone) = (read_time(input, ty)?, input.i32()?);
            if zone.unsigned_abs() >= 16 * 3600 {
                return Err(SqlError::new(
                    sqlstate::INVALID_TIME_ZONE_DISPLACEMENT_VALUE,
                    "time zone displacement out of range",
                ));
            }
            Datum::TimeTz(time, zone)
        }
        SqlType::TIMESTAMP => Datum::Timestamp(read_timestamp(input, ty)?),
        SqlType::TIMESTAMPTZ => Datum::TimestampTz(read_timestamp(input, ty)?),
        SqlType::INTERVAL => {
            let (micros, days, months) = (input.i64()?, input.i32()?, input.i32()?);
            let interval = Interval { months, days, micros };
            Datum::Interval(Box::new(crate::datetime::arithmetic::adjust_interval(interval, ty.typmod)?))
        }
        SqlType::UUID => Datum::Uuid(input.take()?),
        SqlType::OID | SqlType::XID | SqlType::CID => Datum::Oid(u32::from_be_bytes(input.take()?)),
        SqlType::JSONB => {
            if input.take::<1>()? != [1] {
                return Err(invalid("unsupported jsonb version number"));
            }
            Datum::Jsonb(Jsonb::parse(&input.text(ctx)?)?.into())
        }
        SqlType::VOID => Datum::text(""),
        base if base.is_row() => super::record::receive(input, ty, ctx)?,
        base if let Some(erased) = ctx.erase_domain(base) => ctx.check_domain(read(input, erased, ctx)?, ty)?,
        base if let Some(custom) = crate::modules::custom_type(base) => {
            (custom.receive)(input, base, ctx)?.coerced(ty, false)?
        }
        base if base.is_reg() => Datum::Oid(u32::from_be_bytes(input.take()?)),
        base if base.element().is_some() => read_array(input, ty, ctx)?,
        // Types whose binary form is their text.
        base if base.is_string() || base.is_enum() || is_text(base) => return Datum::parse(&input.text(ctx)?, ty, ctx),
        base => return Err(unsupported_type(base)),
    })
}

fn is_text(ty: SqlType) -> bool {
    matches!(ty, SqlType::JSON | SqlType::XML | SqlType::UNKNOWN | SqlType::CSTRING | SqlType::ACLITEM)
        || super::is_text_like(ty)
}

fn read_time(input: &mut Input<'_>, ty: SqlType) -> SqlResult<i64> {
    let time = input.i64()?;
    if (0..=DAY).contains(&time) {
        Ok(crate::datetime::arithmetic::round_time(time, ty.typmod))
    } else {
        Err(SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "time out of range"))
    }
}

fn read_timestamp(input: &mut Input<'_>, ty: SqlType) -> SqlResult<i64> {
    let value = check_timestamp(input.i64()?).ok_or_else(crate::datetime::timestamp_out_of_range)?;
    Ok(crate::datetime::arithmetic::round_timestamp(value, ty.typmod))
}

fn read_numeric(input: &mut Input<'_>) -> SqlResult<Numeric> {
    let (count, weight, sign, scale) = (input.u16()?, input.u16()? as i16, input.u16()?, input.u16()?);
    match sign {
        NUMERIC_NAN => return Ok(Numeric::NAN),
        NUMERIC_INFINITY => return Ok(Numeric::INFINITY),
        NUMERIC_NEG_INFINITY => return Ok(Numeric::NEG_INFINITY),
        0 | NUMERIC_NEGATIVE => {}
        _ => return Err(invalid("invalid sign in external \"numeric\" value")),
    }
    if scale > 0x3fff {
        return Err(invalid("invalid scale in external \"numeric\" value"));
    }
    if usize::from(count) * 2 > input.0.len() {
        return Err(insufficient());
    }
    let digits = (0..count).map(|_| input.u16()).collect::<SqlResult<Vec<u16>>>()?;
    if digits.iter().any(|digit| *digit > 9999) {
        return Err(invalid("invalid digit in external \"numeric\" value"));
    }
    Numeric::from_parts(sign == NUMERIC_NEGATIVE, i32::from(weight), &digits, i32::from(scale))
}

fn read_array(input: &mut Input<'_>, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    let wanted = ty.element().unwrap_or(SqlType::TEXT);
    let (count, has_null, element) = (input.i32()?, input.i32()?, Oid::from_stored(input.i32()? as u32));
    let count = usize::try_from(count).map_err(|_| invalid("invalid number of dimensions"))?;
    if count > DIMENSIONS_MAX {
        return Err(too_many_dimensions(count));
    }
    if !(0..=1).contains(&has_null) {
        return Err(invalid("invalid array flags"));
    }
    // The OIDs of user-defined types differ between databases, so only built-in types must match.
    let is_fixed = |ty: SqlType| ty.entry().is_some_and(|entry| entry.extension.is_none());
    if element != wanted.oid && is_fixed(element.into()) && is_fixed(wanted) {
        let message = format!(
            "binary data has array element type {element} ({}) instead of expected {} ({})",
            SqlType::from(element),
            wanted.oid,
            wanted.base()
        );
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
    }
    let dimensions = (0..count).map(|_| Ok((input.i32()?, input.i32()?))).collect::<SqlResult<Vec<_>>>()?;
    let total = dimensions.iter().try_fold(1_usize, |total, (length, lower)| {
        lower.checked_add(*length)?;
        total.checked_mul(usize::try_from(*length).ok()?)
    });
    let total = if count == 0 { 0 } else { total.ok_or_else(super::array::too_large)? };
    // Each element takes at least four bytes, so a short message is detected before any allocation.
    if total > input.0.len() / 4 {
        return Err(insufficient());
    }
    let element = wanted;
    let elements = (0..total).map(|_| input.sized(element, ctx)).collect::<SqlResult<Vec<_>>>()?;
    let dimensions = if elements.is_empty() { Vec::new() } else { dimensions };
    Ok(Datum::Array(Arc::new(ArrayValue { element: element.base(), dimensions, elements })))
}
