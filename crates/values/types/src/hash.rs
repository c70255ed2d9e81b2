//! PostgreSQL's hashes of values.
//!
//! They assign rows to hash partitions, which a dump loads directly, and applications derive lock keys and shard numbers
//! from them. The results are therefore PostgreSQL's on a little-endian machine: Bob Jenkins's lookup3 with its initial
//! state. The exceptions are enums, which PostgreSQL hashes by OID, hstore, and nondeterministic collations.

use crate::compare::comparable_text;
use crate::lookup3::{bytes, integer};
use crate::{Datum, Jsonb, Numeric, SqlType, TypeCategory};
use sqlstate::SqlResult;

/// Whether the type has a hash function. For a row type, this does not check the fields.
pub fn supports(ty: SqlType) -> bool {
    use SqlType as T;
    match ty.element() {
        Some(element) => supports(element),
        None if crate::modules::custom_type(ty).is_none() => ty.capabilities().key.is_some(),
        None => {
            ty.category() == TypeCategory::Range
                || matches!(ty.base(), T::INET | T::CIDR | T::MACADDR | T::MACADDR8 | T::PG_LSN | T::HSTORE)
        }
    }
}

/// The 64-bit hash; 0 for NULL. With seed 0, its low half is the 32-bit hash.
pub fn value(datum: &Datum, ty: SqlType, seed: i64) -> SqlResult<i64> {
    interrupt::checkpoint();
    Ok(match datum {
        Datum::Null => 0,
        Datum::Bool(value) => integer(i64::from(*value), seed),
        Datum::Int2(value) => integer(i64::from(*value), seed),
        Datum::Int4(value) | Datum::Date(value) => integer(i64::from(*value), seed),
        Datum::Oid(value) => integer(i64::from(*value), seed),
        // The halves of the block number, then the offset.
        Datum::Int8(tid) if ty.base() == SqlType::TID => {
            bytes([32, 16, 0].map(|shift| ((tid >> shift) as u16).to_le_bytes()).as_flattened(), seed)
        }
        Datum::Int8(value) | Datum::Time(value) | Datum::Timestamp(value) | Datum::TimestampTz(value) => {
            integer(*value, seed)
        }
        Datum::TimeTz(time, zone) => integer(*time, seed) ^ integer(i64::from(*zone), seed),
        Datum::Interval(interval) => integer(interval.comparison_micros() as i64, seed),
        Datum::Float4(value) => float(f64::from(*value), seed),
        Datum::Float8(value) => float(*value, seed),
        Datum::Numeric(value) => numeric(value, seed),
        Datum::Text(text) => string(text, ty, seed),
        Datum::Bytea(value) => bytes(value, seed),
        Datum::Uuid(value) => bytes(value, seed),
        Datum::Enum(value) => bytes(value.key(), seed),
        Datum::Jsonb(document) => jsonb(document, seed),
        Datum::Array(array) if ty.base() == SqlType::OIDVECTOR => {
            let oids = array.elements.iter().map(|oid| if let Datum::Oid(oid) = oid { *oid } else { 0 });
            bytes(&oids.flat_map(u32::to_le_bytes).collect::<Vec<u8>>(), seed)
        }
        Datum::Array(array) => {
            let element = array.element.with_collation(ty.collation);
            sequence(1, array.elements.iter().map(|item| value(item, element, seed)))?
        }
        Datum::Record(fields) => {
            let columns = ty.record_columns();
            let declared = |position: usize| Some(columns.as_ref()?.get(position)?.1);
            let field = |(position, field): (usize, &Datum)| {
                let ty = match fields.row_type.field(position) {
                    SqlType::UNKNOWN => declared(position).map_or_else(|| field.natural_type(), SqlType::base),
                    carried => carried,
                };
                value(field, ty, seed)
            };
            sequence(0, fields.iter().enumerate().map(field))?
        }
        Datum::Custom(custom) => custom.hash(seed)?,
    })
}

/// Combines the hashes of the elements of a list.
pub(crate) fn sequence(start: i64, mut hashes: impl Iterator<Item = SqlResult<i64>>) -> SqlResult<i64> {
    hashes.try_fold(start, |combined, hash| Ok(combined.wrapping_mul(31).wrapping_add(hash?)))
}

/// Rotates each half by one bit.
pub(crate) fn rotate(hash: i64) -> i64 {
    i64::from(((hash >> 32) as u32).rotate_left(1)) << 32 | i64::from((hash as u32).rotate_left(1))
}

fn float(value: f64, seed: i64) -> i64 {
    if value == 0.0 { seed } else { bytes(&if value.is_nan() { f64::NAN } else { value }.to_le_bytes(), seed) }
}

fn numeric(value: &Numeric, seed: i64) -> i64 {
    let finite = value.with_digits(|_, weight, digits| match digits {
        [] => seed.wrapping_sub(1),
        _ => bytes(&digits.iter().flat_map(|digit| digit.to_le_bytes()).collect::<Vec<u8>>(), seed) ^ i64::from(weight),
    });
    finite.unwrap_or(seed)
}

fn string(text: &str, ty: SqlType, seed: i64) -> i64 {
    let text = comparable_text(text, ty);
    match ty.base() {
        SqlType::CHAR => integer(i64::from(crate::io::byte_of_char(&text) as i8), seed),
        _ if ty.collation.is_deterministic() => bytes(text.as_bytes(), seed),
        _ => bytes(&ty.collation.sort_key(&text), seed),
    }
}

/// What the start of an array and of an object adds to the hash.
const ARRAY_FLAG: i64 = 0x4000_0000_4000_0000;
const OBJECT_FLAG: i64 = 0x2000_0000_2000_0000;

fn jsonb(document: &Jsonb, seed: i64) -> i64 {
    match document {
        Jsonb::Array(elements) if elements.is_empty() => seed,
        Jsonb::Object(pairs) if pairs.is_empty() => seed,
        Jsonb::Array(_) | Jsonb::Object(_) => add_jsonb(0, document, seed),
        // PostgreSQL stores a scalar as an array of one element.
        scalar => add_jsonb(ARRAY_FLAG, scalar, seed),
    }
}

fn add_jsonb(hash: i64, item: &Jsonb, seed: i64) -> i64 {
    let scalar = match item {
        Jsonb::Array(elements) => {
            return elements.iter().fold(hash ^ ARRAY_FLAG, |hash, element| add_jsonb(hash, element, seed));
        }
        Jsonb::Object(pairs) => {
            let add = |hash, (key, member): &(std::sync::Arc<str>, Jsonb)| {
                add_jsonb(rotate(hash) ^ bytes(key.as_bytes(), seed), member, seed)
            };
            return pairs.iter().fold(hash ^ OBJECT_FLAG, add);
        }
        Jsonb::Null => seed.wrapping_add(1),
        Jsonb::String(text) => bytes(text.as_bytes(), seed),
        Jsonb::Number(number) => numeric(number, seed),
        Jsonb::Bool(value) if seed != 0 => integer(i64::from(*value), seed),
        Jsonb::Bool(true) => 2,
        Jsonb::Bool(false) => 4,
    };
    rotate(hash) ^ scalar
}
