//! The primary keys that rows have left or taken since a cursor was opened. WHERE CURRENT OF cannot find those rows.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use catalog::Table;
use env::Reservation;
use env::sync::Mutex;
use executor::Context;
use keyspace::Key;
use planner::bind::CursorKey;
use sqlstate::SqlResult;
use txn::CommandId;
use types::{Datum, Oid, SqlType, keys};

/// The memory of one changed key, apart from its two encodings.
const ENTRY_BYTES: usize = 96;

/// The changes in the tables of one cursor.
#[derive(Default)]
pub(super) struct ChangedKeys {
    sources: Vec<Table>,
    /// By the OID of the source, or for a hierarchy by that of the member.
    tables: BTreeMap<Oid, TableChanges>,
    held: Option<Reservation>,
    /// The transaction has deleted a row of the cursor's tables. Until then no new row can take the key of one of the cursor's.
    has_seen_deletion: bool,
}

struct TableChanges {
    key_types: Vec<SqlType>,
    /// By the [`identity`] of the key: the command of the first write, and its stored key.
    first_writes: BTreeMap<Vec<u8>, (CommandId, Key)>,
}

/// The [`ChangedKeys`] of a session's cursors. A write reaches them also while a cursor runs the function that writes.
#[derive(Default)]
pub struct KeyWatchers {
    cursors: Mutex<Vec<Weak<Mutex<ChangedKeys>>>>,
    has_any: AtomicBool,
}

impl ChangedKeys {
    /// The command and the stored key of the first write that has changed the key with these `values`.
    pub fn first_write(&self, table: Oid, values: &[Datum]) -> Option<(CommandId, Key)> {
        let changes = self.tables.get(&table)?;
        changes.first_writes.get(&identity(values, &changes.key_types)).cloned()
    }

    /// The OIDs under which the changes of `table` are listed. There are none unless the cursor reads it.
    fn listing_of(&self, ctx: &Context, table: &Table) -> impl Iterator<Item = Oid> {
        let is_partition_of =
            move |source: &Table| ctx.shared.catalog.ancestors(table).iter().any(|it| it.oid == source.oid);
        let sources = self.sources.iter().filter(move |source| includes(source, table) || is_partition_of(source));
        sources.map(move |source| if source.is_hierarchy() { table.oid } else { source.oid })
    }

    fn add(&mut self, ctx: &Context, table: &Table, key: &Key, values: &[Datum]) -> SqlResult<()> {
        for oid in Vec::from_iter(self.listing_of(ctx, table)) {
            let new = || TableChanges { key_types: key_types(table), first_writes: BTreeMap::new() };
            let changes = self.tables.entry(oid).or_insert_with(new);
            let values = identity(values, &changes.key_types);
            self.held.get_or_insert_with(|| ctx.reservation()).grow(ENTRY_BYTES + values.len() + key.len())?;
            // The first write stays, because a rollback may undo only the later ones.
            changes.first_writes.entry(values).or_insert_with(|| (ctx.snapshot().command, key.clone()));
        }
        Ok(())
    }
}

impl KeyWatchers {
    /// Records the changes in the tables of `keys` for as long as the result lives.
    pub(super) fn watch(&self, keys: &[CursorKey]) -> Arc<Mutex<ChangedKeys>> {
        let sources = keys.iter().map(|key| key.table.clone()).collect();
        let changed = Arc::new(Mutex::new(ChangedKeys { sources, ..ChangedKeys::default() }));
        if !keys.is_empty() {
            let mut cursors = self.cursors.lock();
            if cursors.len() == cursors.capacity() {
                cursors.retain(|cursor| cursor.strong_count() > 0);
            }
            cursors.push(Arc::downgrade(&changed));
            self.has_any.store(true, Relaxed);
        }
        changed
    }

    /// Records a deletion in the cursors over `table`. Returns whether one of them has seen any.
    pub fn note_write(&self, ctx: &Context, table: &Table, deletes: bool) -> bool {
        let mut has_seen_deletion = false;
        for cursor in self.open_cursors() {
            let mut changed = cursor.lock();
            if changed.listing_of(ctx, table).next().is_some() {
                changed.has_seen_deletion |= deletes;
                has_seen_deletion |= changed.has_seen_deletion;
            }
        }
        has_seen_deletion
    }

    /// Records in the cursors over `table` that a row has left or taken the primary key `key`, which consists of `values`.
    pub fn note_changed_key(&self, ctx: &Context, table: &Table, key: &Key, values: &[Datum]) -> SqlResult<()> {
        self.open_cursors().iter().try_for_each(|cursor| cursor.lock().add(ctx, table, key, values))
    }

    fn open_cursors(&self) -> Vec<Arc<Mutex<ChangedKeys>>> {
        if !self.has_any.load(Relaxed) {
            return Vec::new();
        }
        let mut cursors = self.cursors.lock();
        cursors.retain(|cursor| cursor.strong_count() > 0);
        self.has_any.store(!cursors.is_empty(), Relaxed);
        cursors.iter().filter_map(Weak::upgrade).collect()
    }
}

pub(super) fn includes(table: &Table, other: &Table) -> bool {
    table.oid == other.oid || table.members().contains(&other.oid)
}

fn key_types(table: &Table) -> Vec<SqlType> {
    let parts = table.primary().into_iter().flat_map(|index| &index.columns);
    parts.filter_map(|part| table.column(part.column)).map(|column| column.ty).collect()
}

/// Bytes that are equal for equal keys, such as 1.0 and 1.00.
fn identity(values: &[Datum], types: &[SqlType]) -> Vec<u8> {
    let mut bytes = Vec::new();
    values.iter().zip(types).for_each(|(value, ty)| keys::put_grouping(&mut bytes, value, *ty));
    bytes
}
