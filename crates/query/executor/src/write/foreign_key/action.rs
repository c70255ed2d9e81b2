//! Referential actions: what happens to child rows when their parent's key is deleted or changed.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use catalog::{ReferentialAction, SearchPath, TableUse, TriggerEvent};
use functions::{Expr, ExprDefinitions};
use sqlstate::SqlResult;
use txn::{LockMode, Snapshot};
use types::{Datum, Oid, Row};

use super::children::{Child, Children};
use super::parent_keys::KeyChanges;
use crate::hash_key::KeySet;
use crate::write::after::AfterQueue;
use crate::write::change::{Change, assign};
use crate::write::deferred::Work;
use crate::write::plan::{ForeignKey, WritePlan, has_before_row_trigger, missing, position_of};
use crate::write::planning::evaluable;
use crate::write::queued_rows::QueuedRows;
use crate::write::store::StoreOptions;
use crate::write::writer::Writer;
use crate::{BATCH_ROWS, Context, row_bytes};

/// Returns the tables in which it changed child rows. Their own events are added to `queue`.
async fn apply(ctx: &Context, changes: &KeyChanges, queue: &mut AfterQueue) -> SqlResult<Vec<Oid>> {
    let key = &changes.key;
    match changes.action() {
        ReferentialAction::NoAction => key.check_no_action(ctx, &changes.old).await.map(|()| Vec::new()),
        // Unlike NO ACTION, RESTRICT does not accept another parent under the old key.
        ReferentialAction::Restrict => match Children::first_parent(ctx, key, &changes.old).await? {
            Some(parent) => Err(key.restricted(ctx, &changes.old[parent])),
            None => Ok(Vec::new()),
        },
        ReferentialAction::Cascade | ReferentialAction::SetNull | ReferentialAction::SetDefault => {
            Cascade::new(ctx, changes)?.run(ctx, queue).await
        }
    }
}

/// An action that writes: a DELETE or UPDATE of the child table, which fires that table's triggers. If the table is
/// partitioned, it is one command for all partitions, and may move rows between them.
struct Cascade<'a> {
    changes: &'a KeyChanges,
    plan: Arc<WritePlan>,
    /// The assigned columns; empty for a deletion.
    columns: Vec<usize>,
    /// Their values. For ON UPDATE CASCADE they are over the new parent key, converted to the child's types.
    values: Vec<Expr>,
}

/// A table or partition in which an action changes rows.
struct Found {
    plan: Arc<WritePlan>,
    key: Arc<ForeignKey>,
    count: usize,
}

impl<'a> Cascade<'a> {
    fn new(ctx: &Context, changes: &'a KeyChanges) -> SqlResult<Cascade<'a>> {
        let (table, key) = ctx.shared.catalog.original_key(changes.key.child.table(), &changes.key.descriptor);
        let plan = WritePlan::of(ctx, table)?;
        let assigned = match (changes.action(), &changes.new) {
            (ReferentialAction::Cascade, None) => &[][..],
            (_, None) if !key.delete_set_columns.is_empty() => &key.delete_set_columns,
            _ => &key.columns,
        };
        let columns: Vec<usize> = assigned.iter().map(|id| position_of(table, *id)).collect::<SqlResult<_>>()?;
        let value = |(index, position): (usize, &usize)| new_value(ctx, &plan, changes.action(), index, *position);
        let values = columns.iter().enumerate().map(value).collect::<SqlResult<_>>()?;
        Ok(Cascade { changes, plan, columns, values })
    }

    async fn run(&self, ctx: &Context, queue: &mut AfterQueue) -> SqlResult<Vec<Oid>> {
        for table in ctx.shared.catalog.partition_tree(&self.plan.table) {
            ctx.lock_table(table, TableUse::Write).await?;
        }
        // The table's defaults, checks and BEFORE triggers run as its owner. AFTER triggers are only queued here.
        let _as_owner = ctx.session()?.run_as(ctx.shared.catalog.owner_of_code(&self.plan.table)?);
        let mut writer = Writer::new(self.plan.clone(), ctx.snapshot(), &self.columns);
        if !self.plan.triggers.is_empty() {
            queue.begin(ctx, &writer.root, &writer.assigned, &[self.event()]).await?;
        }
        let count = self.changes.old.len();
        let changed = if self.runs_for_each_parent(ctx)? {
            let mut changed = BTreeSet::new();
            for parent in 0..count {
                changed.extend(Box::pin(self.run_command(ctx, &mut writer, parent..parent + 1, queue)).await?);
            }
            changed.into_iter().collect()
        } else {
            self.run_command(ctx, &mut writer, 0..count, queue).await?
        };
        queue.end(ctx, &writer.root, &writer.assigned, &[self.event()]).await?;
        Ok(changed)
    }

    fn event(&self) -> TriggerEvent {
        if self.columns.is_empty() { TriggerEvent::Delete } else { TriggerEvent::Update }
    }

    /// A BEFORE trigger may change the children of the next parent, so each parent gets its own command, as in PostgreSQL.
    /// That would find rows twice if a parent has taken the key of another.
    fn runs_for_each_parent(&self, ctx: &Context) -> SqlResult<bool> {
        Ok(self.plan.is_row_at_a_time()
            && has_before_row_trigger(&ctx.shared.catalog, &self.plan.table, self.event())
            && !self.reuses_keys(ctx)?)
    }

    /// Whether a parent has taken the old key of another.
    fn reuses_keys(&self, ctx: &Context) -> SqlResult<bool> {
        let Some(new) = &self.changes.new else { return Ok(false) };
        let mut old = KeySet::new(ctx, self.changes.key.parent.types.iter().copied());
        self.changes.old.iter().try_for_each(|key| old.insert(key).map(drop))?;
        Ok(new.iter().any(|key| old.contains(key)))
    }

    /// Changes the children of the parents at these positions.
    async fn run_command(
        &self,
        ctx: &Context,
        writer: &mut Writer,
        parents: Range<usize>,
        queue: &mut AfterQueue,
    ) -> SqlResult<Vec<Oid>> {
        let mut rows = QueuedRows::default();
        let found = self.find(ctx, parents, &mut rows).await?;
        let changed: Vec<Oid> = found.iter().map(|it| it.plan.table.oid).collect();
        if changed.is_empty() {
            return Ok(changed);
        }
        // The action is a command of its own, whose old rows include all earlier writes.
        let command = ctx.txn().register(Snapshot { command: ctx.txn().next_command(), ..ctx.snapshot() });
        writer.snapshot = command.get();
        let batch_rows = self.batch_rows(ctx, &found)?;
        let options = StoreOptions { allows_swaps: true, ..StoreOptions::default() };
        let (mut prepared, mut still_referenced) = (Vec::new(), BTreeSet::new());
        let (mut memory, mut bytes) = (ctx.txn().writes().pinned_charge(), 0);
        for Found { plan, key, count } in found {
            let columns = self.columns_in(&plan)?;
            for _ in 0..count {
                let mut row = rows.pop(plan.width + 1)?;
                let Some(Datum::Int8(parent)) = row.pop() else { unreachable!("a queued row ends with its parent") };
                let parent = parent as usize;
                let new = self.new_row(ctx, &row, &columns, parent).await?;
                // A default or a rounded key can leave a reference as it was. The update does not check such a row.
                if new.as_ref().is_some_and(|new| key.have_same_reference(&row, new)) {
                    still_referenced.insert(parent);
                }
                bytes += size_of::<Change>() + row_bytes(&row) + new.as_ref().map_or(0, row_bytes);
                memory.set(bytes);
                memory.check()?;
                writer.prepare(ctx, Change::new(&plan, Some(row), new), &mut prepared).await?;
                if prepared.len() >= batch_rows {
                    writer.apply(ctx, &std::mem::take(&mut prepared), options, queue).await?;
                    bytes = 0;
                }
            }
        }
        writer.apply(ctx, &prepared, options, queue).await?;
        let parents: Vec<Row> = still_referenced.into_iter().map(|parent| self.changes.old[parent].clone()).collect();
        self.changes.key.require_parents(ctx, &parents).await.map(|()| changed)
    }

    /// All rows form one batch if a parent has taken the key of another, because that may be unique in the child table too.
    fn batch_rows(&self, ctx: &Context, found: &[Found]) -> SqlResult<usize> {
        if self.plan.is_row_at_a_time() {
            return Ok(1);
        }
        let is_large = found.iter().map(|it| it.count).sum::<usize>() > BATCH_ROWS;
        Ok(if is_large && self.reuses_keys(ctx)? { usize::MAX } else { BATCH_ROWS })
    }

    /// Finds and locks all child rows before any is changed, so that a row that moves is not found again. Each is added to
    /// `rows`, followed by the position of its parent.
    async fn find(&self, ctx: &Context, parents: Range<usize>, rows: &mut QueuedRows) -> SqlResult<Vec<Found>> {
        let (first, parent_keys) = (parents.start, &self.changes.old[parents]);
        let mut found = Vec::new();
        for table in ctx.shared.catalog.partition_tree(&self.plan.table).into_iter().filter(|it| it.stores_rows()) {
            let plan = WritePlan::of(ctx, table)?;
            let key = plan.foreign_keys(ctx)?.iter().find(|key| key.original == self.changes.key.original);
            let key = key.ok_or_else(|| missing("foreign key"))?.clone();
            let (mut children, mut count) = (Children::find(ctx, &key, parent_keys).await?, 0);
            let lock = self.lock_mode(&plan)?;
            while let Some(batch) = children.next_batch(ctx, Some(lock)).await? {
                count += batch.len();
                for Child { mut row, parent } in batch {
                    row.push(Datum::Int8((first + parent) as i64));
                    rows.push(ctx, &row)?;
                }
            }
            if count > 0 {
                found.push(Found { plan, key: key.clone(), count });
            }
        }
        Ok(found)
    }

    /// An update that assigns no unique key does not conflict with new references to its rows. If a trigger changes a key, or
    /// the row leaves its partition, the lock is upgraded when the row is stored.
    fn lock_mode(&self, partition: &WritePlan) -> SqlResult<LockMode> {
        let assigned = self.columns_in(partition)?;
        let mut keys = partition.indexes.iter().filter(|index| index.descriptor().unique);
        let assigns_key = keys.any(|index| assigned.iter().any(|column| index.columns.contains(column)));
        Ok(if assigned.is_empty() || assigns_key { LockMode::Update } else { LockMode::NoKeyUpdate })
    }

    /// The assigned columns in a partition, which may have them in another order.
    fn columns_in(&self, partition: &WritePlan) -> SqlResult<Vec<usize>> {
        let position = |column: &usize| {
            let name = &self.plan.column(*column).name;
            partition.table.visible_columns().position(|it| it.name == *name).ok_or_else(|| missing("column"))
        };
        self.columns.iter().map(position).collect()
    }

    async fn new_row(&self, ctx: &Context, old: &Row, columns: &[usize], parent: usize) -> SqlResult<Option<Row>> {
        if columns.is_empty() {
            return Ok(None);
        }
        let reference = match (&self.changes.new, self.changes.action()) {
            (Some(new), ReferentialAction::Cascade) => self.changes.key.assign_to_child(ctx, &new[parent]).await?,
            _ => Row::new(),
        };
        Ok(Some(assign(old, columns.iter().copied(), ctx.compute(&self.values, &reference).await?)))
    }
}

/// The value that an action assigns to the key column number `index`, checked against the column's domain.
fn new_value(
    ctx: &Context,
    plan: &WritePlan,
    action: ReferentialAction,
    index: usize,
    position: usize,
) -> SqlResult<Expr> {
    let (column, catalog) = (plan.column(position), &ctx.shared.catalog);
    let of_domain = || catalog.domain_chain(column.domain?).find_map(|(_, domain)| domain.default.as_ref());
    let value = match (action, column.default.as_ref().or_else(of_domain)) {
        (ReferentialAction::Cascade, _) => Expr::Column { index, ty: column.ty },
        (ReferentialAction::SetDefault, Some(default)) => evaluable(ctx, &plan.table, default)?,
        _ => Expr::Const { value: Datum::Null, ty: column.ty },
    };
    let (path, declared) = (SearchPath::empty(plan.table.database), column.declared_type());
    let domain =
        interrupt::scope(&interrupt::never_cancelled, || Ok(catalog.definitions(&path).bound_domain(declared)))?;
    Ok(match domain {
        Some(domain) => Expr::CheckDomain { arg: Box::new(value), domain, each_element: !declared.is_domain() },
        None => value,
    })
}

impl AfterQueue {
    /// Runs the actions that are queued now. The rows that they write queue the next round's events.
    pub(in crate::write) async fn run_referential_actions(&mut self, ctx: &Context) -> SqlResult<()> {
        self.foreign_keys.round = self.foreign_keys.round.saturating_add(1);
        for mut queued in std::mem::take(&mut self.foreign_keys.actions) {
            self.foreign_keys.begin_command();
            while let Some(changes) = queued.next_changes(ctx)? {
                self.foreign_keys.check_for_cycle(ctx, &changes)?;
                let constraint = changes.key.constraint(changes.key.descriptor.target);
                if let (ReferentialAction::NoAction, Some(deferred)) = (changes.action(), constraint.deferred_in(ctx)) {
                    deferred.add(ctx, constraint, Work::Parents(changes.old))?;
                } else {
                    let changed = apply(ctx, &changes, self).await?;
                    self.foreign_keys.changed_by_actions.extend(changed);
                }
            }
        }
        Ok(())
    }
}
