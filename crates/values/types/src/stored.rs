//! The self-describing encoding of values, used in rows, in push-down programs and in their results.
//!
//! A tag byte identifies the variant. Integers are zigzag varints. Every variable-length value begins with its length,
//! so that a reader can skip it. The types that rows and ranges carry are left out: [`PartTypes`](crate::PartTypes) restores them.

use std::sync::Arc;

pub use crate::remap::{OidMap, remap_row, remap_value};
pub use crate::stored_parts::{
    Malformed, put_body, put_int, put_uint, take_body, take_count, take_int, take_u8, take_uint,
};
use crate::stored_parts::{
    mantissa, put_numeric, put_tagged_body, take_array, take_numeric, take_slice, take_text, whole,
};
pub(crate) use crate::stored_parts::{narrow, put_tagged_bytes, put_tagged_int, tag};
use crate::word::Kind;
use crate::{ArrayValue, Datum, EnumValue, Interval, Jsonb, Oid, SqlType, modules};

/// The limit on the nesting of arrays and records. It is above the limit on nested expressions.
pub(crate) const DEPTH_MAX: u32 = 1024;

/// [`put`] for the value that a word stands for.
#[inline]
pub fn put_word(out: &mut Vec<u8>, kind: Kind, word: i64) {
    match kind {
        Kind::Int4 => put_tagged_int(out, tag::INT4, word),
        Kind::Int8 => put_tagged_int(out, tag::INT8, word),
        _ => put(out, &kind.datum(word)),
    }
}

/// Takes the next value as a word if it has this kind, and the kind is a common one. Otherwise consumes nothing.
#[inline]
pub fn take_word(input: &mut &[u8], kind: Kind) -> Option<i64> {
    let (found, mut rest) = input.split_first()?;
    let word = match (kind, *found) {
        (Kind::Int4, tag::INT4) | (Kind::Date, tag::DATE) => narrow::<i32>(take_int(&mut rest).ok()?).ok()?.into(),
        (Kind::Int8, tag::INT8) | (Kind::Timestamp, tag::TIMESTAMP) | (Kind::TimestampTz, tag::TIMESTAMPTZ) => {
            take_int(&mut rest).ok()?
        }
        (Kind::Decimal(scale), tag::NUMERIC) if take_u8(&mut rest).map(u16::from) == Ok(scale) => {
            take_body(&mut rest).and_then(mantissa).ok()?.try_into().ok()?
        }
        _ => return None,
    };
    *input = rest;
    Some(word)
}

pub fn put(out: &mut Vec<u8>, value: &Datum) {
    match value {
        Datum::Null => out.push(tag::NULL),
        Datum::Bool(false) => out.push(tag::FALSE),
        Datum::Bool(true) => out.push(tag::TRUE),
        Datum::Int2(value) => put_tagged_int(out, tag::INT2, i64::from(*value)),
        Datum::Int4(value) => put_tagged_int(out, tag::INT4, i64::from(*value)),
        Datum::Int8(value) => put_tagged_int(out, tag::INT8, *value),
        Datum::Float4(value) => {
            out.push(tag::FLOAT4);
            out.extend_from_slice(&value.to_bits().to_le_bytes());
        }
        Datum::Float8(value) => {
            out.push(tag::FLOAT8);
            out.extend_from_slice(&value.to_bits().to_le_bytes());
        }
        Datum::Numeric(value) => put_numeric(out, value),
        Datum::Text(text) => put_tagged_bytes(out, tag::TEXT, text.as_bytes()),
        Datum::Bytea(bytes) => put_tagged_bytes(out, tag::BYTEA, bytes),
        Datum::Date(value) => put_tagged_int(out, tag::DATE, i64::from(*value)),
        Datum::Time(value) => put_tagged_int(out, tag::TIME, *value),
        Datum::TimeTz(time, zone) => {
            put_tagged_int(out, tag::TIMETZ, *time);
            put_int(out, i64::from(*zone));
        }
        Datum::Timestamp(value) => put_tagged_int(out, tag::TIMESTAMP, *value),
        Datum::TimestampTz(value) => put_tagged_int(out, tag::TIMESTAMPTZ, *value),
        Datum::Interval(value) => {
            put_tagged_int(out, tag::INTERVAL, i64::from(value.months));
            put_int(out, i64::from(value.days));
            put_int(out, value.micros);
        }
        Datum::Uuid(bytes) => {
            out.push(tag::UUID);
            out.extend_from_slice(bytes);
        }
        Datum::Oid(value) => put_tagged_int(out, tag::OID, i64::from(*value)),
        Datum::Jsonb(document) => match document.stored() {
            Some(body) => put_tagged_bytes(out, tag::JSONB, body),
            None => put_tagged_body(out, tag::JSONB, |body| document.store(body)),
        },
        Datum::Array(array) => put_tagged_body(out, tag::ARRAY, |body| {
            put_type(body, array.element);
            put_uint(body, array.dimensions.len() as u64);
            for (length, lower) in &array.dimensions {
                put_int(body, i64::from(*length));
                put_int(body, i64::from(*lower));
            }
            put_list(body, &array.elements);
        }),
        Datum::Record(fields) => put_tagged_body(out, tag::RECORD, |body| put_list(body, fields)),
        Datum::Enum(value) => {
            put_tagged_int(out, tag::ENUM, i64::from(value.ty().oid.0));
            put_body(out, value.key());
        }
        Datum::Custom(value) => {
            put_tagged_int(out, tag::CUSTOM, i64::from(value.ty().oid.stored()));
            let mut body = Vec::new();
            value.store(&mut body);
            put_body(out, &body);
        }
    }
}

/// The commonest types are decoded in the caller's loop.
#[inline]
pub fn take(input: &mut &[u8]) -> Result<Datum, Malformed> {
    let whole = *input;
    Ok(match take_u8(input)? {
        tag::NULL => Datum::Null,
        tag::INT4 => Datum::Int4(narrow(take_int(input)?)?),
        tag::INT8 => Datum::Int8(take_int(input)?),
        tag::TEXT => Datum::Text(take_text(input)?.into()),
        _ => {
            *input = whole;
            return take_nested(input, 0);
        }
    })
}

/// Appends the next `count` values to `out`.
pub fn take_many(input: &mut &[u8], count: usize, out: &mut Vec<Datum>) -> Result<(), Malformed> {
    out.reserve(count);
    (0..count).try_for_each(|_| take_into(input, out))
}

/// Appends the next value to `out`.
#[inline(always)]
pub(crate) fn take_into(input: &mut &[u8], out: &mut Vec<Datum>) -> Result<(), Malformed> {
    // This builds the value in place. `push` would copy it from the stack, and stall until its parts have been stored there.
    #[inline(always)]
    fn append<T>(out: &mut Vec<Datum>, content: T, variant: impl FnMut(T) -> Datum) {
        out.extend(std::iter::once(content).map(variant));
    }
    let whole = *input;
    match take_u8(input)? {
        tag::NULL => append(out, (), |()| Datum::Null),
        tag::INT4 => append(out, narrow(take_int(input)?)?, Datum::Int4),
        tag::INT8 => append(out, take_int(input)?, Datum::Int8),
        tag::TEXT => append(out, take_text(input)?.into(), Datum::Text),
        _ => {
            *input = whole;
            out.push(take_nested(input, 0)?);
        }
    }
    Ok(())
}

/// The text that one encoded value is, without a copy; `None` for NULL. Any other value is an error.
#[inline]
pub fn as_text(mut value: &[u8]) -> Result<Option<&str>, Malformed> {
    match take_u8(&mut value)? {
        tag::NULL => Ok(None),
        tag::TEXT => take_text(&mut value).map(Some),
        _ => Err(Malformed),
    }
}

/// Like [`as_text`], but does not check that the bytes are UTF-8.
#[inline]
pub fn as_text_bytes(mut value: &[u8]) -> Result<Option<&[u8]>, Malformed> {
    match take_u8(&mut value)? {
        tag::NULL => Ok(None),
        tag::TEXT => take_body(&mut value).map(Some),
        _ => Err(Malformed),
    }
}

/// The value under nested keys in one encoded jsonb document; `None` for NULL, or if there is none. It also fails if the
/// path leads into an array or past a very deep value. The caller then has to decode the document.
pub fn json_field(mut value: &[u8], keys: &[Arc<str>]) -> Result<Option<Jsonb>, Malformed> {
    match take_u8(&mut value)? {
        tag::NULL => Ok(None),
        tag::JSONB => Jsonb::stored_field(take_body(&mut value)?, keys),
        _ => Err(Malformed),
    }
}

/// Skips one value.
#[inline(always)]
pub fn skip(input: &mut &[u8]) -> Result<(), Malformed> {
    match *input {
        [tag::INT4 | tag::INT8 | tag::TIMESTAMP | tag::TIMESTAMPTZ, rest @ ..] => {
            let last = rest.iter().take(10).position(|byte| *byte < 0x80).ok_or(Malformed)?;
            *input = &rest[last + 1..];
            Ok(())
        }
        _ => skip_any(input),
    }
}

#[inline]
fn skip_any(input: &mut &[u8]) -> Result<(), Malformed> {
    match take_u8(input)? {
        tag::NULL | tag::FALSE | tag::TRUE | tag::NUMERIC_NAN | tag::NUMERIC_INFINITY | tag::NUMERIC_NEG_INFINITY => {
            Ok(())
        }
        tag::INT2 | tag::INT4 | tag::INT8 | tag::DATE | tag::TIME | tag::TIMESTAMP | tag::TIMESTAMPTZ | tag::OID => {
            take_uint(input).map(drop)
        }
        tag::TIMETZ => take_uint(input).and_then(|_| take_uint(input)).map(drop),
        tag::INTERVAL => (0..3).try_for_each(|_| take_uint(input).map(drop)),
        tag::ENUM | tag::CUSTOM => take_uint(input).and_then(|_| take_body(input)).map(drop),
        tag::FLOAT4 => take_slice(input, 4).map(drop),
        tag::FLOAT8 => take_slice(input, 8).map(drop),
        tag::UUID => take_slice(input, 16).map(drop),
        tag::NUMERIC => take_slice(input, 1).and_then(|_| take_body(input)).map(drop),
        tag::NUMERIC_BIG | tag::TEXT | tag::BYTEA | tag::JSONB | tag::ARRAY | tag::RECORD => take_body(input).map(drop),
        _ => Err(Malformed),
    }
}

fn take_nested(input: &mut &[u8], depth: u32) -> Result<Datum, Malformed> {
    if depth > DEPTH_MAX {
        return Err(Malformed);
    }
    Ok(match take_u8(input)? {
        tag::NULL => Datum::Null,
        tag::FALSE => Datum::Bool(false),
        tag::TRUE => Datum::Bool(true),
        tag::INT2 => Datum::Int2(narrow(take_int(input)?)?),
        tag::INT4 => Datum::Int4(narrow(take_int(input)?)?),
        tag::INT8 => Datum::Int8(take_int(input)?),
        tag::FLOAT4 => Datum::Float4(f32::from_bits(u32::from_le_bytes(take_array(input)?))),
        tag::FLOAT8 => Datum::Float8(f64::from_bits(u64::from_le_bytes(take_array(input)?))),
        tag::TEXT => Datum::Text(take_text(input)?.into()),
        tag::BYTEA => Datum::Bytea(take_body(input)?.into()),
        tag::DATE => Datum::Date(narrow(take_int(input)?)?),
        tag::TIME => Datum::Time(take_int(input)?),
        tag::TIMETZ => Datum::TimeTz(take_int(input)?, narrow(take_int(input)?)?),
        tag::TIMESTAMP => Datum::Timestamp(take_int(input)?),
        tag::TIMESTAMPTZ => Datum::TimestampTz(take_int(input)?),
        tag::INTERVAL => {
            let (months, days, micros) = (narrow(take_int(input)?)?, narrow(take_int(input)?)?, take_int(input)?);
            Datum::Interval(Box::new(Interval { months, days, micros }))
        }
        tag::ENUM => Datum::Enum(EnumValue::new(Oid(narrow(take_int(input)?)?), take_body(input)?)),
        tag::CUSTOM => {
            modules::load(Oid::from_stored(narrow(take_int(input)?)?).into(), take_body(input)?).ok_or(Malformed)?
        }
        tag::UUID => Datum::Uuid(take_array(input)?),
        tag::OID => Datum::Oid(u32::try_from(take_int(input)?).map_err(|_| Malformed)?),
        tag::JSONB => Datum::Jsonb(Arc::new(Jsonb::from_stored(take_body(input)?)?)),
        tag::ARRAY => Datum::Array(Arc::new(whole(take_body(input)?, |body| take_array_value(body, depth + 1))?)),
        tag::RECORD => Datum::tuple(whole(take_body(input)?, |body| take_list(body, depth + 1))?),
        other => Datum::Numeric(take_numeric(other, input)?),
    })
}

pub fn put_type(out: &mut Vec<u8>, ty: SqlType) {
    put_uint(out, u64::from(ty.oid.stored()));
    put_int(out, i64::from(ty.typmod));
}

pub fn take_type(input: &mut &[u8]) -> Result<SqlType, Malformed> {
    let oid = u32::try_from(take_uint(input)?).map_err(|_| Malformed)?;
    Ok(SqlType::from(Oid::from_stored(oid)).with_typmod(narrow(take_int(input)?)?))
}

fn put_list(out: &mut Vec<u8>, list: &[Datum]) {
    interrupt::checkpoint();
    put_uint(out, list.len() as u64);
    list.iter().for_each(|value| put(out, value));
}

fn take_list(input: &mut &[u8], depth: u32) -> Result<Vec<Datum>, Malformed> {
    let count = take_count(input)?;
    // A malformed count must not reserve much memory.
    let mut list = Vec::with_capacity(count.min(1024));
    for _ in 0..count {
        list.push(take_nested(input, depth)?);
    }
    Ok(list)
}

fn take_array_value(input: &mut &[u8], depth: u32) -> Result<ArrayValue, Malformed> {
    let element = take_type(input)?;
    let dimensions = (0..take_count(input)?)
        .map(|_| Ok((narrow(take_int(input)?)?, narrow(take_int(input)?)?)))
        .collect::<Result<_, _>>()?;
    Ok(ArrayValue { element, dimensions, elements: take_list(input, depth)? })
}

impl Datum {
    /// Whether two values are indistinguishable. Equal values need not be: `1.0` and `1.00` are not.
    pub fn is_identical(&self, other: &Datum) -> bool {
        match (self, other) {
            (Datum::Int4(a), Datum::Int4(b)) => a == b,
            (Datum::Int8(a), Datum::Int8(b)) => a == b,
            (Datum::Text(a), Datum::Text(b)) => Arc::ptr_eq(a, b) || a == b,
            (Datum::Bytea(a), Datum::Bytea(b)) => Arc::ptr_eq(a, b) || a == b,
            (Datum::Jsonb(a), Datum::Jsonb(b)) if Arc::ptr_eq(a, b) => true,
            (Datum::Array(a), Datum::Array(b)) if Arc::ptr_eq(a, b) => true,
            (Datum::Custom(a), Datum::Custom(b)) if Arc::ptr_eq(a, b) => true,
            _ => {
                let (mut a, mut b) = (Vec::new(), Vec::new());
                put(&mut a, self);
                put(&mut b, other);
                a == b
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn round_trip(value: &Datum) -> String {
        let mut bytes = Vec::new();
        put(&mut bytes, value);
        let mut rest = &bytes[..];
        skip(&mut rest).unwrap();
        assert!(rest.is_empty(), "skip reads exactly one value: {value:?}");
        let mut rest = &bytes[..];
        let back = take(&mut rest).unwrap();
        assert!(rest.is_empty());
        format!("{back:?}")
    }

    #[test]
    fn every_form_round_trips() {
        let array = ArrayValue {
            element: SqlType::INT4,
            dimensions: vec![(2, 1)],
            elements: vec![Datum::Int4(1), Datum::Null],
        };
        let document = Jsonb::parse(r#"{"a": [1, 2.50, null, true, "x"], "b": {}}"#).unwrap();
        let numbers = [
            "0",
            "-1.50",
            "123456789012345678901234567890123456789012345.6789",
            "NaN",
            "Infinity",
            "-Infinity",
            "1e-300",
        ];
        let mut values = vec![
            Datum::Null,
            Datum::Bool(true),
            Datum::Int2(-2),
            Datum::Int4(i32::MIN),
            Datum::Int8(i64::MAX),
            Datum::Float4(-0.0),
            Datum::Float8(f64::NAN),
            Datum::text("grüße"),
            Datum::Bytea([0, 255].into()),
            Datum::Date(i32::MAX),
            Datum::Time(1),
            Datum::TimeTz(1, -3600),
            Datum::Timestamp(i64::MIN),
            Datum::TimestampTz(5),
            Datum::Interval(Box::new(Interval { months: -1, days: 2, micros: -3 })),
            Datum::Uuid([7; 16]),
            Datum::Oid(u32::MAX),
            Datum::Enum(EnumValue::new(Oid(u32::MAX), &[0, 7])),
            Datum::Jsonb(Arc::new(document)),
            Datum::Array(Arc::new(array)),
            Datum::tuple([Datum::Int4(1), Datum::text("a")]),
        ];
        values.extend(numbers.iter().map(|text| Datum::Numeric(text.parse().unwrap())));
        for value in values {
            assert_eq!(round_trip(&value), format!("{value:?}"));
        }
    }

    #[test]
    fn documents_of_earlier_releases_may_exceed_the_limit_on_new_ones() {
        let mut document = Jsonb::Number(crate::Numeric::ZERO);
        for level in 0..2000 {
            document = match level % 2 {
                0 => Jsonb::Array(vec![Jsonb::Null, document].into()),
                _ => Jsonb::Object(vec![("a".into(), document), ("b".into(), Jsonb::Bool(true))].into()),
            };
        }
        let (value, mut bytes) = (Datum::Jsonb(Arc::new(document)), Vec::new());
        put(&mut bytes, &value);
        assert!(take(&mut &bytes[..]).unwrap().is_identical(&value));
    }

    #[test]
    fn a_document_of_endless_depth_is_malformed() {
        let mut bytes = Vec::new();
        put_tagged_bytes(&mut bytes, tag::JSONB, &[5_u8, 1].repeat(100_000));
        assert_eq!(take(&mut &bytes[..]).err(), Some(Malformed));
    }

    proptest! {
        #[test]
        fn integers_round_trip(value: i64) {
            let mut bytes = Vec::new();
            put_int(&mut bytes, value);
            prop_assert_eq!(take_int(&mut &bytes[..]), Ok(value));
        }

        #[test]
        fn garbage_is_an_error(bytes: Vec<u8>) {
            let _ = take(&mut &bytes[..]);
            let _ = skip(&mut &bytes[..]);
        }
    }
}
