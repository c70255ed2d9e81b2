//! Conversions between a [`Datum`] and the Rust types of the arguments and results of functions.

use std::sync::Arc;

use crate::{ArrayValue, CustomValue, Datum, Interval, Jsonb, Numeric};
use sqlstate::{SqlError, SqlResult};

/// A typed view of an argument.
pub trait FromDatum<'a>: Sized {
    fn from_datum(datum: &'a Datum) -> SqlResult<Self>;
}

/// A Rust value that a function can return.
pub trait IntoDatum {
    fn into_datum(self) -> SqlResult<Datum>;
}

#[cold]
pub fn mismatch(wanted: &str, found: &Datum) -> SqlError {
    SqlError::new(sqlstate::INTERNAL_ERROR, format!("a function that takes {wanted} was given {found:?}"))
}

/// Newtypes that distinguish SQL types with the same Rust representation.
#[derive(Clone, Copy)]
pub struct Date(pub i32);
#[derive(Clone, Copy)]
pub struct Time(pub i64);
#[derive(Clone, Copy)]
pub struct TimeTz(pub i64, pub i32);
#[derive(Clone, Copy)]
pub struct Timestamp(pub i64);
#[derive(Clone, Copy)]
pub struct TimestampTz(pub i64);
#[derive(Clone, Copy)]
pub struct OidArg(pub u32);

macro_rules! from_datum {
    ($($ty:ty, $name:literal, $($pattern:pat => $value:expr),+;)*) => {
        $(impl<'a> FromDatum<'a> for $ty {
            #[inline]
            fn from_datum(datum: &'a Datum) -> SqlResult<$ty> {
                match datum {
                    $($pattern => Ok($value),)+
                    other => Err(mismatch($name, other)),
                }
            }
        })*
    };
}

from_datum! {
    bool, "boolean", Datum::Bool(v) => *v;
    i16, "smallint", Datum::Int2(v) => *v;
    i32, "integer", Datum::Int4(v) => *v, Datum::Int2(v) => i32::from(*v);
    i64, "bigint", Datum::Int8(v) => *v, Datum::Int4(v) => i64::from(*v), Datum::Int2(v) => i64::from(*v);
    f32, "real", Datum::Float4(v) => *v;
    f64, "double precision", Datum::Float8(v) => *v, Datum::Float4(v) => f64::from(*v);
    &'a Numeric, "numeric", Datum::Numeric(v) => v;
    &'a str, "text", Datum::Text(v) => v;
    &'a Arc<str>, "text", Datum::Text(v) => v;
    &'a [u8], "bytea", Datum::Bytea(v) => v;
    &'a Interval, "interval", Datum::Interval(v) => v;
    &'a Jsonb, "jsonb", Datum::Jsonb(v) => v;
    &'a ArrayValue, "array", Datum::Array(v) => v;
    &'a [Datum], "record", Datum::Record(v) => v;
    [u8; 16], "uuid", Datum::Uuid(v) => *v;
    OidArg, "oid", Datum::Oid(v) => OidArg(*v);
    Date, "date", Datum::Date(v) => Date(*v);
    Time, "time", Datum::Time(v) => Time(*v);
    TimeTz, "time with time zone", Datum::TimeTz(v, zone) => TimeTz(*v, *zone);
    Timestamp, "timestamp", Datum::Timestamp(v) => Timestamp(*v);
    TimestampTz, "timestamp with time zone", Datum::TimestampTz(v) => TimestampTz(*v);
}

impl<'a, T: CustomValue> FromDatum<'a> for &'a T {
    fn from_datum(datum: &'a Datum) -> SqlResult<&'a T> {
        datum.downcast().ok_or_else(|| mismatch(std::any::type_name::<T>(), datum))
    }
}

impl<T: CustomValue> IntoDatum for T {
    fn into_datum(self) -> SqlResult<Datum> {
        Ok(Datum::custom(self))
    }
}

/// Any value, NULL included.
impl<'a> FromDatum<'a> for &'a Datum {
    #[inline]
    fn from_datum(datum: &'a Datum) -> SqlResult<&'a Datum> {
        Ok(datum)
    }
}

/// NULL becomes `None`.
impl<'a, T: FromDatum<'a>> FromDatum<'a> for Option<T> {
    fn from_datum(datum: &'a Datum) -> SqlResult<Option<T>> {
        if datum.is_null() { Ok(None) } else { T::from_datum(datum).map(Some) }
    }
}

macro_rules! into_datum {
    ($($ty:ty, $value:ident => $datum:expr;)*) => {
        $(impl IntoDatum for $ty {
            #[inline]
            fn into_datum(self) -> SqlResult<Datum> {
                let $value = self;
                Ok($datum)
            }
        })*
    };
}

into_datum! {
    bool, v => Datum::Bool(v);
    i16, v => Datum::Int2(v);
    i32, v => Datum::Int4(v);
    i64, v => Datum::Int8(v);
    f32, v => Datum::Float4(v);
    f64, v => Datum::Float8(v);
    Numeric, v => Datum::Numeric(v);
    &str, v => Datum::text(v);
    String, v => Datum::text(v);
    Vec<u8>, v => Datum::Bytea(v.into());
    Interval, v => Datum::Interval(Box::new(v));
    Jsonb, v => Datum::Jsonb(v.within_depth_limit(0)?.into());
    Datum, v => v;
    [u8; 16], v => Datum::Uuid(v);
    OidArg, v => Datum::Oid(v.0);
    Date, v => Datum::Date(v.0);
    Time, v => Datum::Time(v.0);
    TimeTz, v => Datum::TimeTz(v.0, v.1);
    Timestamp, v => Datum::Timestamp(v.0);
    TimestampTz, v => Datum::TimestampTz(v.0);
}

impl<T: IntoDatum> IntoDatum for SqlResult<T> {
    #[inline]
    fn into_datum(self) -> SqlResult<Datum> {
        self.and_then(T::into_datum)
    }
}

impl<T: IntoDatum> IntoDatum for Option<T> {
    #[inline]
    fn into_datum(self) -> SqlResult<Datum> {
        self.map_or(Ok(Datum::Null), T::into_datum)
    }
}
