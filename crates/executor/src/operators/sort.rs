//! ORDER BY, and ORDER BY with a limit (top-n).
//!
//! A sort holds all its input in memory. A top-n holds at most twice the limit.

use catalog::SqlResult;
use env::Reservation;
use expr::{Expr, Row, SortKey};
use planner::plan::Node;

use super::limit::limit_count;
use crate::batch::Rows;
use crate::expressions::Evaluator;
use crate::ordering::RowOrder;
use crate::plan_ref::node_part;
use crate::{BATCH_ROWS, Batch, BoxOperator, Context, NextBatch, Operator, PlanRef, row_bytes};

pub struct Sort {
    input: BoxOperator,
    keys: PlanRef<Vec<SortKey>>,
    evaluator: Evaluator,
    limit: PlanRef<Option<Expr>>,
    sorted: Option<(Rows, Reservation)>,
}

impl Sort {
    pub fn new(input: BoxOperator, plan: &PlanRef) -> Sort {
        Sort {
            input,
            keys: node_part!(plan, Node::Sort { keys, .. } => keys),
            evaluator: Evaluator::for_node(&plan.node),
            limit: node_part!(plan, Node::Sort { limit, .. } => limit),
            sorted: None,
        }
    }

    async fn sort(&mut self, ctx: &Context) -> SqlResult<(Rows, Reservation)> {
        let limit = limit_count(ctx, &self.limit).await?;
        let order = RowOrder::new(self.keys.iter());
        let bytes = |(key, row): &(Row, Row)| row_bytes(key) + row_bytes(row);
        let mut entries: Vec<(Row, Row)> = Vec::new();
        let mut held = ctx.reservation();
        // The key of the last of the first `limit` rows seen so far. No row that sorts after it is needed.
        let mut cutoff: Option<Row> = None;
        while limit > 0
            && let Some(batch) = self.input.next(ctx).await?
        {
            ctx.yield_if_due().await?;
            let keys = self.evaluator.batch(ctx, &self.keys, &batch).await?;
            for entry in keys.into_iter().zip(batch) {
                if cutoff.as_ref().is_none_or(|cutoff| order.compare(&entry.0, cutoff).is_lt()) {
                    held.grow(bytes(&entry))?;
                    entries.push(entry);
                }
            }
            if entries.len() >= limit.saturating_mul(2).max(BATCH_ROWS) {
                entries = order.sort(ctx, entries).await?;
                entries.truncate(limit);
                cutoff = entries.last().map(|(key, _)| key.clone());
                held.clear();
                held.grow(entries.iter().map(bytes).sum())?;
            }
        }
        let rows: Batch = order.sort(ctx, entries).await?.into_iter().take(limit).map(|(_, row)| row).collect();
        Ok((rows.into_iter(), held))
    }
}

impl Operator for Sort {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.sorted.is_none() {
                self.sorted = Some(self.sort(ctx).await?);
            }
            ctx.yield_if_due().await?;
            Ok(self.sorted.as_mut().and_then(|(rows, _)| rows.next_batch(BATCH_ROWS)))
        })
    }
}
