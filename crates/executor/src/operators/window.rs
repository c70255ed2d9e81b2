//! Window functions.
//!
//! Each call is an operator that sorts the rows by its partition and order keys, and appends its value to the rows of one
//! partition at a time. The sort can spill; a partition must fit into memory.

mod frame;
mod functions;
mod range_offset;
mod sliding;

use catalog::SqlResult;
use expr::{Row, SortKey};
use planner::plan::expression::{ascending, is_volatile};
use planner::plan::{Node, WindowCall};

use self::frame::Frames;
use self::functions::Partition;
use crate::batch::Rows;
use crate::expressions::Evaluator;
use crate::operator::BufferedInput;
use crate::ordering::{RowOrder, Sorter};
use crate::plan_ref::node_part;
use crate::spill::{Meter, WorkMemory};
use crate::{BATCH_ROWS, Batch, BoxOperator, Context, NextBatch, Operator, PlanRef, row_bytes};

/// The output is the input row followed by the values of the calls, in the order of the last call's window.
pub fn open(mut input: BoxOperator, plan: &PlanRef, meter: &Meter) -> BoxOperator {
    let calls = node_part!(plan, Node::Window { calls, .. } => calls.as_slice());
    let mut sorted_by: Vec<SortKey> = Vec::new();
    for (call, width) in calls.each().zip(plan.input(0).width()..) {
        let partition_keys = call.partition_by.iter().cloned().map(ascending);
        let keys: Vec<SortKey> = partition_keys.chain(call.order_by.iter().cloned()).collect();
        let is_sorted = begins_with(&sorted_by, &keys);
        if !is_sorted {
            sorted_by.clone_from(&keys);
        }
        let (evaluator, meter) = (Evaluator::for_node(&plan.node), meter.clone());
        let keyed = Keyed {
            input,
            keys: keys.clone(),
            evaluator,
            width,
            must_sort: !is_sorted,
            has_keys: false,
            meter: meter.clone(),
        };
        let by_partition = RowOrder::at(keys[..call.partition_by.len()].iter().zip(width..));
        let input_rows = BufferedInput::new(Box::new(keyed));
        let (first, output, memory) = (None, Rows::default(), None);
        input =
            Box::new(Window { input: input_rows, call, evaluator, width, by_partition, first, output, memory, meter });
    }
    input
}

fn begins_with(keys: &[SortKey], prefix: &[SortKey]) -> bool {
    let agree = |(a, b): (&SortKey, &SortKey)| {
        (a.descending, a.nulls_first) == (b.descending, b.nulls_first)
            && a.expr.same_as(&b.expr)
            && !is_volatile(&a.expr)
    };
    prefix.len() <= keys.len() && keys.iter().zip(prefix).all(agree)
}

/// Returns rows of `width` columns followed by the values of `keys`, in the order of these.
struct Keyed {
    input: BoxOperator,
    keys: Vec<SortKey>,
    evaluator: Evaluator,
    width: usize,
    must_sort: bool,
    /// `input` has been replaced by its sorted rows.
    has_keys: bool,
    meter: Meter,
}

impl Keyed {
    async fn read(&mut self, ctx: &Context) -> SqlResult<Option<Batch>> {
        match self.input.next(ctx).await? {
            Some(batch) if !self.has_keys => {
                let keys = self.evaluator.batch(ctx, &self.keys, &batch).await?;
                Ok(Some(batch.zip(keys)))
            }
            batch => Ok(batch),
        }
    }
}

impl Operator for Keyed {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if std::mem::take(&mut self.must_sort) {
                let mut sorter = Sorter::new(ctx, RowOrder::at(self.keys.iter().zip(self.width..)), &self.meter);
                while let Some(batch) = self.read(ctx).await? {
                    sorter.push(ctx, batch).await?;
                }
                (self.input, self.has_keys) = (Box::new(sorter.finish(ctx, self.width + self.keys.len()).await?), true);
            }
            self.read(ctx).await
        })
    }
}

struct Window {
    input: BufferedInput,
    call: PlanRef<WindowCall>,
    evaluator: Evaluator,
    width: usize,
    by_partition: RowOrder,
    /// The first row of the next partition.
    first: Option<Row>,
    output: Rows,
    memory: Option<WorkMemory>,
    meter: Meter,
}

impl Window {
    /// The rows of the next partition, with their keys; none at the end.
    async fn read_partition(&mut self, ctx: &Context) -> SqlResult<Vec<Row>> {
        let (mut rows, mut bytes): (Vec<Row>, usize) = (self.first.take().into_iter().collect(), 0);
        while let Some(row) = self.input.next_row(ctx).await? {
            if rows.first().is_some_and(|first| self.by_partition.compare(first, &row).is_ne()) {
                self.first = Some(row);
                break;
            }
            bytes += row_bytes(&row);
            rows.push(row);
            if rows.len().is_multiple_of(BATCH_ROWS / 8) {
                self.memory.get_or_insert_with(|| WorkMemory::new(ctx, &self.meter)).require(bytes)?;
            }
        }
        Ok(rows)
    }

    async fn compute(&mut self, ctx: &Context, mut rows: Vec<Row>, output: &mut Batch) -> SqlResult<()> {
        let call = &*self.call;
        let order_keys: Vec<Row> =
            rows.iter_mut().map(|row| row.split_off(self.width + call.partition_by.len())).collect();
        let frames = Frames::new(ctx, call, &order_keys).await?;
        let values = Partition { ctx, evaluator: self.evaluator, call, rows: &rows, frames }.values().await?;
        for (row, value) in rows.into_iter().zip(values) {
            output.push(row.into_iter().take(self.width).chain([value]));
        }
        Ok(())
    }
}

impl Operator for Window {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.output.len() == 0 {
                let mut output = Batch::default();
                while !output.is_full()
                    && let Some(rows) = Some(self.read_partition(ctx).await?).filter(|rows| !rows.is_empty())
                {
                    self.compute(ctx, rows, &mut output).await?;
                }
                self.output = output.into_iter();
            }
            Ok(self.output.next_batch(BATCH_ROWS))
        })
    }
}
