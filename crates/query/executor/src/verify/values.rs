//! Whether a stored value is one that its column's type can hold.

use types::{Datum, SqlType};

use crate::Context;
use crate::representation::has_representation;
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
            has_representation(&ctx.shared.catalog, value, ty)
                && (ty.typmod < 0 || cast(ctx, value, ty, ty).is_ok_and(is_unchanged))
        }
    }
}
