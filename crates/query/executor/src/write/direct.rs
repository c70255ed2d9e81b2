//! Writes that evaluate nothing and have no consequence, so that the entries of a whole batch go straight to the write buffer.

use std::sync::atomic::Ordering;

use keyspace::{PackedWrite, compare_keys};
use planner::plan::Modify;
use planner::plan::write::Operation;
use sqlstate::SqlResult;

use super::encoded::Encoded;
use super::plan::IndexPlan;
use super::plan::WritePlan;
use super::writer::{Writer, row_id};
use crate::{Batch, Context};

/// Fewer new rows gain nothing, and their keys mostly need locks.
const INSERTED_ROWS_MIN: usize = 64;

/// Writes a batch of locked, distinct input rows. Returns false, without an effect, if they need the whole pipeline.
pub(super) fn try_write(ctx: &Context, node: &Modify, writer: &Writer, rows: &Batch) -> SqlResult<bool> {
    let plan = &*writer.root;
    match node.operation {
        Operation::Delete if node.returning.is_empty() && deletes_freely(plan) && !writer.has_nested_commands(ctx) => {
            plan.indexes.iter().try_for_each(|index| delete_entries(ctx, index, rows))?;
            ctx.shared.host.count_writes(ctx, &plan.table, 0, 0, rows.len() as u64);
        }
        Operation::BuildIndex(id) => {
            let index = plan.indexes.iter().find(|index| index.format().id == id);
            let Some(index) = index.filter(|index| is_unconstrained(index)) else { return Ok(false) };
            add_entries(ctx, index, rows)?;
            ctx.shared.host.count_indexed(&plan.table, index.descriptor(), rows.len() as u64);
        }
        _ => return Ok(false),
    }
    Ok(true)
}

/// True if the rows are new, and uniqueness is all that remains to be checked.
pub(super) fn may_insert(node: &Modify, writer: &Writer, rows: &Batch) -> bool {
    let plan = &*writer.root;
    rows.len() >= INSERTED_ROWS_MIN
        && rows.width() == plan.visible
        && matches!(node.operation, Operation::Insert(None) | Operation::Load)
        && node.returning.is_empty()
        && node.view_checks.is_empty()
        && writer.policies.is_none()
        && plan.stores_rows_as_given()
        && (writer.is_load || plan.triggers.is_empty() && plan.table.foreign_keys.is_empty())
        && plan.indexes.iter().all(|index| index.is_plain() && !index.has_exclusion())
        && plan.not_null.iter().all(|position| rows.iter().all(|row| !row[*position].is_null()))
}

/// Writes rows that [`may_insert`] has accepted. Returns them if their unique keys are taken or need locks.
pub(super) async fn try_insert(ctx: &Context, writer: &Writer, mut rows: Batch) -> SqlResult<Option<Batch>> {
    let (plan, txn, count) = (&*writer.root, ctx.txn(), rows.len());
    let has_row_id = plan.width > plan.visible;
    if has_row_id {
        let (id, first) = (txn.id(), ctx.shared.row_ids.fetch_add(count as u64, Ordering::Relaxed));
        rows = rows.zip(Batch::from_values((first..first + count as u64).map(|it| row_id(id, it)).collect(), count));
    }
    let (mut bytes, mut entries) = (Encoded::for_rows(count), Vec::new());
    plan.indexes.iter().try_for_each(|index| bytes.add_rows(index.format(), &rows, &mut entries))?;
    // A hidden row id is unique by construction.
    entries[..count].iter_mut().for_each(|entry| entry.is_unique = !has_row_id);
    let mut claims: Vec<&[u8]> = entries.iter().filter(|it| it.is_unique).map(|it| bytes.get(&it.key)).collect();
    claims.sort_unstable_by(|a, b| compare_keys(a, b));
    if !claims.is_sorted_by(|a, b| compare_keys(a, b).is_lt()) || !txn.may_insert_unlocked(&claims).await? {
        return Ok(Some(rows));
    }
    let writes = entries.iter().map(|entry| {
        let (key, write) = bytes.insertion(entry);
        (key, PackedWrite { must_be_absent: entry.is_unique, ..write })
    });
    txn.put_batch(writer.snapshot, writes)?;
    ctx.shared.host.count_writes(ctx, &plan.table, count as u64, 0, 0);
    Ok(None)
}

fn deletes_freely(plan: &WritePlan) -> bool {
    plan.stores_rows()
        && plan.triggers.is_empty()
        && plan.table.referenced_by.is_empty()
        && plan.indexes[1..].iter().all(is_unconstrained)
}

/// True if each row has one entry, which consists of its columns and needs no lock.
fn is_unconstrained(index: &IndexPlan) -> bool {
    index.is_plain() && !index.format().unique && !index.has_exclusion()
}

fn delete_entries(ctx: &Context, index: &IndexPlan, rows: &Batch) -> SqlResult<()> {
    let mut bytes = Encoded::for_rows(rows.len());
    let keys = rows.iter().map(|row| bytes.add_key(index.format(), row)).collect::<SqlResult<Vec<_>>>()?;
    let deletion = PackedWrite { changes_key: true, ..PackedWrite::default() };
    Ok(ctx.txn().put_batch(ctx.snapshot(), keys.iter().map(|key| (bytes.get(key), deletion)))?)
}

fn add_entries(ctx: &Context, index: &IndexPlan, rows: &Batch) -> SqlResult<()> {
    let (mut bytes, mut entries) = (Encoded::for_rows(rows.len()), Vec::new());
    bytes.add_rows(index.format(), rows, &mut entries)?;
    Ok(ctx.txn().put_batch(ctx.snapshot(), entries.iter().map(|entry| bytes.insertion(entry)))?)
}
