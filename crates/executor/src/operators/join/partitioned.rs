//! A hash join whose right input does not fit into memory.
//!
//! Both inputs are divided into files by a hash of their keys, and each pair of files is joined by itself, which may divide
//! it again. If the plan relies on the order of the left input, its rows are numbered and the result is sorted back.

use std::hash::BuildHasher;

use catalog::SqlResult;
use expr::key_index::put_key;
use expr::{Datum, Expr, SqlType};
use foldhash::quality::FixedState;
use planner::plan::Node;

use super::{Join, JoinSpec};
use crate::operator::BufferedInput;
use crate::ordering::{RowOrder, Sorter};
use crate::spill::{BLOCK_BYTES, Run, RunWriter, SpillFile, WorkMemory};
use crate::{BATCH_ROWS, Batch, BoxOperator, Context, Demand, NextBatch, Operator, PlanRef};

/// The limits of the number of partitions. Each has a block in memory, so between them the memory decides.
const PARTITIONS_MIN: usize = 32;
const PARTITIONS_MAX: usize = 256;

/// Rows that so many divisions have not separated have the same key. They are [spooled](super::spooled).
pub const LEVELS_MAX: u64 = 4;

/// Joins the inputs, of which the rows `read` of the right one have been consumed.
pub async fn join(
    ctx: &Context,
    spec: &JoinSpec,
    left: &mut BufferedInput,
    read: Batch,
    right: &mut dyn Operator,
) -> SqlResult<BoxOperator> {
    let file = SpillFile::create(ctx, &spec.meter)?;
    let mut memory = WorkMemory::new(ctx, &spec.meter);
    let wanted = (memory.share() / 2 / BLOCK_BYTES).min(PARTITIONS_MAX);
    let count = if wanted > PARTITIONS_MIN && memory.fits(wanted * BLOCK_BYTES) { wanted } else { PARTITIONS_MIN };
    let (mut rights, mut read) = (Partitioner::new(spec, &spec.right_keys, &file, count), read.into_iter());
    while let Some(batch) = read.next_batch(BATCH_ROWS) {
        rights.add(ctx, &batch).await?;
    }
    drop(read);
    while let Some(batch) = right.next(ctx).await? {
        rights.add(ctx, &batch).await?;
    }
    let rights = rights.finish()?;
    let restores_order = spec.level == 0 && keeps_order(spec);
    let (mut lefts, mut numbers) = (Partitioner::new(spec, &spec.left_keys, &file, count), 0..);
    while let Some(mut batch) = left.next(ctx, usize::MAX).await? {
        if restores_order {
            let column = numbers.by_ref().take(batch.len()).map(|number| vec![Datum::Int8(number)]).collect();
            batch = batch.zip(column);
        }
        lefts.add(ctx, &batch).await?;
    }
    let pairs = lefts.finish()?.into_iter().zip(rights).collect();
    drop(memory);
    let mut joined = PairwiseJoin { spec: JoinSpec { level: spec.level + 1, ..spec.clone() }, pairs, current: None };
    if !restores_order {
        return Ok(Box::new(joined));
    }
    let width = spec.node.left.width() + if spec.node.kind.returns_right() { spec.node.right.width() } else { 0 };
    let mut sorter = Sorter::new(ctx, RowOrder::by_column(width, SqlType::INT8), &spec.meter);
    while let Some(batch) = joined.next(ctx).await? {
        sorter.push(ctx, batch).await?;
    }
    Ok(Box::new(sorter.finish(ctx, width).await?))
}

/// Whether the optimiser may have removed a sort above the join, because the left input has the order.
fn keeps_order(spec: &JoinSpec) -> bool {
    let has_order = |node: &Node| matches!(node, Node::Sort { .. }) || node.scan().is_some_and(|scan| scan.ordered);
    !spec.returns_unmatched() && spec.node.left.nodes().any(has_order)
}

struct Partitioner<'s> {
    spec: &'s JoinSpec,
    keys: &'s [PlanRef<Expr>],
    runs: Vec<RunWriter>,
}

impl<'s> Partitioner<'s> {
    fn new(spec: &'s JoinSpec, keys: &'s [PlanRef<Expr>], file: &SpillFile, count: usize) -> Partitioner<'s> {
        Partitioner { spec, keys, runs: (0..count).map(|_| file.begin_run()).collect() }
    }

    async fn add(&mut self, ctx: &Context, rows: &Batch) -> SqlResult<()> {
        ctx.yield_if_due().await?;
        let keys = self.spec.evaluator.batch(ctx, self.keys, rows).await?;
        let (types, hasher, mut encoded) = (self.spec.key_types(), FixedState::with_seed(self.spec.level), Vec::new());
        rows.iter().zip(keys.iter()).try_for_each(|(row, key)| {
            put_key(&mut encoded, &types, key);
            let partition = hasher.hash_one(&encoded) as usize % self.runs.len();
            self.runs[partition].push(row)
        })
    }

    fn finish(self) -> SqlResult<Vec<Run>> {
        self.runs.into_iter().map(RunWriter::finish).collect()
    }
}

struct PairwiseJoin {
    spec: JoinSpec,
    pairs: Vec<(Run, Run)>,
    current: Option<Join>,
}

impl Operator for PairwiseJoin {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            loop {
                if let Some(current) = &mut self.current
                    && let Some(batch) = current.next(ctx).await?
                {
                    return Ok(Some(batch));
                }
                self.current = None;
                let Some((left, right)) = self.pairs.pop() else { return Ok(None) };
                self.current = Some(Join::new(self.spec.clone(), Box::new(left), Box::new(right), &Demand::default()));
            }
        })
    }
}
