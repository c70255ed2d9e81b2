//! The tables that a transaction has used.
//!
//! A transaction must commit at a timestamp at which the schema that it used still holds. When its commit timestamp moves to
//! another catalog version, each table that it used is compared with the table at that version. A change that does not
//! affect the use is no conflict: a new name or owner, or a new index for a reader. Below SERIALIZABLE a table that was only
//! read is not compared at all, because such a read is valid at its snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{IndexDescriptor, IndexState, RelationKind, Table, TableDescriptor, TableUse};
use env::BoxFuture;
use parking_lot::Mutex;
use smallvec::SmallVec;
use txn::{CatalogTimestamp, GuardedTxn, Isolation, LockMode, SchemaGuard, TxnResult};
use types::Oid;

use crate::cache::CatalogCache;

/// There is one for each transaction, which gets it through `Transaction::set_schema_guard`.
pub struct UsedTables {
    cache: Arc<CatalogCache>,
    /// The weakest use that is checked when the commit timestamp moves.
    from: TableUse,
    used: Mutex<BTreeMap<Oid, (Table, TableUse)>>,
    locks: Mutex<TableModes>,
}

/// The uses that one statement added or strengthened, with the previous ones.
#[must_use]
pub struct Recorded(SmallVec<[(Oid, Option<(Table, TableUse)>); 2]>);

/// The table locks of a transaction.
#[derive(Clone, Debug, Default)]
pub struct TableModes {
    /// LOCK TABLE in a weak mode: a use like that of a statement.
    stated: BTreeMap<Oid, LockMode>,
    /// Held in the queue of the table's key.
    held: BTreeMap<Oid, LockMode>,
}

impl UsedTables {
    pub fn new(cache: Arc<CatalogCache>, isolation: Isolation) -> Arc<UsedTables> {
        let from = if isolation == Isolation::Serializable { TableUse::Read } else { TableUse::Lock };
        Arc::new(UsedTables { cache, from, used: Mutex::default(), locks: Mutex::default() })
    }

    /// Records the tables of a plan before it runs. The result allows an undo if the statement has to be planned again.
    pub fn record_all<'t>(&self, tables: impl IntoIterator<Item = &'t (Table, TableUse)>) -> Recorded {
        let record = |(table, how): &(Table, TableUse)| self.record(table, *how).map(|before| (table.oid, before));
        Recorded(tables.into_iter().filter_map(record).collect())
    }

    /// Undoes [`UsedTables::record_all`] for a statement that has not run.
    pub fn take_back(&self, recorded: Recorded) {
        let mut used = self.used.lock();
        for (table, before) in recorded.0.into_iter().rev() {
            match before {
                Some(before) => used.insert(table, before),
                None => used.remove(&table),
            };
        }
    }

    /// Returns the previous use of the table if this call changed it.
    pub fn record(&self, table: &Table, how: TableUse) -> Option<Option<(Table, TableUse)>> {
        if matches!(table.kind, RelationKind::Virtual) || table.is_temporary() {
            return None;
        }
        let mut used = self.used.lock();
        match used.get_mut(&table.oid) {
            // A stronger use relies on the current descriptor. The changes since the weaker use did not affect that one.
            Some(known) if known.1 < how => Some(Some(std::mem::replace(known, (table.clone(), how)))),
            Some(_) => None,
            None => {
                used.insert(table.oid, (table.clone(), how));
                Some(None)
            }
        }
    }

    pub fn define(&self, table: &Table) {
        self.record(table, TableUse::Define);
    }

    /// The tables used so far.
    pub fn uses(&self) -> Vec<(Table, TableUse)> {
        self.used.lock().values().cloned().collect()
    }

    // ---- table locks ----

    pub fn record_mode(&self, table: Oid, mode: LockMode) {
        join(&mut self.locks.lock().stated, table, mode);
    }

    pub fn stated_modes(&self) -> Vec<(Oid, LockMode)> {
        self.locks.lock().stated.iter().map(|(table, mode)| (*table, *mode)).collect()
    }

    pub fn hold_lock(&self, table: Oid, mode: LockMode) {
        join(&mut self.locks.lock().held, table, mode);
    }

    pub fn lock_held(&self, table: Oid) -> Option<LockMode> {
        self.locks.lock().held.get(&table).copied()
    }

    pub fn modes_at_savepoint(&self) -> TableModes {
        self.locks.lock().clone()
    }

    pub fn rollback_modes_to(&self, modes: TableModes) {
        *self.locks.lock() = modes;
    }

    pub fn cache(&self) -> &Arc<CatalogCache> {
        &self.cache
    }
}

fn join(modes: &mut BTreeMap<Oid, LockMode>, table: Oid, mode: LockMode) {
    let known = modes.entry(table).or_insert(mode);
    *known = known.with(mode);
}

impl SchemaGuard for UsedTables {
    fn changed_at(&self, timestamp: CatalogTimestamp, txn: GuardedTxn) -> BoxFuture<'_, TxnResult<Option<String>>> {
        Box::pin(async move {
            // The catalog is read just below the commit timestamp. A read at it would push this transaction's own change.
            let catalog = self.cache.at_for(CatalogTimestamp { at: timestamp.at.before(), ..timestamp }, txn).await?;
            let used = self.used.lock();
            let changed = used.values().filter(|(_, how)| *how >= self.from).find(|(table, how)| match how {
                TableUse::Define => false,
                how => catalog.table(table.oid).is_none_or(|now| !is_unchanged(table, now, *how)),
            });
            Ok(changed.map(|(table, _)| format!("Table \"{}\" was changed by a concurrent transaction.", table.name)))
        })
    }
}

/// True if the change from `then` to `now` does not affect this use.
fn is_unchanged(then: &Table, now: &Table, how: TableUse) -> bool {
    Arc::ptr_eq(then, now) || (has_same_rows(then, now) && (how <= TableUse::Lock || has_same_rules(then, now)))
}

/// A reader relies on the storage, the columns, and the indexes that it may have used. It has not used an unfinished one.
fn has_same_rows(then: &TableDescriptor, now: &TableDescriptor) -> bool {
    then.kind == now.kind
        && then.columns.len() == now.columns.len()
        && then.columns.iter().zip(&now.columns).all(|(then, now)| {
            then.id == now.id && then.ty == now.ty && then.missing == now.missing && then.dropped == now.dropped
        })
        && then.indexes.iter().filter(|index| index.state != IndexState::WriteOnly).all(|index| {
            let is_same = |now: &IndexDescriptor| {
                now.columns == index.columns && now.include == index.include && now.shards == index.shards
            };
            now.index(index.id).is_some_and(is_same)
        })
}

/// A writer also relies on the indexes that it maintains, the constraints that it checks and the triggers that it fires. A
/// dropped foreign key is ignored: checking it did no harm, and dropping its other table does not wait for these writers.
fn has_same_rules(then: &TableDescriptor, now: &TableDescriptor) -> bool {
    then.indexes.len() == now.indexes.len()
        && then.indexes.iter().zip(&now.indexes).all(|(then, now)| then.id == now.id && then.unique == now.unique)
        && then
            .columns
            .iter()
            .zip(&now.columns)
            .all(|(then, now)| then.not_null == now.not_null && then.generated == now.generated)
        && (&then.triggers, then.foreign_keys_disabled) == (&now.triggers, now.foreign_keys_disabled)
        && (then.partition_of, then.constraint_epoch) == (now.partition_of, now.constraint_epoch)
        && then.checks.len() == now.checks.len()
        && then.checks.iter().zip(&now.checks).all(|(then, now)| then.oid == now.oid && then.condition == now.condition)
        && now.foreign_keys.iter().all(|now| then.foreign_keys.iter().any(|then| then.oid == now.oid))
        && now.referenced_by.iter().all(|child| then.referenced_by.contains(child))
}

#[cfg(test)]
mod tests {
    use catalog::{ColumnId, IndexColumn, testing};
    use keyspace::{IndexId, TableId};
    use types::SqlType;

    use super::*;

    fn table() -> TableDescriptor {
        testing::table(Oid(16_400), Oid(2200), "t", &[("a", SqlType::INT4), ("b", SqlType::TEXT)])
    }

    fn verdicts(change: impl FnOnce(&mut TableDescriptor)) -> (bool, bool) {
        let mut changed = table();
        change(&mut changed);
        let (then, now) = (Arc::new(table()), Arc::new(changed));
        (is_unchanged(&then, &now, TableUse::Read), is_unchanged(&then, &now, TableUse::Write))
    }

    #[test]
    fn what_matters_to_readers_and_to_writers() {
        assert_eq!(verdicts(|_| ()), (true, true));
        assert_eq!(verdicts(|t| t.name = "u".into()), (true, true), "a rename is harmless");
        assert_eq!(verdicts(|t| t.columns[0].not_null = true), (true, false), "the writer did not check it");
        assert_eq!(verdicts(|t| t.kind = RelationKind::Table { storage: TableId(9) }), (false, false), "truncated");
        assert_eq!(verdicts(|t| t.columns[1].dropped = true), (false, false));
        assert_eq!(verdicts(|t| t.indexes[0].shards = Some(8)), (false, false), "the keys differ");
        let index = IndexDescriptor::new(IndexId(2), Oid(16_401), "t_a_idx", vec![IndexColumn::new(ColumnId(1))]);
        assert_eq!(verdicts(|t| t.indexes.push(index)), (true, false), "the writer did not maintain the index");
        assert_eq!(verdicts(|t| t.referenced_by.push(Oid(5))), (true, false), "the writer did not look for children");
    }
}
