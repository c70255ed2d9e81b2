//! INSERT … ON CONFLICT.
//!
//! The arbiter keys of a batch are locked and read with one request. The proposed rows are then decided one by one, and
//! each sees the keys that earlier rows have claimed or freed.

use std::collections::{BTreeMap, BTreeSet};

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use keyspace::Key;
use planner::plan::write::{CheckedRow, ConflictAction, OnConflict};
use smallvec::SmallVec;
use sqlstate::{SqlError, SqlResult};
use txn::{Isolation, LockMode, LockSpec, LockWait, WrittenBy};
use types::{Datum, Row};

use super::after::QueueHandle;
use super::change::{Change, assign, differ};
use super::exclusion::{ExclusionRead, find_conflict};
use super::latest::{FEW_KEYS, WEAK_CLAIM, row_lock};
use super::plan::IndexPlan;
use super::plan::WritePlan;
use super::store::StoreOptions;
use super::subplans::Subplans;
use super::writer::Writer;
use crate::expressions::Evaluator;
use crate::large_values::read_row;
use crate::row_format::malformed;
use crate::{Context, PlanRef};

pub(super) struct Upsert<'a> {
    pub clause: PlanRef<OnConflict>,
    /// Empty for all unique indexes and exclusion constraints.
    pub arbiters: &'a [keyspace::IndexId],
    pub subplans: &'a Subplans,
    pub evaluator: Evaluator,
    pub has_returning: bool,
    pub writer: &'a mut Writer,
    /// Not locked while a subquery of DO UPDATE runs, because that may read a data-modifying CTE.
    pub queue: &'a mut QueueHandle,
}

/// An insertion that has passed the BEFORE triggers and the checks.
struct Proposed {
    change: Change,
    /// Its keys in the unique arbiter indexes, each with the index's position.
    keys: ArbiterKeys,
}

type ByKey<T> = HashMap<Key, T, FixedState>;

type ArbiterKeys = SmallVec<[(Key, usize); 1]>;

impl Proposed {
    fn row(&self) -> &Row {
        self.change.new.as_ref().expect("an insertion has a new row")
    }
}

/// What is known of the arbiter keys of a batch.
#[derive(Default)]
struct Keys {
    /// The keys that are taken, each with the primary key of the row that has it.
    holders: ByKey<Key>,
    /// The keys that were free before the batch, sorted.
    absent: Vec<Key>,
    /// The keys that the transaction had not locked before a DO NOTHING, sorted.
    unlocked: Vec<Key>,
    /// The taken keys of secondary indexes that the transaction had not locked before a DO UPDATE, sorted.
    entry_locks: Vec<Key>,
    /// The primary keys of rows that the statement has inserted or updated.
    written: HashSet<Key, FixedState>,
}

impl Keys {
    fn holder(&self, keys: &ArbiterKeys) -> Option<&Key> {
        keys.iter().find_map(|(key, _)| self.holders.get(key))
    }

    /// Removes the free keys that were locked only for rows that are skipped, and returns them.
    fn take_unused(&mut self) -> Vec<Key> {
        let is_unused = |key: &mut Key| !self.holders.contains_key(key) && self.unlocked.binary_search(key).is_ok();
        self.absent.extract_if(.., is_unused).collect()
    }

    fn claim(&mut self, keys: ArbiterKeys, row_key: Key) {
        self.holders.extend(keys.into_iter().map(|(key, _)| (key, row_key.clone())));
        self.written.insert(row_key);
    }
}

impl Upsert<'_> {
    /// Stores and returns the resulting changes.
    pub async fn run(&mut self, ctx: &Context, insertions: Vec<Change>) -> SqlResult<Vec<Change>> {
        if self.writer.has_nested_commands(ctx) {
            for insertion in &insertions {
                self.arbiters(&insertion.plan).try_for_each(|(_, index)| index.check_not_dropped(ctx))?;
            }
        }
        // An exclusion constraint is checked against stored rows, so each row must be stored before the next is decided.
        let has_exclusion = |change: &Change| self.arbiters(&change.plan).any(|(_, index)| index.exclusion.is_some());
        if !insertions.iter().any(has_exclusion) {
            return self.run_together(ctx, insertions).await;
        }
        let mut changes = Vec::new();
        for insertion in insertions {
            if !self.is_excluded(ctx, &insertion).await? {
                changes.extend(self.run_together(ctx, vec![insertion]).await?);
            }
        }
        Ok(changes)
    }

    /// The `rest` of a change.
    fn update_flag(&self, is_update: bool) -> Row {
        if self.has_returning { vec![Datum::Bool(is_update)] } else { Row::new() }
    }

    async fn is_excluded(&self, ctx: &Context, insertion: &Change) -> SqlResult<bool> {
        let row = insertion.new.as_ref().expect("an insertion has a new row");
        for (_, index) in self.arbiters(&insertion.plan).collect::<Vec<_>>() {
            if index.exclusion.is_some()
                && find_conflict(ctx, index, &[row], ExclusionRead::BeforeInsert).await?.is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn run_together(&mut self, ctx: &Context, insertions: Vec<Change>) -> SqlResult<Vec<Change>> {
        let mut proposed = Vec::with_capacity(insertions.len());
        for change in insertions {
            let keys = self.arbiter_keys(ctx, &change.plan, change.new.as_ref()).await?;
            proposed.push(Proposed { change, keys });
        }
        let mut keys = look_up(ctx, &proposed, !matches!(self.clause.action, ConflictAction::DoNothing)).await?;
        let mut changes = Vec::with_capacity(proposed.len());
        let decided = self.decide(ctx, proposed, &mut keys, &mut changes).await;
        let unused = keys.take_unused();
        if !unused.is_empty() {
            ctx.txn().locks().release_awaited(unused).await?;
        }
        // A unique violation in an earlier row takes precedence over a row that is affected twice.
        if decided.as_ref().err().is_none_or(|error| error.state() == sqlstate::CARDINALITY_VIOLATION) {
            // A CTE that a subquery reads may have inserted a key that was absent.
            let may_be_outdated = matches!(self.clause.action, ConflictAction::UpdateByQuery { .. });
            let known_absent = if may_be_outdated { &[][..] } else { &keys.absent };
            if self.writer.policies.is_some() {
                self.writer.check_policies(ctx, changes.iter().filter(|change| change.old.is_some()).collect()).await?;
            }
            let queue = &mut *self.queue.lock().await;
            self.writer.apply(ctx, &changes, StoreOptions { known_absent, ..StoreOptions::default() }, queue).await?;
        }
        decided.map(|()| changes)
    }

    async fn decide(
        &self,
        ctx: &Context,
        proposed: Vec<Proposed>,
        keys: &mut Keys,
        changes: &mut Vec<Change>,
    ) -> SqlResult<()> {
        let updates = !matches!(self.clause.action, ConflictAction::DoNothing);
        let existing = if updates { lock_holders(ctx, &proposed, keys).await? } else { ByKey::default() };
        for row_key in existing.keys() {
            if ctx.txn().writes().written_since(self.writer.snapshot, row_key)?.is_some() {
                keys.written.insert(row_key.clone());
            }
        }
        if let Some(policies) = &self.writer.policies {
            let rows = self.conflicting_rows(&proposed, keys, &existing);
            policies.check(ctx, CheckedRow::Conflicting, rows.clone()).await?;
            policies.check(ctx, CheckedRow::ConflictingInView, rows).await?;
        }
        // An update may remove the conflict of later rows, so the query runs ahead only for the first conflict with each row.
        let has_query = matches!(self.clause.action, ConflictAction::UpdateByQuery { .. });
        let mut first_conflicts: BTreeMap<Key, usize> = BTreeMap::new();
        let mut conflicts = Vec::new();
        if has_query {
            for (ordinal, proposed) in proposed.iter().enumerate() {
                if let Some(holder) = keys.holder(&proposed.keys)
                    && let Some(old) = existing.get(holder)
                    && *first_conflicts.entry(holder.clone()).or_insert(ordinal) == ordinal
                {
                    conflicts.push((ordinal, proposed, old));
                }
            }
        }
        let mut queried = self.run_update_query(ctx, conflicts).await?;
        for (ordinal, proposed) in proposed.into_iter().enumerate() {
            ctx.step().await?;
            let plan = proposed.change.plan.clone();
            let Some(holder) = keys.holder(&proposed.keys).cloned() else {
                if plan.stores_rows() {
                    let row_key = plan.row_key(proposed.row())?;
                    keys.claim(proposed.keys, row_key);
                }
                changes.push(Change { rest: self.update_flag(false), ..proposed.change });
                continue;
            };
            if !updates {
                continue;
            }
            if keys.written.contains(&holder) {
                return Err(affected_twice());
            }
            let old = existing.get(&holder).ok_or_else(|| malformed(&holder))?;
            if has_query && first_conflicts.get(&holder) != Some(&ordinal) {
                queried.remove(&ordinal);
                queried.extend(Box::pin(self.run_update_query(ctx, vec![(ordinal, &proposed, old)])).await?);
            }
            // A CTE that the subquery has just read may have changed the row. Only that first change counts.
            if queried.contains_key(&ordinal)
                && ctx.txn().writes().written_since(self.writer.snapshot, &holder)? == Some(WrittenBy::ThisCommand)
            {
                continue;
            }
            let new = match queried.remove(&ordinal) {
                None => self.evaluate_update(ctx, &plan, old, proposed.row()).await?,
                queried => queried,
            };
            // A row that WHERE rejects may still be updated for a later proposed row.
            if let Some(new) = new {
                let mut new = plan.convert_from(&self.writer.root, new);
                // A partitioned table of an earlier release may have no place for the hidden row id.
                new.iter_mut().zip(old).skip(plan.visible).for_each(|(new, old)| new.clone_from(old));
                let update = Change::new(&plan, Some(old.clone()), Some(new));
                let update = Change { old_key: Some(holder), rest: self.update_flag(true), ..update };
                self.update(ctx, update, keys, changes).await?;
            }
        }
        Ok(())
    }

    /// The existing rows that DO UPDATE may change, in the layout of the table that the statement names. They may be hidden,
    /// so they are checked before the WHERE clause sees them: its outcome would reveal their values.
    fn conflicting_rows(&self, proposed: &[Proposed], keys: &Keys, existing: &ByKey<Row>) -> Vec<Row> {
        let conflicting = |proposed: &Proposed| {
            let old = existing.get(keys.holder(&proposed.keys)?)?;
            Some(proposed.change.plan.to_ancestor(&self.writer.root, old.clone()))
        };
        proposed.iter().filter_map(conflicting).collect()
    }

    async fn update(&self, ctx: &Context, update: Change, keys: &mut Keys, changes: &mut Vec<Change>) -> SqlResult<()> {
        let count = changes.len();
        self.writer.prepare(ctx, update, changes).await?;
        let Some(change) = changes.get(count) else { return Ok(()) };
        let Some((old, new)) = change.pair() else {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "invalid ON UPDATE specification")
                .with_detail("The result tuple would appear in a different partition than the original tuple."));
        };
        keys.written.extend(change.old_key.clone());
        let may_move_key = |index: &IndexPlan| differ(old, new, &index.columns);
        if self.arbiters(&change.plan).any(|(_, index)| may_move_key(index)) {
            for (freed, _) in self.arbiter_keys(ctx, &change.plan, Some(old)).await? {
                keys.holders.remove(&freed);
            }
            keys.claim(self.arbiter_keys(ctx, &change.plan, Some(new)).await?, change.plan.row_key(new)?);
        }
        Ok(())
    }

    /// The arbiter indexes of the table that stores a row, with their positions.
    fn arbiters<'p>(&'p self, plan: &'p WritePlan) -> impl Iterator<Item = (usize, &'p IndexPlan)> {
        let is_arbiter = move |(_, index): &(usize, &IndexPlan)| {
            let descriptor = index.descriptor();
            match self.arbiters {
                // The index on the hidden row id has no OID.
                [] => descriptor.oid.0 != 0 && (descriptor.unique || index.exclusion.is_some()),
                arbiters => plan.index_in(&self.writer.root, descriptor).is_some_and(|id| arbiters.contains(&id)),
            }
        };
        plan.indexes.iter().enumerate().filter(is_arbiter)
    }

    async fn arbiter_keys(&self, ctx: &Context, plan: &WritePlan, row: Option<&Row>) -> SqlResult<ArbiterKeys> {
        let mut keys = ArbiterKeys::new();
        let Some(row) = row else { return Ok(keys) };
        for (position, index) in self.arbiters(plan).collect::<SmallVec<[_; 2]>>() {
            if !index.is_plain() {
                let entries = index.entries(ctx, row).await?;
                keys.extend(entries.into_iter().filter(|entry| entry.is_unique).map(|entry| (entry.key, position)));
            } else if index.format().identifies(row) {
                keys.push((index.format().key_of(row)?, position));
            }
        }
        Ok(keys)
    }

    /// The existing and the proposed row side by side, in the layout of the table that the statement names.
    fn side_by_side(&self, plan: &WritePlan, old: &Row, proposed: &Row) -> Row {
        if std::ptr::eq(plan, &*self.writer.root) {
            return [&old[..], &proposed[..]].concat();
        }
        [old, proposed].into_iter().flat_map(|row| plan.to_ancestor(&self.writer.root, row.clone())).collect()
    }

    /// The new row of a DO UPDATE without subqueries; `None` if its WHERE clause rejects the row.
    async fn evaluate_update(
        &self,
        ctx: &Context,
        plan: &WritePlan,
        old: &Row,
        proposed: &Row,
    ) -> SqlResult<Option<Row>> {
        let ConflictAction::Update { assignments, condition } = &self.clause.action else { return Ok(None) };
        let both = self.side_by_side(plan, old, proposed);
        if let Some(condition) = condition
            && !self.evaluator.holds(ctx, condition, &both).await?
        {
            return Ok(None);
        }
        let mut new = both[..self.writer.root.width].to_vec();
        for assignment in assignments {
            new[assignment.column] = self.evaluator.value(ctx, &assignment.value, &both).await?;
        }
        Ok(Some(new))
    }

    /// Runs a DO UPDATE with subqueries for proposed rows, each with its ordinal and the existing row. Returns the new rows by
    /// ordinal.
    async fn run_update_query(
        &self,
        ctx: &Context,
        conflicts: Vec<(usize, &Proposed, &Row)>,
    ) -> SqlResult<BTreeMap<usize, Row>> {
        let mut updated = BTreeMap::new();
        let ConflictAction::UpdateByQuery { columns, .. } = &self.clause.action else { return Ok(updated) };
        let (mut input, mut positions) = (Vec::new(), BTreeMap::new());
        for (ordinal, proposed, old) in conflicts {
            let mut row = self.side_by_side(&proposed.change.plan, old, proposed.row());
            row.push(Datum::Int8(ordinal as i64));
            positions.insert(ordinal, input.len());
            input.push(row);
        }
        let query = self.clause.map(|clause| match &clause.action {
            ConflictAction::UpdateByQuery { query, .. } => query,
            _ => unreachable!("the action was matched above"),
        });
        for mut values in self.subplans.run(ctx, &query, &input).await? {
            let Datum::Int8(ordinal) = values.remove(0) else { unreachable!("the ordinal comes first") };
            let old = &input[positions[&(ordinal as usize)]][..self.writer.root.width];
            updated.insert(ordinal as usize, assign(old, columns.iter().copied(), values));
        }
        Ok(updated)
    }
}

/// Locks the arbiter keys of a batch and finds the rows that have them. Keys that are taken stay locked only if `updates`.
async fn look_up(ctx: &Context, proposed: &[Proposed], updates: bool) -> SqlResult<Keys> {
    let mut indexes = SmallVec::<[(&Key, &IndexPlan); FEW_KEYS]>::new();
    for Proposed { change, keys } in proposed {
        indexes.extend(keys.iter().map(|(key, index)| (key, &change.plan.indexes[*index])));
    }
    let wanted = sort_by_key(&mut indexes);
    let unlocked = if updates { Vec::new() } else { ctx.txn().locks().unlocked_among(&wanted) };
    let mut entry_locks = Vec::new();
    let found = if updates {
        let secondary = indexes.iter().filter(|(_, index)| !index.format().is_primary());
        entry_locks = ctx.txn().locks().unlocked_among(&secondary.map(|(key, _)| Key::clone(key)).collect::<Vec<_>>());
        ctx.txn().reads().get(ctx.snapshot().with_own_writes(), &wanted, Some(WEAK_CLAIM)).await?
    } else {
        claim_absent(ctx, &wanted, unlocked.clone()).await?
    };
    let mut keys = Keys { unlocked, ..Keys::default() };
    keys.holders.reserve(found.len());
    keys.written.reserve(proposed.len());
    for ((key, index), value) in indexes.into_iter().zip(found) {
        match value {
            None => keys.absent.push(key.clone()),
            Some(value) => {
                keys.holders.insert(key.clone(), index.table().locator(index.format())?.row_key(key, &value)?);
            }
        }
    }
    keys.entry_locks = entry_locks.into_iter().filter(|key| keys.holders.contains_key(key)).collect();
    // As in PostgreSQL, a row that the snapshot does not show must not decide the outcome. SERIALIZABLE has the read set.
    if !updates && !keys.holders.is_empty() && ctx.txn().isolation() == Isolation::RepeatableRead {
        let rows: BTreeSet<&Key> = keys.holders.values().collect();
        let unlocked = ctx.txn().locks().unlocked_among(&Vec::from_iter(rows.into_iter().cloned()));
        ctx.txn().locks().require_unchanged(ctx.snapshot(), unlocked).await?;
    }
    Ok(keys)
}

/// Sorts the pairs, keeps one for each key, and returns the keys.
fn sort_by_key<T>(pairs: &mut SmallVec<[(&Key, &T); FEW_KEYS]>) -> SmallVec<[Key; FEW_KEYS]> {
    pairs.sort_unstable_by_key(|(key, _)| *key);
    pairs.dedup_by_key(|(key, _)| *key);
    pairs.iter().map(|(key, _)| Key::clone(key)).collect()
}

/// Reads sorted keys and locks those that are absent. For the others it only waits for a transaction that may free them.
async fn claim_absent(ctx: &Context, keys: &[Key], unlocked: Vec<Key>) -> SqlResult<Vec<Option<bytes::Bytes>>> {
    let (txn, snapshot) = (ctx.txn(), ctx.snapshot().with_own_writes());
    let found = txn.reads().get(snapshot, keys, Some(row_lock(LockMode::KeyShare))).await;
    let released = txn.locks().release_awaited(unlocked).await;
    let found = found?;
    released?;
    let absent: Vec<Key> =
        keys.iter().zip(&found).filter(|(_, value)| value.is_none()).map(|(key, _)| key.clone()).collect();
    let unlocked = txn.locks().unlocked_among(&absent);
    let claimed = txn.reads().get(snapshot, &absent, Some(WEAK_CLAIM)).await;
    if matches!(claimed, Err(txn::TxnError::StatementRestart { .. })) {
        // A restart keeps its locks, but needs none on the rows that others have inserted meanwhile.
        let latest = txn.reads().get_latest(snapshot, &unlocked, None).await?;
        let taken: Vec<Key> = unlocked.into_iter().zip(latest).filter_map(|(key, value)| value.map(|_| key)).collect();
        txn.locks().release_awaited(taken).await?;
    }
    let mut claimed = claimed?.into_iter();
    Ok(found.into_iter().map(|value| value.or_else(|| claimed.next().flatten())).collect())
}

/// Locks and reads the conflicting rows, by primary key.
async fn lock_holders(ctx: &Context, proposed: &[Proposed], keys: &Keys) -> SqlResult<ByKey<Row>> {
    let mut plans = SmallVec::<[(&Key, &WritePlan); FEW_KEYS]>::new();
    for Proposed { change, keys: own } in proposed {
        plans.extend(own.iter().filter_map(|(key, _)| keys.holders.get(key)).map(|holder| (holder, &*change.plan)));
    }
    let wanted = sort_by_key(&mut plans);
    let found = lock_rows(ctx, &wanted, &keys.entry_locks).await?;
    let mut rows = ByKey::with_capacity_and_hasher(found.len(), FixedState::default());
    for ((key, plan), value) in plans.into_iter().zip(found) {
        let value = value.ok_or_else(|| malformed(key))?;
        rows.insert(key.clone(), read_row(ctx, plan.format().row_layout()?, key, &value).await?);
    }
    Ok(rows)
}

/// Locks and reads rows, and releases `entry_locks` if it has to wait. Other writers lock a row before its entries, so
/// waiting with those locks could deadlock. They are not needed afterwards: the lock on a row keeps its entries in place.
async fn lock_rows(ctx: &Context, rows: &[Key], entry_locks: &[Key]) -> SqlResult<Vec<Option<bytes::Bytes>>> {
    if rows.is_empty() {
        return Ok(Vec::new());
    }
    let (txn, snapshot, lock) = (ctx.txn(), ctx.snapshot().with_own_writes(), row_lock(LockMode::NoKeyUpdate));
    if !entry_locks.is_empty() && !txn.is_speculative() {
        let found = txn.reads().get(snapshot, rows, Some(LockSpec { wait: LockWait::SkipLocked, ..lock })).await?;
        if found.iter().all(Option::is_some) {
            return Ok(found);
        }
        txn.locks().release_awaited(entry_locks.to_vec()).await?;
    }
    Ok(txn.reads().get(snapshot, rows, Some(lock)).await?)
}

fn affected_twice() -> SqlError {
    SqlError::new(sqlstate::CARDINALITY_VIOLATION, "ON CONFLICT DO UPDATE command cannot affect row a second time")
        .with_hint(
            "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
        )
}
