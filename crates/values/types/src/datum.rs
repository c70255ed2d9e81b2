//! One SQL value.

use std::sync::Arc;

use crate::{CustomValue, Oid, RowType, SqlType};

/// A value. Its type is known from the column or the expression, and several types share a variant: the string types, json
/// and citext are `Text`; oid, xid, cid and the reg* types are `Oid`; xid8 and tid are `Int8`.
#[derive(Clone, Debug, Default)]
pub enum Datum {
    #[default]
    Null,
    Bool(bool),
    Int2(i16),
    Int4(i32),
    Int8(i64),
    Float4(f32),
    Float8(f64),
    Numeric(crate::Numeric),
    Text(Arc<str>),
    Bytea(Arc<[u8]>),
    /// Days since 2000-01-01; `i32::MIN` is -infinity, `i32::MAX` infinity.
    Date(i32),
    /// Microseconds since midnight.
    Time(i64),
    /// Microseconds since midnight, and seconds west of UTC.
    TimeTz(i64, i32),
    /// Microseconds since 2000-01-01 00:00; `i64::MIN` is -infinity, `i64::MAX` infinity.
    Timestamp(i64),
    /// The same, in UTC.
    TimestampTz(i64),
    Interval(Box<Interval>),
    Uuid([u8; 16]),
    Oid(u32),
    Jsonb(Arc<crate::Jsonb>),
    Array(Arc<ArrayValue>),
    /// A value of type `record` or of a composite type.
    Record(Arc<RecordValue>),
    Enum(EnumValue),
    /// A value of any other type: ranges, network addresses, text search and so on.
    Custom(Arc<dyn CustomValue>),
}

// Every row and batch is made of these.
const _: () = assert!(size_of::<Datum>() == 24);

/// The OID of an enum type followed by the key of a label ([`crate::enum_keys`]). The OID lets a field of an anonymous
/// record find its label.
#[derive(Clone, Debug)]
pub struct EnumValue(Arc<[u8]>);

impl EnumValue {
    pub fn new(ty: Oid, key: &[u8]) -> EnumValue {
        EnumValue(ty.0.to_be_bytes().iter().chain(key).copied().collect())
    }

    pub fn ty(&self) -> SqlType {
        Oid(u32::from_be_bytes(*self.0.first_chunk().expect("the value begins with an OID"))).into()
    }

    #[inline]
    pub fn key(&self) -> &[u8] {
        &self.0[size_of::<u32>()..]
    }
}

/// PostgreSQL's interval: three parts that are not converted into each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Interval {
    pub months: i32,
    pub days: i32,
    pub micros: i64,
}

/// An array of any number of dimensions, elements in row-major order.
#[derive(Clone, Debug)]
pub struct ArrayValue {
    pub element: SqlType,
    /// `(length, lower bound)` of each dimension; empty for the empty array.
    pub dimensions: Vec<(i32, i32)>,
    pub elements: Vec<Datum>,
}

impl ArrayValue {
    /// The elements of a text array that are not NULL.
    pub fn texts(&self) -> impl Iterator<Item = &str> {
        self.elements.iter().filter_map(|element| if let Datum::Text(text) = element { Some(&**text) } else { None })
    }
}

/// A row value. It dereferences to its fields.
#[derive(Clone, Debug)]
pub struct RecordValue {
    pub row_type: RowType,
    /// One for each attribute that is not dropped.
    pub fields: Vec<Datum>,
}

impl std::ops::Deref for RecordValue {
    type Target = [Datum];

    #[inline]
    fn deref(&self) -> &[Datum] {
        &self.fields
    }
}

pub type Row = Vec<Datum>;

impl Datum {
    #[inline]
    pub fn is_null(&self) -> bool {
        matches!(self, Datum::Null)
    }

    pub fn text(text: impl Into<Arc<str>>) -> Datum {
        interrupt::checkpoint();
        Datum::Text(text.into())
    }

    /// A one-dimensional array, or the empty array.
    pub fn array(element: SqlType, elements: Vec<Datum>) -> Datum {
        interrupt::checkpoint();
        let dimensions = if elements.is_empty() { Vec::new() } else { vec![(elements.len() as i32, 1)] };
        Datum::Array(Arc::new(ArrayValue { element, dimensions, elements }))
    }

    pub fn record(row_type: RowType, fields: Vec<Datum>) -> Datum {
        interrupt::checkpoint();
        Datum::Record(Arc::new(RecordValue { row_type, fields }))
    }

    /// A row value without a type, for internal use and for built-in results whose strings compare by their bytes.
    pub fn tuple(fields: impl IntoIterator<Item = Datum>) -> Datum {
        Datum::record(RowType::UNKNOWN, fields.into_iter().collect())
    }

    /// The 32-bit `xid` of a 64-bit transaction id, which consists of a time and a counter. Successive writers of a row
    /// should get different values.
    pub fn xid(txn: u64) -> Datum {
        // Fibonacci hashing spreads ids that differ by any small step.
        let spread = txn.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        // PostgreSQL reserves 0 to 2: invalid, bootstrap and frozen.
        Datum::Oid((spread as u32).max(3))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successive_writers_have_distinct_xids() {
        let xid = |txn| match Datum::xid(txn) {
            Datum::Oid(xid) => xid,
            other => panic!("{other:?}"),
        };
        let first = 457_000_000_000_000_123_u64;
        // Steps in the counter, in the milliseconds, and in both.
        for step in (1..4096_u64).flat_map(|step| [step, step << 18, (step << 18) + 1, step << 32]) {
            assert_ne!(xid(first), xid(first + step), "{step}");
        }
        assert_eq!(xid(0), 3);
    }
}
