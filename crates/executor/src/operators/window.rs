//! Window functions.
//!
//! For each call the rows are sorted by its partition and order keys, and the call is computed for each partition. The
//! output is the input row followed by the values of the calls, in the order of the last call's window.

mod frame;
mod functions;
mod range_offset;

use catalog::SqlResult;
use env::Reservation;
use expr::{Row, SortKey};
use planner::plan::expression::ascending;
use planner::plan::{Node, WindowCall};

use self::frame::Frames;
use self::functions::Partition;
use crate::batch::Rows;
use crate::expressions::Evaluator;
use crate::ordering::RowOrder;
use crate::plan_ref::node_part;
use crate::{BATCH_ROWS, Batch, BoxOperator, Context, NextBatch, Operator, PlanRef, datum_bytes, row_bytes};

pub struct Window {
    input: BoxOperator,
    calls: PlanRef<Vec<WindowCall>>,
    evaluator: Evaluator,
    output: Option<(Rows, Reservation)>,
}

impl Window {
    pub fn new(input: BoxOperator, plan: &PlanRef) -> Window {
        let calls = node_part!(plan, Node::Window { calls, .. } => calls);
        Window { input, calls, evaluator: Evaluator::for_node(&plan.node), output: None }
    }

    async fn compute(&mut self, ctx: &Context) -> SqlResult<(Rows, Reservation)> {
        let (mut rows, mut held) = (Batch::default(), ctx.reservation());
        while let Some(batch) = self.input.next(ctx).await? {
            ctx.yield_if_due().await?;
            for row in batch {
                held.grow(row_bytes(&row))?;
                rows.push(row);
            }
        }
        for call in self.calls.iter() {
            rows = append_call(ctx, self.evaluator, call, rows, &mut held).await?;
        }
        Ok((rows.into_iter(), held))
    }
}

/// Sorts the rows into the order of the call's window, and appends the call's value to each.
async fn append_call(
    ctx: &Context,
    evaluator: Evaluator,
    call: &WindowCall,
    rows: Batch,
    held: &mut Reservation,
) -> SqlResult<Batch> {
    let partition_keys = call.partition_by.iter().cloned().map(ascending);
    let keys: Vec<SortKey> = partition_keys.chain(call.order_by.iter().cloned()).collect();
    let split = call.partition_by.len();
    let by_partition = RowOrder::new(&keys[..split]);
    let entries = evaluator.batch(ctx, &keys, &rows).await?.into_iter().zip(rows).collect();
    let mut sorted = RowOrder::new(&keys).sort(ctx, entries).await?.into_iter();
    let mut output = Batch::with_capacity(sorted.len());
    while let [(first, _), ..] = sorted.as_slice() {
        let size = sorted.as_slice().iter().take_while(|(key, _)| by_partition.compare(key, first).is_eq()).count();
        let (order_keys, rows): (Vec<Row>, Vec<Row>) =
            sorted.by_ref().take(size).map(|(mut key, row)| (key.split_off(split), row)).unzip();
        let frames = Frames::new(ctx, call, &order_keys).await?;
        let values = Partition { ctx, evaluator, call, rows: &rows, frames }.values().await?;
        for (mut row, value) in rows.into_iter().zip(values) {
            held.grow(datum_bytes(&value))?;
            row.push(value);
            output.push(row);
        }
    }
    Ok(output)
}

impl Operator for Window {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.output.is_none() {
                self.output = Some(self.compute(ctx).await?);
            }
            Ok(self.output.as_mut().and_then(|(rows, _)| rows.next_batch(BATCH_ROWS)))
        })
    }
}
