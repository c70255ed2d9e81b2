//! Which relations and columns can be written.

use catalog::{Catalog, ColumnDescriptor, RelationKind, SearchPath, Table, TriggerEvent, TriggerTiming};
use planner::bind::{self, ViewUpdatability};

/// The bits of `pg_relation_is_updatable`.
const EVENTS: [(TriggerEvent, i32); 3] =
    [(TriggerEvent::Update, 4), (TriggerEvent::Insert, 8), (TriggerEvent::Delete, 16)];
const ALL_EVENTS: i32 = 4 | 8 | 16;
const DELETE: i32 = 16;
pub const UPDATE_AND_DELETE: i32 = 4 | 16;

/// Views can refer to each other in a cycle after CREATE OR REPLACE.
const VIEW_DEPTH_MAX: usize = 100;

/// The statements that a relation supports, as bits. With `column`, an ordinal among the visible columns, INSERT and
/// UPDATE must be able to assign it.
pub fn updatable_events(
    catalog: &Catalog,
    path: &SearchPath,
    table: &Table,
    column: Option<usize>,
    with_triggers: bool,
) -> i32 {
    let (mut table, mut columns) =
        (table.clone(), column.map_or_else(|| (0..table.visible_columns().count()).collect(), |only| vec![only]));
    let (mut events, mut possible) = (0, ALL_EVENTS);
    for _ in 0..VIEW_DEPTH_MAX {
        if !matches!(table.kind, RelationKind::View { .. }) {
            return if table.is_table() { events | possible } else { events };
        }
        let by_triggers = EVENTS.iter().filter(|(event, _)| with_triggers && has_instead_trigger(&table, *event));
        events |= by_triggers.map(|(_, bit)| bit).sum::<i32>() & possible;
        let updatability = bind::view_updatability(&table, bind::Environment::new(catalog, path, ""));
        let Ok(ViewUpdatability::Updatable { base, base_columns }) = updatability else { break };
        columns = columns.into_iter().filter_map(|ordinal| *base_columns.get(ordinal)?).collect();
        possible &= if columns.is_empty() { DELETE } else { ALL_EVENTS };
        table = base;
    }
    events
}

/// True for a table and for an automatically updatable view.
pub(super) fn is_updatable(catalog: &Catalog, path: &SearchPath, table: &Table) -> bool {
    updatable_events(catalog, path, table, None, false) == ALL_EVENTS
}

pub(super) fn is_column_updatable(
    catalog: &Catalog,
    path: &SearchPath,
    table: &Table,
    column: &ColumnDescriptor,
) -> bool {
    let ordinal = || table.visible_columns().position(|known| known.id == column.id);
    table.is_table()
        || table.query().is_some() && updatable_events(catalog, path, table, ordinal(), false) == ALL_EVENTS
}

pub(super) fn has_instead_trigger(view: &Table, event: TriggerEvent) -> bool {
    view.triggers.iter().any(|trigger| trigger.timing == TriggerTiming::InsteadOf && trigger.events.contains(&event))
}
