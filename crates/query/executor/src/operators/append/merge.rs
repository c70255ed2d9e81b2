//! Merges inputs that all have one order. Of equal rows, that of the earlier input comes first.

use planner::plan::{Node, Plan};
use sqlstate::SqlResult;
use types::Datum;

use crate::ordering::{RowOrder, SortKeys};
use crate::speculation::{WIDTH_MAX, is_pure};
use crate::{Batch, BoxOperator, Context, NextBatch, Operator};

pub struct MergeAppend {
    keys: SortKeys,
    order: RowOrder,
    width: usize,
    inputs: Vec<MergeInput>,
    /// The inputs that have a row, with that of the smallest row last.
    queue: Vec<usize>,
    /// The inputs whose next batch must be read before another row can be returned.
    drained: Vec<usize>,
    /// The first batches of the inputs are still to be read, and may share their requests.
    reads_together: bool,
}

struct MergeInput {
    operator: BoxOperator,
    batch: Batch,
    position: usize,
}

impl MergeInput {
    fn row(&self) -> &[Datum] {
        self.batch.row(self.position)
    }
}

/// Whether the plan has no effects and holds only a page at a time, so that many can run at once.
pub fn is_plain_read(plan: &Plan) -> bool {
    let streams =
        |node: &Node| matches!(node, Node::Scan(_) | Node::Project { .. } | Node::Filter { .. } | Node::Limit { .. });
    plan.nodes().all(streams) && is_pure(plan)
}

impl MergeAppend {
    pub fn new(inputs: Vec<BoxOperator>, keys: SortKeys, width: usize, reads_together: bool) -> MergeAppend {
        let drained = (0..inputs.len()).collect();
        let inputs = inputs.into_iter().map(|operator| MergeInput { operator, batch: Batch::default(), position: 0 });
        MergeAppend {
            order: keys.order(),
            keys,
            width,
            inputs: inputs.collect(),
            queue: Vec::new(),
            drained,
            reads_together,
        }
    }

    async fn first_batches(&mut self, ctx: &Context) -> Vec<SqlResult<Option<Batch>>> {
        let mut batches = Vec::new();
        for inputs in self.inputs.chunks_mut(WIDTH_MAX) {
            let mut reads = Vec::with_capacity(inputs.len());
            for input in inputs {
                reads.push(input.operator.next(ctx));
            }
            batches.extend(ctx.txn().together(reads).await);
        }
        batches
    }

    async fn refill(&mut self, ctx: &Context) -> SqlResult<()> {
        let read = if std::mem::take(&mut self.reads_together) { self.first_batches(ctx).await } else { Vec::new() };
        let mut read = read.into_iter();
        for index in std::mem::take(&mut self.drained) {
            ctx.yield_if_due().await?;
            let input = &mut self.inputs[index];
            let batch = match read.next() {
                Some(batch) => batch,
                None => input.operator.next(ctx).await,
            };
            let Some(batch) = batch? else { continue };
            (input.batch, input.position) = (self.keys.extend(ctx, batch).await?, 0);
            debug_assert!(
                input.batch.iter().is_sorted_by(|a, b| self.order.compare(a, b).is_le()),
                "an input is sorted"
            );
            self.enqueue(index);
        }
        Ok(())
    }

    fn enqueue(&mut self, index: usize) {
        let row = self.inputs[index].row();
        let is_later =
            |other: &usize| self.order.compare(self.inputs[*other].row(), row).then(other.cmp(&index)).is_gt();
        self.queue.insert(self.queue.partition_point(is_later), index);
    }
}

impl Operator for MergeAppend {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            self.refill(ctx).await?;
            let mut output = Batch::default();
            while !output.is_full()
                && let Some(index) = self.queue.pop()
            {
                let input = &mut self.inputs[index];
                output.push(input.batch.take_row(input.position).take(self.width));
                input.position += 1;
                if input.position == input.batch.len() {
                    self.drained.push(index);
                    break;
                }
                self.enqueue(index);
            }
            Ok(output.non_empty())
        })
    }
}
