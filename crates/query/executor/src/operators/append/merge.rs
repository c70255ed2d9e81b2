//! Merges inputs that all have one order.
//!
//! A merge holds a batch of each input. If these outgrow the statement's memory, it reads the rest of one input after another
//! into a sort, which can spill.

use std::ops::Range;

use planner::plan::{Node, Plan};
use sqlstate::SqlResult;
use types::Datum;

use crate::ordering::{RowOrder, SortKeys, Sorted, Sorter};
use crate::speculation::{WIDTH_MAX, is_pure};
use crate::spill::Meter;
use crate::{BATCH_ROWS, Batch, BoxOperator, Context, Demand, NextBatch, Operator};

/// The batches may take this fraction of the memory that is free at the start, or else so many bytes. The inputs hold pages besides.
const MEMORY_DIVISOR: usize = 4;
const BYTES_MIN: usize = 1 << 20;

/// The inputs that are read at once are asked for about so many rows in all.
const ROWS_TOGETHER: usize = 32 * BATCH_ROWS;

pub struct MergeAppend {
    keys: SortKeys,
    order: RowOrder,
    width: usize,
    inputs: Vec<MergeInput>,
    /// The inputs that have a row, with that of the smallest row last.
    queue: Vec<usize>,
    /// The inputs whose next batch must be read before another row can be returned: all at first, and later one.
    drained: Range<usize>,
    /// How many inputs may be read at once, in shared requests.
    concurrency: usize,
    /// The size of the batches of all inputs.
    bytes: usize,
    bytes_max: usize,
    /// All remaining rows, once the merge has fallen back to a sort.
    sorted: Option<Sorted>,
    meter: Meter,
}

struct MergeInput {
    operator: BoxOperator,
    batch: Batch,
    bytes: usize,
    position: usize,
}

impl MergeInput {
    fn row(&self) -> &[Datum] {
        self.batch.row(self.position)
    }
}

/// Whether the plan has no effects and holds only a page at a time, so that many can run at once.
pub fn is_plain_read(ctx: &Context, plan: &Plan) -> bool {
    let streams =
        |node: &Node| matches!(node, Node::Scan(_) | Node::Project { .. } | Node::Filter { .. } | Node::Limit { .. });
    plan.nodes().all(streams) && is_pure(ctx, plan)
}

impl MergeAppend {
    pub fn new(ctx: &Context, inputs: Vec<BoxOperator>, keys: SortKeys, width: usize, meter: Meter) -> MergeAppend {
        let input = |operator| MergeInput { operator, batch: Batch::default(), bytes: 0, position: 0 };
        MergeAppend {
            order: keys.order(),
            keys,
            width,
            drained: 0..inputs.len(),
            inputs: inputs.into_iter().map(input).collect(),
            queue: Vec::new(),
            concurrency: 1,
            bytes: 0,
            bytes_max: BYTES_MIN.max(ctx.shared.memory.available_bytes() / MEMORY_DIVISOR),
            sorted: None,
            meter,
        }
    }

    /// For inputs that are [plain reads](is_plain_read), and have this demand.
    pub fn reading_together(self, demand: &Demand) -> MergeAppend {
        MergeAppend { concurrency: (ROWS_TOGETHER / demand.rows().min(BATCH_ROWS)).min(WIDTH_MAX), ..self }
    }

    async fn refill(&mut self, ctx: &Context) -> SqlResult<()> {
        while !self.drained.is_empty() {
            ctx.yield_if_due().await?;
            if self.bytes > self.bytes_max {
                self.sorted = Some(Box::pin(self.sort_rest(ctx)).await?);
                break;
            }
            let now = self.drained.start..self.drained.end.min(self.drained.start + self.concurrency);
            self.drained.start = now.end;
            let batches = next_batches(ctx, &mut self.inputs[now.clone()]).await;
            for (index, batch) in now.zip(batches) {
                let Some(batch) = batch? else { continue };
                let batch = self.keys.extend(ctx, batch).await?;
                debug_assert!(batch.iter().is_sorted_by(|a, b| self.order.compare(a, b).is_le()), "an input is sorted");
                let input = &mut self.inputs[index];
                (input.bytes, input.batch, input.position) = (batch.bytes(), batch, 0);
                self.bytes += input.bytes;
                self.enqueue(index);
            }
        }
        Ok(())
    }

    /// No remaining row precedes one that has been returned.
    async fn sort_rest(&mut self, ctx: &Context) -> SqlResult<Sorted> {
        let mut sorter = Sorter::new(ctx, self.keys.order(), &self.meter);
        self.drained = 0..0;
        for mut input in std::mem::take(&mut self.inputs) {
            if !input.batch.is_empty() {
                sorter.push(ctx, input.batch.split_off(input.position)).await?;
            }
            while let Some(batch) = input.operator.next(ctx).await? {
                sorter.push(ctx, self.keys.extend(ctx, batch).await?).await?;
            }
        }
        sorter.finish(ctx, self.width).await
    }

    fn enqueue(&mut self, index: usize) {
        let row = self.inputs[index].row();
        let is_later =
            |other: &usize| self.order.compare(self.inputs[*other].row(), row).then(other.cmp(&index)).is_gt();
        self.queue.insert(self.queue.partition_point(is_later), index);
    }
}

async fn next_batches(ctx: &Context, inputs: &mut [MergeInput]) -> Vec<SqlResult<Option<Batch>>> {
    if let [only] = inputs {
        return vec![only.operator.next(ctx).await];
    }
    let mut reads = Vec::with_capacity(inputs.len());
    for input in inputs {
        reads.push(input.operator.next(ctx));
    }
    ctx.txn().reads().together(reads).await
}

impl Operator for MergeAppend {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            self.refill(ctx).await?;
            if let Some(sorted) = &mut self.sorted {
                return sorted.next(ctx).await;
            }
            let mut output = Batch::default();
            while !output.is_full()
                && let Some(index) = self.queue.pop()
            {
                let input = &mut self.inputs[index];
                output.push(input.batch.take_row(input.position).take(self.width));
                input.position += 1;
                if input.position == input.batch.len() {
                    self.bytes -= input.bytes;
                    (input.batch, self.drained) = (Batch::default(), index..index + 1);
                    break;
                }
                self.enqueue(index);
            }
            Ok(output.non_empty())
        })
    }
}
