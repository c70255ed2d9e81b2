//! The tables in which built-in functions are found by OID, and the types of their arguments.
//!
//! As in the crate `functions`, an entry pairs a typed closure with the `prosrc` of the rows of `pg_proc` that it implements.
//! An argument of another type is an internal error. A name that ends with `*` stands for all that begin with it.
//!
//! ```text
//! immediate!("currval_oid", |session; sequence: Oid| session.currval(sequence))
//! waiting!("pg_cancel_backend", |call; process: i32| send(call.session, process, Signal::Cancel, 0).await)
//! ```

use env::BoxFuture;
use executor::Context;
use functions::FunctionEntry;
use sqlstate::SqlResult;
use types::convert::{FromDatum, OidArg, TimestampTz};
use types::table::StaticMap;
use types::{ArrayValue, Datum, EvalContext, FunctionId, Interval, Oid, Row, SqlType};

use crate::Functions;

pub struct Entry<F> {
    pub sources: &'static [&'static str],
    pub run: F,
}

/// A scalar function that never waits.
pub(crate) type Immediate = fn(&Functions, &EvalContext<'_>, &[&Datum]) -> SqlResult<Datum>;

/// A set-returning function that never waits.
pub(crate) type Set = fn(&Functions, &[&Datum]) -> SqlResult<Vec<Row>>;

/// A function that may wait. If it returns a set, its value is made by [`records`].
pub type Waiting<S> = for<'a> fn(Call<'a, S>) -> BoxFuture<'a, SqlResult<Datum>>;

/// One call of a function that may wait. `S` is the part of the session that the functions of its table need.
pub struct Call<'a, S> {
    pub session: &'a S,
    pub ctx: &'a Context,
    pub function: &'static FunctionEntry,
    pub args: &'a [Datum],
}

pub struct Table<F: 'static>(StaticMap<FunctionId, (&'static FunctionEntry, &'static Entry<F>)>);

impl<F> Table<F> {
    pub fn new(topics: &[&'static [Entry<F>]]) -> Table<F> {
        let mut by_id = StaticMap::default();
        for entry in topics.iter().copied().flatten() {
            for source in entry.sources {
                let (prefix, before) = (source.strip_suffix('*'), by_id.len());
                let is_named = |it: &str| prefix.map_or(it == *source, |prefix| it.starts_with(prefix));
                for function in functions::all().iter().filter(|function| is_named(function.source)) {
                    let earlier = by_id.insert(function.id, (function, entry));
                    assert!(earlier.is_none(), "the function {} is registered twice", function.source);
                }
                assert!(by_id.len() > before, "no row of pg_proc has the function {source}");
            }
        }
        Table(by_id)
    }

    pub fn get(&self, function: FunctionId) -> Option<&'static F> {
        self.0.get(&function).map(|&(_, entry)| &entry.run)
    }

    /// Also `None` for a strict function with a NULL argument.
    fn callable(&self, function: FunctionId, args: &[Datum]) -> Option<(&'static FunctionEntry, &'static Entry<F>)> {
        self.0.get(&function).copied().filter(|(function, _)| !function.strict || !args.iter().any(Datum::is_null))
    }
}

impl<S: Send + Sync + 'static> Table<Waiting<S>> {
    /// `None` if the table lacks the function, or if the function is strict and an argument is NULL.
    pub fn start<'a>(
        &self,
        session: &'a S,
        ctx: &'a Context,
        function: FunctionId,
        args: &'a [Datum],
    ) -> Option<BoxFuture<'a, SqlResult<Datum>>> {
        let (function, entry) = self.callable(function, args)?;
        Some((entry.run)(Call { session, ctx, function, args }))
    }

    /// Like [`Table::start`], for a `session` that is made only if the function is called.
    pub fn start_with<'a>(
        &self,
        session: impl FnOnce() -> S,
        ctx: &'a Context,
        function: FunctionId,
        args: &'a [Datum],
    ) -> Option<BoxFuture<'a, SqlResult<Datum>>> {
        let ((function, entry), session) = (self.callable(function, args)?, session());
        Some(Box::pin(async move { (entry.run)(Call { session: &session, ctx, function, args }).await }))
    }
}

/// A typed view of an argument.
pub trait Argument<'a>: Sized {
    fn read(value: &'a Datum) -> SqlResult<Self>;

    /// Reads the next argument. One that an overload lacks counts as NULL.
    fn take(args: &mut dyn ExactSizeIterator<Item = &'a Datum>) -> SqlResult<Self> {
        Self::read(args.next().unwrap_or(&Datum::Null))
    }
}

macro_rules! arguments {
    ($($ty:ty),*) => {
        $(impl<'a> Argument<'a> for $ty {
            fn read(value: &'a Datum) -> SqlResult<$ty> {
                FromDatum::from_datum(value)
            }
        })*
    };
}

arguments!(bool, i32, i64, f64, TimestampTz, &'a str, &'a [u8], &'a Interval, &'a ArrayValue, &'a Datum);

impl Argument<'_> for Oid {
    fn read(value: &Datum) -> SqlResult<Oid> {
        OidArg::from_datum(value).map(|OidArg(oid)| Oid(oid))
    }
}

impl<'a, T: Argument<'a>> Argument<'a> for Option<T> {
    fn read(value: &'a Datum) -> SqlResult<Option<T>> {
        if value.is_null() { Ok(None) } else { T::read(value).map(Some) }
    }
}

/// An object that one overload takes by its name, and another by its OID or number.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum NameOr<'a, T> {
    Name(&'a str),
    Id(T),
}

impl<'a, T: Argument<'a>> Argument<'a> for NameOr<'a, T> {
    fn read(value: &'a Datum) -> SqlResult<NameOr<'a, T>> {
        match value {
            Datum::Text(name) => Ok(NameOr::Name(name)),
            _ => T::read(value).map(NameOr::Id),
        }
    }
}

/// A first argument that only some overloads have. All of them have `REST` others.
pub struct Leading<T, const REST: usize>(pub Option<T>);

impl<'a, T: Argument<'a>, const REST: usize> Argument<'a> for Leading<T, REST> {
    fn read(value: &'a Datum) -> SqlResult<Self> {
        T::read(value).map(Some).map(Leading)
    }

    fn take(args: &mut dyn ExactSizeIterator<Item = &'a Datum>) -> SqlResult<Self> {
        if args.len() > REST { T::take(args).map(Some).map(Leading) } else { Ok(Leading(None)) }
    }
}

/// The value of a function that returns `void`.
pub fn void(_: ()) -> Datum {
    Datum::text("")
}

/// The value of a function that may wait and returns a set.
pub fn records(rows: impl IntoIterator<Item = Row>) -> Datum {
    Datum::array(SqlType::RECORD, rows.into_iter().map(Datum::tuple).collect())
}

/// Declares a variable for each argument, in order. It returns from the enclosing function if a type is wrong.
#[macro_export]
macro_rules! bind_arguments {
    ($args:expr; $($name:ident: $ty:ty),*) => {
        let _rest = &mut $args;
        $(let $name: $ty = $crate::Argument::take(&mut *_rest)?;)*
    };
}

/// An entry of a function that may wait. The closure first receives the [`Call`], and its body may use `await`.
#[macro_export]
macro_rules! waiting {
    ($($source:literal)|+, |$call:ident $(; $($name:ident: $ty:ty),+)?| $body:expr) => {
        $crate::Entry::<$crate::Waiting<_>> {
            sources: &[$($source),+],
            run: |$call| {
                Box::pin(async move {
                    $crate::bind_arguments!($call.args.iter(); $($($name: $ty),+)?);
                    let value = $body;
                    types::convert::IntoDatum::into_datum(value)
                })
            },
        }
    };
}

/// An entry of an [`Immediate`] function. The closure first receives the [`Functions`], and optionally the evaluation context.
macro_rules! immediate {
    ($($source:literal)|+, |$session:ident $(; $($name:ident: $ty:ty),+)?| $body:expr) => {
        immediate!($($source)|+, |$session, _ctx $(; $($name: $ty),+)?| $body)
    };
    ($($source:literal)|+, |$session:ident, $ctx:ident $(; $($name:ident: $ty:ty),+)?| $body:expr) => {
        $crate::Entry::<$crate::table::Immediate> {
            sources: &[$($source),+],
            run: |$session, $ctx, args| {
                $crate::bind_arguments!(args.iter().copied(); $($($name: $ty),+)?);
                types::convert::IntoDatum::into_datum($body)
            },
        }
    };
}

/// An entry of a [`Set`] function.
macro_rules! set {
    ($source:literal, |$session:ident $(; $($name:ident: $ty:ty),+)?| $body:expr) => {
        $crate::Entry::<$crate::table::Set> {
            sources: &[$source],
            run: |$session, args| {
                $crate::bind_arguments!(args.iter().copied(); $($($name: $ty),+)?);
                $body
            },
        }
    };
}

pub(crate) use {immediate, set};

#[cfg(test)]
mod tests {
    use super::*;

    fn privilege_arguments(args: &[Datum]) -> SqlResult<(Option<NameOr<'_, Oid>>, Oid, &str, Option<bool>)> {
        crate::bind_arguments!(args.iter(); role: Leading<NameOr<'_, Oid>, 2>, table: Oid, wanted: &str, flag: Option<bool>);
        Ok((role.0, table, wanted, flag))
    }

    #[test]
    fn overloads_share_an_entry() {
        let args = [Datum::text("ann"), Datum::Oid(7), Datum::text("select")];
        assert_eq!(privilege_arguments(&args), Ok((Some(NameOr::Name("ann")), Oid(7), "select", None)));
        assert_eq!(privilege_arguments(&args[1..]), Ok((None, Oid(7), "select", None)));
    }

    #[test]
    fn a_wrong_or_missing_argument_is_an_error() {
        for args in
            [&[Datum::Bool(true), Datum::text("select")][..], &[Datum::Oid(7), Datum::Int4(1)], &[Datum::Oid(7)]]
        {
            assert_eq!(privilege_arguments(args).unwrap_err().state(), sqlstate::INTERNAL_ERROR, "{args:?}");
        }
    }
}
