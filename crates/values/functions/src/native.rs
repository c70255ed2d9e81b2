//! The calling convention of built-in functions.
//!
//! A table is a list of `(name of PostgreSQL's internal function, implementation)`. The macro [`scalar!`] wraps a typed
//! closure:
//!
//! ```text
//! scalar!("int4pl", |a: i32, b: i32| a.checked_add(b).ok_or_else(|| out_of_range("integer")))
//! ```

use sqlstate::{SqlError, SqlResult};
use types::{Collation, Datum, EvalContext, Row, SqlType};

use crate::Expr;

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
    #[inline]
    pub fn new(ctx: &'a EvalContext<'a>, types: &'a [SqlType], result: SqlType) -> Call<'a> {
        Call { ctx, types: ArgTypes::Types(types), result }
    }

    /// A call that also knows the domains of its arguments.
    pub fn with_arguments(ctx: &'a EvalContext<'a>, args: &'a [Expr], result: SqlType) -> Call<'a> {
        Call { ctx, types: ArgTypes::Exprs(args), result }
    }

    /// Checks the result of a function that [populates a row](crate::populates_row) against the domain of its first argument.
    pub(crate) fn check_populated(&self, row: Datum) -> SqlResult<Datum> {
        match self.types {
            ArgTypes::Exprs([base, ..]) if base.ty().is_composite() => self.ctx.check_domain(row, base.argument_type()),
            ArgTypes::Exprs([base, ..]) if base.ty() != self.result => self.check_width(row),
            _ => Ok(row),
        }
    }

    /// 42804 if a column definition list has another number of columns than the row.
    fn check_width(&self, row: Datum) -> SqlResult<Datum> {
        match (&row, self.result.record_columns()) {
            (Datum::Record(fields), Some(columns)) if fields.len() != columns.len() => Err(SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                "function return row and query-specified return row do not match",
            )),
            _ => Ok(row),
        }
    }

    /// Runs the code of a function under the limits of `interrupt`. Every call of a built-in scalar function passes here.
    #[inline]
    pub(crate) fn invoke(&self, function: ScalarFn, args: &[&Datum]) -> SqlResult<Datum> {
        limited(input_bytes(args), self.ctx, || function(self, args))
    }

    /// The order of the two arguments of a comparison.
    pub(crate) fn order(&self, args: &[&Datum]) -> std::cmp::Ordering {
        types::compare(args[0], args[1], self.arg_type(0).with_collation(self.collation()))
    }

    /// The collation of an operation on the first two arguments. The binder has resolved any conflict between them.
    #[inline]
    pub(crate) fn collation(&self) -> Collation {
        self.arg_type(0).collation.or(self.arg_type(1).collation)
    }

    #[inline]
    pub fn arg_type(&self, at: usize) -> SqlType {
        match self.types {
            ArgTypes::Exprs(exprs) => exprs.get(at).map_or(SqlType::UNKNOWN, Expr::ty),
            ArgTypes::Types(types) => types.get(at).copied().unwrap_or(SqlType::UNKNOWN),
        }
    }
}

#[inline]
pub(crate) fn input_bytes(args: &[&Datum]) -> usize {
    args.iter().map(|arg| arg.shallow_bytes()).sum()
}

/// Computes a value from `input_bytes` of arguments. Those of fixed width count as zero: they cannot make a large value.
#[inline]
pub(crate) fn limited(
    input_bytes: usize,
    ctx: &EvalContext<'_>,
    compute: impl FnOnce() -> SqlResult<Datum>,
) -> SqlResult<Datum> {
    if input_bytes == 0 {
        return compute();
    }
    interrupt::process(input_bytes, &|| ctx.environment.check_cancelled(), || compute()?.within_limits())
}

/// Evaluates an explicit cast, for a function that cannot depend on the code of all the others.
pub(crate) fn evaluate_cast(
    value: Datum,
    to: SqlType,
    method: types::CastMethod,
    ctx: &EvalContext<'_>,
) -> SqlResult<Datum> {
    let arg = Box::new(Expr::Const { ty: value.natural_type(), value });
    Expr::Cast { arg, method, ty: to, explicit: true }.eval(&[], ctx)
}

/// A scalar function. Its arguments are never NULL if its table entry is strict.
pub type ScalarFn = fn(&Call<'_>, &[&Datum]) -> SqlResult<Datum>;

pub(crate) type Table = &'static [(&'static str, ScalarFn)];

/// The rows of one call of a set-returning function.
pub type Rows = Box<dyn Iterator<Item = SqlResult<Row>> + Send>;

pub type SetFn = fn(&Call<'_>, &[&Datum]) -> SqlResult<Rows>;
pub(crate) type SetTable = &'static [(&'static str, SetFn)];

/// An aggregate that needs all its input at once. It receives the values that are not NULL, at least one, and the result type.
pub(crate) type AggregateFn = fn(&[Datum], SqlType) -> SqlResult<Datum>;
/// By name and declared result type.
pub(crate) type AggregateTable = &'static [(&'static str, SqlType, AggregateFn)];

/// A set of one column.
pub(crate) fn column(values: Vec<Datum>) -> Rows {
    Box::new(values.into_iter().map(|value| Ok(vec![value])))
}

pub(crate) fn rows(rows: Vec<Row>) -> Rows {
    Box::new(rows.into_iter().map(Ok))
}

#[cold]
pub(crate) fn wrong_count(name: &str, count: usize) -> SqlError {
    SqlError::new(sqlstate::INTERNAL_ERROR, format!("function {name} was given {count} arguments"))
}

/// Builds a table entry from a name and a typed closure. The form that begins with `call;` also receives the [`Call`].
macro_rules! scalar {
    ($name:expr, || $body:expr) => {
        scalar!($name, |_call;| $body)
    };
    ($name:expr, |$($arg:ident : $ty:ty),*| $body:expr) => {
        scalar!($name, |_call; $($arg: $ty),*| $body)
    };
    ($name:expr, |$call:ident; $($arg:ident : $ty:ty),*| $body:expr) => {
        ($name, {
            fn run($call: &$crate::native::Call<'_>, args: &[&types::Datum]) -> sqlstate::SqlResult<types::Datum> {
                let [$($arg),*] = args else { return Err($crate::native::wrong_count($name, args.len())) };
                $(let $arg = <$ty as types::convert::FromDatum>::from_datum($arg)?;)*
                types::convert::IntoDatum::into_datum($body)
            }
            run as $crate::native::ScalarFn
        })
    };
}

/// A table of `=`, `<>`, `<`, `<=`, `>`, `>=` and the three-way comparison, in the order of [`compare`](types::compare).
macro_rules! comparisons {
    ($prefix:literal) => {
        &[
            (concat!($prefix, "eq"), |call, args| Ok(types::Datum::Bool(call.order(args).is_eq()))),
            (concat!($prefix, "ne"), |call, args| Ok(types::Datum::Bool(call.order(args).is_ne()))),
            (concat!($prefix, "lt"), |call, args| Ok(types::Datum::Bool(call.order(args).is_lt()))),
            (concat!($prefix, "le"), |call, args| Ok(types::Datum::Bool(call.order(args).is_le()))),
            (concat!($prefix, "gt"), |call, args| Ok(types::Datum::Bool(call.order(args).is_gt()))),
            (concat!($prefix, "ge"), |call, args| Ok(types::Datum::Bool(call.order(args).is_ge()))),
            (concat!($prefix, "cmp"), |call, args| Ok(types::Datum::Int4(call.order(args) as i32))),
        ]
    };
}

pub(crate) use {comparisons, scalar};

/// The functions and aggregates of one family of types.
pub(crate) struct Module {
    pub functions: &'static [Table],
    pub set_functions: SetTable,
    pub aggregates: AggregateTable,
}

impl Module {
    pub const EMPTY: Module = Module { functions: &[], set_functions: &[], aggregates: &[] };
}
