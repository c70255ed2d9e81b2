//! Turns a batch of changes into writes of index entries, checks uniqueness, and buffers the writes in the transaction.
//!
//! The unique keys that the batch claims or frees are locked and read with one request per range. A concurrent writer of
//! one of them is waited for, and the check then sees its outcome at every isolation level (protocol rule 21). A large
//! transaction checks the keys of new rows without locks, and leaves concurrent writers to its commit (rule 50).

use std::borrow::Cow;

use bytes::Bytes;
use catalog::{IndexState, Table};
use env::FastPath;
use keyspace::{Key, PackedWrite};
use smallvec::SmallVec;
use sqlstate::{Retry, SqlError, SqlResult};
use txn::{LockMode, Snapshot, WrittenBy};
use types::Row;

use super::change::{Change, differ};
use super::claims::{postpone, rules_out_requests};
use super::directory::add_pointers;
use super::encoded::{Encoded, EncodedEntries, EncodedEntry, Extent, trim};
use super::foreign_key::{FEW_ROWS, expected_parents};
use super::latest::{self, CLAIM, FEW_KEYS, row_lock};
use super::named_key::NamedKey;
use super::plan::IndexPlan;
use super::row_ids::checks_row_ids;
use super::steps::WriteStep;
use crate::Context;
use crate::large_values::{OldRow, ValueWriter};
use crate::row_format::WantedPointer;

#[derive(Clone, Copy, Default)]
pub(super) struct StoreOptions<'a> {
    /// A row may claim a key that a later row of the batch frees. This lets one UPDATE swap unique keys.
    pub allows_swaps: bool,
    /// Sorted keys that the caller has locked and found absent. They count only if no nested statement has run.
    pub known_absent: &'a [Key],
    /// The transaction commits right after this batch, so its commit may do the uniqueness check.
    pub is_last_write: bool,
    /// Queries may read the table at the transaction's snapshot. It is false for storage that is being filled.
    pub may_be_read: bool,
    /// The batch consists of new rows of one table, and no user code runs before their foreign keys are checked.
    pub may_lock_parents: bool,
}

/// A write of one index entry.
struct Write {
    key: Extent,
    /// `None` deletes the entry.
    value: Option<Extent>,
    /// It conflicts with the KEY SHARE locks of foreign key checks (protocol rule 20).
    changes_key: bool,
    /// The key must be locked first. If the write adds an entry, the key must also be free.
    is_unique: bool,
    /// It stores a new row under a hidden row id.
    has_new_row_id: bool,
    /// Positions in the batch and in the table's indexes.
    change: usize,
    index: usize,
}

impl Write {
    #[inline]
    fn of_entry(entry: &EncodedEntry, change: usize, index: usize) -> Write {
        let (key, value) = (entry.key.clone(), Some(entry.value.clone()));
        Write { key, value, changes_key: false, is_unique: entry.is_unique, has_new_row_id: false, change, index }
    }
}

/// The change of a row's entry in a unique index that is still being built. The old key may have another row's entry.
struct Unverified {
    change: usize,
    index: usize,
    /// Exactly one entry.
    old: EncodedEntries,
    new: EncodedEntries,
}

/// The index rows of a change's old and new row.
type IndexRows<'c> = [Option<Cow<'c, Row>>; 2];

/// What encoding a batch needs besides its changes.
struct Sources<'c> {
    values: ValueWriter<'c>,
    /// The stored form of each change's old row. Empty if none can have large values.
    old_rows: Vec<Option<Bytes>>,
    /// The remaining results of [`awaited_index_rows`].
    awaited: std::vec::IntoIter<IndexRows<'c>>,
}

/// The writes of one batch. The next batch reuses the buffers.
#[derive(Default)]
pub(super) struct Writes {
    bytes: Encoded,
    /// Buffered first, because another row may claim a freed key.
    removed: Vec<Write>,
    written: Vec<Write>,
    /// Updated rows that change a key or leave their partition. Their lock must now exclude KEY SHARE.
    upgrades: Vec<Key>,
    unverified: Vec<Unverified>,
    /// The unique keys of `written` have been buffered, and only the commit checks them.
    is_left_to_commit: bool,
}

/// Stores the changes as writes of the command that has `snapshot`.
///
/// A user function can run statements whatever its declared volatility. So all such functions are called first, and nothing
/// that is checked afterwards can change before the writes are buffered.
pub(super) async fn store(
    ctx: &Context,
    snapshot: Snapshot,
    changes: &[Change],
    mut options: StoreOptions<'_>,
    writes: &mut Writes,
) -> SqlResult<()> {
    writes.restart(changes.len());
    let values = ValueWriter::new(ctx.txn(), snapshot);
    let mut sources = Sources { values, old_rows: Vec::new(), awaited: Default::default() };
    if changes.iter().any(may_wait_for_entries) {
        sources.awaited = Box::pin(awaited_index_rows(ctx, changes)).await?.into_iter();
    }
    if has_nested_commands(ctx, snapshot) {
        for change in changes {
            check_unmodified(ctx, snapshot, change, if change.new.is_some() { "updated" } else { "deleted" })?;
        }
        // Those commands may have buffered a row under a key that was absent, which the commit would not notice either.
        (options.known_absent, options.is_last_write) = (&[], false);
    }
    if ctx.has_met_large_values() {
        sources.old_rows = Box::pin(stored_old_rows(ctx, changes)).await?;
    }
    for (number, change) in changes.iter().enumerate().filter(|(_, change)| change.plan.stores_rows()) {
        if number > 0 {
            ctx.step().await?;
        }
        writes.add_change(ctx, &mut sources, number, change)?;
    }
    if !writes.unverified.is_empty() {
        Box::pin(writes.add_unverified(ctx, changes)).await?;
    }
    if let Some(row) = writes.written.iter().rfind(|write| write.index == 0) {
        ctx.shared.last_tenant.note(changes[row.change].plan.format().primary(), writes.key(row));
    }
    let pointers = writes.pointers(changes)?;
    if !pointers.is_empty() {
        Box::pin(add_pointers(ctx, snapshot, pointers)).await?;
    }
    if writes.upgrades.is_empty() && !writes.removed.iter().chain(&writes.written).any(|write| write.is_unique) {
        return writes.buffer(ctx, snapshot, false);
    }
    let claims = writes.unique_by_key(&writes.written);
    if options.is_last_write
        && writes.may_leave_to_commit(ctx, &claims, changes)
        && ctx.fast_paths().take(FastPath::CheckAtCommit)
    {
        drop(claims);
        return writes.buffer(ctx, snapshot, true).inspect(|()| writes.is_left_to_commit = true);
    }
    let is_unlocked = writes.may_claim_unlocked(ctx, &claims, options).await?;
    let is_checked_later = is_unlocked || writes.postpone_claims(ctx, &claims, changes, options)?;
    let are_free = !is_checked_later
        && writes.may_claim_with_parents(ctx, &claims, changes, options)
        && Box::pin(writes.claim_with_parents(ctx, &claims, changes)).await?;
    if !is_checked_later
        && !are_free
        && let Some(write) = writes.first_duplicate(ctx, &claims, options).await?
    {
        return Err(Box::pin(duplicate(ctx, changes, write)).await);
    }
    if !is_checked_later && options.may_be_read && !claims.is_empty() && ctx.txn().has_checked_above_snapshot() {
        let mut keys = Vec::new();
        for claim in &claims {
            if changes[claim.change].plan.must_agree_with_others(claim.index) {
                keys.push(Key::from(writes.key(claim)));
            }
        }
        Box::pin(latest::check_reused(ctx, keys)).await?;
    }
    writes.buffer(ctx, snapshot, is_unlocked)?;
    if is_unlocked && options.may_be_read && !may_replace_rows(ctx, changes) {
        let mut keys = Vec::with_capacity(claims.len());
        for claim in &claims {
            keys.push(Key::from(writes.key(claim)));
        }
        if let Some(position) = Box::pin(latest::first_hidden(ctx, keys)).await? {
            return Err(Box::pin(duplicate(ctx, changes, claims[position])).await);
        }
    }
    Ok(())
}

/// 23505 for a write whose key is taken.
async fn duplicate(ctx: &Context, changes: &[Change], claim: &Write) -> SqlError {
    let change = &changes[claim.change];
    change.plan.indexes[claim.index].duplicate(ctx, change.new.as_ref().expect("a new row claims the key")).await
}

/// Whether the session could replace every row of the changed tables.
fn may_replace_rows(ctx: &Context, changes: &[Change]) -> bool {
    let mut by_table = changes.chunk_by(|a, b| a.plan.table.oid == b.plan.table.oid);
    ctx.session().is_ok_and(|session| by_table.all(|changes| session.may_replace_rows(&changes[0].plan.table)))
}

/// Whether a nested statement has run since the command that has `snapshot` began.
pub(super) fn has_nested_commands(ctx: &Context, snapshot: Snapshot) -> bool {
    ctx.txn().snapshot().command != snapshot.command
}

/// 27000 if a nested statement has changed the old row. Index entries derived from that row would be wrong.
pub(super) fn check_unmodified(ctx: &Context, snapshot: Snapshot, change: &Change, action: &str) -> SqlResult<()> {
    let Some(old) = change.old.as_ref().filter(|_| change.plan.stores_rows()) else { return Ok(()) };
    let key = change.old_key.clone().map_or_else(|| change.plan.row_key(old), Ok)?;
    if ctx.txn().writes().written_since(snapshot, &key)? != Some(WrittenBy::LaterCommand) {
        return Ok(());
    }
    let message = format!("tuple to be {action} was already modified by an operation triggered by the current command");
    Err(SqlError::new(sqlstate::TRIGGERED_DATA_CHANGE_VIOLATION, message)
        .with_hint("Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows."))
}

fn may_wait_for_entries(change: &Change) -> bool {
    change.plan.steps.has_any(WriteStep::ComputedEntries) && change.plan.indexes.iter().any(|index| index.may_wait)
}

/// The index rows for the affected indexes whose expressions may wait, in the order of the changes and then of the indexes.
async fn awaited_index_rows<'c>(ctx: &Context, changes: &'c [Change]) -> SqlResult<Vec<IndexRows<'c>>> {
    let mut awaited = Vec::new();
    for change in changes {
        for index in &change.plan.indexes {
            if index.may_wait && change.affects(index) {
                ctx.step().await?;
                let mut index_rows = [None, None];
                for (index_row, row) in index_rows.iter_mut().zip([&change.old, &change.new]) {
                    if let Some(row) = row {
                        *index_row = index.index_row(ctx, row).await?;
                    }
                }
                awaited.push(index_rows);
            }
        }
    }
    Ok(awaited)
}

/// Reads the old rows again, for their references to large values. The rows are locked already, but a locking read needs no
/// fresh timestamp.
async fn stored_old_rows(ctx: &Context, changes: &[Change]) -> SqlResult<Vec<Option<Bytes>>> {
    let (mut numbers, mut keys) = (Vec::new(), Vec::new());
    for (number, change) in changes.iter().enumerate() {
        if let Some(old) = change.old.as_ref().filter(|_| change.plan.stores_rows()) {
            numbers.push(number);
            keys.push(change.old_key.clone().map_or_else(|| change.plan.row_key(old), Ok)?);
        }
    }
    let mut rows = vec![None; changes.len()];
    if !keys.is_empty() {
        let found = latest::get(ctx, &keys, Some(row_lock(LockMode::NoKeyUpdate))).await?;
        numbers.into_iter().zip(found).for_each(|(number, row)| rows[number] = row);
    }
    Ok(rows)
}

impl Writes {
    #[inline]
    fn restart(&mut self, changes: usize) {
        self.bytes.restart(changes);
        self.removed.clear();
        self.written.clear();
        self.written.reserve(changes);
        self.upgrades.clear();
        self.unverified.clear();
        self.is_left_to_commit = false;
    }

    /// Frees the buffers that have grown large.
    pub fn trim(&mut self) {
        self.bytes.trim();
        trim(&mut self.removed);
        trim(&mut self.written);
        trim(&mut self.upgrades);
        self.is_left_to_commit = false;
    }

    /// The error of a statement that has failed with `later`. A duplicate that it has left to the commit takes precedence.
    pub async fn first_error(&self, ctx: &Context, table: &Table, later: SqlError) -> SqlError {
        let is_reported = later.0.retry == Retry::No && !ctx.shared.discards_errors;
        if !self.is_left_to_commit || !is_reported || rules_out_requests(&later) {
            return later;
        }
        let keys: Vec<Key> = self.written.iter().filter(|it| it.is_unique).map(|it| Key::from(self.key(it))).collect();
        match latest::first_hidden(ctx, keys.clone()).await {
            Ok(taken) => {
                let named = taken.and_then(|at| NamedKey::of([table], &keys[at], &ctx.eval()));
                named.map_or(later, |named| named.duplicate(&ctx.shared.catalog))
            }
            Err(error) => error,
        }
    }

    /// True if the commit would report a duplicate among the claims of one row as the statement does. It knows only the keys.
    fn may_leave_to_commit(&self, ctx: &Context, claims: &[&Write], changes: &[Change]) -> bool {
        let keys = || claims.iter().map(|claim| self.key(claim));
        let is_decodable = |claim: &&Write| changes[claim.change].plan.indexes[claim.index].has_decodable_keys();
        let are_in_order = || {
            claims.is_sorted_by_key(|claim| claim.index)
                && ctx.txn().writes().checks_in_key_order(keys(), self.bytes.size())
        };
        !claims.is_empty()
            && (ctx.shared.discards_errors || claims.iter().all(is_decodable) && (claims.len() == 1 || are_in_order()))
            && !keys().any(|key| ctx.txn().may_inherit(key))
    }

    /// The pointers that the written entries need, except those that their rows had before.
    fn pointers(&self, changes: &[Change]) -> SqlResult<Vec<WantedPointer>> {
        let mut wanted = Vec::new();
        for write in self.written.iter().filter(|write| changes[write.change].plan.steps.has_any(WriteStep::Directory))
        {
            let Change { plan, old, new, .. } = &changes[write.change];
            let (index, Some(new)) = (&plan.indexes[write.index], new) else { continue };
            let Some(pointer) = index.format().pointer_to(new)? else { continue };
            let had_entry = index.descriptor().state == IndexState::Public && index.predicate.is_none();
            let earlier = old.as_ref().filter(|_| had_entry).map(|old| index.format().pointer_to(old)).transpose()?;
            wanted.extend(Some(pointer).filter(|pointer| earlier.flatten().as_ref() != Some(pointer)));
        }
        Ok(wanted)
    }

    /// Hands the writes to the transaction.
    fn buffer(&self, ctx: &Context, snapshot: Snapshot, is_checked_at_commit: bool) -> SqlResult<()> {
        let packed = self.removed.iter().chain(&self.written).map(|write| {
            let value = write.value.as_ref().map(|value| self.bytes.get(value));
            let must_be_absent = is_checked_at_commit && write.is_unique || write.has_new_row_id && checks_row_ids(ctx);
            (self.key(write), PackedWrite { value, changes_key: write.changes_key, must_be_absent, is_locked: false })
        });
        Ok(ctx.txn().writes().put_batch(snapshot, packed)?)
    }

    #[inline]
    fn key(&self, write: &Write) -> &[u8] {
        self.bytes.get(&write.key)
    }

    fn add_change(
        &mut self,
        ctx: &Context,
        sources: &mut Sources<'_>,
        number: usize,
        change: &Change,
    ) -> SqlResult<()> {
        let first_written = self.written.len();
        let mut moves_key = self.add_row(sources, number, change)?;
        for (position, index) in change.plan.indexes.iter().enumerate().skip(1) {
            if let (None, Some(row), true) = (&change.old, &change.new, index.is_plain()) {
                let entry = self.bytes.add_row(index.format(), row)?;
                self.written.push(Write::of_entry(&entry, number, position));
                continue;
            }
            if !change.affects(index) {
                continue;
            }
            let [old, new] = self.encode_entries(ctx, sources, index, change)?;
            if index.descriptor().state == IndexState::WriteOnly && old.first().is_some_and(|entry| entry.is_unique) {
                self.unverified.push(Unverified { change: number, index: position, old, new });
                continue;
            }
            let is_referenceable = index.format().unique && index.is_plain();
            moves_key |= self.add_entries(number, position, &old, &new) && is_referenceable;
        }
        let Some((old, new)) = change.pair().filter(|_| change.touched.may_overlap(change.plan.key_columns)) else {
            return Ok(());
        };
        // A key that changes to an equal value, like 1.0 to 1.00, keeps its entry but cascades.
        for write in self.written[first_written..].iter().filter(|write| !write.is_unique) {
            if changes_unique_key(&change.plan.indexes[write.index], old, new) {
                self.upgrades.push(self.bytes.get(&write.key).into());
                moves_key = true;
            }
        }
        if moves_key {
            for write in &mut self.written[first_written..] {
                write.changes_key = change.plan.indexes[write.index].format().unique;
            }
            self.upgrades.push(self.key(&self.written[first_written]).into());
        }
        Ok(())
    }

    /// The entries to remove from a secondary index, and those to add.
    fn encode_entries(
        &mut self,
        ctx: &Context,
        sources: &mut Sources<'_>,
        index: &IndexPlan,
        change: &Change,
    ) -> SqlResult<[EncodedEntries; 2]> {
        let mut awaited = index.may_wait.then(|| sources.awaited.next().expect("they were computed in this order"));
        let mut entries = [EncodedEntries::new(), EncodedEntries::new()];
        for (side, row) in [&change.old, &change.new].into_iter().enumerate() {
            let index_row = match (&mut awaited, row) {
                (Some(awaited), _) => awaited[side].take(),
                (None, Some(row)) => index.index_row_now(ctx, row)?,
                (None, None) => None,
            };
            if let Some(index_row) = index_row {
                entries[side] = index.encode(ctx, &index_row, &mut self.bytes)?;
            }
        }
        Ok(index.entries_to_write(entries, &mut self.bytes))
    }

    /// Locks and reads the old keys, so that a row neither deletes nor overwrites the entry of a duplicate (protocol rule 36).
    async fn add_unverified(&mut self, ctx: &Context, changes: &[Change]) -> SqlResult<()> {
        let unverified = std::mem::take(&mut self.unverified);
        let keys: Vec<Key> = unverified.iter().map(|it| self.bytes.get(&it.old[0].key).into()).collect();
        let found = latest::get(ctx, &keys, Some(CLAIM)).await?;
        for ((Unverified { change, index, mut old, new }, stored), key) in unverified.into_iter().zip(found).zip(&keys)
        {
            let (plan, entry) = (&changes[change].plan.indexes[index], &old[0]);
            let counts_as_own = match stored {
                Some(stored) => {
                    let locator = plan.table().locator(plan.format())?;
                    locator.row_key(key, &stored)? == locator.row_key(key, self.bytes.get(&entry.value))?
                }
                // A row that keeps the key must claim it. One that gives it up writes a tombstone.
                None => new.iter().all(|new| *self.bytes.get(&new.key) != key[..]),
            };
            if !counts_as_own {
                old.clear();
            }
            self.add_entries(change, index, &old, &new);
        }
        self.written.sort_by_key(|write| write.change);
        Ok(())
    }

    /// Adds the writes to the primary index. Returns true if the row's key changes.
    fn add_row(&mut self, sources: &Sources<'_>, number: usize, change: &Change) -> SqlResult<bool> {
        let (plan, primary) = (&change.plan, change.plan.format().primary());
        let old_key = match (&change.old_key, &change.old) {
            (None, Some(old)) => Some(self.bytes.add_key(primary, old)?),
            (known, _) => known.as_ref().map(|key| self.bytes.add(key)),
        };
        let new_key = match (&change.old, &change.new) {
            (Some(_), Some(_)) if !change.affects(&plan.indexes[0]) => old_key.clone(),
            (_, Some(new)) => Some(self.bytes.add_key(primary, new)?),
            (_, None) => None,
        };
        let moves = old_key.as_ref().map(|key| self.bytes.get(key)) != new_key.as_ref().map(|key| self.bytes.get(key));
        // A hidden row id is unique by construction.
        let is_unique = moves && plan.width == plan.visible;
        let has_new_row_id = change.old.is_none() && plan.width > plan.visible;
        let write =
            |key, value| Write { key, value, changes_key: false, is_unique, has_new_row_id, change: number, index: 0 };
        if let Some(key) = old_key.filter(|_| moves) {
            if change.is_move {
                self.upgrades.push(self.bytes.get(&key).into());
            }
            self.removed.push(Write { changes_key: true, ..write(key, None) });
        }
        let stored = sources.old_rows.get(number).and_then(Option::as_deref);
        if let Some((key, new)) = new_key.zip(change.new.as_ref()) {
            let old = change.old.as_deref().zip(stored).map(|(values, stored)| OldRow { values, stored });
            let row = write(key, Some(self.bytes.add_table_row(&sources.values, primary, old, new)?));
            // The claim of the primary key covers the key under a home.
            self.written.push(Write { is_unique: is_unique && !plan.table.has_home_storage(), ..row });
        } else if let Some(stored) = stored {
            sources.values.delete_row(primary, stored)?;
        }
        Ok(moves)
    }

    /// Adds the difference between the old and new entries of a secondary index. Returns true if an entry is removed.
    fn add_entries(&mut self, change: usize, index: usize, old: &[EncodedEntry], new: &[EncodedEntry]) -> bool {
        let bytes = &self.bytes;
        let find = |entries: &[EncodedEntry], key: &Extent| {
            entries.binary_search_by(|entry| bytes.get(&entry.key).cmp(bytes.get(key))).ok()
        };
        let removed_before = self.removed.len();
        for entry in old.iter().filter(|entry| find(new, &entry.key).is_none()) {
            self.removed.push(Write { value: None, changes_key: true, ..Write::of_entry(entry, change, index) });
        }
        for entry in new {
            let before = find(old, &entry.key).map(|at| bytes.get(&old[at].value));
            if before != Some(bytes.get(&entry.value)) {
                let is_unique = entry.is_unique && before.is_none();
                self.written.push(Write { is_unique, ..Write::of_entry(entry, change, index) });
            }
        }
        self.removed.len() > removed_before
    }

    /// True if the batch claims distinct keys, and has no other reason to lock any.
    fn only_claims(&self, claims: &[&Write], options: StoreOptions<'_>) -> bool {
        !claims.is_empty()
            && self.removed.is_empty()
            && self.upgrades.is_empty()
            && options.known_absent.is_empty()
            && claims.is_sorted_by(|a, b| self.key(a) < self.key(b))
    }

    /// True if the batch only claims keys, which are free and need no locks.
    async fn may_claim_unlocked(&self, ctx: &Context, claims: &[&Write], options: StoreOptions<'_>) -> SqlResult<bool> {
        if !self.only_claims(claims, options) {
            return Ok(false);
        }
        let keys: SmallVec<[&[u8]; FEW_KEYS]> = claims.iter().map(|claim| self.key(claim)).collect();
        Ok(ctx.txn().writes().may_insert_unlocked(&keys).await?)
    }

    fn may_claim_with_parents(
        &self,
        ctx: &Context,
        claims: &[&Write],
        changes: &[Change],
        options: StoreOptions<'_>,
    ) -> bool {
        options.may_lock_parents
            && changes.len() <= FEW_ROWS
            && self.only_claims(claims, options)
            && ctx.txn().locks().may_claim_with_parents(self.key(claims[0]))
    }

    /// Locks the unique keys of the batch and the parents of its rows with one request. Returns true if all keys are free.
    async fn claim_with_parents(&self, ctx: &Context, claims: &[&Write], changes: &[Change]) -> SqlResult<bool> {
        let keys: SmallVec<[Key; FEW_KEYS]> = claims.iter().map(|claim| self.key(claim).into()).collect();
        let parents = expected_parents(ctx, changes).await?;
        Ok(ctx.txn().locks().claim_with_parents(ctx.snapshot().with_own_writes(), &keys, CLAIM, parents).await?)
    }

    /// True if the batch only claims keys, which will be checked together with those of later rows.
    fn postpone_claims(
        &self,
        ctx: &Context,
        claims: &[&Write],
        changes: &[Change],
        options: StoreOptions<'_>,
    ) -> SqlResult<bool> {
        let in_row_order = self.written.iter().filter(|write| write.is_unique);
        let keys = in_row_order.map(|write| (self.key(write), &changes[write.change], write.index));
        Ok(self.only_claims(claims, options) && postpone(ctx, keys)?)
    }

    /// Locks the unique keys of the batch, and finds the first of the `claims`, in row order, whose key is taken.
    async fn first_duplicate<'w>(
        &self,
        ctx: &Context,
        claims: &[&'w Write],
        options: StoreOptions<'_>,
    ) -> SqlResult<Option<&'w Write>> {
        let position_in = |keys: &[Key], write: &Write| keys.binary_search_by(|key| key[..].cmp(self.key(write))).ok();
        let freed = self.unique_by_key(&self.removed);
        let unknown = claims.iter().filter(|claim| position_in(options.known_absent, claim).is_none());
        // Other transactions may reference a row through a key that is freed. A deleted row is locked already.
        let is_deleted_row = |write: &Write| write.index == 0 && !self.rewrites_row(write.change);
        let released = freed.iter().filter(|write| !is_deleted_row(write));
        let mut keys: SmallVec<[Key; FEW_KEYS]> = unknown.map(|write| self.key(write).into()).collect();
        keys.extend(released.map(|write| self.key(write).into()).chain(self.upgrades.iter().cloned()));
        keys.sort_unstable();
        keys.dedup();
        let found = if !self.upgrades.is_empty() && ctx.session()?.may_restart() {
            let found = ctx.txn().locks().get_upgrading(ctx.snapshot(), &keys, CLAIM).await?;
            found.iter().map(Option::is_some).collect()
        } else {
            latest::lock(ctx, &keys, CLAIM).await?
        };
        let has_found = found.contains(&true);
        let is_taken = |claim: &Write| {
            let exists = has_found && position_in(&keys, claim).is_some_and(|at| found[at]);
            let freed_by =
                freed.binary_search_by(|write| self.key(write).cmp(self.key(claim))).map(|at| freed[at].change);
            exists && !freed_by.is_ok_and(|change| options.allows_swaps || change <= claim.change)
        };
        let repeated = claims.windows(2).filter(|pair| self.key(pair[0]) == self.key(pair[1])).map(|pair| pair[1]);
        let taken = claims.iter().copied().filter(|claim| is_taken(claim));
        Ok(taken.chain(repeated).min_by_key(|write| (write.change, write.index)))
    }

    fn rewrites_row(&self, change: usize) -> bool {
        self.written.binary_search_by_key(&change, |write| write.change).is_ok()
    }

    /// Writes with equal keys stay in row order.
    fn unique_by_key<'w>(&self, writes: &'w [Write]) -> SmallVec<[&'w Write; FEW_KEYS]> {
        let mut unique: SmallVec<[&Write; FEW_KEYS]> = writes.iter().filter(|write| write.is_unique).collect();
        unique.sort_by(|a, b| self.key(a).cmp(self.key(b)));
        unique
    }
}

fn changes_unique_key(index: &IndexPlan, old: &Row, new: &Row) -> bool {
    let format = index.format();
    format.unique && index.is_plain() && format.key.iter().any(|(_, position)| differ(old, new, &[*position]))
}
