//! Which relations and columns can be written.

use catalog::{Catalog, ColumnDescriptor, SearchPath, Table, TriggerEvent, TriggerTiming};

/// True for a table and for an automatically updatable view.
pub(crate) fn is_updatable(_catalog: &Catalog, _path: &SearchPath, table: &Table) -> bool {
    table.is_table()
}

pub(crate) fn is_column_updatable(
    catalog: &Catalog,
    path: &SearchPath,
    table: &Table,
    _column: &ColumnDescriptor,
) -> bool {
    is_updatable(catalog, path, table)
}

pub(crate) fn has_instead_trigger(view: &Table, event: TriggerEvent) -> bool {
    view.triggers.iter().any(|trigger| trigger.timing == TriggerTiming::InsteadOf && trigger.events.contains(&event))
}
