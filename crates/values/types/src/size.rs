//! The limits on the size and the nesting of a value, which are enforced where a value is made.
//!
//! Values share their parts, so a few bytes of memory can stand for a value of any size. The limit applies to the size
//! without sharing, which is what printing, comparing and encoding cost.

use interrupt::VALUE_BYTES_MAX;
use sqlstate::{SqlError, SqlResult};

use crate::stored::DEPTH_MAX;
use crate::{Datum, Jsonb};

/// The size that each element, field or member counts besides its content.
pub const PART_BYTES: usize = 8;

/// Fails with 54000 if a string has grown too long. It is a checkpoint.
#[inline]
pub fn check_length(bytes: usize) -> SqlResult<()> {
    if bytes > VALUE_BYTES_MAX {
        return Err(too_large());
    }
    interrupt::checkpoint();
    Ok(())
}

/// Fails unless a string of this length may be made, and the memory for it is free.
#[inline]
pub fn reserve_length(bytes: usize) -> SqlResult<()> {
    check_length(bytes)?;
    interrupt::reserve(bytes)
}

#[cold]
fn too_large() -> SqlError {
    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "requested length too large")
}

impl Datum {
    /// An estimate of the bytes that a function must read, without those of nested values. Zero for a fixed-width value.
    #[inline]
    pub fn shallow_bytes(&self) -> usize {
        match self {
            Datum::Array(array) => PART_BYTES + size_of_val(&array.elements[..]),
            Datum::Record(record) => PART_BYTES + size_of_val(&record.fields[..]),
            Datum::Jsonb(_) => size_of::<Jsonb>(),
            Datum::Text(text) => PART_BYTES + text.len(),
            Datum::Custom(value) => PART_BYTES + value.shallow_bytes(),
            Datum::Bytea(_) | Datum::Numeric(_) => self.heap_bytes(),
            _ => 0,
        }
    }

    /// Fails with 54000 if the value is too large, and with 54001 if its rows and arrays are nested too deeply.
    #[inline]
    pub fn check_size(&self) -> SqlResult<()> {
        match self {
            Datum::Text(text) => check_length(text.len()),
            Datum::Bytea(bytes) => check_length(bytes.len()),
            Datum::Array(_) | Datum::Record(_) | Datum::Jsonb(_) | Datum::Custom(_) => add_value(&mut 0, self, 0),
            _ => Ok(()),
        }
    }

    /// The size to which the limit applies. Fails as [`Datum::check_size`] would within `enclosing` rows and arrays.
    pub fn checked_size(&self, enclosing: u32) -> SqlResult<usize> {
        let mut total = 0;
        add_value(&mut total, self, enclosing)?;
        Ok(total)
    }

    /// The value, if it passes [`Datum::check_size`].
    #[inline]
    pub fn within_limits(self) -> SqlResult<Datum> {
        self.check_size().map(|()| self)
    }
}

#[inline]
fn add(total: &mut usize, bytes: usize) -> SqlResult<()> {
    *total += bytes;
    check_length(*total)
}

fn add_value(total: &mut usize, value: &Datum, depth: u32) -> SqlResult<()> {
    let parts = match value {
        Datum::Array(array) => &array.elements,
        Datum::Record(record) => &record.fields,
        Datum::Jsonb(document) => return add(total, document.extent().bytes),
        Datum::Custom(value) => return add(total, value.heap_bytes()),
        other => return add(total, other.shallow_bytes()),
    };
    if depth >= DEPTH_MAX {
        return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
            .with_detail(format!("Rows and arrays may be nested {DEPTH_MAX} levels deep.")));
    }
    add(total, parts.len() * PART_BYTES)?;
    parts.iter().filter(|part| part.shallow_bytes() > 0).try_for_each(|part| add_value(total, part, depth + 1))
}
