//! `row_number`, `rank` and `dense_rank`. They depend only on the previous row, so no partition is kept.

use planner::plan::{WindowCall, WindowFunction};
use types::{Datum, Row};

use super::frame;
use super::keyed::Keyed;
use crate::ordering::RowOrder;
use crate::{Batch, Context, NextBatch, Operator, PlanRef};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    RowNumber,
    Rank,
    DenseRank,
}

impl Kind {
    pub fn of(function: &WindowFunction) -> Option<Kind> {
        let WindowFunction::Builtin(function) = function else { return None };
        match functions::by_id(*function)?.name {
            "row_number" => Some(Kind::RowNumber),
            "rank" => Some(Kind::Rank),
            "dense_rank" => Some(Kind::DenseRank),
            _ => None,
        }
    }
}

pub struct Ranking {
    input: Keyed,
    kind: Kind,
    call: PlanRef<WindowCall>,
    is_started: bool,
    by_partition: RowOrder,
    by_order: RowOrder,
    /// The last row of the previous batch.
    last: Option<Row>,
    /// The rows of the current partition so far, and the value of the last one.
    count: i64,
    value: i64,
}

impl Ranking {
    pub fn new(input: Keyed, kind: Kind, call: PlanRef<WindowCall>) -> Ranking {
        let (by_partition, by_order) = (input.by_partition(), input.by_order());
        Ranking { input, kind, call, is_started: false, by_partition, by_order, last: None, count: 0, value: 0 }
    }

    fn ranked(&mut self, mut rows: Batch) -> Batch {
        let before = self.last.replace(rows.row(rows.len() - 1).to_vec());
        let (mut previous, mut values) = (before.as_deref(), Vec::with_capacity(rows.len()));
        for row in rows.iter() {
            let in_partition =
                previous.replace(row).filter(|previous| self.by_partition.compare(previous, row).is_eq());
            if in_partition.is_none() {
                (self.count, self.value) = (0, 0);
            }
            self.count += 1;
            if self.kind == Kind::RowNumber || in_partition.is_none_or(|it| self.by_order.compare(it, row).is_ne()) {
                self.value = if self.kind == Kind::DenseRank { self.value + 1 } else { self.count };
            }
            values.push(self.value);
        }
        let mut output = Batch::with_capacity(rows.len(), self.input.width + 1);
        for (index, value) in values.into_iter().enumerate() {
            output.push(rows.take_row(index).take(self.input.width).chain([Datum::Int8(value)]));
        }
        output
    }
}

impl Operator for Ranking {
    fn reset(&mut self) -> bool {
        (self.is_started, self.last) = (false, None);
        self.input.reset()
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            ctx.yield_if_due().await?;
            if !std::mem::replace(&mut self.is_started, true) {
                // The functions ignore the frame, but its offsets must be valid.
                frame::offsets(ctx, &self.call).await?;
            }
            let rows = self.input.next(ctx).await?;
            Ok(rows.map(|rows| self.ranked(rows)))
        })
    }
}
