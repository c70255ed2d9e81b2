//! Turns a batch of changes into writes of index entries, checks uniqueness, and buffers the writes in the transaction.
//!
//! The unique keys that the batch claims or frees are locked and read with one request per range. A concurrent writer of
//! one of them is waited for, and the check then sees its outcome at every isolation level (protocol rule 21).

use bytes::Bytes;
use catalog::SqlResult;
use expr::keys;
use keyspace::Key;
use smallvec::SmallVec;
use txn::Snapshot;

use super::change::{Change, differ};
use super::index::{Entries, Entry};
use super::latest::{self, CLAIM};
use crate::Context;

#[derive(Clone, Copy, Default)]
pub(super) struct StoreOptions<'a> {
    /// A row may claim a key that a later row of the batch frees. This lets one UPDATE swap unique keys.
    pub allows_swaps: bool,
    /// Sorted keys that the caller has locked and found absent.
    pub known_absent: &'a [Key],
    /// The transaction commits right after this batch, so its commit may do the uniqueness check.
    pub is_last_write: bool,
}

/// A write of one index entry.
struct Write {
    key: Key,
    /// `None` deletes the entry.
    value: Option<Bytes>,
    /// It conflicts with the KEY SHARE locks of foreign key checks (protocol rule 20).
    changes_key: bool,
    /// The key must be locked first. If the write adds an entry, the key must also be free.
    is_unique: bool,
    /// Positions in the batch and in the table's indexes.
    change: usize,
    index: usize,
}

#[derive(Default)]
struct Writes {
    /// Buffered first, because another row may claim a freed key.
    removed: SmallVec<[Write; 2]>,
    written: SmallVec<[Write; 2]>,
    /// Rows whose lock may be too weak for the change of a key that their statement did not assign.
    upgrades: Vec<Key>,
}

/// Stores the changes as writes of the command that has `snapshot`.
pub(super) async fn store(
    ctx: &Context,
    snapshot: Snapshot,
    changes: &[Change],
    options: StoreOptions<'_>,
) -> SqlResult<()> {
    let mut writes = Writes::default();
    for (number, change) in changes.iter().enumerate().filter(|(_, change)| change.plan.stores_rows()) {
        ctx.step().await?;
        writes.add_change(ctx, number, change).await?;
    }
    let is_blind = options.is_last_write && writes.can_check_at_commit(changes);
    if !is_blind && let Some(write) = writes.first_duplicate(ctx, options).await? {
        let change = &changes[write.change];
        let row = change.new.as_ref().expect("a new row claims the key");
        return Err(Box::pin(change.plan.indexes[write.index].duplicate(ctx, row)).await);
    }
    for write in writes.removed.into_iter().chain(writes.written) {
        ctx.step().await?;
        match write.value {
            Some(value) if is_blind && write.is_unique => ctx.txn().put_new(write.key, value)?,
            value => ctx.txn().put_as(snapshot, write.key, value, write.changes_key)?,
        }
    }
    Ok(())
}

impl Writes {
    async fn add_change(&mut self, ctx: &Context, number: usize, change: &Change) -> SqlResult<()> {
        let first_written = self.written.len();
        let mut moves_key = self.add_row(number, change)?;
        for (position, index) in change.plan.indexes.iter().enumerate().skip(1) {
            if change.pair().is_some_and(|(old, new)| !differ(old, new, &index.columns)) {
                continue;
            }
            let mut entries = [Entries::new(), Entries::new()];
            for (entries, row) in entries.iter_mut().zip([&change.old, &change.new]) {
                if let Some(row) = row {
                    *entries = index.entries(ctx, row).await?;
                }
            }
            let [old, new] = entries;
            let is_referenceable = index.format().unique && index.is_plain();
            moves_key |= self.add_entries(number, position, old, new) && is_referenceable;
        }
        if moves_key && change.pair().is_some() {
            for write in &mut self.written[first_written..] {
                write.changes_key = change.plan.indexes[write.index].format().unique;
            }
            if change.plan.is_row_at_a_time || !change.plan.generated.is_empty() {
                self.upgrades.push(self.written[first_written].key.clone());
            }
        }
        Ok(())
    }

    /// Adds the writes to the primary index. Returns true if the row's key changes.
    fn add_row(&mut self, number: usize, change: &Change) -> SqlResult<bool> {
        let (plan, primary) = (&change.plan, change.plan.format().primary());
        let old_key = match (&change.old_key, &change.old) {
            (None, Some(old)) => Some(primary.key_of(old)?),
            (known, _) => known.clone(),
        };
        let new_key = match (&change.old, &change.new) {
            (Some(old), Some(new)) if !differ(old, new, &plan.indexes[0].columns) => old_key.clone(),
            (_, Some(new)) => Some(primary.key_of(new)?),
            (_, None) => None,
        };
        let moves = old_key != new_key;
        // A hidden row id is unique by construction.
        let is_unique = moves && plan.width == plan.visible;
        let write = |key, value| Write { key, value, changes_key: false, is_unique, change: number, index: 0 };
        if let Some(key) = old_key.filter(|_| moves) {
            self.removed.push(Write { changes_key: true, ..write(key, None) });
        }
        if let Some((key, new)) = new_key.zip(change.new.as_ref()) {
            self.written.push(write(key, Some(primary.value_of(new))));
        }
        Ok(moves)
    }

    /// Adds the difference between the old and new entries of a secondary index. Returns true if an entry is removed.
    fn add_entries(&mut self, change: usize, index: usize, old: Entries, new: Entries) -> bool {
        let find = |entries: &Entries, key: &Key| entries.binary_search_by(|entry| entry.key.cmp(key)).ok();
        let removed_before = self.removed.len();
        for entry in old.iter().filter(|entry| find(&new, &entry.key).is_none()) {
            let (key, is_unique) = (entry.key.clone(), entry.is_unique);
            self.removed.push(Write { key, value: None, changes_key: true, is_unique, change, index });
        }
        for Entry { key, value, is_unique } in new {
            let before = find(&old, &key).map(|at| &old[at].value);
            if before != Some(&value) {
                let is_unique = is_unique && before.is_none();
                self.written.push(Write { key, value: Some(value), changes_key: false, is_unique, change, index });
            }
        }
        self.removed.len() > removed_before
    }

    /// Whether the commit can report a duplicate exactly as the statement would: there is one unique key, and the error's
    /// values can be decoded from it.
    fn can_check_at_commit(&self, changes: &[Change]) -> bool {
        let mut claims = self.written.iter().filter(|write| write.is_unique);
        let (Some(claim), None) = (claims.next(), claims.next()) else { return false };
        let index = &changes[claim.change].plan.indexes[claim.index];
        let is_decodable =
            index.format().key.iter().all(|(column, _)| keys::restores(column.ty) && !column.ty.is_enum());
        index.is_plain() && is_decodable && index.descriptor().is_plain()
    }

    /// Locks the unique keys of the batch, and finds the first write, in row order, whose key is taken.
    async fn first_duplicate(&self, ctx: &Context, options: StoreOptions<'_>) -> SqlResult<Option<&Write>> {
        let (claims, freed) = (unique_by_key(&self.written), unique_by_key(&self.removed));
        let unknown = claims.iter().filter(|claim| options.known_absent.binary_search(&claim.key).is_err());
        // Other transactions may reference a row through a key that is freed. A deleted row is locked already.
        let is_deleted_row = |write: &Write| write.index == 0 && !self.rewrites_row(write.change);
        let released = freed.iter().filter(|write| !is_deleted_row(write));
        let mut keys: Vec<Key> =
            unknown.chain(released).map(|write| &write.key).chain(&self.upgrades).cloned().collect();
        keys.sort_unstable();
        keys.dedup();
        let found = if keys.is_empty() { Vec::new() } else { latest::get(ctx, &keys, Some(CLAIM)).await? };
        let is_taken = |claim: &Write| {
            let exists = keys.binary_search(&claim.key).is_ok_and(|at| found[at].is_some());
            let freed_by = freed.binary_search_by(|write| write.key.cmp(&claim.key)).map(|at| freed[at].change);
            exists && !freed_by.is_ok_and(|change| options.allows_swaps || change <= claim.change)
        };
        let repeated = claims.windows(2).filter(|pair| pair[0].key == pair[1].key).map(|pair| pair[1]);
        let taken = claims.iter().copied().filter(|claim| is_taken(claim));
        Ok(taken.chain(repeated).min_by_key(|write| (write.change, write.index)))
    }

    fn rewrites_row(&self, change: usize) -> bool {
        self.written.binary_search_by_key(&change, |write| write.change).is_ok()
    }
}

/// Writes with equal keys stay in row order.
fn unique_by_key(writes: &[Write]) -> SmallVec<[&Write; 2]> {
    let mut unique: SmallVec<[&Write; 2]> = writes.iter().filter(|write| write.is_unique).collect();
    unique.sort_by(|a, b| a.key.cmp(&b.key));
    unique
}
