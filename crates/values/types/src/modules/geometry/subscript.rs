//! Subscripts of the geometric types that have a fixed length. Their binary forms are arrays of their elements, from 0.

use std::ops::Range;

use sqlstate::{SqlError, SqlResult};

use super::binary::read;
use crate::binary::Input;
use crate::{Datum, EvalContext, SqlType};

/// `None` for a type without such subscripts.
pub fn element_type(ty: SqlType) -> Option<SqlType> {
    match ty.base() {
        SqlType::POINT | SqlType::LINE => Some(SqlType::FLOAT8),
        SqlType::LSEG | SqlType::BOX => Some(SqlType::POINT),
        _ => None,
    }
}

pub fn no_slices() -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "slices of fixed-length arrays not implemented")
}

pub(crate) fn element(shape: &Datum, index: i32) -> Option<Datum> {
    let Datum::Custom(shape) = shape else { return None };
    let ty = element_type(shape.ty())?;
    Datum::from_binary(shape.key().get(offsets(ty, index)?)?, ty, &EvalContext::detached()).ok()
}

/// The assignment has no effect if the shape or the value is NULL.
pub(crate) fn assign(shape: &mut Datum, element: SqlType, subscripts: &[i64], value: &Datum) -> SqlResult<()> {
    let (Datum::Custom(old), false) = (&*shape, value.is_null()) else { return Ok(()) };
    let invalid = |message: &str| SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, message);
    let [index] = subscripts else { return Err(invalid("wrong number of array subscripts")) };
    let (ty, mut bytes, mut new) = (old.ty(), old.key(), Vec::new());
    let replaced = offsets(element, *index as i32).filter(|range| range.end <= bytes.len());
    value.to_binary(element, &EvalContext::detached(), &mut new)?;
    bytes.splice(replaced.ok_or_else(|| invalid("array subscript out of range"))?, new);
    *shape = read(&mut Input(&bytes), ty)?;
    Ok(())
}

fn offsets(element: SqlType, index: i32) -> Option<Range<usize>> {
    let (width, index) = (usize::try_from(element.entry()?.len).ok()?, usize::try_from(index).ok()?);
    Some(index * width..(index + 1) * width)
}
