//! The foreign key events of a statement's AFTER queue.
//!
//! A *child* row that is inserted or gets a new reference needs its parent, which is then locked KEY SHARE. A *parent* row
//! that is deleted or gets a new key causes the constraint's [action](super::action).

use std::collections::BTreeSet;
use std::sync::Arc;

use smallvec::SmallVec;
use sqlstate::{SqlError, SqlResult};
use txn::CommandId;
use types::{Datum, Oid, Row, SqlType};

use super::children::Children;
use super::parent_keys::{KeyChanges, QueuedKeys};
use super::parents::ParentRead;
use crate::hash_key::{KeySet, has_null};
use crate::write::change::{Change, differ};
use crate::write::deferred::Work;
use crate::write::plan::{ForeignKey, WritePlan};
use crate::{Context, HeldRows};

/// This many distinct references are looked up while the statement still runs, to bound its memory.
const PENDING_REFERENCES_MAX: usize = 10_000;

/// From this round on, cascading updates are checked for cycles.
const CYCLE_CHECK_ROUND: u32 = 100;

/// Beyond this many groups of keys in one round, those of different commands are combined. In a cycle of cascades the
/// groups would otherwise double with each round.
const ORDERED_GROUPS_MAX: usize = 256;

#[derive(Default)]
pub(in crate::write) struct ReferentialQueue {
    /// Sorted by the OIDs of their constraints.
    references: Vec<PendingReferences>,
    pub(super) actions: Vec<QueuedKeys>,
    /// The first of `actions` that the running command has queued.
    first_of_command: usize,
    /// The tables that actions have changed.
    pub(super) changed_by_actions: BTreeSet<Oid>,
    pub(super) round: u32,
    /// The cascading updates seen since [`CYCLE_CHECK_ROUND`].
    cascades: Option<KeySet>,
}

/// Distinct references whose parents must exist.
pub(in crate::write) struct PendingReferences {
    key: Arc<ForeignKey>,
    /// `None` until there is a second reference.
    distinct: Option<KeySet>,
    rows: HeldRows,
    /// The number of rows at which they are next looked up early.
    limit: usize,
}

impl ReferentialQueue {
    pub fn is_empty(&self) -> bool {
        self.references.is_empty() && self.actions.is_empty()
    }

    pub fn has_actions(&self) -> bool {
        !self.actions.is_empty()
    }

    /// Queues the events of the changes that `command` has stored, which are all of one table.
    pub fn record(&mut self, ctx: &Context, command: CommandId, changes: &[Change]) -> SqlResult<()> {
        let plan = &changes[0].plan;
        if ctx.is_replica() {
            return Ok(());
        }
        if changes.iter().any(|change| change.old.is_some()) {
            let mut originals = BTreeSet::new();
            for key in plan.referencing_keys(ctx)? {
                if plan.table.foreign_keys_disabled && !key.descriptor.enabled_on_target {
                    continue;
                }
                let is_further_copy = key.child.table().partition_of.is_some() && !originals.insert(key.original);
                self.record_parents(ctx, key, changes, is_further_copy)?;
            }
        }
        if changes.iter().any(|change| change.new.is_some()) {
            for key in plan.declared_keys(ctx)? {
                self.record_children(ctx, command, plan, key, changes)?;
            }
        }
        Ok(())
    }

    /// Whether it is time for [`ReferentialQueue::check_early`].
    pub fn has_many_references(&self) -> bool {
        self.references.iter().any(PendingReferences::is_full)
    }

    /// Forgets references whose parents exist already.
    pub async fn check_early(&mut self, ctx: &Context) -> SqlResult<()> {
        for pending in &mut self.references {
            if !pending.is_full() {
                continue;
            }
            pending.keep_dangling(ctx).await?;
        }
        Ok(())
    }

    /// An action that writes covers all partitions of the child table, so only the first copy of a key queues it.
    fn record_parents(
        &mut self,
        ctx: &Context,
        key: &Arc<ForeignKey>,
        changes: &[Change],
        is_further_copy: bool,
    ) -> SqlResult<()> {
        for change in changes {
            let Some(old) = &change.old else { continue };
            // For a key to a partitioned table, a row that moves to another partition is updated and not deleted.
            let new = change.new.as_ref().or(change.moved_to.as_ref().filter(|_| key.declared.is_some()));
            let keeps_key = new.is_some_and(|new| !differ(old, new, &key.parent.columns));
            if keeps_key || is_further_copy && key.writes_children(new.is_some()) {
                continue;
            }
            let old = key.parent.values(old);
            if !has_null(&old) {
                let queued = self.keys_of(acting_key(key, new.is_some()), new.is_some());
                queued.push(ctx, old, new.map(|new| key.parent.values(new)))?;
            }
        }
        Ok(())
    }

    /// The next command may change a row again, so its keys must not join those that are queued.
    pub(super) fn begin_command(&mut self) {
        self.first_of_command = self.actions.len().min(ORDERED_GROUPS_MAX);
    }

    /// Actions run in the order of the commands. Within one, deletions come first, because an update may take a deleted key.
    fn keys_of(&mut self, key: &Arc<ForeignKey>, is_update: bool) -> &mut QueuedKeys {
        let oid = |key: &ForeignKey| if key.writes_children(is_update) { key.original } else { key.descriptor.oid };
        let is_same = |it: &QueuedKeys| oid(&it.key) == oid(key);
        let mut of_command = self.actions.iter().enumerate().skip(self.first_of_command);
        let updates = of_command.find(|(_, it)| is_same(it) && it.is_update).map(|(at, _)| at);
        let end = updates.unwrap_or(self.actions.len());
        let existing = match is_update {
            true => updates,
            false => self.actions[..end].iter().rposition(is_same).filter(|at| !self.actions[*at].is_update),
        };
        let at = existing.unwrap_or_else(|| {
            self.actions.insert(end, QueuedKeys::new(key.clone(), is_update));
            end
        });
        &mut self.actions[at]
    }

    fn record_children(
        &mut self,
        ctx: &Context,
        command: CommandId,
        plan: &WritePlan,
        key: &Arc<ForeignKey>,
        changes: &[Change],
    ) -> SqlResult<()> {
        let side = &key.child;
        let constraint = key.constraint(plan.table.oid);
        let deferred = constraint.deferred_in(ctx);
        // A deferred check finds its row by primary key, so it must follow a row that moves. Only a row that
        // another command has written can have one. It may still be due while SET CONSTRAINTS runs the triggers before it.
        let may_be_pending = |old: &Row| -> SqlResult<bool> {
            let was_deferred = || ctx.shared.deferred.as_ref().is_some_and(|it| it.has_deferred(key.descriptor.oid));
            Ok((key.descriptor.deferrable || was_deferred())
                && ctx.txn().writes().first_writer(&plan.row_key(old)?)?.is_some_and(|first| first != command))
        };
        let mut rows: SmallVec<[&Row; 2]> = SmallVec::new();
        for change in changes {
            let needs_check = match change.pair() {
                Some((old, new)) if !differ(old, new, &side.columns) || key.have_same_reference(old, new) => {
                    differ(old, new, &plan.indexes[0].columns) && may_be_pending(old)?
                }
                _ => true,
            };
            rows.extend(change.new.as_ref().filter(|_| needs_check));
        }
        let rows = rows.into_iter().filter(|row| side.columns.iter().any(|column| !row[*column].is_null()));
        if let Some(deferred) = deferred {
            let row_keys: Vec<_> = rows.map(|row| plan.row_key(row)).collect::<SqlResult<_>>()?;
            return if row_keys.is_empty() { Ok(()) } else { deferred.add(ctx, constraint, Work::Children(row_keys)) };
        }
        for row in rows {
            if let Some(reference) = key.reference_of(ctx, row)? {
                let found = self.references.binary_search_by_key(&key.descriptor.oid, |it| it.key.descriptor.oid);
                if let Err(at) = found {
                    self.references.insert(at, PendingReferences::new(ctx, key.clone()));
                }
                let (Ok(at) | Err(at)) = found;
                self.references[at].add(ctx, reference)?;
            }
        }
        Ok(())
    }

    pub fn take_references(&mut self) -> Vec<PendingReferences> {
        std::mem::take(&mut self.references)
    }

    /// 23503 if a row has one of these references and no parent.
    pub async fn check_references(&self, ctx: &Context, references: Vec<PendingReferences>) -> SqlResult<()> {
        let has_nested_commands = ctx.txn().snapshot().command != ctx.snapshot().command;
        for pending in references {
            let may_be_outdated =
                has_nested_commands || self.changed_by_actions.contains(&pending.key.child.table().oid);
            pending.check(ctx, may_be_outdated).await?;
        }
        Ok(())
    }

    /// Keys that a statement swaps would chase each other around a cycle of ON UPDATE CASCADE forever.
    pub(super) fn check_for_cycle(&mut self, ctx: &Context, changes: &KeyChanges) -> SqlResult<()> {
        if changes.new.is_none() || self.round <= CYCLE_CHECK_ROUND {
            return Ok(());
        }
        let descriptor = &changes.key.descriptor;
        let seen = self.cascades.get_or_insert_with(|| KeySet::new(ctx, [SqlType::OID]));
        if seen.insert([Datum::Oid(descriptor.oid.0)].iter().chain(&changes.old[0]))? {
            return Ok(());
        }
        let message = format!("foreign key constraint \"{}\" cascades in a cycle", descriptor.name);
        Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, message))
    }
}

/// The key under which a change of a parent row is queued. For a partition it is the declared key, so that the changes of
/// all partitions form one action and obey its deferral. An immediate check names the partition, as in PostgreSQL.
fn acting_key(key: &Arc<ForeignKey>, is_update: bool) -> &Arc<ForeignKey> {
    key.declared.as_ref().filter(|_| key.writes_children(is_update) || key.descriptor.deferrable).unwrap_or(key)
}

impl PendingReferences {
    fn new(ctx: &Context, key: Arc<ForeignKey>) -> PendingReferences {
        PendingReferences { key, distinct: None, rows: HeldRows::new(ctx), limit: PENDING_REFERENCES_MAX }
    }

    fn is_full(&self) -> bool {
        self.rows.len() >= self.limit
    }

    fn add(&mut self, ctx: &Context, reference: Row) -> SqlResult<()> {
        if self.rows.is_empty() || self.key.has_user_cast() {
            return self.rows.push(reference);
        }
        let distinct = match &mut self.distinct {
            Some(distinct) => distinct,
            none => {
                let distinct = none.insert(KeySet::new(ctx, self.key.reference_types()));
                distinct.insert(&self.rows.rows()[0])?;
                distinct
            }
        };
        if distinct.insert(&reference)? { self.rows.push(reference) } else { Ok(()) }
    }

    /// Forgets the references whose parents exist. The statement may still insert the other parents.
    async fn keep_dangling(&mut self, ctx: &Context) -> SqlResult<()> {
        let dangling = self.key.dangling(ctx, self.rows.rows(), ParentRead::Locked).await?;
        *self = PendingReferences::new(ctx, self.key.clone());
        self.limit = PENDING_REFERENCES_MAX.max(2 * dangling.len());
        dangling.into_iter().try_for_each(|reference| self.add(ctx, reference))
    }

    /// `may_be_outdated`: the child table may have changed since, so a reference counts only if a row still has it.
    async fn check(&self, ctx: &Context, may_be_outdated: bool) -> SqlResult<()> {
        let key = &self.key;
        let dangling = key.dangling(ctx, self.rows.rows(), ParentRead::Locked).await?;
        if dangling.is_empty() {
            return Ok(());
        }
        let mut parent_keys = Vec::new();
        for reference in &dangling {
            match key.parent_key(ctx, reference).await? {
                Some(parent_key) if may_be_outdated => parent_keys.push(parent_key),
                _ => return Err(key.missing_parent(ctx, reference)),
            }
        }
        match Box::pin(Children::first_parent(ctx, key, &parent_keys)).await? {
            Some(parent) => Err(key.missing_parent(ctx, &dangling[parent])),
            None => Ok(()),
        }
    }
}
