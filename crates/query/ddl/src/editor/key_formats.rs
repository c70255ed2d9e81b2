//! Chooses the key format of each index that a statement builds (docs/internals/decisions/0071).

use catalog::{Catalog, TableDescriptor};
use types::KeyFormat;

/// An index keeps its format for as long as it keeps its entries. A new one is typed. `before` is the previous descriptor.
pub fn record(catalog: &Catalog, table: &mut TableDescriptor, before: Option<&TableDescriptor>) {
    let unmoved = before.filter(|before| before.storage() == table.storage());
    for position in 0..table.indexes.len() {
        let index = &table.indexes[position];
        table.indexes[position].key_format = match unmoved.and_then(|before| before.index(index.id)) {
            Some(existing) => existing.key_format,
            None if position > 0 && may_repeat_primary_key(catalog, table, position) => KeyFormat::Untyped,
            None => KeyFormat::Typed,
        };
    }
}

/// Whether an index has a column in which an untyped primary key tells equal values apart. Two rows could then have the
/// same typed entry.
fn may_repeat_primary_key(catalog: &Catalog, table: &TableDescriptor, position: usize) -> bool {
    let key = &table.indexes[position].columns;
    table.primary().is_some_and(|primary| !catalog.index_limits(table, primary).keeps_equality(key))
}
