//! The encoding of rows that the same process reads back, as from a temporary file.
//!
//! ```text
//! row = the stored form of each value, then the type that each row value and each bound in them carries
//! ```
//!
//! Unlike the [stored] form, it is complete without the catalog. It has no meaning in another process.

use std::sync::Arc;

use crate::stored::{self, Malformed};
use crate::{Collation, Datum, Oid, Row, RowType, SqlType};

#[inline]
pub fn put_row<'v>(out: &mut Vec<u8>, values: impl Iterator<Item = &'v Datum> + Clone) {
    values.clone().for_each(|value| stored::put(out, value));
    values.filter(|value| is_container(value)).for_each(|value| put_types(out, value));
}

/// Appends the values of the next row to `out`.
#[inline]
pub fn take_row(input: &mut &[u8], width: usize, out: &mut Row) -> Result<(), Malformed> {
    let start = out.len();
    stored::take_many(input, width, out)?;
    out[start..].iter_mut().filter(|value| is_container(value)).try_for_each(|value| take_types(input, value))
}

#[inline]
fn is_container(value: &Datum) -> bool {
    matches!(value, Datum::Array(_) | Datum::Record(_) | Datum::Custom(_))
}

fn put_types(out: &mut Vec<u8>, value: &Datum) {
    match value {
        Datum::Array(array) => array.elements.iter().for_each(|element| put_types(out, element)),
        Datum::Record(row) => {
            let fields = row.row_type.fields.as_deref().unwrap_or_default();
            put_type(out, row.row_type.ty);
            stored::put_uint(out, fields.len() as u64);
            fields.iter().for_each(|ty| put_type(out, *ty));
            row.iter().for_each(|field| put_types(out, field));
        }
        _ => value.bounds().for_each(|(bound, ty)| {
            put_type(out, ty);
            put_types(out, bound);
        }),
    }
}

fn take_types(input: &mut &[u8], value: &mut Datum) -> Result<(), Malformed> {
    match value {
        Datum::Array(array) => Arc::make_mut(array).elements.iter_mut().try_for_each(|it| take_types(input, it)),
        Datum::Record(row) => {
            let (row, ty, count) = (Arc::make_mut(row), take_type(input)?, stored::take_count(input)?);
            let fields = (0..count).map(|_| take_type(input)).collect::<Result<Vec<_>, _>>()?;
            row.row_type = RowType::new(ty, fields.iter().copied());
            row.fields.iter_mut().try_for_each(|field| take_types(input, field))
        }
        _ => {
            let mut result = Ok(());
            value.change_bounds(|bound, ty| {
                result = result.and_then(|()| {
                    *ty = take_type(input)?;
                    take_types(input, bound)
                });
            });
            result
        }
    }
}

fn put_type(out: &mut Vec<u8>, ty: SqlType) {
    stored::put_type(out, ty);
    stored::put_uint(out, u64::from(ty.collation.id().0));
}

fn take_type(input: &mut &[u8]) -> Result<SqlType, Malformed> {
    let ty = stored::take_type(input)?;
    let collation = u32::try_from(stored::take_uint(input)?).map_err(|_| Malformed)?;
    Ok(ty.with_collation(Collation::from_oid(Oid(collation))))
}
