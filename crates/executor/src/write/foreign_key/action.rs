//! Referential actions: what happens to child rows when their parent's key is deleted or changed.

use std::sync::Arc;

use catalog::{ReferentialAction, SearchPath, SqlResult, TriggerEvent};
use expr::{Datum, Expr, Oid, Row};
use txn::Snapshot;

use super::children::{self, Child};
use super::key::{ForeignKey, original_key};
use crate::write::after::AfterQueue;
use crate::write::change::{Change, assign};
use crate::write::plan::{WritePlan, evaluable, missing, position_of};
use crate::write::store::StoreOptions;
use crate::write::writer::Writer;
use crate::{BATCH_ROWS, Context};

/// Parent keys of one constraint that were deleted or changed.
pub(super) struct KeyChanges {
    pub key: Arc<ForeignKey>,
    pub old: Vec<Row>,
    /// What each key has become; `None` if the rows were deleted.
    pub new: Option<Vec<Row>>,
}

impl KeyChanges {
    pub fn action(&self) -> ReferentialAction {
        if self.new.is_some() { self.key.descriptor.on_update } else { self.key.descriptor.on_delete }
    }
}

/// Returns the tables in which it changed child rows. Their own events are added to `queue`.
pub(super) async fn apply(ctx: &Context, changes: &KeyChanges, queue: &mut AfterQueue) -> SqlResult<Vec<Oid>> {
    let key = &changes.key;
    match changes.action() {
        ReferentialAction::NoAction => key.check_no_action(ctx, &changes.old).await.map(|()| Vec::new()),
        // Unlike NO ACTION, RESTRICT does not accept another parent under the old key.
        ReferentialAction::Restrict => match children::find(ctx, key, &changes.old, false).await?.first() {
            Some(child) => Err(key.still_referenced(ctx, &changes.old[child.parent])),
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

/// The rows that an action changes in a table that stores rows.
struct Found {
    plan: Arc<WritePlan>,
    key: Arc<ForeignKey>,
    children: Vec<Child>,
}

impl<'a> Cascade<'a> {
    fn new(ctx: &Context, changes: &'a KeyChanges) -> SqlResult<Cascade<'a>> {
        let (table, key) = original_key(&ctx.shared.catalog, changes.key.child.table(), &changes.key.descriptor);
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
        let mut writer = Writer::new(self.plan.clone(), ctx.snapshot(), &self.columns);
        if !self.plan.triggers.is_empty() {
            let event = if self.columns.is_empty() { TriggerEvent::Delete } else { TriggerEvent::Update };
            queue.begin(ctx, &writer, &[event]).await?;
        }
        let found = self.find(ctx).await?;
        let changed: Vec<Oid> = found.iter().map(|it| it.plan.table.oid).collect();
        if changed.is_empty() {
            return Ok(changed);
        }
        // The action is a command of its own, whose old rows include all earlier writes.
        let command = ctx.txn().register(Snapshot { command: ctx.txn().next_command(), ..ctx.snapshot() });
        writer.snapshot = command.get();
        // Updates form one batch, because the parents may have exchanged keys that are unique in the child table too.
        let batch_rows = match (self.plan.is_row_at_a_time, self.columns.is_empty()) {
            (true, _) => 1,
            (false, true) => BATCH_ROWS,
            (false, false) => usize::MAX,
        };
        let options = StoreOptions { allows_swaps: true, ..StoreOptions::default() };
        let (mut prepared, mut still_referenced) = (Vec::new(), Vec::new());
        for Found { plan, key, children } in found {
            let columns = self.columns_in(&plan)?;
            for Child { row, row_key, parent } in children {
                let new = self.new_row(ctx, &row, &columns, parent).await?;
                // A default or a rounded key can leave a reference as it was. The update does not check such a row.
                if new.as_ref().is_some_and(|new| key.have_same_reference(&row, new)) {
                    still_referenced.push(self.changes.old[parent].clone());
                }
                let change = Change { old_key: Some(row_key), ..Change::new(&plan, Some(row), new) };
                writer.prepare(ctx, change, &mut prepared).await?;
                if prepared.len() >= batch_rows {
                    writer.apply(ctx, &std::mem::take(&mut prepared), options, queue).await?;
                }
            }
        }
        writer.apply(ctx, &prepared, options, queue).await?;
        self.changes.key.require_parents(ctx, &still_referenced).await.map(|()| changed)
    }

    /// Finds and locks all child rows before any is changed, so that a row that moves is not found again.
    async fn find(&self, ctx: &Context) -> SqlResult<Vec<Found>> {
        let mut found = Vec::new();
        for table in ctx.shared.catalog.partition_tree(&self.plan.table).into_iter().filter(|it| it.stores_rows()) {
            let plan = WritePlan::of(ctx, table)?;
            let key = plan.foreign_keys(ctx)?.iter().find(|key| key.original == self.changes.key.original);
            let key = key.ok_or_else(|| missing("foreign key"))?.clone();
            let children = children::find(ctx, &key, &self.changes.old, true).await?;
            if !children.is_empty() {
                found.push(Found { plan, key, children });
            }
        }
        Ok(found)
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
            (Some(new), ReferentialAction::Cascade) => self.changes.key.assign_to_child(ctx, &new[parent])?,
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
    Ok(match expr::Definitions::domain(&catalog.definitions(&path), declared) {
        Some(domain) => Expr::CheckDomain { arg: Box::new(value), domain, each_element: !declared.is_domain() },
        None => value,
    })
}
