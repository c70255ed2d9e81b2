//! The calling convention of built-in functions.
//!
//! A table is a list of `(name of PostgreSQL's internal function, implementation)`. The macro [`scalar!`] wraps a typed
//! closure:
//!
//! ```text
//! scalar!("int4pl", |a: i32, b: i32| a.checked_add(b).ok_or_else(|| out_of_range("integer")))
//! ```

use std::sync::Arc;

use crate::{
    ArrayValue, Collation, CustomValue, Datum, EvalContext, EvalError, EvalResult, Expr, Interval, Jsonb, Numeric, Row,
    SqlType,
};

/// The context of a call: the evaluation context, and the types of the arguments and the result.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    pub ctx: &'a EvalContext<'a>,
    pub(crate) types: ArgTypes<'a>,
    pub result: SqlType,
}

/// The source of the argument types.
#[derive(Clone, Copy)]
pub(crate) enum ArgTypes<'a> {
    Exprs(&'a [Expr]),
    Types(&'a [SqlType]),
}

impl<'a> Call<'a> {
    pub fn new(ctx: &'a EvalContext<'a>, types: &'a [SqlType], result: SqlType) -> Call<'a> {
        Call { ctx, types: ArgTypes::Types(types), result }
    }

    /// The order of the two arguments of a comparison.
    pub(crate) fn order(&self, args: &[&Datum]) -> std::cmp::Ordering {
        crate::compare(args[0], args[1], self.arg_type(0).with_collation(self.collation()))
    }

    /// The collation of an operation on the first two arguments. The binder has resolved any conflict between them.
    #[inline]
    pub(crate) fn collation(&self) -> Collation {
        match self.arg_type(0).collation {
            Collation::DEFAULT => self.arg_type(1).collation,
            collation => collation,
        }
    }

    pub fn arg_type(&self, at: usize) -> SqlType {
        match self.types {
            ArgTypes::Exprs(exprs) => exprs.get(at).map_or(SqlType::UNKNOWN, Expr::ty),
            ArgTypes::Types(types) => types.get(at).copied().unwrap_or(SqlType::UNKNOWN),
        }
    }
}

/// Arguments are never NULL where the table says that the function is strict.
pub type ScalarFn = fn(&Call<'_>, &[&Datum]) -> EvalResult<Datum>;

pub(crate) type Table = &'static [(&'static str, ScalarFn)];

/// The rows of one call of a set-returning function.
pub type Rows = Box<dyn Iterator<Item = EvalResult<Row>> + Send>;

pub(crate) type SetFn = fn(&Call<'_>, &[&Datum]) -> EvalResult<Rows>;
pub(crate) type SetTable = &'static [(&'static str, SetFn)];

/// An aggregate that needs all its input at once. It receives the values that are not NULL, at least one, and the result type.
pub(crate) type AggregateFn = fn(&[Datum], SqlType) -> EvalResult<Datum>;
/// By name and declared result type.
pub(crate) type AggregateTable = &'static [(&'static str, SqlType, AggregateFn)];

/// A set of one column.
pub(crate) fn column(values: Vec<Datum>) -> Rows {
    Box::new(values.into_iter().map(|value| Ok(vec![value])))
}

pub(crate) fn rows(rows: Vec<Row>) -> Rows {
    Box::new(rows.into_iter().map(Ok))
}

/// A typed view of an argument.
pub(crate) trait FromDatum<'a>: Sized {
    fn from_datum(datum: &'a Datum) -> EvalResult<Self>;
}

/// A Rust value that a function can return.
pub(crate) trait IntoDatum {
    fn into_datum(self) -> EvalResult<Datum>;
}

#[cold]
pub(crate) fn mismatch(wanted: &str, found: &Datum) -> EvalError {
    EvalError::new(sqlstate::INTERNAL_ERROR, format!("a function that takes {wanted} was given {found:?}"))
}

/// Newtypes that distinguish SQL types with the same Rust representation.
#[derive(Clone, Copy)]
pub(crate) struct Date(pub i32);
#[derive(Clone, Copy)]
pub(crate) struct Time(pub i64);
#[derive(Clone, Copy)]
pub(crate) struct TimeTz(pub i64, pub i32);
#[derive(Clone, Copy)]
pub(crate) struct Timestamp(pub i64);
#[derive(Clone, Copy)]
pub(crate) struct TimestampTz(pub i64);
#[derive(Clone, Copy)]
pub(crate) struct OidArg(pub u32);

macro_rules! from_datum {
    ($($ty:ty, $name:literal, $($pattern:pat => $value:expr),+;)*) => {
        $(impl<'a> FromDatum<'a> for $ty {
            #[inline]
            fn from_datum(datum: &'a Datum) -> EvalResult<$ty> {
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
    fn from_datum(datum: &'a Datum) -> EvalResult<&'a T> {
        datum.downcast().ok_or_else(|| mismatch(std::any::type_name::<T>(), datum))
    }
}

impl<T: CustomValue> IntoDatum for T {
    fn into_datum(self) -> EvalResult<Datum> {
        Ok(Datum::custom(self))
    }
}

/// Any value, NULL included.
impl<'a> FromDatum<'a> for &'a Datum {
    #[inline]
    fn from_datum(datum: &'a Datum) -> EvalResult<&'a Datum> {
        Ok(datum)
    }
}

/// NULL becomes `None`.
impl<'a, T: FromDatum<'a>> FromDatum<'a> for Option<T> {
    fn from_datum(datum: &'a Datum) -> EvalResult<Option<T>> {
        if datum.is_null() { Ok(None) } else { T::from_datum(datum).map(Some) }
    }
}

macro_rules! into_datum {
    ($($ty:ty, $value:ident => $datum:expr;)*) => {
        $(impl IntoDatum for $ty {
            #[inline]
            fn into_datum(self) -> EvalResult<Datum> {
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
    Jsonb, v => Datum::Jsonb(v.into());
    Datum, v => v;
    [u8; 16], v => Datum::Uuid(v);
    OidArg, v => Datum::Oid(v.0);
    Date, v => Datum::Date(v.0);
    Time, v => Datum::Time(v.0);
    TimeTz, v => Datum::TimeTz(v.0, v.1);
    Timestamp, v => Datum::Timestamp(v.0);
    TimestampTz, v => Datum::TimestampTz(v.0);
}

impl<T: IntoDatum> IntoDatum for EvalResult<T> {
    #[inline]
    fn into_datum(self) -> EvalResult<Datum> {
        self.and_then(T::into_datum)
    }
}

impl<T: IntoDatum> IntoDatum for Option<T> {
    #[inline]
    fn into_datum(self) -> EvalResult<Datum> {
        self.map_or(Ok(Datum::Null), T::into_datum)
    }
}

#[cold]
pub(crate) fn wrong_count(name: &str, count: usize) -> EvalError {
    EvalError::new(sqlstate::INTERNAL_ERROR, format!("function {name} was given {count} arguments"))
}

/// An entry of a table: a name and a typed closure; the form with `call;` first also sees the [`Call`].
macro_rules! scalar {
    ($name:expr, || $body:expr) => {
        scalar!($name, |_call;| $body)
    };
    ($name:expr, |$($arg:ident : $ty:ty),*| $body:expr) => {
        scalar!($name, |_call; $($arg: $ty),*| $body)
    };
    ($name:expr, |$call:ident; $($arg:ident : $ty:ty),*| $body:expr) => {
        ($name, {
            fn run($call: &$crate::native::Call<'_>, args: &[&$crate::Datum]) -> $crate::EvalResult<$crate::Datum> {
                let [$($arg),*] = args else { return Err($crate::native::wrong_count($name, args.len())) };
                $(let $arg = <$ty as $crate::native::FromDatum>::from_datum($arg)?;)*
                $crate::native::IntoDatum::into_datum($body)
            }
            run as $crate::native::ScalarFn
        })
    };
}

/// A table of `=`, `<>`, `<`, `<=`, `>`, `>=` and the three-way comparison, in the order of [`compare`](crate::compare).
macro_rules! comparisons {
    ($prefix:literal) => {
        &[
            (concat!($prefix, "eq"), |call, args| Ok($crate::Datum::Bool(call.order(args).is_eq()))),
            (concat!($prefix, "ne"), |call, args| Ok($crate::Datum::Bool(call.order(args).is_ne()))),
            (concat!($prefix, "lt"), |call, args| Ok($crate::Datum::Bool(call.order(args).is_lt()))),
            (concat!($prefix, "le"), |call, args| Ok($crate::Datum::Bool(call.order(args).is_le()))),
            (concat!($prefix, "gt"), |call, args| Ok($crate::Datum::Bool(call.order(args).is_gt()))),
            (concat!($prefix, "ge"), |call, args| Ok($crate::Datum::Bool(call.order(args).is_ge()))),
            (concat!($prefix, "cmp"), |call, args| Ok($crate::Datum::Int4(call.order(args) as i32))),
        ]
    };
}

pub(crate) use {comparisons, scalar};
