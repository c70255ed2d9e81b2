//! The referenced side of a foreign key: finding out which parent rows exist.

use std::borrow::Cow;

use catalog::{Catalog, ColumnId, Table, TableUse};
use keyspace::Key;
use smallvec::{SmallVec, smallvec};
use sqlstate::SqlResult;
use txn::{Conflict, Isolation, LockMode, TxnError};
use types::{Datum, Row};

use crate::Context;
use crate::row_format::{IndexFormat, TableFormat};
use crate::write::change::Change;
use crate::write::latest::{self, FEW_KEYS, row_lock};
use crate::write::plan::{Parents, WritePlan, missing, position_of};

/// The most rows of one batch whose parents are locked early or remembered.
pub(in crate::write) const FEW_ROWS: usize = 8;

/// How parent rows are looked up.
#[derive(Clone, Copy)]
pub(super) enum ParentRead {
    /// The latest committed state and own writes, locked KEY SHARE: for enforcing the constraint.
    Locked,
    /// The statement's snapshot, without locks: for validating existing rows.
    Snapshot,
}

impl ParentRead {
    /// A validation is part of a schema change, which has taken its own table locks.
    pub(super) fn table_use(self) -> Option<TableUse> {
        matches!(self, ParentRead::Locked).then_some(TableUse::Lock)
    }
}

impl Parents {
    pub fn new(catalog: &Catalog, table: &Table, ids: &[ColumnId]) -> SqlResult<Parents> {
        let mut parents = Parents {
            is_bytewise: false,
            table: table.clone(),
            ids: ids.to_vec(),
            columns: ids.iter().map(|id| position_of(table, *id)).collect::<SqlResult<_>>()?,
            types: ids.iter().filter_map(|id| table.column(*id)).map(|column| column.ty).collect(),
        };
        let is_bytewise = |member: &Table| {
            let index = member.unique_index_on(&parents.ids_in(member));
            index.is_some_and(|index| !catalog.index_limits(member, index).keeps_equality(&index.columns))
        };
        parents.is_bytewise = parents.types.iter().any(|ty| ty.has_parts())
            && catalog.partition_tree(table).into_iter().filter(|member| member.stores_rows()).all(is_bytewise);
        Ok(parents)
    }

    /// A key in a form that equals another if both identify the same parent.
    pub(super) fn comparable<'k>(&self, key: &'k [Datum]) -> Cow<'k, [Datum]> {
        if self.is_bytewise { key.iter().map(Datum::without_part_types).collect() } else { Cow::Borrowed(key) }
    }

    /// The key's values in a table row.
    pub fn values(&self, row: &Row) -> Row {
        self.columns.iter().map(|column| row[*column].clone()).collect()
    }

    /// For each key, whether a row has it. No row has the key `None`.
    pub(super) async fn exist(&self, ctx: &Context, keys: Vec<Option<Row>>, read: ParentRead) -> SqlResult<Vec<bool>> {
        let entries = match self.table.stores_rows() {
            true => self.entries(ctx, keys)?,
            false => Box::pin(self.entries_in_partitions(ctx, keys, read)).await?,
        };
        let wanted: SmallVec<[Key; FEW_KEYS]> = entries.iter().flatten().cloned().collect();
        let found = match read {
            ParentRead::Locked if self.is_stored_under_home() => Box::pin(self.lock_rows(ctx, &wanted)).await?,
            ParentRead::Locked => lock_entries(ctx, &wanted).await?,
            ParentRead::Snapshot => {
                let found = ctx.txn().reads().get(ctx.snapshot().with_own_writes(), &wanted, None).await?;
                found.iter().map(Option::is_some).collect()
            }
        };
        let mut found = found.into_iter();
        Ok(entries.iter().map(|entry| entry.is_some() && found.next() == Some(true)).collect())
    }

    /// Whether the referenced key is a primary key that does not store its rows.
    fn is_stored_under_home(&self) -> bool {
        self.table.has_home_storage() && self.table.unique_index_on(&self.ids).is_some_and(|index| index.primary)
    }

    /// The keys that the rows of a few entries have if they belong to the transaction's last tenant.
    fn guess_rows(&self, ctx: &Context, entries: &[Key]) -> SqlResult<Option<Vec<Key>>> {
        let format = ctx.shared.formats.get(&self.table, &ctx.shared.catalog)?;
        let index = unique_index(&format, &self.ids)?;
        let guess = || ctx.shared.last_tenant.row_keys(ctx.fast_paths(), (&format, index), entries);
        Ok((entries.len() <= FEW_ROWS).then(guess).flatten())
    }

    /// [`lock_entries`] for a primary key that does not store its rows. It locks the rows instead, as for any other primary key: they
    /// are mostly in the range of the child, and a writer that frees an entry locks its row first. An entry is locked only if its row is
    /// not where the snapshot has it.
    async fn lock_rows(&self, ctx: &Context, entries: &[Key]) -> SqlResult<SmallVec<[bool; FEW_KEYS]>> {
        let mut exist = match self.guess_rows(ctx, entries)? {
            Some(rows) => lock_present(ctx, &rows).await?,
            None => smallvec![false; entries.len()],
        };
        let unknown = |exist: &[bool]| -> (Vec<usize>, Vec<Key>) {
            entries.iter().cloned().enumerate().filter(|(at, _)| !exist[*at]).unzip()
        };
        let (positions, keys) = unknown(&exist);
        if keys.is_empty() {
            return Ok(exist);
        }
        let values = ctx.txn().reads().get_untracked(ctx.snapshot().with_own_writes(), &keys).await?;
        let format = ctx.shared.formats.get(&self.table, &ctx.shared.catalog)?;
        let (locator, mut located, mut rows) =
            (format.locator(unique_index(&format, &self.ids)?)?, Vec::new(), Vec::new());
        for ((at, key), value) in positions.into_iter().zip(&keys).zip(values) {
            if let Some(value) = value {
                located.push(at);
                rows.push(locator.row_key(key, &value)?);
            }
        }
        located.into_iter().zip(lock_present(ctx, &rows).await?).for_each(|(at, exists)| exist[at] = exists);
        let (positions, keys) = unknown(&exist);
        positions.into_iter().zip(lock_entries(ctx, &keys).await?).for_each(|(at, exists)| exist[at] = exists);
        Ok(exist)
    }

    /// The entries that rows with these keys would have in the unique index.
    fn entries(&self, ctx: &Context, keys: Vec<Option<Row>>) -> SqlResult<Vec<Option<Key>>> {
        let format = ctx.shared.formats.get(&self.table, &ctx.shared.catalog)?;
        let index = unique_index(&format, &self.ids)?;
        let mut row = vec![Datum::Null; format.columns.len()];
        let mut entry = |key: Row| {
            self.place(key, &mut row);
            index.key_of(&row)
        };
        keys.into_iter().map(|key| key.map(&mut entry).transpose()).collect()
    }

    /// A unique key includes the partition keys of all levels, so it determines the partition.
    async fn entries_in_partitions(
        &self,
        ctx: &Context,
        keys: Vec<Option<Row>>,
        read: ParentRead,
    ) -> SqlResult<Vec<Option<Key>>> {
        let root = WritePlan::of(ctx, &self.table)?;
        let mut entries = vec![None; keys.len()];
        for (entry, key) in entries.iter_mut().zip(keys) {
            let Some(key) = key else { continue };
            let mut row = vec![Datum::Null; root.width];
            self.place(key, &mut row);
            let (partition, row) = match root.route(ctx, row, read.table_use()).await {
                // No partition accepts the key.
                Err(error) if error.state() == sqlstate::CHECK_VIOLATION => continue,
                routed => routed?,
            };
            *entry = Some(unique_index(partition.format(), &self.ids_in(&partition.table))?.key_of(&row)?);
        }
        Ok(entries)
    }

    pub(super) fn ids_in(&self, partition: &Table) -> Vec<ColumnId> {
        let columns = self.ids.iter().filter_map(|id| partition.column_named(&self.table.column(*id)?.name));
        columns.map(|column| column.id).collect()
    }

    fn place(&self, key: Row, row: &mut Row) {
        for (column, value) in self.columns.iter().zip(key) {
            row[*column] = value;
        }
    }
}

/// The entries that the checks of these new rows will lock, as far as that is known before they run. It locks their tables.
pub(in crate::write) async fn expected_parents(ctx: &Context, changes: &[Change]) -> SqlResult<Vec<Key>> {
    let mut entries = Vec::new();
    if ctx.is_replica() || ctx.session()?.may_wait_for_tables() {
        return Ok(entries);
    }
    for key in changes[0].plan.declared_keys(ctx)? {
        if key.descriptor.period || !key.parent.table.stores_rows() {
            continue;
        }
        let mut keys = Vec::new();
        for row in changes.iter().filter_map(|change| change.new.as_ref()) {
            if let Ok(Some(reference)) = key.reference_of(ctx, row) {
                keys.push(key.parent_key(ctx, &reference).await?);
            }
        }
        if !keys.is_empty() {
            ctx.lock_table(&key.parent.table, TableUse::Lock).await?;
            let wanted: Vec<Key> = key.parent.entries(ctx, keys).unwrap_or_default().into_iter().flatten().collect();
            entries.extend(match key.parent.is_stored_under_home() {
                true => key.parent.guess_rows(ctx, &wanted)?.unwrap_or_default(),
                false => wanted,
            });
        }
    }
    entries.sort_unstable();
    entries.dedup();
    Ok(entries)
}

/// Locks those of the keys that exist, and tells which they are.
async fn lock_present(ctx: &Context, entries: &[Key]) -> SqlResult<SmallVec<[bool; FEW_KEYS]>> {
    let (locks, are_few) = (ctx.txn().locks(), entries.len() <= FEW_ROWS);
    if are_few && entries.iter().all(|entry| locks.has_parent(ctx.snapshot().with_own_writes(), entry)) {
        return Ok(smallvec![true; entries.len()]);
    }
    let found = latest::lock(ctx, entries, row_lock(LockMode::KeyShare)).await?;
    if are_few {
        locks.note_parents(entries.iter().zip(&found).filter(|(_, exists)| **exists).map(|(entry, _)| entry));
    }
    Ok(found)
}

/// A parent that the transaction's snapshot still shows, but that has been deleted since, is a serialization failure.
async fn lock_entries(ctx: &Context, entries: &[Key]) -> SqlResult<SmallVec<[bool; FEW_KEYS]>> {
    let found = lock_present(ctx, entries).await?;
    if !found.contains(&false) || ctx.txn().isolation() == Isolation::ReadCommitted {
        return Ok(found);
    }
    let gone: Vec<Key> =
        entries.iter().zip(&found).filter(|(_, exists)| !**exists).map(|(key, _)| key.clone()).collect();
    let seen = ctx.txn().reads().get(ctx.snapshot().with_own_writes(), &gone, None).await?;
    match gone.into_iter().zip(seen).find(|(_, value)| value.is_some()) {
        Some((key, _)) => {
            Err(TxnError::Serialization { why: Conflict::Overwritten, key: Some(key), other: None }.into())
        }
        None => Ok(found),
    }
}

fn unique_index<'f>(format: &'f TableFormat, columns: &[ColumnId]) -> SqlResult<&'f IndexFormat> {
    let index = format.table.unique_index_on(columns).and_then(|index| format.index(index.id));
    index.ok_or_else(|| missing("unique index"))
}
