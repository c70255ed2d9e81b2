//! Referential actions: what happens to child rows when their parent's key is deleted or changed.

use std::sync::Arc;

use catalog::{ReferentialAction, SearchPath, SqlResult, TriggerEvent};
use expr::{Datum, Expr, Row};
use txn::Snapshot;

use super::children::{self, Child};
use super::key::ForeignKey;
use crate::write::after::AfterQueue;
use crate::write::change::{Change, assign};
use crate::write::plan::{WritePlan, evaluable, position_of};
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

/// Returns true if child rows were changed. Their own events are added to `queue`.
pub(super) async fn apply(ctx: &Context, changes: &KeyChanges, queue: &mut AfterQueue) -> SqlResult<bool> {
    let key = &changes.key;
    match changes.action() {
        ReferentialAction::NoAction => key.check_no_action(ctx, &changes.old).await.map(|()| false),
        // Unlike NO ACTION, RESTRICT does not accept another parent under the old key.
        ReferentialAction::Restrict => match children::find(ctx, key, &changes.old, false).await?.first() {
            Some(child) => Err(key.still_referenced(ctx, &changes.old[child.parent])),
            None => Ok(false),
        },
        ReferentialAction::Cascade | ReferentialAction::SetNull | ReferentialAction::SetDefault => {
            Cascade::new(ctx, changes)?.run(ctx, queue).await
        }
    }
}

/// An action that writes: a DELETE or UPDATE of the child table, which fires that table's triggers.
struct Cascade<'a> {
    changes: &'a KeyChanges,
    plan: Arc<WritePlan>,
    /// The assigned columns; empty for a deletion.
    columns: Vec<usize>,
    /// Their values. For ON UPDATE CASCADE they are over the new parent key, converted to the child's types.
    values: Vec<Expr>,
}

impl<'a> Cascade<'a> {
    fn new(ctx: &Context, changes: &'a KeyChanges) -> SqlResult<Cascade<'a>> {
        let key = &changes.key;
        let plan = WritePlan::of(ctx, key.child.table())?;
        let listed = &key.descriptor.delete_set_columns;
        let columns = match (changes.action(), &changes.new) {
            (ReferentialAction::Cascade, None) => Vec::new(),
            (_, None) if !listed.is_empty() => {
                listed.iter().map(|id| position_of(&plan.table, *id)).collect::<SqlResult<_>>()?
            }
            _ => key.child.columns.clone(),
        };
        let value = |(index, position): (usize, &usize)| new_value(ctx, &plan, changes.action(), index, *position);
        let values = columns.iter().enumerate().map(value).collect::<SqlResult<_>>()?;
        Ok(Cascade { changes, plan, columns, values })
    }

    async fn run(&self, ctx: &Context, queue: &mut AfterQueue) -> SqlResult<bool> {
        let key = &self.changes.key;
        let mut writer = Writer::new(self.plan.clone(), ctx.snapshot(), &self.columns);
        if !self.plan.triggers.is_empty() {
            let event = if self.columns.is_empty() { TriggerEvent::Delete } else { TriggerEvent::Update };
            queue.begin(ctx, &writer, &[event]).await?;
        }
        let children = children::find(ctx, key, &self.changes.old, true).await?;
        if children.is_empty() {
            return Ok(false);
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
        for Child { row, row_key, parent } in children {
            let new = self.new_row(ctx, &row, parent).await?;
            // A default or a rounded key can leave a reference as it was. The update does not check such a row.
            if new.as_ref().is_some_and(|new| key.have_same_reference(&row, new)) {
                still_referenced.push(self.changes.old[parent].clone());
            }
            let change = Change { old_key: Some(row_key), ..Change::new(&self.plan, Some(row), new) };
            writer.prepare(ctx, change, &mut prepared).await?;
            if prepared.len() >= batch_rows {
                writer.apply(ctx, &std::mem::take(&mut prepared), options, queue).await?;
            }
        }
        writer.apply(ctx, &prepared, options, queue).await?;
        key.require_parents(ctx, &still_referenced).await.map(|()| true)
    }

    async fn new_row(&self, ctx: &Context, old: &Row, parent: usize) -> SqlResult<Option<Row>> {
        if self.columns.is_empty() {
            return Ok(None);
        }
        let reference = match (&self.changes.new, self.changes.action()) {
            (Some(new), ReferentialAction::Cascade) => self.changes.key.assign_to_child(ctx, &new[parent])?,
            _ => Row::new(),
        };
        Ok(Some(assign(old, self.columns.iter().copied(), ctx.compute(&self.values, &reference).await?)))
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
