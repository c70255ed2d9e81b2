//! Merges inputs that all have one order. Of equal rows, that of the earlier input comes first.

use sqlstate::SqlResult;
use types::Datum;

use crate::ordering::{RowOrder, SortKeys};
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

impl MergeAppend {
    pub fn new(inputs: Vec<BoxOperator>, keys: SortKeys, width: usize) -> MergeAppend {
        let drained = (0..inputs.len()).collect();
        let inputs = inputs.into_iter().map(|operator| MergeInput { operator, batch: Batch::default(), position: 0 });
        MergeAppend { order: keys.order(), keys, width, inputs: inputs.collect(), queue: Vec::new(), drained }
    }

    async fn refill(&mut self, ctx: &Context) -> SqlResult<()> {
        for index in std::mem::take(&mut self.drained) {
            ctx.yield_if_due().await?;
            let input = &mut self.inputs[index];
            let Some(batch) = input.operator.next(ctx).await? else { continue };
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
