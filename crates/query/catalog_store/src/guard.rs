//! The tables that a transaction has used.
//!
//! A transaction must commit at a timestamp at which the schema that it used still holds. When its commit timestamp moves to
//! another catalog version, each table that it used is compared with the table at that version. A change that does not
//! affect the use is no conflict: a new name or owner, or a new index for a reader. Below SERIALIZABLE a table that was only
//! read is not compared at all, because such a read is valid at its snapshot. For a table that was written, the foreign keys
//! that reference it and the composite types of its columns are compared too.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{Catalog, RelationKind, Table, TableUse};
use env::BoxFuture;
use parking_lot::Mutex;
use smallvec::SmallVec;
use txn::{CatalogTimestamp, GuardedTxn, Isolation, LockMode, SchemaGuard, TxnResult};
use types::Oid;

use crate::cache::CatalogCache;
use crate::schema_diff::{changed_composite_type, child_with_new_key, is_unchanged};

/// There is one for each transaction, which gets it through `Transaction::set_schema_guard`.
pub struct UsedTables {
    cache: Arc<CatalogCache>,
    /// The weakest use that is checked when the commit timestamp moves.
    from: TableUse,
    /// Statements may run under a catalog that was outdated before they began.
    keeps_snapshot: bool,
    used: Mutex<BTreeMap<Oid, Used>>,
    locks: Mutex<TableModes>,
}

struct Used {
    table: Table,
    how: TableUse,
    /// For a write, the catalog in which it found the table's types and the foreign keys that reference it.
    catalog: Option<Arc<Catalog>>,
}

/// The uses that one statement added or strengthened, with the previous ones.
#[must_use]
pub struct Recorded(SmallVec<[(Oid, Option<Used>); 2]>);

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
        let keeps_snapshot = isolation != Isolation::ReadCommitted;
        Arc::new(UsedTables { cache, from, keeps_snapshot, used: Mutex::default(), locks: Mutex::default() })
    }

    /// Records the tables of a plan before it runs. The result allows an undo if the statement has to be planned again.
    pub fn record_all<'t>(
        &self,
        catalog: &Arc<Catalog>,
        tables: impl IntoIterator<Item = &'t (Table, TableUse)>,
    ) -> Recorded {
        let record = |(table, how): &(Table, TableUse)| {
            let catalog = (*how == TableUse::Write).then_some(catalog);
            self.add(table, *how, catalog).map(|before| (table.oid, before))
        };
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

    /// Records a use outside a plan.
    pub fn record(&self, table: &Table, how: TableUse) {
        self.add(table, how, None);
    }

    /// Returns the previous use of the table if this call changed it.
    fn add(&self, table: &Table, how: TableUse, catalog: Option<&Arc<Catalog>>) -> Option<Option<Used>> {
        if matches!(table.kind, RelationKind::Virtual) || table.is_temporary() {
            return None;
        }
        let new = || Used { table: table.clone(), how, catalog: catalog.cloned() };
        let mut used = self.used.lock();
        match used.get_mut(&table.oid) {
            // A stronger use relies on the current descriptor. The changes since the weaker use did not affect that one.
            Some(known) if known.how < how => Some(Some(std::mem::replace(known, new()))),
            Some(_) => None,
            None => {
                used.insert(table.oid, new());
                Some(None)
            }
        }
    }

    pub fn define(&self, table: &Table) {
        self.record(table, TableUse::Define);
    }

    /// The tables used so far.
    pub fn uses(&self) -> Vec<(Table, TableUse)> {
        self.used.lock().values().map(|used| (used.table.clone(), used.how)).collect()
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
            // The catalog may show the transaction's own changes.
            let is_own = |oid: Oid| used.get(&oid).is_some_and(|it| it.how == TableUse::Define);
            let changed = |it: &Used| {
                if catalog.table(it.table.oid).is_none_or(|now| !is_unchanged(&it.table, now, it.how)) {
                    return Some(format!("Table \"{}\"", it.table.name));
                }
                let then = it.catalog.as_deref()?;
                if let Some(name) = child_with_new_key(&it.table, then, &catalog, &is_own) {
                    return Some(format!("Table \"{name}\""));
                }
                // ALTER TYPE does not wait for writers. One with a current catalog has locked its rows before the change.
                if !self.keeps_snapshot {
                    return None;
                }
                changed_composite_type(&it.table, then, &catalog, &is_own).map(|name| format!("Type \"{name}\""))
            };
            let what = used.values().filter(|it| it.how >= self.from && it.how != TableUse::Define).find_map(changed);
            Ok(what.map(|what| format!("{what} was changed by a concurrent transaction.")))
        })
    }
}
