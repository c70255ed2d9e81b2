//! The tables that a transaction has used.
//!
//! A transaction must commit at a timestamp at which the schema that it used still holds. When its commit timestamp moves to
//! another catalog version, each table that it used is compared with the table at that version. A change that does not
//! affect the use is no conflict: a new name or owner, or a new index for a reader. Below SERIALIZABLE a table that was only
//! read is not compared at all, because such a read is valid at its snapshot. For a table that was written, the foreign keys
//! that reference it and the composite types of its columns are compared too.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use catalog::{Catalog, DescriptorKind, Mark, RelationKind, Table, TableUse, TableUses};
use env::BoxFuture;
use env::sync::Mutex;
use imbl::OrdMap;
use smallvec::SmallVec;
use txn::{CatalogTimestamp, GuardedTxn, Isolation, LockMode, SchemaGuard, TxnResult};
use types::Oid;

use crate::cache::CatalogCache;
use crate::schema_diff::{changed_definition, child_with_new_key, conflict_on, is_unchanged, without_null_columns};

/// The most shared lists of one transaction. The tables of further ones are recorded one by one.
const SHARED_MAX: usize = 32;

/// There is one for each transaction, which gets it through `Transaction::set_schema_guard`.
pub struct UsedTables {
    cache: Arc<CatalogCache>,
    isolation: Mutex<Isolation>,
    used: Mutex<Uses>,
    /// More uses: the [shared lists](TableUses::shared) of plans, each with the catalog under which it was first used.
    shared: Mutex<Vec<(Arc<TableUses>, Arc<Catalog>)>>,
    /// The tables whose descriptors the transaction has written, numbered in that order. Their row locks guard them.
    defined: Mutex<BTreeMap<Oid, (usize, Table)>>,
    locks: Mutex<TableModes>,
    has_temporary: AtomicBool,
    may_write_global: AtomicBool,
}

#[derive(Clone)]
struct Used {
    table: Table,
    how: TableUse,
    /// For a write, the catalog in which it found the table's types and the foreign keys that reference it.
    catalog: Option<Arc<Catalog>>,
    /// The number of tables that the transaction had defined. `catalog` shows those changes.
    defined: usize,
}

/// The uses of each version of a table, ordered by the table's OID and then by time.
#[derive(Default)]
struct Uses(SmallVec<[Used; 4]>);

impl Uses {
    fn positions_of(&self, table: Oid) -> Range<usize> {
        self.0.partition_point(|it| it.table.oid < table)..self.0.partition_point(|it| it.table.oid <= table)
    }

    fn of(&self, table: Oid) -> &[Used] {
        &self.0[self.positions_of(table)]
    }
}

impl Used {
    /// True if the check of this use makes that of the other one unnecessary.
    fn covers(&self, table: &Table, how: TableUse, has_catalog: bool) -> bool {
        let reads_partitions = how == TableUse::Read && table.may_have_children();
        Arc::ptr_eq(&self.table, table)
            && (self.how == how || self.how > how && !reads_partitions)
            && (self.catalog.is_some() || !has_catalog)
    }
}

/// The uses that one statement has added.
#[must_use]
pub struct Recorded {
    tables: SmallVec<[Oid; 4]>,
    shared_lists: usize,
}

impl Recorded {
    pub fn is_empty(&self) -> bool {
        self.tables.is_empty() && self.shared_lists == 0
    }
}

/// The table locks of a transaction. Each DDL statement takes a copy, so the maps are persistent.
#[derive(Clone, Debug, Default)]
pub struct TableModes {
    /// LOCK TABLE in a weak mode, or `nextval`: a use like that of a statement.
    stated: OrdMap<Oid, LockMode>,
    /// Held in the queue of the table's key.
    held: OrdMap<Oid, LockMode>,
    /// At a savepoint, the number of tables that were defined before it.
    defined: usize,
}

impl UsedTables {
    pub fn new(cache: Arc<CatalogCache>, isolation: Isolation) -> Arc<UsedTables> {
        let (used, shared, defined, locks, has_temporary, may_write_global) = Default::default();
        Arc::new(UsedTables {
            cache,
            isolation: Mutex::new(isolation),
            used,
            shared,
            defined,
            locks,
            has_temporary,
            may_write_global,
        })
    }

    /// Forgets all uses, so that the next transaction of a session needs no allocation.
    pub fn clear(&mut self) {
        let UsedTables { cache: _, isolation: _, used, shared, defined, locks, has_temporary, may_write_global } = self;
        match &mut used.get_mut().0 {
            many if many.spilled() => *many = SmallVec::new(),
            few => few.clear(),
        }
        shared.get_mut().clear();
        let (defined, locks) = (defined.get_mut(), locks.get_mut());
        if !(defined.is_empty() && locks.stated.is_empty() && locks.held.is_empty()) {
            (*defined, *locks) = Default::default();
        }
        (*has_temporary.get_mut(), *may_write_global.get_mut()) = (false, false);
    }

    pub fn set_isolation(&self, isolation: Isolation) {
        *self.isolation.lock() = isolation;
    }

    /// Records the certain tables of a plan before it runs. The result allows an undo if the statement has to be planned again.
    pub fn record_all(&self, catalog: &Arc<Catalog>, tables: &TableUses) -> Recorded {
        let record = |(table, how): &(Table, TableUse)| {
            let catalog = (*how == TableUse::Write).then_some(catalog);
            self.add(table, *how, catalog).then_some(table.oid)
        };
        let mut recorded = Recorded { tables: tables.own().iter().filter_map(record).collect(), shared_lists: 0 };
        for list in tables.shared() {
            // The list may otherwise have descriptors that a rollback to a savepoint discards.
            let is_committed = self.defined.lock().is_empty();
            let mut shared = self.shared.lock();
            if shared.iter().any(|(known, _)| Arc::ptr_eq(known, list)) {
                continue;
            }
            if is_committed && shared.len() < SHARED_MAX {
                shared.push((list.clone(), catalog.clone()));
                self.may_write_global
                    .fetch_or(catalog.marked_relations(Mark::Global).next().is_some(), Ordering::Relaxed);
                recorded.shared_lists += 1;
            } else {
                drop(shared);
                recorded.tables.extend(list.iter().filter_map(record));
            }
        }
        recorded
    }

    /// Records a table that a running statement has reached.
    pub fn record_reached(&self, catalog: &Arc<Catalog>, table: &Table, how: TableUse) -> Recorded {
        let is_new = self.add(table, how, (how == TableUse::Write).then_some(catalog));
        Recorded { tables: is_new.then_some(table.oid).into_iter().collect(), shared_lists: 0 }
    }

    /// False if a running statement has yet to lock and record the table. It does not search the shared lists.
    pub fn has_use(&self, table: &Table, how: TableUse) -> bool {
        let covers = |known: &Used| known.covers(table, how, how == TableUse::Write);
        !can_change(table)
            || self.used.lock().of(table.oid).iter().any(covers)
            || self.is_defined(table.oid)
                && self.locks.lock().stated.get(&table.oid).is_some_and(|mode| mode.includes(weak_mode(how)))
    }

    /// Undoes the recording of tables that no statement has gone on to use.
    pub fn take_back(&self, recorded: Recorded) {
        for _ in 0..recorded.shared_lists {
            self.shared.lock().pop();
        }
        let mut used = self.used.lock();
        for table in recorded.tables {
            if let Some(last) = used.positions_of(table).next_back() {
                used.0.remove(last);
            }
        }
    }

    /// Records a use outside a plan.
    pub fn record(&self, table: &Table, how: TableUse) {
        self.add(table, how, None);
    }

    /// Returns true if the use is new.
    fn add(&self, table: &Table, how: TableUse, catalog: Option<&Arc<Catalog>>) -> bool {
        if table.is_temporary() {
            self.has_temporary.store(true, Ordering::Relaxed);
        }
        if how >= TableUse::Write && table.is_global() {
            self.may_write_global.store(true, Ordering::Relaxed);
        }
        let defined = match &*self.defined.lock() {
            defined if !can_change(table) || defined.contains_key(&table.oid) => return false,
            defined => defined.len(),
        };
        let mut used = self.used.lock();
        let known = used.positions_of(table.oid);
        let is_new = !used.0[known.clone()].iter().any(|known| known.covers(table, how, catalog.is_some()));
        if is_new {
            used.0.insert(known.end, Used { table: table.clone(), how, catalog: catalog.cloned(), defined });
        }
        is_new
    }

    /// Records that the transaction writes the table's descriptor.
    pub fn define(&self, table: &Table) {
        let mut defined = self.defined.lock();
        let number = defined.len();
        defined.entry(table.oid).or_insert_with(|| (number, table.clone()));
    }

    fn is_defined(&self, table: Oid) -> bool {
        self.defined.lock().contains_key(&table)
    }

    /// The uses so far. A table may have several.
    pub fn uses(&self) -> Vec<(Table, TableUse)> {
        let mut uses: Vec<_> = self.all_used().into_iter().map(|used| (used.table, used.how)).collect();
        uses.extend(self.defined.lock().values().map(|(_, table)| (table.clone(), TableUse::Define)));
        uses
    }

    /// True if a statement has used a temporary table. Those are not among the [uses](UsedTables::uses).
    pub fn has_temporary(&self) -> bool {
        self.has_temporary.load(Ordering::Relaxed)
    }

    /// False if none of the [uses](UsedTables::uses) is a write of a global table.
    pub fn may_write_global_table(&self) -> bool {
        self.may_write_global.load(Ordering::Relaxed)
    }

    fn all_used(&self) -> Vec<Used> {
        let mut all: Vec<Used> = self.used.lock().0.to_vec();
        for (list, catalog) in self.shared.lock().iter() {
            for (table, how) in list.iter().filter(|(table, _)| can_change(table)) {
                let catalog = (*how == TableUse::Write).then(|| catalog.clone());
                all.push(Used { table: table.clone(), how: *how, catalog, defined: 0 });
            }
        }
        all
    }

    /// Describes a change that keeps the transaction from moving to a timestamp with this catalog.
    fn conflict_with(&self, now: &Catalog) -> Option<String> {
        // The catalog may show the transaction's own changes.
        let is_own = |oid: Oid| self.is_defined(oid);
        let isolation = *self.isolation.lock();
        let changed = |it: &Used| {
            // A writer would erase the values of a new column, unless it never overwrites a row that is newer than its snapshot.
            let is_same = |now: &Table| match isolation {
                Isolation::RepeatableRead => is_unchanged(&it.table, &without_null_columns(&it.table, now), it.how),
                Isolation::ReadCommitted | Isolation::Serializable => is_unchanged(&it.table, now, it.how),
            };
            if !now.table(it.table.oid).is_some_and(is_same) {
                return Some(conflict_on("Table", &it.table.name));
            }
            let then = it.catalog.as_deref()?;
            if let Some(name) = child_with_new_key(&it.table, then, now, &is_own) {
                return Some(conflict_on("Table", &name));
            }
            let types = then.types_stored_in(&it.table).into_iter();
            let mut row_types = types.filter(|(kind, oid)| *kind == DescriptorKind::Relation && !is_own(*oid));
            row_types.find_map(|id| changed_definition(then, now, id))
        };
        let from = if isolation == Isolation::Serializable { TableUse::Read } else { TableUse::Lock };
        self.all_used().iter().filter(|it| it.how >= from && !is_own(it.table.oid)).find_map(changed)
    }

    // ---- table locks ----

    pub fn record_mode(&self, table: Oid, mode: LockMode) {
        join(&mut self.locks.lock().stated, table, mode);
    }

    /// The weak locks that the uses so far stand for.
    pub fn weak_modes(&self) -> BTreeMap<Oid, LockMode> {
        let mut modes: BTreeMap<Oid, LockMode> = self.locks.lock().stated.clone().into_iter().collect();
        for (table, how) in self.uses() {
            let mode = weak_mode(how);
            modes.entry(table.oid).and_modify(|known| *known = known.with(mode)).or_insert(mode);
        }
        modes
    }

    /// One entry of [`UsedTables::weak_modes`], at a cost that does not grow with the transaction.
    pub fn weak_mode_on(&self, table: Oid) -> Option<LockMode> {
        let stated = self.locks.lock().stated.get(&table).copied();
        let mut uses: Vec<TableUse> = self.used.lock().of(table).iter().map(|it| it.how).collect();
        for (list, _) in self.shared.lock().iter() {
            uses.extend(list.iter().filter(|(it, _)| it.oid == table && can_change(it)).map(|(_, how)| *how));
        }
        uses.extend(self.is_defined(table).then_some(TableUse::Define));
        stated.into_iter().chain(uses.into_iter().map(weak_mode)).reduce(LockMode::with)
    }

    pub fn hold_lock(&self, table: Oid, mode: LockMode) {
        join(&mut self.locks.lock().held, table, mode);
    }

    pub fn forget_lock(&self, table: Oid) {
        self.locks.lock().held.remove(&table);
    }

    pub fn lock_held(&self, table: Oid) -> Option<LockMode> {
        self.locks.lock().held.get(&table).copied()
    }

    pub fn modes_at_savepoint(&self) -> TableModes {
        let defined = self.defined.lock().len();
        TableModes { defined, ..self.locks.lock().clone() }
    }

    pub fn rollback_modes_to(&self, modes: TableModes) {
        if self.defined.lock().len() > modes.defined {
            self.undefine_from(modes.defined);
        }
        *self.locks.lock() = modes;
    }

    /// Forgets the definitions after the first `kept`, and the catalogs that show them. The writes under those catalogs are
    /// undone too, so their uses remain only as table locks.
    fn undefine_from(&self, kept: usize) {
        self.defined.lock().retain(|_, (number, _)| *number < kept);
        let uses = &mut self.used.lock().0;
        for undone in uses.iter_mut().filter(|it| it.defined > kept) {
            (undone.catalog, undone.defined) = (None, kept);
        }
        uses.dedup_by(|later, earlier| earlier.covers(&later.table, later.how, later.catalog.is_some()));
    }

    pub fn cache(&self) -> &Arc<CatalogCache> {
        &self.cache
    }
}

/// The table lock that a use implies.
pub fn weak_mode(how: TableUse) -> LockMode {
    match how {
        TableUse::Read => LockMode::AccessShare,
        TableUse::Lock => LockMode::RowShare,
        TableUse::Write | TableUse::Define => LockMode::RowExclusive,
    }
}

/// Whether another session can change the table.
fn can_change(table: &Table) -> bool {
    !matches!(table.kind, RelationKind::Virtual) && !table.is_temporary()
}

fn join(modes: &mut OrdMap<Oid, LockMode>, table: Oid, mode: LockMode) {
    let known = modes.entry(table).or_insert(mode);
    *known = known.with(mode);
}

impl SchemaGuard for UsedTables {
    fn changed_at(&self, timestamp: CatalogTimestamp, txn: GuardedTxn) -> BoxFuture<'_, TxnResult<Option<String>>> {
        Box::pin(async move {
            // The catalog is read just below the commit timestamp. A read at it would push this transaction's own change.
            let catalog = self.cache.at_for(CatalogTimestamp { at: timestamp.at.before(), ..timestamp }, txn).await?;
            Ok(self.conflict_with(&catalog))
        })
    }
}
