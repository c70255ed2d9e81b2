//! Writes that evaluate nothing and have no consequence, so that the entries of a whole batch go straight to the write buffer.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use catalog::{Catalog, IndexState};
use env::FastPath;
use keyspace::{Key, PackedWrite, TxnId, compare_keys};
use planner::plan::write::Operation;
use planner::plan::{Modify, Node};
use sqlstate::SqlResult;
use types::Datum;

use super::encoded::{Encoded, EncodedEntry, Extent};
use super::latest;
use super::plan::WritePlan;
use super::row_ids::{checks_row_ids, row_id};
use super::steps::{WriteStep, WriteSteps};
use super::writer::Writer;
use crate::batch::COMPUTED_BYTES;
use crate::large_values::ValueWriter;
use crate::{Batch, Context, may_wait};

/// Fewer inserted rows gain nothing, and their keys mostly need locks.
const INSERTED_ROWS_MIN: usize = 64;

/// Whether a batch of this many rows of a statement that needs `steps` is written directly.
pub(super) fn applies(ctx: &Context, node: &Modify, steps: WriteSteps, rows: usize) -> bool {
    let paths = ctx.fast_paths();
    let is_worthwhile = match node.operation {
        Operation::Insert(_) | Operation::Load => rows >= INSERTED_ROWS_MIN || paths.are_eager(),
        // Only the pipeline takes explicit locks on the keys that the rows free.
        Operation::Delete if steps.has_any(WriteStep::UniqueEntries) => {
            paths.allow(FastPath::ImplicitLock, rows.max(ctx.txn().locks().count()))
        }
        Operation::Delete | Operation::BuildIndex(_) => true,
        Operation::Update(_) | Operation::Merge(_) => false,
    };
    is_worthwhile && paths.allow(FastPath::DirectWrite, rows) && steps.permit(FastPath::DirectWrite, &node.operation)
}

/// Whether the transaction consists of the insertion of one row, with no check but uniqueness after its statement.
///
/// Until the commit a duplicate hides the committed row, which may grant access. So RETURNING must be unable to read tables.
/// A deferred violation would be reported in place of a duplicate, which matters only if the client gets the error.
pub(super) fn may_check_at_commit(ctx: &Context, node: &Modify, steps: WriteSteps) -> bool {
    let steps = steps - WriteStep::IndirectReferences.when(ctx.shared.discards_errors);
    ctx.shared.autocommit
        && matches!((&node.operation, &node.input.node), (Operation::Insert(_), Node::Values { rows }) if rows.len() == 1)
        && steps.permit(FastPath::CheckAtCommit, &node.operation)
        && !node.returning.iter().any(may_wait)
        && ctx.fast_paths().is_enabled(FastPath::CheckAtCommit)
}

/// The path that the node's steps and its estimated rows permit, for EXPLAIN.
pub fn expected_path(ctx: &Context, node: &Modify) -> SqlResult<Option<FastPath>> {
    let steps = WritePlan::of(ctx, &node.table)?.steps.for_statement(node);
    let at_commit = may_check_at_commit(ctx, node, steps).then_some(FastPath::CheckAtCommit);
    Ok(at_commit
        .or_else(|| applies(ctx, node, steps, node.input.rows.ceil() as usize).then_some(FastPath::DirectWrite)))
}

/// Writes a batch of locked, distinct input rows. Returns them, without an effect, if they need the whole pipeline.
pub(super) async fn try_write(ctx: &Context, node: &Modify, writer: &Writer, rows: Batch) -> SqlResult<Option<Batch>> {
    match node.operation {
        Operation::Delete if writer.has_nested_commands(ctx) || ctx.has_met_large_values() => Ok(Some(rows)),
        Operation::Delete => try_delete(ctx, &writer.root, rows).await,
        _ => match Encoding::of(ctx, node, writer, rows) {
            Ok(encoding) => encoding.run()?.store(ctx, writer).await,
            Err(rows) => Ok(Some(rows)),
        },
    }
}

/// The part of a direct insert or index build that has no effect, and so may run on any thread.
pub(super) struct Encoding {
    plan: Arc<WritePlan>,
    catalog: Arc<Catalog>,
    rows: Batch,
    heap_bytes: usize,
    /// The position of the index that is being built.
    only_index: Option<usize>,
    /// The transaction and the first counter of the hidden row ids, if the rows need them.
    row_ids: Option<(TxnId, u64)>,
}

pub(super) struct EncodedRows {
    pub rows: Batch,
    only_index: Option<usize>,
    /// `None` if a row is invalid, or if two have the same unique key.
    entries: Option<Entries>,
}

struct Entries {
    bytes: Encoded,
    /// By index, and then by row.
    list: Vec<EncodedEntry>,
    /// The keys of the unique entries, in order.
    claims: Vec<Extent>,
}

impl Encoding {
    /// Returns the rows if they need the whole pipeline.
    pub fn of(ctx: &Context, node: &Modify, writer: &Writer, rows: Batch) -> Result<Encoding, Batch> {
        let (plan, heap_bytes) = (&writer.root, rows.iter().flatten().map(Datum::heap_bytes).sum());
        let only_index = match node.operation {
            Operation::Insert(_) | Operation::Load if rows.width() == plan.visible && heap_bytes <= COMPUTED_BYTES => {
                None
            }
            Operation::BuildIndex(id) => match plan.indexes.iter().position(|index| index.format().id == id) {
                None => return Err(rows),
                position => position,
            },
            _ => return Err(rows),
        };
        let row_ids = (only_index.is_none() && plan.width > plan.visible)
            .then(|| (ctx.txn().began_at().into(), ctx.shared.row_ids.fetch_add(rows.len() as u64, Ordering::Relaxed)));
        Ok(Encoding { plan: plan.clone(), catalog: ctx.shared.catalog.clone(), rows, heap_bytes, only_index, row_ids })
    }

    /// An estimate of the memory that the rows and their entries take.
    pub fn bytes(&self) -> usize {
        2 * (self.heap_bytes + self.rows.len() * self.rows.width() * size_of::<Datum>())
    }

    pub fn run(self) -> SqlResult<EncodedRows> {
        let Encoding { plan, catalog, mut rows, only_index, row_ids, .. } = self;
        if only_index.is_none() && rows.iter().any(|row| !plan.fits_columns(&catalog, row)) {
            return Ok(EncodedRows { rows, only_index, entries: None });
        }
        let count = rows.len();
        if let Some((txn, first)) = row_ids {
            rows =
                rows.zip(Batch::from_values((first..first + count as u64).map(|it| row_id(txn, it)).collect(), count));
        }
        let (mut bytes, mut list) = (Encoded::for_rows(count), Vec::new());
        for index in only_index.map_or(&plan.indexes[..], |position| &plan.indexes[position..=position]) {
            bytes.add_rows(index.format(), &rows, &mut list)?;
        }
        if row_ids.is_some() || only_index.is_none() && plan.table.has_home_storage() {
            // A hidden row id is unique by construction, and the claim of the primary key covers the key under a home.
            list[..count].iter_mut().for_each(|entry| entry.is_unique = false);
        }
        let mut claims: Vec<Extent> = list.iter().filter(|it| it.is_unique).map(|it| it.key.clone()).collect();
        claims.sort_unstable_by(|a, b| compare_keys(bytes.get(a), bytes.get(b)));
        let are_distinct = claims.is_sorted_by(|a, b| compare_keys(bytes.get(a), bytes.get(b)).is_lt());
        Ok(EncodedRows { rows, only_index, entries: are_distinct.then_some(Entries { bytes, list, claims }) })
    }
}

impl EncodedRows {
    /// Returns the rows if they are large, if one is invalid, or if their unique keys are taken or need locks.
    pub async fn store(self, ctx: &Context, writer: &Writer) -> SqlResult<Option<Batch>> {
        let EncodedRows { rows, only_index, entries } = self;
        let Some(Entries { bytes, list, claims }) = entries else { return Ok(Some(rows)) };
        let (plan, txn, count, is_insert) = (&*writer.root, ctx.txn(), rows.len(), only_index.is_none());
        // Only the pipeline tells cursors the keys of new rows.
        if is_insert && ctx.session()?.note_write(ctx, &plan.table, false) {
            return Ok(Some(rows));
        }
        let values = ValueWriter::new(txn, writer.snapshot);
        if is_insert && list[..count].iter().any(|entry| values.has_large_value(bytes.get(&entry.value))) {
            return Ok(Some(rows));
        }
        let claims: Vec<&[u8]> = claims.iter().map(|key| bytes.get(key)).collect();
        if !claims.is_empty() && !txn.writes().may_insert_unlocked(&claims).await? {
            return Ok(Some(rows));
        }
        let checked_row_ids = if plan.width > plan.visible && checks_row_ids(ctx) { count } else { 0 };
        let writes = list.iter().enumerate().map(|(position, entry)| {
            let (key, write) = bytes.insertion(entry);
            (key, PackedWrite { must_be_absent: is_insert && (entry.is_unique || position < checked_row_ids), ..write })
        });
        txn.writes().put_checked_batch(writer.snapshot, writes)?;
        txn.writes().spill_in_parallel(false).await?;
        if !writer.is_load && !claims.is_empty() && !ctx.session()?.may_replace_rows(&plan.table) {
            let unique: Vec<usize> = (0..list.len()).filter(|at| list[*at].is_unique).collect();
            let keys: Vec<Key> = unique.iter().map(|at| bytes.get(&list[*at].key).into()).collect();
            if let Some(position) = latest::first_hidden(ctx, keys).await? {
                let (index, row) = (unique[position] / count, rows.row(unique[position] % count).to_vec());
                return Err(plan.indexes[index].duplicate(ctx, &row).await);
            }
        }
        if is_insert && plan.steps.has_any(WriteStep::Published) {
            txn.reserve_positions(count);
        }
        match only_index {
            Some(index) => ctx.session()?.count_indexed(&plan.table, plan.indexes[index].descriptor(), count as u64),
            None => ctx.session()?.count_writes(ctx, &plan.table, count as u64, 0, 0),
        }
        Ok(None)
    }
}

/// Returns the rows if the unique keys that they free need explicit locks.
async fn try_delete(ctx: &Context, plan: &WritePlan, rows: Batch) -> SqlResult<Option<Batch>> {
    let (mut bytes, mut keys) = (Encoded::for_rows(rows.len()), Vec::with_capacity(rows.len() * plan.indexes.len()));
    for index in &plan.indexes {
        let first = keys.len();
        for row in rows.iter() {
            keys.push(bytes.add_key(index.format(), row)?);
        }
        if !index.steps.has_any(WriteStep::UniqueEntries) {
            continue;
        }
        let unique = keys[first..].iter().zip(rows.iter()).filter(|(_, row)| index.format().identifies(row));
        let mut freed: Vec<&[u8]> = unique.map(|(key, _)| bytes.get(key)).collect();
        // In an index that is being built, the key may have the entry of another row (protocol rule 36).
        if index.descriptor().state != IndexState::Public
            || !ctx.txn().locks().lock_freed_implicitly(&mut freed).await?
        {
            return Ok(Some(rows));
        }
        ctx.fast_paths().count(FastPath::ImplicitLock);
    }
    let deletion = PackedWrite { changes_key: true, ..PackedWrite::default() };
    ctx.txn().writes().put_batch(ctx.snapshot(), keys.iter().map(|key| (bytes.get(key), deletion)))?;
    ctx.txn().writes().spill_in_parallel(false).await?;
    ctx.session()?.count_writes(ctx, &plan.table, 0, 0, rows.len() as u64);
    ctx.session()?.note_write(ctx, &plan.table, true);
    Ok(None)
}
