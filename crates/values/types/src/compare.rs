//! The order of values.
//!
//! The order is that of PostgreSQL's default operator classes: NaN is above all numbers, -0 equals 0, text compares by
//! its collation, char(n) ignores trailing blanks, and a month has 30 days. NULL sorts last and equals itself, as sorting and
//! grouping require. Rows and ranges carry the types by which their fields and bounds compare.

use std::borrow::Cow;
use std::cmp::Ordering;

use crate::io::byte_of_char;
use crate::{ArrayValue, Collation, Datum, RecordValue, SqlType, keys};

/// The order of two values of one type (or of two integer or floating-point types).
#[inline]
pub fn compare(a: &Datum, b: &Datum, ty: SqlType) -> Ordering {
    interrupt::advance(16);
    match (a, b) {
        (Datum::Int4(a), Datum::Int4(b)) => a.cmp(b),
        (Datum::Int8(a), Datum::Int8(b)) | (Datum::TimestampTz(a), Datum::TimestampTz(b)) => a.cmp(b),
        _ => compare_other(a, b, ty),
    }
}

fn compare_other(a: &Datum, b: &Datum, ty: SqlType) -> Ordering {
    match (a, b) {
        (Datum::Text(a), Datum::Text(b)) if matches!(ty.base(), SqlType::BPCHAR | SqlType::CITEXT | SqlType::CHAR) => {
            compare_special_text(a, b, ty)
        }
        (Datum::Text(a), Datum::Text(b)) => ty.collation.compare(a, b),
        (Datum::Jsonb(a), Datum::Jsonb(b)) => a.compare(b, ty.collation),
        (Datum::Array(a), Datum::Array(b)) if ty.oid == SqlType::OIDVECTOR.oid => {
            a.elements.len().cmp(&b.elements.len()).then_with(|| compare_arrays(a, b, ty.collation))
        }
        (Datum::Array(a), Datum::Array(b)) => compare_arrays(a, b, ty.collation),
        _ => compare_natural(a, b),
    }
}

fn compare_special_text(a: &str, b: &str, ty: SqlType) -> Ordering {
    match ty.base() {
        SqlType::CHAR => byte_of_char(a).cmp(&byte_of_char(b)),
        _ => ty.collation.compare(&comparable_text(a, ty), &comparable_text(b, ty)),
    }
}

/// The part of a string that comparison sees: char(n) ignores trailing blanks, and citext ignores case.
pub(crate) fn comparable_text(text: &str, ty: SqlType) -> Cow<'_, str> {
    match ty.base() {
        SqlType::BPCHAR => without_padding(text).into(),
        SqlType::CITEXT => crate::letter_case::lower(text).into(),
        _ => text.into(),
    }
}

/// A char(n) without its trailing blanks. They are often many, so they are skipped a word at a time.
pub fn without_padding(mut text: &str) -> &str {
    while let Some(shorter) = text.strip_suffix("        ") {
        text = shorter;
    }
    text.trim_end_matches(' ')
}

#[inline]
pub fn compare_floats(a: f64, b: f64) -> Ordering {
    a.partial_cmp(&b).unwrap_or_else(|| a.is_nan().cmp(&b.is_nan()))
}

/// The order of values whose variant determines how they compare.
fn compare_natural(a: &Datum, b: &Datum) -> Ordering {
    use Datum as D;
    match (a, b) {
        (D::Null, D::Null) => Ordering::Equal,
        (D::Null, _) => Ordering::Greater,
        (_, D::Null) => Ordering::Less,
        (D::Int4(a), D::Int4(b)) => a.cmp(b),
        (D::Int8(a), D::Int8(b)) => a.cmp(b),
        (D::Text(a), D::Text(b)) => a.as_bytes().cmp(b.as_bytes()),
        (D::Bool(a), D::Bool(b)) => a.cmp(b),
        (D::Numeric(a), D::Numeric(b)) => a.cmp(b),
        (D::Bytea(a), D::Bytea(b)) => a.cmp(b),
        (D::Date(a), D::Date(b)) => a.cmp(b),
        (D::Time(a), D::Time(b)) => a.cmp(b),
        (D::TimeTz(a, az), D::TimeTz(b, bz)) => compare_timetz((*a, *az), (*b, *bz)),
        (D::Timestamp(a), D::Timestamp(b)) | (D::TimestampTz(a), D::TimestampTz(b)) => a.cmp(b),
        (D::Interval(a), D::Interval(b)) => a.comparison_micros().cmp(&b.comparison_micros()),
        (D::Uuid(a), D::Uuid(b)) => a.cmp(b),
        (D::Oid(a), D::Oid(b)) => a.cmp(b),
        (D::Array(a), D::Array(b)) => compare_arrays(a, b, Collation::DEFAULT),
        (D::Record(a), D::Record(b)) => compare_fields(a, b),
        (D::Enum(a), D::Enum(b)) => a.key().cmp(b.key()),
        (D::Custom(a), D::Custom(b)) => a.compare(&**b),
        _ => match (integer(a), integer(b), float(a), float(b)) {
            (Some(a), Some(b), ..) => a.cmp(&b),
            (_, _, Some(a), Some(b)) => compare_floats(a, b),
            _ => variant(a).cmp(&variant(b)),
        },
    }
}

fn integer(value: &Datum) -> Option<i64> {
    match value {
        Datum::Int2(value) => Some(i64::from(*value)),
        Datum::Int4(value) => Some(i64::from(*value)),
        Datum::Int8(value) => Some(*value),
        Datum::Oid(value) => Some(i64::from(*value)),
        _ => None,
    }
}

fn float(value: &Datum) -> Option<f64> {
    match value {
        Datum::Float4(value) => Some(f64::from(*value)),
        Datum::Float8(value) => Some(*value),
        _ => None,
    }
}

/// Values of different types are never compared by a bound expression; the order is still total.
fn variant(value: &Datum) -> u32 {
    value.natural_type().oid.0
}

/// By the moment in UTC, then by the zone.
#[inline]
pub fn compare_timetz((a, a_zone): (i64, i32), (b, b_zone): (i64, i32)) -> Ordering {
    let utc = |time: i64, zone: i32| time + i64::from(zone) * 1_000_000;
    utc(a, a_zone).cmp(&utc(b, b_zone)).then(a_zone.cmp(&b_zone))
}

/// Element by element, then by the number of elements, then by all lengths, then by all lower bounds.
fn compare_arrays(a: &ArrayValue, b: &ArrayValue, collation: Collation) -> Ordering {
    let element = a.element.with_collation(collation);
    (a.elements.iter().zip(&b.elements))
        .map(|(x, y)| compare(x, y, element))
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
        .then_with(|| a.elements.len().cmp(&b.elements.len()))
        .then_with(|| a.dimensions.len().cmp(&b.dimensions.len()))
        .then_with(|| a.dimensions.iter().map(|(length, _)| length).cmp(b.dimensions.iter().map(|(length, _)| length)))
        .then_with(|| a.dimensions.cmp(&b.dimensions))
}

fn compare_fields(a: &RecordValue, b: &RecordValue) -> Ordering {
    (a.iter().zip(b.iter()).enumerate())
        .map(|(position, (x, y))| compare_parts((x, a.row_type.field(position)), (y, b.row_type.field(position))))
        .find(|order| order.is_ne())
        .unwrap_or_else(|| a.len().cmp(&b.len()))
}

/// The order of two fields or bounds, each with its [`SqlType::as_part`]. The types can differ in a column of anonymous
/// records. The keys then decide, so that the order stays total.
pub(crate) fn compare_parts(a: (&Datum, SqlType), b: (&Datum, SqlType)) -> Ordering {
    let key = |(value, ty)| {
        let mut key = Vec::new();
        keys::put_ordered(&mut key, value, ty);
        key
    };
    if a.1 == b.1 { compare(a.0, b.0, a.1) } else { key(a).cmp(&key(b)) }
}

/// Whether two values group together: equal, or both NULL.
#[inline]
pub fn same_group(a: &Datum, b: &Datum, ty: SqlType) -> bool {
    compare(a, b, ty.for_equality()) == Ordering::Equal
}

impl Datum {
    /// An estimate of the heap memory in bytes, for memory accounting.
    #[inline]
    pub fn heap_bytes(&self) -> usize {
        match self {
            Datum::Null | Datum::Bool(_) | Datum::Int4(_) | Datum::Int8(_) | Datum::TimestampTz(_) => 0,
            Datum::Numeric(value) => value.heap_bytes(),
            Datum::Text(text) => text.len() + 16,
            _ => self.allocated_bytes(),
        }
    }

    fn allocated_bytes(&self) -> usize {
        match self {
            Datum::Bytea(bytes) => bytes.len() + 16,
            Datum::Enum(value) => value.key().len() + 20,
            Datum::Custom(value) => value.heap_bytes() + 16,
            Datum::Interval(_) => 16,
            Datum::Jsonb(document) => document.heap_bytes() + 48,
            Datum::Array(array) => {
                72 + array.elements.iter().map(|e| e.heap_bytes() + size_of::<Datum>()).sum::<usize>()
            }
            Datum::Record(fields) => 72 + fields.iter().map(|f| f.heap_bytes() + size_of::<Datum>()).sum::<usize>(),
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::EvalContext;

    fn ascending(ty: SqlType, texts: &[&str]) {
        let ctx = EvalContext::detached();
        let values: Vec<Datum> =
            texts.iter().map(|text| Datum::parse(text, ty, &ctx).unwrap()).chain([Datum::Null]).collect();
        for (i, a) in values.iter().enumerate() {
            for (j, b) in values.iter().enumerate() {
                assert_eq!(compare(a, b, ty), i.cmp(&j), "{ty} {a:?} {b:?}");
            }
        }
    }

    fn equal(ty: SqlType, a: &str, b: &str) {
        let ctx = EvalContext::detached();
        let key = |datum: &Datum| {
            let mut key = Vec::new();
            crate::keys::put_grouping(&mut key, datum, ty);
            key
        };
        let (a, b) = (Datum::parse(a, ty, &ctx).unwrap(), Datum::parse(b, ty, &ctx).unwrap());
        assert!(same_group(&a, &b, ty) && key(&a) == key(&b), "{a:?} {b:?}");
    }

    #[test]
    fn the_order_is_that_of_postgres() {
        ascending(SqlType::FLOAT8, &["-Infinity", "-1", "0", "1", "Infinity", "NaN"]);
        ascending(SqlType::NUMERIC, &["-Infinity", "-1.5", "0", "1e30", "Infinity", "NaN"]);
        ascending(SqlType::TEXT, &["", "A", "B", "a", "aa", "ä"]);
        ascending(SqlType::DATE, &["-infinity", "0044-03-15 BC", "2024-01-01", "infinity"]);
        ascending(SqlType::INTERVAL, &["-1 day", "0", "29 days", "1 mon", "31 days"]);
        ascending(SqlType::INT4_ARRAY, &["{}", "{1}", "{1,2}", "{1,NULL}", "{2}"]);
        ascending(SqlType::OIDVECTOR, &["", "1", "2", "1 1"]);
        ascending(SqlType::BOOL, &["f", "t"]);
        equal(SqlType::BPCHAR, "a ", "a   ");
        equal(SqlType::NUMERIC, "1.0", "1.000");
        equal(SqlType::FLOAT8, "-0", "0");
        equal(SqlType::INTERVAL, "1 mon", "30 days");
        equal(SqlType::JSONB, "{\"a\": 1.0}", "{\"a\": 1.00}");
    }
}
