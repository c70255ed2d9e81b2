//! The steps that each change passes through, in PostgreSQL's order.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{TableUse, TriggerEvent, TriggerTiming};
use env::FastPath;
use planner::plan::write::CheckedRow;
use sqlstate::{SqlError, SqlResult};
use txn::Snapshot;
use types::{Datum, Oid};

use super::after::AfterQueue;
use super::change::Change;
use super::column_mask::ColumnMask;
use super::exclusion::{ExclusionRead, check_exclusion};
use super::foreign_key::unplanned;
use super::plan::WritePlan;
use super::policy::Policies;
use super::published::note_changes;
use super::row_ids::assign_row_id;
use super::steps::WriteStep;
use super::store::{StoreOptions, Writes, check_unmodified, has_nested_commands, store};
use super::trigger::Firing;
use crate::Context;
use crate::large_values::{ALL, is_unread};

/// Writes to one table on behalf of one command: a statement, or a referential action.
pub(super) struct Writer {
    /// The table that the command names. Rows enter and leave in its layout.
    pub root: Arc<WritePlan>,
    /// The old rows are the versions that this snapshot sees.
    pub snapshot: Snapshot,
    /// The names of the assigned columns. Empty if no trigger or generated column can ask for them.
    pub assigned: Vec<String>,
    /// The command fills new storage for a schema change, so triggers and foreign keys do not apply.
    pub is_load: bool,
    pub policies: Option<Policies>,
    /// The columns of `root` that an update can change, unless a trigger replaces its row.
    pub touched: ColumnMask,
    pub writes: Writes,
}

impl Writer {
    /// `assigned` are the positions of the columns that the command's updates assign.
    pub fn new(root: Arc<WritePlan>, snapshot: Snapshot, assigned: &[usize]) -> Writer {
        let mut names = Vec::new();
        if !root.triggers.is_empty() || !root.generated.is_empty() || root.routes_rows() {
            names.extend(assigned.iter().map(|position| root.column(*position).name.clone()));
        }
        let generated = root.generated.iter().map(|(position, _)| *position);
        let alterable = root.alterable.iter().map(|(position, _)| *position);
        let touched = ColumnMask::of(assigned.iter().copied().chain(generated).chain(alterable));
        Writer { root, snapshot, assigned: names, is_load: false, policies: None, touched, writes: Writes::default() }
    }

    /// Takes a change through the steps before storage, and appends the result to `prepared`: nothing if a trigger skips
    /// the row, and two changes if the row moves to another partition.
    pub async fn prepare(&self, ctx: &Context, mut change: Change, prepared: &mut Vec<Change>) -> SqlResult<()> {
        ctx.step().await?;
        // The rare steps are boxed, to keep the futures of ordinary writes small.
        if change.plan.partitioning.is_some() {
            Box::pin(self.route(ctx, &mut change)).await?;
        } else if change.plan.table.is_hierarchy() {
            self.root.route_to_member(ctx, &mut change)?;
        } else if change.pair().is_some()
            && Arc::ptr_eq(&change.plan, &self.root)
            && ctx.fast_paths().take(FastPath::UntouchedColumn)
        {
            change.touched = self.touched;
        }
        if !self.is_load && !change.plan.triggers.is_empty() && !Box::pin(self.fire_before(ctx, &mut change)).await? {
            return Ok(());
        }
        if let Some(row) = change.new.as_mut().filter(|_| change.plan.stores_rows()) {
            let plan = &*change.plan;
            if !self.is_load {
                plan.update_row_values(ctx, row)?;
            }
            plan.apply_modifiers(ctx, change.old.as_ref(), row, change.touched)?;
            if !plan.generated.is_empty() {
                match &change.old {
                    Some(old) => plan.update_generated(ctx, old, row, &self.assigned).await?,
                    None => plan.compute_generated(ctx, row).await?,
                }
                plan.apply_modifiers(ctx, change.old.as_ref(), row, change.touched)?;
            }
            plan.check_types(ctx, change.old.as_ref(), row, change.touched)?;
            let is_outside =
                plan.parent.is_some() && !self.is_load && !Box::pin(plan.is_within_bounds(ctx, row)).await?;
            if is_outside && change.old.is_some() && self.root.partitioning.is_some() {
                return self.move_row(ctx, change, prepared).await;
            }
            if is_outside && change.old.is_some() {
                return Err(plan.out_of_bounds(ctx, row));
            }
            if !self.is_load {
                plan.check_labels(ctx, change.old.as_ref(), row)?;
            }
            if let Err(mut error) = plan.check_row(ctx, row, self.is_load).await {
                if row.iter().any(is_unread) {
                    // The error shows the whole row.
                    Box::pin(ctx.load(plan.format().row_layout()?, std::slice::from_mut(row), ALL)).await?;
                    error = Box::pin(plan.check_row(ctx, row, self.is_load)).await.err().unwrap_or(error);
                }
                // Policies are checked later, for the whole batch, but their error takes precedence.
                Box::pin(self.check_policies(ctx, vec![&change])).await?;
                return Err(error);
            }
            if is_outside {
                return Err(plan.out_of_bounds(ctx, row));
            }
        }
        assign_row_id(ctx, &mut change);
        prepared.push(change);
        Ok(())
    }

    /// Converts the change to the partition that has its old row, or else the one for its new row.
    async fn route(&self, ctx: &Context, change: &mut Change) -> SqlResult<()> {
        let root = &self.root;
        if let Some(old) = change.old.take() {
            let (partition, old) = root.locate(ctx, old, TableUse::Write).await?;
            change.new = change.new.take().map(|new| partition.convert_from(root, new));
            (change.plan, change.old) = (partition, Some(old));
        } else if let Some(new) = change.new.take() {
            if root.parent.is_some() && !root.is_within_bounds(ctx, &new).await? {
                return Err(root.out_of_bounds(ctx, &new));
            }
            let (partition, new) = root.route(ctx, new, Some(TableUse::Write)).await?;
            (change.plan, change.new) = (partition, Some(new));
        }
        Ok(())
    }

    /// Replaces an update by a deletion and an insertion, each of which fires its own row triggers.
    fn move_row<'a>(
        &'a self,
        ctx: &'a Context,
        update: Change,
        prepared: &'a mut Vec<Change>,
    ) -> env::BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let Change { plan, old, new, old_key, rest, .. } = update;
            let count = prepared.len();
            let deletion = Change { old_key, is_move: true, ..Change::new(&plan, old, None) };
            self.prepare(ctx, deletion, prepared).await?;
            if prepared.len() == count {
                return Ok(());
            }
            if self.root.is_row_at_a_time() && count == 0 && plan.rewrite.is_none() {
                let options = StoreOptions { may_be_read: !self.is_load, ..StoreOptions::default() };
                publish(ctx, prepared)?;
                store(ctx, self.snapshot, prepared, options, &mut Writes::default()).await?;
                prepared[0].is_stored = true;
            }
            let new = new.map(|row| plan.to_ancestor(&self.root, row));
            self.prepare(ctx, Change { rest, is_move: true, ..Change::new(&self.root, None, new) }, prepared).await?;
            if let Some(insertion) = prepared.get(count + 1) {
                check_referenced_ancestors(ctx, &plan, &insertion.plan)?;
            }
            // The triggers of the new partition may have changed the row, or skipped it.
            let inserted =
                prepared.get(count + 1).and_then(|it| Some(it.plan.to_ancestor(&self.root, it.new.clone()?)));
            prepared[count].moved_to = inserted.map(|row| plan.convert_from(&self.root, row));
            Ok(())
        })
    }

    /// Fires BEFORE or INSTEAD OF row triggers, which may replace the new row. Returns false if one skips the row.
    async fn fire_before(&self, ctx: &Context, change: &mut Change) -> SqlResult<bool> {
        let (plan, event) = (change.plan.clone(), change.event());
        let timing = if plan.stores_rows() { TriggerTiming::Before } else { TriggerTiming::InsteadOf };
        let firing = Firing { plan: &plan, event, old: change.old.as_ref(), new: change.new.as_ref() };
        let candidates = firing.candidates(ctx, timing, &self.assigned);
        if candidates.is_empty() {
            return Ok(true);
        }
        check_unmodified(ctx, self.snapshot, change, "updated")?;
        if let Some(new) = &mut change.new {
            plan.generated.iter().for_each(|(position, _)| new[*position] = Datum::Null);
        }
        for number in candidates {
            let firing = Firing { plan: &plan, event, old: change.old.as_ref(), new: change.new.as_ref() };
            if !firing.satisfies(ctx, number).await? {
                continue;
            }
            let Some(returned) = firing.call(ctx, number, &[]).await? else { return Ok(false) };
            let Some(new) = &mut change.new else { continue };
            new.splice(..plan.visible, returned);
            change.touched = ColumnMask::ALL;
            // A trigger that the partitioned table defines runs after routing, and may not invalidate it.
            let is_inherited = event == TriggerEvent::Insert && plan.table.triggers[number].parent.is_some();
            if is_inherited && !plan.is_within_bounds(ctx, new).await? {
                return Err(moved_by_trigger(ctx, &plan, number));
            }
        }
        Ok(true)
    }

    /// Checks the new rows of `changes` against the row-security policies.
    pub async fn check_policies(&self, ctx: &Context, changes: Vec<&Change>) -> SqlResult<()> {
        let Some(policies) = &self.policies else { return Ok(()) };
        let (mut inserted, mut updated) = (Vec::new(), Vec::new());
        for change in changes {
            let rows = if change.old.is_some() || change.is_move { &mut updated } else { &mut inserted };
            rows.extend(change.new.clone().map(|row| change.plan.to_ancestor(&self.root, row)));
        }
        policies.check(ctx, CheckedRow::Inserted, inserted).await?;
        policies.check(ctx, CheckedRow::Updated, updated).await
    }

    /// Whether a nested statement has run since the command began.
    pub fn has_nested_commands(&self, ctx: &Context) -> bool {
        has_nested_commands(ctx, self.snapshot)
    }

    /// Stores prepared changes and queues their AFTER events.
    pub async fn apply(
        &mut self,
        ctx: &Context,
        changes: &[Change],
        options: StoreOptions<'_>,
        queue: &mut AfterQueue,
    ) -> SqlResult<()> {
        let stored = changes.iter().take_while(|change| change.is_stored).count();
        let options = StoreOptions { may_be_read: !self.is_load, ..options };
        publish(ctx, &changes[stored..])?;
        store(ctx, self.snapshot, &changes[stored..], options, &mut self.writes).await?;
        if changes.iter().any(|change| change.plan.rewrite.is_some()) {
            Box::pin(self.follow_rewrites(ctx, changes)).await?;
        }
        for changes in changes.chunk_by(|a, b| Arc::ptr_eq(&a.plan, &b.plan)) {
            let plan = &changes[0].plan;
            if plan.steps.has_any(WriteStep::Exclusion) {
                Box::pin(self.check_exclusions(ctx, changes, queue)).await?;
            }
            let table = &plan.table;
            if plan.stores_rows() {
                let inserted = changes.iter().filter(|change| change.old.is_none()).count() as u64;
                let deleted = changes.iter().filter(|change| change.new.is_none()).count() as u64;
                let updated = changes.len() as u64 - inserted - deleted;
                ctx.session()?.count_writes(ctx, table, inserted, updated, deleted);
                let may_reuse_keys = ctx.session()?.note_write(ctx, table, deleted > 0);
                changes.iter().try_for_each(|change| note_changed_keys(ctx, change, may_reuse_keys))?;
            }
            if changes.iter().any(|change| change.old.is_some())
                && let Some(catalog) = ctx.changed_catalog()
            {
                Box::pin(unplanned::check(ctx, catalog, changes)).await?;
            }
            let has_keys = plan.steps.has_any(WriteStep::References | WriteStep::Referenced)
                && changes.iter().any(|change| change.touched.may_overlap(plan.key_columns));
            let has_triggers = (plan.steps | self.root.steps).has_any(WriteStep::AfterTriggers);
            if !self.is_load && (has_keys || has_triggers) {
                queue.record_keys(ctx, self.snapshot.command, changes)?;
                if queue.foreign_keys.has_many_references() {
                    Box::pin(queue.foreign_keys.check_early(ctx)).await?;
                }
                if has_triggers {
                    Box::pin(queue.record_triggers(ctx, &self.root, &self.assigned, changes)).await?;
                }
            }
        }
        Ok(())
    }

    /// Passes each rewrite all changes of its table at once, because a row may have taken the key that a later one has freed.
    async fn follow_rewrites(&self, ctx: &Context, changes: &[Change]) -> SqlResult<()> {
        let mut by_table = BTreeMap::<Oid, Vec<&Change>>::new();
        for change in changes {
            by_table.entry(change.plan.table.oid).or_default().push(change);
        }
        for changes in by_table.into_values() {
            if let Some(rewrite) = &changes[0].plan.rewrite {
                rewrite.follow(ctx, self.snapshot, &changes).await?;
            }
        }
        Ok(())
    }

    /// Checks the exclusion constraints of stored changes of one table, or queues the check if it is deferrable.
    async fn check_exclusions(&self, ctx: &Context, changes: &[Change], queue: &mut AfterQueue) -> SqlResult<()> {
        let plan = &changes[0].plan;
        let read = if self.is_load { ExclusionRead::Snapshot } else { ExclusionRead::Locked };
        for (number, index) in plan.indexes.iter().enumerate().filter(|(_, index)| index.exclusion.is_some()) {
            // A pending check covers all rows of a table that has been rewritten.
            if self.is_load
                && let Some(oid) = index.descriptor().constraint
                && ctx.session()?.is_check_pending(oid)
            {
                continue;
            }
            let affected = changes.iter().filter(|change| change.affects(index));
            let rows: Vec<_> = affected.filter_map(|change| change.new.as_ref()).collect();
            if index.descriptor().deferrable && !self.is_load {
                let row_keys = rows.into_iter().map(|row| plan.row_key(row)).collect::<SqlResult<_>>()?;
                queue.recheck_later(ctx, plan, number, row_keys)?;
                continue;
            }
            // Of two rows that conflict, the later one is reported.
            let latest_first: Vec<_> = rows.into_iter().rev().collect();
            check_exclusion(ctx, index, &latest_first, read).await?;
        }
        Ok(())
    }
}

/// The step of publications, which precedes storage.
#[inline]
fn publish(ctx: &Context, changes: &[Change]) -> SqlResult<()> {
    changes.iter().try_for_each(|change| change.plan.check_replica_identity(change.event()))?;
    note_changes(ctx, changes)
}

/// A cursor knows its row by the primary key, which an update may change, and which another row may take after a deletion.
#[inline]
fn note_changed_keys(ctx: &Context, change: &Change, may_reuse_keys: bool) -> SqlResult<()> {
    let plan = &change.plan;
    let key_columns = || plan.format().primary().key.iter().map(|(_, position)| *position);
    let is_changed = match (&change.old, &change.new) {
        (Some(old), Some(new)) => {
            key_columns().any(|at| change.touched.may_contain(at) && !old[at].is_identical(&new[at]))
        }
        (Some(_), None) => change.is_move,
        (None, _) => may_reuse_keys,
    };
    if !is_changed {
        return Ok(());
    }
    change.old.iter().chain(change.new.iter().filter(|_| may_reuse_keys)).try_for_each(|row| {
        let values: Vec<Datum> = key_columns().map(|at| row[at].clone()).collect();
        ctx.session()?.note_changed_key(ctx, &plan.table, &plan.row_key(row)?, &values)
    })
}

/// A move is an update for a foreign key to a partitioned table, which is wrong if the row leaves that table.
fn check_referenced_ancestors(ctx: &Context, from: &WritePlan, to: &WritePlan) -> SqlResult<()> {
    for key in from.referencing_keys(ctx)?.iter().filter_map(|key| key.declared.as_ref()) {
        let referenced = &key.parent.table;
        if ctx.shared.catalog.ancestors(&to.table).iter().all(|table| table.oid != referenced.oid) {
            let message = "cannot move tuple across partitions when a non-root ancestor of the source partition is \
                directly referenced in a foreign key";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
                .with_detail(format!("A foreign key points to ancestor \"{}\".", referenced.name)));
        }
    }
    Ok(())
}

fn moved_by_trigger(ctx: &Context, partition: &WritePlan, trigger: usize) -> SqlError {
    let (table, schema) = (&partition.table, ctx.schema_of(&partition.table));
    let message = "moving row to another partition during a BEFORE FOR EACH ROW trigger is not supported";
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_detail(format!(
        "Before executing trigger \"{}\", the row was to be in partition \"{schema}.{}\".",
        table.triggers[trigger].name, table.name
    ))
}
