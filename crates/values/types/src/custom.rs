//! The interface of the types that [`modules`](crate::modules) define. They share one variant of [`Datum`].

use std::any::Any;
use std::cmp::Ordering;
use std::fmt::Debug;
use std::sync::Arc;

use crate::{Datum, EvalContext, SqlType};
use sqlstate::{SqlError, SqlResult};

/// A value of a type that a module defines.
pub trait CustomValue: Any + Debug + Send + Sync {
    fn ty(&self) -> SqlType;

    /// PostgreSQL's output function.
    fn write_text(&self, ctx: &EvalContext<'_>, out: &mut String) -> SqlResult<()>;

    /// PostgreSQL's send function.
    fn write_binary(&self, ctx: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()>;

    /// Appends bytes whose order is the order of the values. Equal values must give equal bytes. Comparison, hashing and
    /// index keys all derive from this.
    fn write_key(&self, out: &mut Vec<u8>);

    /// An estimate, for memory accounting.
    fn heap_bytes(&self) -> usize;

    /// See [`Datum::shallow_bytes`]. A type that can be searched faster than measured overrides it.
    fn shallow_bytes(&self) -> usize {
        self.heap_bytes()
    }

    /// PostgreSQL's hash, for the types that [`crate::hash::supports`].
    fn hash(&self, seed: i64) -> SqlResult<i64> {
        let _ = seed;
        Err(no_hash_function(self.ty()))
    }

    /// Appends the stored form, which the `load` of the module's `CustomType` reads.
    fn store(&self, out: &mut Vec<u8>) {
        self.write_binary(&EvalContext::detached(), out).expect("a type whose send function can fail overrides store");
    }

    /// The value after a binary-coercible cast to `to`, whose modifier it must satisfy. `None` if it is unchanged.
    fn coerce(&self, to: SqlType, explicit: bool) -> SqlResult<Option<Datum>> {
        let _ = (to, explicit);
        Ok(None)
    }
}

impl dyn CustomValue {
    pub(crate) fn key(&self) -> Vec<u8> {
        let mut key = Vec::with_capacity(32);
        self.write_key(&mut key);
        key
    }

    pub(crate) fn compare(&self, other: &dyn CustomValue) -> Ordering {
        self.key().cmp(&other.key())
    }
}

impl Datum {
    pub fn custom(value: impl CustomValue) -> Datum {
        Datum::Custom(Arc::new(value))
    }

    /// Applies [`CustomValue::coerce`].
    pub fn coerced(self, to: SqlType, explicit: bool) -> SqlResult<Datum> {
        let Datum::Custom(value) = &self else { return Ok(self) };
        Ok(value.coerce(to, explicit)?.unwrap_or(self))
    }

    pub fn downcast<T: CustomValue>(&self) -> Option<&T> {
        let Datum::Custom(value) = self else { return None };
        (&**value as &dyn Any).downcast_ref()
    }
}

fn no_hash_function(ty: SqlType) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("could not identify a hash function for type {ty}"))
}
