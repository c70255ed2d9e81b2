//! Whether a stored value is one that its column's type can hold.

use types::{Datum, SqlType};

use crate::Context;
use crate::write::cast;

/// True if a column of type `ty` can hold the value as it is.
pub(super) fn fits(ctx: &Context, value: &Datum, ty: SqlType) -> bool {
    match (value, ty.element()) {
        (Datum::Null, _) => true,
        (Datum::Array(array), Some(element)) => {
            array.elements.iter().all(|value| fits(ctx, value, element.with_typmod(ty.typmod)))
        }
        (_, Some(_)) if ty.entry().is_some_and(|entry| entry.is_array()) => false,
        _ => {
            let is_unchanged = |modified: Datum| modified.is_identical(value);
            has_representation(value, ty) && (ty.typmod < 0 || cast(ctx, value, ty, ty).is_ok_and(is_unchanged))
        }
    }
}

fn has_representation(value: &Datum, ty: SqlType) -> bool {
    match ty.base() {
        SqlType::TEXT | SqlType::VARCHAR | SqlType::BPCHAR | SqlType::JSON => matches!(value, Datum::Text(_)),
        SqlType::BOOL
        | SqlType::INT2
        | SqlType::INT4
        | SqlType::INT8
        | SqlType::FLOAT4
        | SqlType::FLOAT8
        | SqlType::NUMERIC
        | SqlType::BYTEA
        | SqlType::DATE
        | SqlType::TIME
        | SqlType::TIMETZ
        | SqlType::TIMESTAMP
        | SqlType::TIMESTAMPTZ
        | SqlType::INTERVAL
        | SqlType::UUID
        | SqlType::OID
        | SqlType::JSONB => value.natural_type() == ty.base(),
        // The remaining types, those of the system catalogs, borrow the representation of another type.
        _ => true,
    }
}
