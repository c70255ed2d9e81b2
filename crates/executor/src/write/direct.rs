//! Writes that need no check and have no consequence, so that the entries of a whole batch go straight to the write buffer.

use catalog::SqlResult;
use keyspace::PackedWrite;
use planner::plan::Modify;
use planner::plan::write::Operation;

use super::encoded::Encoded;
use super::index::IndexPlan;
use super::plan::WritePlan;
use super::writer::Writer;
use crate::{Batch, Context};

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
    let mut bytes = Encoded::for_rows(rows.len());
    let entries = rows.iter().map(|row| bytes.add_row(index.format(), row)).collect::<SqlResult<Vec<_>>>()?;
    Ok(ctx.txn().put_batch(ctx.snapshot(), entries.iter().map(|entry| bytes.insertion(entry)))?)
}
