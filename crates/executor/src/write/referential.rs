//! The foreign key work that a statement accumulates, which runs when the statement ends or is [deferred](super::deferred).
//!
//! *Child rows* that were inserted or have a new reference need their parents, which are locked KEY SHARE. *Parent rows*
//! that were deleted or have a new key trigger the constraint's [action](super::action). Actions write rows and so add
//! to the queue, which is processed breadth first until it is empty.
//!
//! Checks read the latest committed state, under locks (protocol.md, rules 20 and 21).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use expr::{Datum, Oid, Row, SqlType};
use keyspace::Key;
use txn::Visible;

use super::action::{self, KeyChanges};
use super::deferred::{DeferredChecks, Rows};
use super::foreign_key::{ForeignKey, ParentRead, are_equal, are_identical};
use super::{Writer, children};
use crate::hash_key::{KeySet, has_null};
use crate::row_format::{TableFormat, decode_row};
use crate::{BATCH_ROWS, Context, HeldRows};
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{ColumnId, ForeignKeyDescriptor, ReferentialAction, Table, TableDescriptor};

/// This many distinct references are looked up while the statement still runs, to bound its memory.
const PENDING_REFERENCES_MAX: usize = 10_000;

/// Deleted parent rows are combined up to this many, because each search for their children may scan a table.
const COMBINED_DELETES_MAX: usize = 65_536;

/// From this depth on, cascading updates are watched for cycles.
const CYCLE_CHECK_DEPTH: u32 = 100;

#[derive(Default)]
pub struct ReferentialQueue {
    /// By constraint.
    references: BTreeMap<Oid, PendingReferences>,
    parents: VecDeque<ParentChange>,
    /// How many actions lie between the statement and the rows that are written now.
    depth: u32,
}

/// Distinct references whose parents must exist.
struct PendingReferences {
    key: ForeignKey,
    distinct: KeySet,
    rows: HeldRows,
    /// The number of rows at which they are next looked up early.
    limit: usize,
}

/// Parent rows that were deleted or have a new key.
struct ParentChange {
    parent: Arc<TableFormat>,
    old: Vec<Row>,
    /// `None` for a delete.
    new: Option<Vec<Row>>,
    depth: u32,
}

impl ReferentialQueue {
    pub fn is_empty(&self) -> bool {
        self.references.is_empty() && self.parents.is_empty()
    }

    pub async fn inserted(&mut self, ctx: &Context, writer: &Writer, rows: &[Row]) -> SqlResult<()> {
        let table = &writer.format.table;
        if table.foreign_keys.is_empty() || is_replica(ctx) {
            return Ok(());
        }
        for key in &table.foreign_keys {
            self.require_parents(ctx, writer, key, rows.iter())?;
        }
        self.check_early(ctx).await
    }

    pub async fn updated(&mut self, ctx: &Context, writer: &Writer, pairs: &[(Row, Row)]) -> SqlResult<()> {
        let (format, table) = (&writer.format, &writer.format.table);
        if (table.foreign_keys.is_empty() && table.referenced_by.is_empty()) || is_replica(ctx) {
            return Ok(());
        }
        for key in &table.foreign_keys {
            let columns = positions(format, &key.columns);
            let is_deferred = deferred_checks(ctx, key).is_some();
            let mut changed = Vec::new();
            for (old, new) in pairs {
                let (from, to) = (values_at(old, &columns), values_at(new, &columns));
                // A deferred check finds its row by primary key, so it must follow a row that moves.
                if !are_equal(&[], &from, &to) || (is_deferred && writer.row_key(old)? != writer.row_key(new)?) {
                    changed.push(new);
                }
            }
            if !changed.is_empty() {
                self.require_parents(ctx, writer, key, changed.into_iter())?;
            }
        }
        let keys = referencing_keys(ctx, table);
        let referenced: BTreeSet<usize> =
            keys.iter().flat_map(|(_, key)| positions(format, &key.target_columns)).collect();
        let moved = pairs.iter().filter(|(old, new)| referenced.iter().any(|at| !are_identical(&old[*at], &new[*at])));
        let (old, new): (Vec<Row>, Vec<Row>) = moved.cloned().unzip();
        if !old.is_empty() {
            self.parents.push_back(ParentChange { parent: format.clone(), old, new: Some(new), depth: self.depth });
        }
        self.check_early(ctx).await
    }

    pub fn deleted(&mut self, ctx: &Context, writer: &Writer, rows: &[Row]) {
        if writer.table().referenced_by.is_empty() || rows.is_empty() || is_replica(ctx) {
            return;
        }
        let (parent, depth) = (&writer.format, self.depth);
        match self.parents.back_mut() {
            Some(last)
                if last.new.is_none()
                    && last.parent.table.oid == parent.table.oid
                    && last.old.len() < COMBINED_DELETES_MAX =>
            {
                last.old.extend_from_slice(rows);
            }
            _ => self.parents.push_back(ParentChange { parent: parent.clone(), old: rows.to_vec(), new: None, depth }),
        }
    }

    /// Records that these child rows need their parents.
    fn require_parents<'r>(
        &mut self,
        ctx: &Context,
        writer: &Writer,
        key: &ForeignKeyDescriptor,
        rows: impl Iterator<Item = &'r Row>,
    ) -> SqlResult<()> {
        let table = &writer.format.table;
        if let Some(deferred) = deferred_checks(ctx, key) {
            let columns = positions(&writer.format, &key.columns);
            let referencing = rows.filter(|row| columns.iter().any(|column| !row[*column].is_null()));
            let row_keys = referencing.map(|row| writer.row_key(row)).collect::<SqlResult<_>>()?;
            return deferred.add(ctx, table, key, table.oid, Rows::Children(row_keys));
        }
        let pending = match self.references.entry(key.oid) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(PendingReferences::new(ctx, ForeignKey::new(ctx, table, key)?)),
        };
        for row in rows {
            if let Some(reference) = pending.key.reference_of(ctx, row)? {
                pending.add(reference)?;
            }
        }
        Ok(())
    }

    async fn check_early(&mut self, ctx: &Context) -> SqlResult<()> {
        for pending in self.references.values_mut() {
            if pending.rows.len() >= pending.limit {
                Box::pin(pending.keep_dangling(ctx)).await?;
            }
        }
        Ok(())
    }

    /// Runs the queues of all parts of a statement: first every action, then every check of a child row.
    pub async fn run(ctx: &Context, parts: Vec<ReferentialQueue>) -> SqlResult<()> {
        let mut queue = ReferentialQueue::default();
        let mut references = Vec::new();
        for part in parts {
            queue.parents.extend(part.parents);
            references.extend(part.references.into_values());
        }
        let mut changed_by_actions = BTreeSet::new();
        let mut cycles = KeySet::new(ctx, [SqlType::OID]);
        while let Some(change) = queue.parents.pop_front() {
            ctx.breathe().await?;
            queue.depth = change.depth.saturating_add(1);
            for (child, descriptor) in referencing_keys(ctx, &change.parent.table) {
                let key = ForeignKey::new(ctx, child, descriptor)?;
                let changes = change.of_key(ctx, &key).await?;
                let Some(first) = changes.old.first() else { continue };
                // Keys that a statement swaps would chase each other around a cycle of ON UPDATE CASCADE forever.
                let constraint = [Datum::Oid(descriptor.oid.0)];
                let is_watched = changes.new.is_some() && change.depth >= CYCLE_CHECK_DEPTH;
                if is_watched && !cycles.insert(constraint.iter().chain(first))? {
                    let message = format!("foreign key constraint \"{}\" cascades in a cycle", descriptor.name);
                    return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, message));
                }
                if let (ReferentialAction::NoAction, Some(deferred)) =
                    (changes.action, deferred_checks(ctx, descriptor))
                {
                    deferred.add(ctx, child, descriptor, descriptor.target, Rows::Parents(changes.old))?;
                } else if action::apply(ctx, &key, &changes, &mut queue).await? {
                    changed_by_actions.insert(child.oid);
                }
            }
        }
        references.extend(queue.references.into_values());
        for pending in &references {
            pending.check(ctx, changed_by_actions.contains(&pending.key.child.table().oid)).await?;
        }
        Ok(())
    }
}

impl ParentChange {
    /// The keys of one constraint that this change removes.
    async fn of_key(&self, ctx: &Context, key: &ForeignKey) -> SqlResult<KeyChanges> {
        let (mut old, mut new) = (Vec::new(), Vec::new());
        for (position, row) in self.old.iter().enumerate() {
            ctx.step().await?;
            let from = key.parent.values(row);
            let to = self.new.as_ref().map(|rows| key.parent.values(&rows[position]));
            let is_kept = to.as_ref().is_some_and(|to| from.iter().zip(to).all(|(from, to)| are_identical(from, to)));
            if !is_kept && !has_null(&from) {
                old.push(from);
                new.extend(to);
            }
        }
        Ok(match self.new {
            Some(_) => KeyChanges { action: key.descriptor.on_update, old, new: Some(new) },
            None => KeyChanges { action: key.descriptor.on_delete, old, new: None },
        })
    }
}

impl PendingReferences {
    fn new(ctx: &Context, key: ForeignKey) -> PendingReferences {
        let distinct = KeySet::new(ctx, key.child.types.iter().copied());
        PendingReferences { key, distinct, rows: HeldRows::new(ctx), limit: PENDING_REFERENCES_MAX }
    }

    fn add(&mut self, reference: Row) -> SqlResult<()> {
        if self.distinct.insert(&reference)? { self.rows.push(reference) } else { Ok(()) }
    }

    /// Forgets the references whose parents exist. The statement may still insert the other parents.
    async fn keep_dangling(&mut self, ctx: &Context) -> SqlResult<()> {
        let dangling = self.key.dangling(ctx, self.rows.rows(), ParentRead::Locked).await?;
        self.distinct = KeySet::new(ctx, self.key.child.types.iter().copied());
        self.rows = HeldRows::new(ctx);
        self.limit = PENDING_REFERENCES_MAX.max(2 * dangling.len());
        dangling.into_iter().try_for_each(|reference| self.add(reference))
    }

    /// `may_be_outdated`: an action has changed the child table since, so a reference counts only if a row still has it.
    async fn check(&self, ctx: &Context, may_be_outdated: bool) -> SqlResult<()> {
        let key = &self.key;
        let dangling = key.dangling(ctx, self.rows.rows(), ParentRead::Locked).await?;
        let mut parent_keys = Vec::new();
        for reference in &dangling {
            match key.parent_key(ctx, reference) {
                Some(parent_key) if may_be_outdated => parent_keys.push(parent_key),
                _ => return Err(key.missing_parent(ctx, reference)),
            }
        }
        if parent_keys.is_empty() {
            return Ok(());
        }
        match children::find(ctx, key, &parent_keys, false).await?.first() {
            Some(child) => Err(key.missing_parent(ctx, &dangling[child.parent])),
            None => Ok(()),
        }
    }
}

/// The deferred check of child rows: those that still exist must have their parents.
pub(super) async fn check_children(ctx: &Context, key: &ForeignKey, row_keys: &[Key]) -> SqlResult<()> {
    let format = &key.child.format;
    let layout = format.row_layout()?;
    for batch in row_keys.chunks(BATCH_ROWS) {
        ctx.breathe().await?;
        // Rows written before a TRUNCATE are stored under another prefix, and no longer exist.
        let is_current = |row: &&Key| row.0.starts_with(format.primary().prefix());
        let batch: Vec<Key> = batch.iter().filter(is_current).cloned().collect();
        let values = ctx.txn().get_many(&batch, None, Visible::Everything, true).await?;
        let mut references = Vec::with_capacity(batch.len());
        for (row_key, value) in batch.iter().zip(values) {
            if let Some(value) = value {
                references.extend(key.reference_of(ctx, &decode_row(&layout, row_key, &value)?)?);
            }
        }
        if let Some(reference) = key.dangling(ctx, &references, ParentRead::Locked).await?.first() {
            return Err(key.missing_parent(ctx, reference));
        }
    }
    Ok(())
}

/// The foreign keys that reference `parent`, with their tables. The oldest comes first, as PostgreSQL fires them.
fn referencing_keys<'c>(ctx: &'c Context, parent: &TableDescriptor) -> Vec<(&'c Table, &'c ForeignKeyDescriptor)> {
    let children = parent.referenced_by.iter().filter_map(|child| ctx.shared.catalog.table(*child));
    let keys = children.flat_map(|child| child.foreign_keys.iter().map(move |key| (child, key)));
    let mut keys: Vec<_> = keys.filter(|(_, key)| key.target == parent.oid).collect();
    keys.sort_by_key(|(_, key)| key.oid);
    keys
}

/// The transaction's deferred checks, if this constraint is deferred now.
fn deferred_checks<'c>(ctx: &'c Context, key: &ForeignKeyDescriptor) -> Option<&'c DeferredChecks> {
    ctx.shared.deferred.as_deref().filter(|deferred| deferred.includes(key))
}

/// With `session_replication_role = replica` foreign keys neither check nor cascade.
fn is_replica(ctx: &Context) -> bool {
    ctx.shared.host.is_replica()
}

fn positions(format: &TableFormat, columns: &[ColumnId]) -> Vec<usize> {
    columns.iter().filter_map(|id| format.place(*id)).collect()
}

fn values_at(row: &Row, columns: &[usize]) -> Row {
    columns.iter().map(|column| row[*column].clone()).collect()
}
