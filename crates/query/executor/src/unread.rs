//! The placeholder of a [large value](crate::large_values) that has not been loaded.

use keyspace::TableId;
use sqlstate::{SqlError, SqlResult};
use types::references::{self, Reference};
use types::stored::{self, Malformed};
use types::{CustomValue, Datum, EvalContext, SqlType};

/// Stands in a row for a value that has not been loaded. It is known only not to be NULL.
#[derive(Clone, Debug)]
pub struct Unread {
    pub storage: TableId,
    pub reference: Reference,
}

const NOT_LOADED: &str = "a large value is used without having been loaded";

impl Unread {
    /// Encodes it for a temporary file.
    pub fn put(&self, out: &mut Vec<u8>) {
        stored::put_uint(out, self.storage.0);
        references::start(out, std::slice::from_ref(&self.reference));
    }

    pub fn take(input: &mut &[u8]) -> Result<Unread, Malformed> {
        let storage = TableId(stored::take_uint(input)?);
        let (mut outside, rest) = references::split(input)?;
        *input = rest;
        Ok(Unread { storage, reference: outside.pop().ok_or(Malformed)? })
    }
}

impl CustomValue for Unread {
    fn ty(&self) -> SqlType {
        SqlType::UNKNOWN
    }

    fn write_text(&self, _: &EvalContext<'_>, _: &mut String) -> SqlResult<()> {
        Err(SqlError::new(sqlstate::INTERNAL_ERROR, NOT_LOADED))
    }

    fn write_binary(&self, _: &EvalContext<'_>, _: &mut Vec<u8>) -> SqlResult<()> {
        Err(SqlError::new(sqlstate::INTERNAL_ERROR, NOT_LOADED))
    }

    fn write_key(&self, _: &mut Vec<u8>) {
        unreachable!("{NOT_LOADED}");
    }

    fn store(&self, _: &mut Vec<u8>) {
        unreachable!("{NOT_LOADED}");
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Unread>()
    }
}

#[inline]
pub fn is_unread(value: &Datum) -> bool {
    value.downcast::<Unread>().is_some()
}
