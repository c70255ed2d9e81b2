//! Composite values that outlive a change of their type.

use std::sync::Arc;

use catalog::{Catalog, SearchPath};
use types::{CompositeLayout, Datum, PartTypes, SqlType};

/// Converts the composite values in `value` as if they had been stored under `then`, and were read under `now`.
pub fn adjust_rows(value: &mut Datum, ty: SqlType, then: &Catalog, now: &Catalog) {
    if let Some(columns) = ty.record_columns() {
        let Datum::Record(row) = value else { return };
        for (field, (_, ty)) in Arc::make_mut(row).fields.iter_mut().zip(columns.iter()) {
            adjust_rows(field, *ty, then, now);
        }
        return;
    }
    let path = SearchPath::default();
    let layout = |catalog: &Catalog| CompositeLayout::of(ty, &catalog.definitions(&path));
    if let Some((old, new)) = layout(then).zip(layout(now)).filter(|(old, new)| old != new)
        && let Some(types) = PartTypes::of(ty, &now.definitions(&path))
    {
        *value = new.restore(&old.to_stored(value));
        types.restore(value);
    }
}
