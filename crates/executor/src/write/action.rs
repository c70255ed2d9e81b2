//! Referential actions: what happens to child rows when their parent's key is deleted or changed.

use expr::{Datum, Row, SqlType};

use super::children::{self, Child};
use super::foreign_key::{ForeignKey, are_equal};
use super::referential::ReferentialQueue;
use super::{Writer, assign};
use crate::{BATCH_ROWS, Context};
use catalog::SqlResult;
use catalog::{CheckDescriptor, ReferentialAction, Table};
use planner::bind;
use planner::plan::Check;

/// Parent keys of one constraint that no longer exist as they were.
pub(super) struct KeyChanges {
    pub action: ReferentialAction,
    pub old: Vec<Row>,
    /// What each key has become; `None` if the rows were deleted.
    pub new: Option<Vec<Row>>,
}

/// Returns true if child rows were changed. Their own foreign key work is added to `queue`.
pub(super) async fn apply(
    ctx: &Context,
    key: &ForeignKey,
    changes: &KeyChanges,
    queue: &mut ReferentialQueue,
) -> SqlResult<bool> {
    match changes.action {
        ReferentialAction::NoAction => check_no_action(ctx, key, &changes.old).await.map(|()| false),
        // Unlike NO ACTION, RESTRICT does not accept another parent under the old key.
        ReferentialAction::Restrict => match children::find(ctx, key, &changes.old, false).await?.first() {
            Some(child) => Err(key.still_referenced(ctx, &changes.old[child.parent])),
            None => Ok(false),
        },
        ReferentialAction::Cascade | ReferentialAction::SetNull | ReferentialAction::SetDefault => {
            let children = children::find(ctx, key, &changes.old, true).await?;
            if children.is_empty() {
                return Ok(false);
            }
            let writer = Writer::new(key.child.table(), ctx)?;
            if changes.action == ReferentialAction::Cascade && changes.new.is_none() {
                let rows: Vec<Row> = children.into_iter().map(|child| child.row).collect();
                for batch in rows.chunks(BATCH_ROWS) {
                    writer.delete(ctx, batch, queue).await?;
                }
            } else {
                update_children(ctx, key, changes, &writer, children, queue).await?;
            }
            Ok(true)
        }
    }
}

/// 23503 if a child row references one of these former parent keys and no parent has that key now.
pub(super) async fn check_no_action(ctx: &Context, key: &ForeignKey, parent_keys: &[Row]) -> SqlResult<()> {
    let children = children::find(ctx, key, parent_keys, false).await?;
    let mut positions: Vec<usize> = children.into_iter().map(|child| child.parent).collect();
    positions.sort_unstable();
    positions.dedup();
    let referenced: Vec<Row> = positions.into_iter().map(|position| parent_keys[position].clone()).collect();
    key.require_parents(ctx, &referenced).await
}

async fn update_children(
    ctx: &Context,
    key: &ForeignKey,
    changes: &KeyChanges,
    writer: &Writer,
    children: Vec<Child>,
    queue: &mut ReferentialQueue,
) -> SqlResult<()> {
    let table = key.child.table();
    let checks = bind_checks(ctx, table, &table.checks)?;
    let mut defaults = vec![None; key.child.columns.len()];
    if changes.action == ReferentialAction::SetDefault {
        let path = ctx.shared.catalog.search_path::<&str>(table.database, "", &[]);
        for (default, column) in
            defaults.iter_mut().zip(key.descriptor.columns.iter().filter_map(|id| table.column(*id)))
        {
            *default = bind::bind_column_default(&ctx.shared.catalog, &path, column)?;
        }
    }
    let mut pairs = Vec::with_capacity(children.len());
    // A default or a rounded key can leave a reference as it was. The update does not check such a row.
    let mut still_referenced = Vec::new();
    for Child { row, parent } in children {
        ctx.step().await?;
        let mut reference = Row::with_capacity(defaults.len());
        if let (ReferentialAction::Cascade, Some(new)) = (changes.action, &changes.new) {
            reference = key.assign_to_child(ctx, &new[parent])?;
        } else {
            for default in &defaults {
                reference.push(match default {
                    Some(default) => ctx.value(default, &[]).await?,
                    None => Datum::Null,
                });
            }
        }
        if are_equal(&key.child.types, &key.child.values(&row), &reference) {
            still_referenced.push(changes.old[parent].clone());
        }
        let new = assign(&row, &key.child.columns, reference);
        writer.check_row(ctx, &new, &checks).await?;
        pairs.push((row, new));
    }
    // One batch, because the parents may have exchanged keys that are unique in the child table too.
    writer.update(ctx, &pairs, queue).await?;
    key.require_parents(ctx, &still_referenced).await
}

/// Binds CHECK constraints of a table that the statement's plan does not name.
pub fn bind_checks<'c>(
    ctx: &Context,
    table: &Table,
    checks: impl IntoIterator<Item = &'c CheckDescriptor>,
) -> SqlResult<Vec<Check>> {
    let catalog = &ctx.shared.catalog;
    let path = catalog.search_path::<&str>(table.database, "", &[]);
    let bind_check = |check: &CheckDescriptor| {
        let condition = bind::bind_over_row(catalog, &path, table, &check.condition, Some(SqlType::BOOL))?;
        Ok(Check { name: check.name.as_str().into(), condition })
    };
    checks.into_iter().map(bind_check).collect()
}
