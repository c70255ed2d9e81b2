//! Writes that evaluate nothing and have no consequence, so that the entries of a whole batch go straight to the write buffer.

use std::sync::atomic::Ordering;

use catalog::IndexState;
use env::FastPath;
use keyspace::{Key, PackedWrite, compare_keys};
use planner::plan::write::Operation;
use planner::plan::{Modify, Node};
use sqlstate::SqlResult;

use super::encoded::Encoded;
use super::latest;
use super::plan::{IndexPlan, WritePlan, missing};
use super::row_ids::row_id;
use super::stages::{Stage, Stages};
use super::writer::Writer;
use crate::batch::COMPUTED_BYTES;
use crate::large_values::ValueWriter;
use crate::{Batch, Context, may_wait};

/// The direct path for a batch of this many rows of a statement that needs `stages`.
pub(super) fn path(ctx: &Context, node: &Modify, stages: Stages, mut rows: usize) -> Option<FastPath> {
    let path = match node.operation {
        Operation::Insert(_) | Operation::Load => FastPath::DirectInsert,
        Operation::Delete if stages.has_any(Stage::UniqueEntries) => {
            rows = rows.max(ctx.txn().locked_keys());
            FastPath::UnlockedDelete
        }
        Operation::Delete => FastPath::DirectDelete,
        Operation::BuildIndex(_) => FastPath::DirectIndexBuild,
        Operation::Update(_) | Operation::Merge(_) => return None,
    };
    (ctx.fast_paths().allow(path, rows) && stages.permit(path)).then_some(path)
}

/// Whether the transaction consists of the insertion of one row, with no check but uniqueness after it.
///
/// Until the commit a duplicate hides the committed row, which may grant access. So RETURNING must be unable to read tables.
/// A foreign key violation would be reported in place of a duplicate, which matters only if the client gets the error.
pub(super) fn may_check_at_commit(ctx: &Context, node: &Modify, stages: Stages) -> bool {
    let stages = stages - Stage::References.when(ctx.shared.discards_errors);
    ctx.shared.autocommit
        && matches!((&node.operation, &node.input.node), (Operation::Insert(_), Node::Values { rows }) if rows.len() == 1)
        && stages.permit(FastPath::CheckAtCommit)
        && !node.returning.iter().any(may_wait)
        && ctx.fast_paths().are_enabled()
}

/// The path that the node's stages and its estimated rows permit, for EXPLAIN.
pub fn expected_path(ctx: &Context, node: &Modify) -> SqlResult<Option<FastPath>> {
    let stages = WritePlan::of(ctx, &node.table)?.stages.for_statement(node);
    let at_commit = may_check_at_commit(ctx, node, stages).then_some(FastPath::CheckAtCommit);
    Ok(at_commit.or_else(|| path(ctx, node, stages, node.input.rows.ceil() as usize)))
}

/// Writes a batch of locked, distinct input rows. Returns them, without an effect, if they need the whole pipeline.
pub(super) async fn try_write(ctx: &Context, node: &Modify, writer: &Writer, rows: Batch) -> SqlResult<Option<Batch>> {
    let plan = &*writer.root;
    match node.operation {
        Operation::Insert(_) | Operation::Load => return try_insert(ctx, writer, rows).await,
        Operation::Delete if !writer.has_nested_commands(ctx) && !ctx.has_met_large_values() => {
            return try_delete(ctx, plan, rows).await;
        }
        Operation::BuildIndex(id) => {
            let index = plan.indexes.iter().find(|index| index.format().id == id).ok_or_else(|| missing("index"))?;
            add_entries(ctx, index, &rows)?;
            ctx.session()?.count_indexed(&plan.table, index.descriptor(), rows.len() as u64);
        }
        Operation::Delete | Operation::Update(_) | Operation::Merge(_) => return Ok(Some(rows)),
    }
    Ok(None)
}

/// Returns the rows if they are large, if one is invalid, or if their unique keys are taken or need locks.
async fn try_insert(ctx: &Context, writer: &Writer, mut rows: Batch) -> SqlResult<Option<Batch>> {
    let (plan, txn, count) = (&*writer.root, ctx.txn(), rows.len());
    let is_large = rows.iter().flatten().map(types::Datum::heap_bytes).sum::<usize>() > COMPUTED_BYTES;
    if rows.width() != plan.visible || is_large || rows.iter().any(|row| !plan.fits_columns(ctx, row)) {
        return Ok(Some(rows));
    }
    let has_row_id = plan.width > plan.visible;
    if has_row_id {
        let (id, first) = (txn.began_at().into(), ctx.shared.row_ids.fetch_add(count as u64, Ordering::Relaxed));
        rows = rows.zip(Batch::from_values((first..first + count as u64).map(|it| row_id(id, it)).collect(), count));
    }
    let (mut bytes, mut entries) = (Encoded::for_rows(count), Vec::new());
    plan.indexes.iter().try_for_each(|index| bytes.add_rows(index.format(), &rows, &mut entries))?;
    let values = ValueWriter::new(txn, writer.snapshot);
    if entries[..count].iter().any(|entry| values.has_large_value(bytes.get(&entry.value))) {
        return Ok(Some(rows));
    }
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
    if !writer.is_load && !claims.is_empty() && !ctx.session()?.may_replace_rows(&plan.table) {
        let unique: Vec<usize> = (0..entries.len()).filter(|at| entries[*at].is_unique).collect();
        let keys: Vec<Key> = unique.iter().map(|at| bytes.get(&entries[*at].key).into()).collect();
        if let Some(position) = latest::first_hidden(ctx, keys).await? {
            let (index, row) = (unique[position] / count, rows.row(unique[position] % count).to_vec());
            return Err(plan.indexes[index].duplicate(ctx, &row).await);
        }
    }
    if plan.stages.has_any(Stage::Published) {
        txn.reserve_positions(count);
    }
    ctx.session()?.count_writes(ctx, &plan.table, count as u64, 0, 0);
    Ok(None)
}

/// Returns the rows if the unique keys that they free need explicit locks.
async fn try_delete(ctx: &Context, plan: &WritePlan, rows: Batch) -> SqlResult<Option<Batch>> {
    let (mut bytes, mut keys) = (Encoded::for_rows(rows.len()), Vec::with_capacity(rows.len() * plan.indexes.len()));
    for index in &plan.indexes {
        let first = keys.len();
        for row in rows.iter() {
            keys.push(bytes.add_key(index.format(), row)?);
        }
        if !index.stages.has_any(Stage::UniqueEntries) {
            continue;
        }
        let unique = keys[first..].iter().zip(rows.iter()).filter(|(_, row)| index.format().identifies(row));
        let mut freed: Vec<&[u8]> = unique.map(|(key, _)| bytes.get(key)).collect();
        // In an index that is being built, the key may have the entry of another row (protocol rule 36).
        if index.descriptor().state != IndexState::Public || !ctx.txn().lock_freed_implicitly(&mut freed).await? {
            return Ok(Some(rows));
        }
    }
    let deletion = PackedWrite { changes_key: true, ..PackedWrite::default() };
    ctx.txn().put_batch(ctx.snapshot(), keys.iter().map(|key| (bytes.get(key), deletion)))?;
    ctx.session()?.count_writes(ctx, &plan.table, 0, 0, rows.len() as u64);
    Ok(None)
}

fn add_entries(ctx: &Context, index: &IndexPlan, rows: &Batch) -> SqlResult<()> {
    let (mut bytes, mut entries) = (Encoded::for_rows(rows.len()), Vec::new());
    bytes.add_rows(index.format(), rows, &mut entries)?;
    Ok(ctx.txn().put_batch(ctx.snapshot(), entries.iter().map(|entry| bytes.insertion(entry)))?)
}
