//! Index keys: byte strings whose order is PostgreSQL's order of the values.
//!
//! ```text
//! NULL           00 (nulls first) or fe (nulls last)
//! integers       78 … 88, then the digits (keyspace::encoding::put_int)
//! all others     01, then the value
//! ```
//!
//! A descending column has the bits of its value inverted; the position of NULLs does not depend on the direction. Equal
//! values have equal keys even if they differ (`1.0` and `1.00`, `-0` and `0`), so a row also keeps such columns in its
//! value ([`restores`]).

use keyspace::encoding::{self, invert};

use crate::compare::comparable_text;
use crate::io::{byte_of_char, char_of_byte};
use crate::word::Kind;
use crate::{Collation, Datum, EnumValue, Jsonb, Numeric, RecordValue, SqlType};
use sqlstate::{SqlError, SqlResult};

/// How the values of a type appear in index keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyForm {
    Bool,
    Int,
    Float,
    Text,
    Bytes,
    Uuid,
    Numeric,
    TimeTz,
    Interval,
    Enum,
    /// Ordered bytes from which the value is not decoded.
    Opaque,
}

/// One column of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyColumn {
    pub ty: SqlType,
    pub descending: bool,
    pub nulls_first: bool,
}

const NULL_FIRST: u8 = 0x00;
const VALUE: u8 = 0x01;
const NULL_LAST: u8 = 0xfe;

/// Ends the elements of an array. It is below every element, so a prefix sorts first.
const ARRAY_END: u8 = 0x00;
/// Replaces the trailing NULL fields of a row, so that adding an attribute to its type changes no key.
const ROW_END: u8 = 0xff;

/// Whether [`take`] returns exactly the value that [`put`] was given.
#[inline]
pub fn restores(ty: SqlType) -> bool {
    ty.capabilities().exact
}

/// Whether the type can be part of a key.
pub fn is_sortable(ty: SqlType) -> bool {
    ty.capabilities().key.is_some()
}

/// Fails with 0A000 for an array whose key could be in the wrong order. A key has each lower bound beside its length, but arrays are
/// compared by all lengths first. The last two lower bounds cannot matter, because the count of elements implies the last length.
#[inline]
pub fn check_order(value: &Datum) -> SqlResult<()> {
    match value {
        Datum::Array(array) if array.dimensions.iter().rev().skip(2).any(|(_, lower)| *lower != 1) => {
            Err(SqlError::not_supported("a key on an array of three or more dimensions whose lower bounds are not 1"))
        }
        _ => Ok(()),
    }
}

/// Appends a value. The error is 0A000 for a type without an order.
#[inline]
pub fn put(out: &mut Vec<u8>, value: &Datum, column: &KeyColumn) -> SqlResult<()> {
    let integer = match value {
        Datum::Int4(value) if !column.descending => i64::from(*value),
        Datum::Int8(value) if !column.descending => *value,
        _ => return put_any(out, value, column),
    };
    encoding::put_int(out, integer);
    Ok(())
}

/// [`put`] for a `bytea` value in an ascending column.
pub fn put_ascending_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    interrupt::advance(16);
    out.push(VALUE);
    encoding::put_bytes(out, bytes);
}

fn put_any(out: &mut Vec<u8>, value: &Datum, column: &KeyColumn) -> SqlResult<()> {
    let start = out.len();
    match value {
        Datum::Null => {
            out.push(if column.nulls_first { NULL_FIRST } else { NULL_LAST });
            return Ok(());
        }
        Datum::Array(_) | Datum::Custom(_) if !is_sortable(column.ty) => {
            let message = format!("a value of type {} cannot be part of a key", column.ty);
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        // The extra framing lets a reader skip the value without knowing the types within it.
        Datum::Array(_) | Datum::Record(_) | Datum::Jsonb(_) => {
            let mut inner = Vec::new();
            put_ordered(&mut inner, value, column.ty);
            out.push(VALUE);
            encoding::put_bytes(out, &inner);
        }
        _ => put_ordered(out, value, column.ty),
    }
    if column.descending {
        let marker = usize::from(out[start] == VALUE);
        invert(&mut out[start + marker..]);
    }
    Ok(())
}

/// Appends self-delimiting bytes that are equal exactly if the values group together: the key of a hash table. Integers of
/// all widths agree, and so do both floating-point types and all deterministic collations.
#[inline]
pub fn put_grouping(out: &mut Vec<u8>, value: &Datum, ty: SqlType) {
    match value {
        Datum::Int4(value) => encoding::put_int(out, i64::from(*value)),
        Datum::Int8(value) => encoding::put_int(out, *value),
        _ => put_value(out, value, ty.for_equality(), Purpose::Grouping),
    }
}

/// As [`put_grouping`], and the bytes also sort as the values do, with NULLs last.
pub fn put_ordered(out: &mut Vec<u8>, value: &Datum, ty: SqlType) {
    put_value(out, value, ty, Purpose::Order);
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Order,
    /// Inverted indexes store these bytes, and the nodes of a shuffle must agree on them.
    Grouping,
}

fn put_value(out: &mut Vec<u8>, value: &Datum, ty: SqlType, purpose: Purpose) {
    interrupt::advance(16);
    let mut marked = |write: &dyn Fn(&mut Vec<u8>)| {
        out.push(VALUE);
        write(out);
    };
    match value {
        Datum::Null => out.push(NULL_LAST),
        Datum::Bool(value) => encoding::put_int(out, i64::from(*value)),
        Datum::Int2(value) => encoding::put_int(out, i64::from(*value)),
        Datum::Int4(value) | Datum::Date(value) => encoding::put_int(out, i64::from(*value)),
        Datum::Int8(value) | Datum::Time(value) | Datum::Timestamp(value) | Datum::TimestampTz(value) => {
            encoding::put_int(out, *value)
        }
        Datum::Oid(value) => encoding::put_int(out, i64::from(*value)),
        Datum::Float4(value) => marked(&|out| encoding::put_f64(out, f64::from(*value))),
        Datum::Float8(value) => marked(&|out| encoding::put_f64(out, *value)),
        // The text of any other "char" is its byte already.
        Datum::Text(text) if ty.oid == SqlType::CHAR.oid && text.len() > 1 && purpose == Purpose::Order => {
            marked(&|out| encoding::put_bytes(out, &[byte_of_char(text)]))
        }
        Datum::Text(text) if ty.collation.is_linguistic() => {
            marked(&|out| encoding::put_bytes(out, &ty.collation.sort_key(&comparable_text(text, ty))))
        }
        Datum::Text(text) => marked(&|out| encoding::put_bytes(out, comparable_text(text, ty).as_bytes())),
        Datum::Bytea(bytes) => marked(&|out| encoding::put_bytes(out, bytes)),
        Datum::Enum(value) => marked(&|out| encoding::put_bytes(out, value.key())),
        Datum::Custom(value) => marked(&|out| encoding::put_bytes(out, &value.key())),
        Datum::Uuid(bytes) => marked(&|out| out.extend_from_slice(bytes)),
        Datum::Numeric(value) => marked(&|out| put_numeric(out, value)),
        Datum::TimeTz(time, zone) => marked(&|out| {
            encoding::put_int(out, time + i64::from(*zone) * 1_000_000);
            encoding::put_int(out, i64::from(*zone));
        }),
        Datum::Interval(interval) => {
            marked(&|out| out.extend_from_slice(&(interval.comparison_micros() as u128 ^ 1 << 127).to_be_bytes()))
        }
        // An empty array at the top level sorts below every scalar.
        Datum::Jsonb(document) if matches!(&**document, Jsonb::Array(elements) if elements.is_empty()) => {
            marked(&|out| out.push(0))
        }
        Datum::Jsonb(document) => marked(&|out| put_jsonb(out, document, ty.collation)),
        Datum::Array(array) if ty.oid == SqlType::OIDVECTOR.oid && purpose == Purpose::Order => marked(&|out| {
            encoding::put_uint(out, array.elements.len() as u64);
            put_array(out, array, ty.collation, purpose);
        }),
        Datum::Array(array) => marked(&|out| put_array(out, array, ty.collation, purpose)),
        Datum::Record(row) => marked(&|out| put_row(out, row, purpose)),
    }
}

fn put_array(out: &mut Vec<u8>, array: &crate::ArrayValue, collation: Collation, purpose: Purpose) {
    let ty = array.element.with_collation(collation);
    array.elements.iter().for_each(|element| put_value(out, element, ty, purpose));
    out.extend([ARRAY_END, array.dimensions.len() as u8]);
    for (length, lower) in &array.dimensions {
        encoding::put_int(out, i64::from(*length));
        encoding::put_int(out, i64::from(*lower));
    }
}

fn put_row(out: &mut Vec<u8>, row: &RecordValue, purpose: Purpose) {
    let length = row.iter().rposition(|field| !field.is_null()).map_or(0, |last| last + 1);
    for (position, field) in row[..length].iter().enumerate() {
        let ty = row.row_type.field(position);
        put_value(out, field, if purpose == Purpose::Grouping { ty.for_equality() } else { ty }, purpose);
    }
    out.push(ROW_END);
}

pub fn put_jsonb(out: &mut Vec<u8>, value: &Jsonb, collation: Collation) {
    let put_string = |out: &mut Vec<u8>, text: &str| match collation.is_linguistic() {
        true => encoding::put_bytes(out, &collation.sort_key(text)),
        false => encoding::put_bytes(out, text.as_bytes()),
    };
    out.push(value.rank() + 1);
    match value {
        Jsonb::Null => {}
        Jsonb::String(text) => put_string(out, text),
        Jsonb::Number(number) => put_numeric(out, number),
        Jsonb::Bool(value) => out.push(u8::from(*value)),
        Jsonb::Array(elements) => {
            encoding::put_uint(out, elements.len() as u64);
            elements.iter().for_each(|element| put_jsonb(out, element, collation));
        }
        Jsonb::Object(pairs) => {
            encoding::put_uint(out, pairs.len() as u64);
            for (key, member) in pairs {
                put_string(out, key);
                put_jsonb(out, member, collation);
            }
        }
    }
}

/// Reads a value that [`put`] appended; `None` if the bytes are malformed. Unless the type [`restores`], the result is only
/// good for building the same key again: it is an equal value or, for [`KeyForm::Opaque`], a bytea.
pub fn take(input: &mut &[u8], column: &KeyColumn) -> Option<Datum> {
    match *input.first()? {
        NULL_FIRST if column.nulls_first => {
            *input = &input[1..];
            return Some(Datum::Null);
        }
        NULL_LAST if !column.nulls_first => {
            *input = &input[1..];
            return Some(Datum::Null);
        }
        _ => {}
    }
    if !column.descending {
        return take_value(input, column.ty);
    }
    // Only the value is flipped, not its marker.
    let mut copy = input.to_vec();
    let from = usize::from(copy[0] == VALUE);
    invert(&mut copy[from..]);
    let mut rest = &copy[..];
    let value = take_value(&mut rest, column.ty)?;
    *input = &input[input.len() - rest.len()..];
    Some(value)
}

/// Passes over a value that [`put`] appended; `None` if its end cannot be found.
#[inline]
pub fn skip(input: &mut &[u8], column: &KeyColumn) -> Option<()> {
    if take_word(input, column).is_some() { Some(()) } else { skip_any(input, column) }
}

fn skip_any(input: &mut &[u8], column: &KeyColumn) -> Option<()> {
    let form = column.ty.capabilities().key;
    let is_string = matches!(form, Some(KeyForm::Text | KeyForm::Bytes | KeyForm::Enum | KeyForm::Opaque));
    match input.strip_prefix(&[VALUE]) {
        Some(mut rest) if is_string && !column.descending => encoding::skip_bytes(&mut rest).map(|()| *input = rest),
        _ => take(input, column).map(drop),
    }
}

/// [`take`] for the commonest keys, without a [`Datum`]. Consumes nothing and returns `None` for any other value.
#[inline]
pub(crate) fn take_word(input: &mut &[u8], column: &KeyColumn) -> Option<(Kind, i64)> {
    let kind = match column.ty.base() {
        SqlType::INT4 => Kind::Int4,
        SqlType::INT8 => Kind::Int8,
        SqlType::DATE => Kind::Date,
        SqlType::TIMESTAMP => Kind::Timestamp,
        SqlType::TIMESTAMPTZ => Kind::TimestampTz,
        _ => return None,
    };
    let mut rest = *input;
    let word = if column.descending { take_inverted_int(&mut rest) } else { encoding::take_int(&mut rest) }?;
    if matches!(kind, Kind::Int4 | Kind::Date) && i32::try_from(word).is_err() {
        return None;
    }
    *input = rest;
    Some((kind, word))
}

fn take_inverted_int(input: &mut &[u8]) -> Option<i64> {
    let mut copy = [0; 1 + size_of::<i64>()];
    let len = input.len().min(copy.len());
    copy.iter_mut().zip(*input).for_each(|(own, byte)| *own = !byte);
    let mut rest = &copy[..len];
    let value = encoding::take_int(&mut rest)?;
    *input = &input[len - rest.len()..];
    Some(value)
}

fn take_value(input: &mut &[u8], ty: SqlType) -> Option<Datum> {
    let form = match ty.base() {
        SqlType::INT4 | SqlType::INT8 => KeyForm::Int,
        // A shape has no order, but its spatial key does.
        _ => ty.capabilities().key.or_else(|| ty.is_geometric().then_some(KeyForm::Opaque))?,
    };
    if matches!(form, KeyForm::Bool | KeyForm::Int) {
        return int_of_type(encoding::take_int(input)?, ty);
    }
    let (marker, rest) = input.split_first()?;
    if *marker != VALUE {
        return None;
    }
    *input = rest;
    Some(match form {
        KeyForm::Bool | KeyForm::Int => return None,
        KeyForm::Float => {
            let value = encoding::take_f64(input)?;
            if ty.base() == SqlType::FLOAT4 { Datum::Float4(value as f32) } else { Datum::Float8(value) }
        }
        KeyForm::Text => match encoding::take_bytes(input)? {
            bytes if ty.oid == SqlType::CHAR.oid && bytes.len() == 1 => char_of_byte(bytes[0]),
            key if ty.collation.is_linguistic() => Datum::text(String::from_utf8(Collation::text_in(key)?).ok()?),
            bytes => Datum::text(String::from_utf8(bytes).ok()?),
        },
        KeyForm::Enum => Datum::Enum(EnumValue::new(ty.oid, &encoding::take_bytes(input)?)),
        KeyForm::Bytes | KeyForm::Opaque => Datum::Bytea(encoding::take_bytes(input)?.into()),
        KeyForm::Uuid => {
            let (bytes, rest) = input.split_first_chunk::<16>()?;
            *input = rest;
            Datum::Uuid(*bytes)
        }
        KeyForm::Numeric => Datum::Numeric(take_numeric(input)?),
        KeyForm::TimeTz => {
            let (utc, zone) = (encoding::take_int(input)?, encoding::take_int(input)?);
            Datum::TimeTz(utc - zone * 1_000_000, i32::try_from(zone).ok()?)
        }
        KeyForm::Interval => {
            let (bytes, rest) = input.split_first_chunk::<16>()?;
            *input = rest;
            let micros = (u128::from_be_bytes(*bytes) ^ 1 << 127) as i128;
            Datum::Interval(Box::new(interval_of_length(micros)?))
        }
    })
}

/// An interval that compares as `micros` microseconds. The months take what the days cannot hold, and the time the rest.
fn interval_of_length(mut micros: i128) -> Option<crate::Interval> {
    const DAY: i128 = 86_400_000_000;
    let mut take_units = |unit: i128| {
        let count = (micros / unit).clamp(i128::from(i32::MIN), i128::from(i32::MAX));
        micros -= count * unit;
        count as i32
    };
    let days = take_units(DAY);
    let months = take_units(30 * DAY);
    Some(crate::Interval { months, days, micros: i64::try_from(micros).ok()? })
}

fn int_of_type(value: i64, ty: SqlType) -> Option<Datum> {
    Some(match ty.base() {
        SqlType::BOOL => Datum::Bool(value != 0),
        SqlType::INT2 => Datum::Int2(value.try_into().ok()?),
        SqlType::INT4 => Datum::Int4(value.try_into().ok()?),
        SqlType::INT8 | SqlType::XID8 | SqlType::TID => Datum::Int8(value),
        SqlType::DATE => Datum::Date(value.try_into().ok()?),
        SqlType::TIME => Datum::Time(value),
        SqlType::TIMESTAMP => Datum::Timestamp(value),
        SqlType::TIMESTAMPTZ => Datum::TimestampTz(value),
        _ => Datum::Oid(value.try_into().ok()?),
    })
}

mod rank {
    pub const NEG_INFINITY: u8 = 0x08;
    pub const NEGATIVE: u8 = 0x10;
    pub const ZERO: u8 = 0x20;
    pub const POSITIVE: u8 = 0x30;
    pub const INFINITY: u8 = 0x40;
    pub const NAN: u8 = 0x50;
}

/// Appends a rank, the weight of the first base-10000 digit, each digit plus one, and a terminating zero, so that a
/// prefix sorts first. For a negative number, all but the rank is inverted.
fn put_numeric(out: &mut Vec<u8>, value: &Numeric) {
    let finite = value.with_digits(|negative, weight, digits| {
        if digits.is_empty() {
            out.push(rank::ZERO);
            return;
        }
        out.push(if negative { rank::NEGATIVE } else { rank::POSITIVE });
        let start = out.len();
        encoding::put_int(out, i64::from(weight));
        digits.iter().for_each(|digit| out.extend_from_slice(&(digit + 1).to_be_bytes()));
        out.extend_from_slice(&[0, 0]);
        if negative {
            invert(&mut out[start..]);
        }
    });
    if finite.is_none() {
        out.push(if value.is_nan() {
            rank::NAN
        } else if value.signum() > 0 {
            rank::INFINITY
        } else {
            rank::NEG_INFINITY
        });
    }
}

fn take_numeric(input: &mut &[u8]) -> Option<Numeric> {
    let (first, rest) = input.split_first()?;
    *input = rest;
    let negative = match *first {
        rank::NEG_INFINITY => return Some(Numeric::NEG_INFINITY),
        rank::ZERO => return Some(Numeric::ZERO),
        rank::INFINITY => return Some(Numeric::INFINITY),
        rank::NAN => return Some(Numeric::NAN),
        rank::NEGATIVE => true,
        rank::POSITIVE => false,
        _ => return None,
    };
    let mut copy = input.to_vec();
    if negative {
        invert(&mut copy);
    }
    let mut rest = &copy[..];
    let weight = i32::try_from(encoding::take_int(&mut rest)?).ok()?;
    let mut digits = Vec::new();
    loop {
        let (digit, after) = rest.split_first_chunk::<2>()?;
        rest = after;
        match u16::from_be_bytes(*digit) {
            0 => break,
            digit => digits.push(digit - 1),
        }
    }
    *input = &input[input.len() - rest.len()..];
    let last = digits.last().copied().unwrap_or(0);
    let trailing = if last % 1000 == 0 {
        3
    } else if last % 100 == 0 {
        2
    } else {
        i32::from(last % 10 == 0)
    };
    let scale = ((digits.len() as i32 - 1 - weight) * 4 - trailing).max(0);
    Numeric::from_parts(negative, weight, &digits, scale).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn ascending(ty: SqlType) -> KeyColumn {
        KeyColumn { ty, descending: false, nulls_first: false }
    }

    fn key(value: &Datum, column: &KeyColumn) -> Vec<u8> {
        let mut out = Vec::new();
        put(&mut out, value, column).unwrap();
        out
    }

    fn check_order(ty: SqlType, values: &[Datum]) {
        for descending in [false, true] {
            for nulls_first in [false, true] {
                let column = KeyColumn { ty, descending, nulls_first };
                for pair in values.windows(2) {
                    let (a, b) = (key(&pair[0], &column), key(&pair[1], &column));
                    assert_eq!(a < b, !descending, "{pair:?} {column:?}");
                    assert!(!a.starts_with(&b) && !b.starts_with(&a), "{pair:?}");
                }
                for value in values {
                    let null = key(&Datum::Null, &column);
                    assert_eq!(null < key(value, &column), nulls_first, "{value:?} {column:?}");
                    let bytes = key(value, &column);
                    let followed = [&bytes[..], &[0, 1]].concat();
                    let mut rest = &followed[..];
                    assert_eq!((skip(&mut rest, &column), rest), (Some(()), &[0, 1][..]), "{value:?} {column:?}");
                    let mut rest = &bytes[..];
                    let back = take(&mut rest, &column).unwrap();
                    assert!(rest.is_empty());
                    assert_eq!(key(&back, &column), bytes);
                    if restores(ty) {
                        assert_eq!(format!("{back:?}"), format!("{value:?}"));
                    }
                }
            }
        }
    }

    #[test]
    fn order_of_keys_is_order_of_values() {
        let ints = [i64::MIN, -257, -1, 0, 1, 255, 256, i64::MAX];
        check_order(SqlType::INT8, &ints.map(Datum::Int8));
        check_order(SqlType::INT2, &[i16::MIN, -1, 0, i16::MAX].map(Datum::Int2));
        check_order(SqlType::BOOL, &[Datum::Bool(false), Datum::Bool(true)]);
        let floats = [f64::NEG_INFINITY, -1.5, 0.0, 1e-300, 2.0, f64::INFINITY, f64::NAN];
        check_order(SqlType::FLOAT8, &floats.map(Datum::Float8));
        check_order(SqlType::TEXT, &["", "\0", "a", "a\0", "ab", "b", "ü"].map(Datum::text));
        check_order(SqlType::BPCHAR, &["", "a  ", "ab"].map(Datum::text));
        let swedish = SqlType::TEXT.with_collation(Collation::by_name("sv-x-icu").unwrap());
        check_order(swedish, &["", "a", "A", "ab", "B", "z", "a\u{308}", "ä"].map(Datum::text));
        let english = Collation::of_database(
            crate::CollationRules::libc("en_US.utf8", crate::OrderVersion::V2).unwrap().unwrap(),
            crate::OrderVersion::V2,
        );
        assert!(restores(SqlType::TEXT.with_collation(english)));
        check_order(SqlType::TEXT.with_collation(english), &["", "a", "A", "ä", "ab", "B"].map(Datum::text));
        let numbers = [
            "-Infinity",
            "-10000",
            "-9999.5",
            "-1",
            "-0.0001",
            "0",
            "0.00001",
            "0.5",
            "1",
            "1.0001",
            "9999",
            "10000",
            "1e40",
            "Infinity",
            "NaN",
        ];
        check_order(SqlType::NUMERIC, &numbers.map(|text| Datum::Numeric(text.parse().unwrap())));
        check_order(SqlType::UUID, &[Datum::Uuid([0; 16]), Datum::Uuid([255; 16])]);
        let intervals = [-5_i64, 0, 86_400_000_001]
            .map(|micros| Datum::Interval(Box::new(crate::Interval { months: 0, days: 0, micros })));
        check_order(SqlType::INTERVAL, &intervals);
    }

    #[test]
    fn the_longest_intervals_are_decoded() {
        let parts = [
            (i32::MIN, i32::MIN, i64::MIN),
            (-100_000_000, 0, -1),
            (0, i32::MAX, i64::MAX),
            (100_000_000, 7, 1),
            (i32::MAX, i32::MAX, i64::MAX),
        ];
        let intervals =
            parts.map(|(months, days, micros)| Datum::Interval(Box::new(crate::Interval { months, days, micros })));
        check_order(SqlType::INTERVAL, &intervals);
    }

    #[test]
    fn containers_keep_their_order() {
        let check = |ty, texts: &[&str]| {
            let parse = |text: &&str| Datum::parse(text, ty, &crate::EvalContext::detached()).unwrap();
            let values: Vec<Datum> = texts.iter().map(parse).collect();
            assert!(values.is_sorted_by(|a, b| crate::compare(a, b, ty).is_lt()), "{texts:?}");
            check_order(ty, &values);
        };
        check(
            SqlType::INT4_ARRAY,
            &["{}", "{-1}", "[0:0]={1}", "{1}", "{1,2}", "{{1,2}}", "{1,NULL}", "{2}", "{NULL}"],
        );
        check(
            SqlType::JSONB,
            &["[]", "null", "\"a\"", "-1", "2.5", "true", "[3]", "[[]]", "[1, 2]", "{}", "{\"a\": 1}"],
        );
        let row = SqlType::record_of([("a".into(), SqlType::INT4), ("b".into(), SqlType::TEXT)]);
        check(row, &["(1,a)", "(1,b)", "(1,)", "(2,a)", "(,a)", "(,)"]);
    }

    #[test]
    fn equal_values_have_equal_keys() {
        let same = |ty, a: Datum, b: Datum| assert_eq!(key(&a, &ascending(ty)), key(&b, &ascending(ty)));
        same(SqlType::NUMERIC, Datum::Numeric("1.0".parse().unwrap()), Datum::Numeric("1.000".parse().unwrap()));
        same(SqlType::FLOAT8, Datum::Float8(-0.0), Datum::Float8(0.0));
        same(SqlType::BPCHAR, Datum::text("a"), Datum::text("a   "));
    }

    #[test]
    fn unordered_types_are_rejected() {
        let array = crate::ArrayValue { element: SqlType::JSON, dimensions: Vec::new(), elements: Vec::new() };
        let error = put(&mut Vec::new(), &Datum::Array(std::sync::Arc::new(array)), &ascending(SqlType::JSON_ARRAY))
            .unwrap_err();
        assert_eq!(error.0.state.as_str(), "0A000");
    }

    proptest! {
        #[test]
        fn numerics_keep_their_order(a in -10_i128.pow(30)..10_i128.pow(30), b in -10_i128.pow(30)..10_i128.pow(30), x in 0_u16..20, y in 0_u16..20) {
            let (a, b) = (Numeric::from_scaled(a, x), Numeric::from_scaled(b, y));
            let column = ascending(SqlType::NUMERIC);
            let (ka, kb) = (key(&Datum::Numeric(a.clone()), &column), key(&Datum::Numeric(b.clone()), &column));
            prop_assert_eq!(ka.cmp(&kb), a.cmp(&b));
            match take(&mut &ka[..], &column) {
                Some(Datum::Numeric(back)) => prop_assert!(back == a),
                other => prop_assert!(false, "{:?}", other),
            }
        }

        #[test]
        fn garbage_never_panics(bytes: Vec<u8>, descending: bool) {
            for ty in [SqlType::INT4, SqlType::TEXT, SqlType::NUMERIC, SqlType::FLOAT8, SqlType::UUID, SqlType::INTERVAL, SqlType::TIMETZ, SqlType::BYTEA] {
                let _ = take(&mut &bytes[..], &KeyColumn { ty, descending, nulls_first: true });
            }
        }
    }
}
