//! LATERAL: joins each outer row with the rows that a subquery returns for it.

use std::sync::Arc;

use planner::plan::{ApplyKind, JoinKind};
use sqlstate::SqlResult;
use types::Row;

use super::outer_rows::OuterRows;
use super::run::Run;
use super::subquery::Subquery;
use crate::batch::{COMPUTED_BYTES, copy_batch};
use crate::deferred_error::DeferredError;
use crate::operators::join::{JoinCondition, push_left_only};
use crate::{Batch, Context, Demand, HeldRows, NextBatch, Operator, Rows};

pub struct LateralJoin {
    outer: OuterRows,
    subquery: Subquery,
    kind: JoinKind,
    condition: JoinCondition,
    demand: Demand,
    current: Option<Current>,
    error: DeferredError,
}

/// The outer row that is being joined.
struct Current {
    outer: Row,
    inner: Inner,
    /// The rest of the subquery's last batch.
    untested: Rows,
    /// The rows of the subquery have been computed already.
    is_complete: bool,
    has_match: bool,
}

enum Inner {
    Running(Run),
    Cached { rows: Arc<HeldRows>, position: usize },
}

impl LateralJoin {
    pub fn new(outer: OuterRows, subquery: Subquery, is_left_join: bool, demand: &Demand) -> LateralJoin {
        let condition = subquery.node.try_map(|node| match &node.kind {
            ApplyKind::Lateral { condition, .. } => condition.as_ref(),
            _ => None,
        });
        LateralJoin {
            outer,
            subquery,
            kind: if is_left_join { JoinKind::Left } else { JoinKind::Inner },
            condition: JoinCondition::new(condition),
            demand: demand.clone(),
            current: None,
            error: DeferredError::default(),
        }
    }

    async fn start(&mut self, ctx: &Context, outer: Row) -> SqlResult<Current> {
        let is_complete = self.subquery.started.as_ref().is_some_and(Run::is_complete);
        let inner = match self.subquery.is_correlated() {
            true => Inner::Running(self.subquery.open(ctx, &outer, None).await?),
            false => Inner::Cached { rows: self.subquery.rows(ctx, &outer).await?, position: 0 },
        };
        Ok(Current { outer, inner, untested: Rows::default(), is_complete, has_match: false })
    }

    async fn fill(&mut self, ctx: &Context, output: &mut Batch) -> SqlResult<()> {
        let (mut bytes, step) = (0, self.outer.step.rows());
        while !output.is_full() && bytes < COMPUTED_BYTES && output.len() < step {
            let Some(current) = &mut self.current else {
                if !self.outer.is_next_due(output.len()) {
                    break;
                }
                let Some(outer) = self.outer.next(ctx, &mut self.subquery, None).await? else { break };
                self.current = Some(self.start(ctx, outer).await?);
                continue;
            };
            if !current.is_complete && output.len() >= self.demand.rows() {
                break;
            }
            ctx.step().await?;
            let due = step - output.len();
            let batch = match &mut current.inner {
                _ if current.untested.len() > 0 => current.untested.next_batch(due),
                Inner::Running(operator) => operator.next(self.subquery.context()).await?,
                Inner::Cached { rows, position } => copy_batch(rows.rows(), position),
            };
            let Some(mut batch) = batch else {
                let inner_width = self.subquery.node.inner.fields.len();
                push_left_only(output, self.kind, &current.outer, current.has_match, inner_width);
                if let Some(Current { inner: Inner::Running(run), .. }) = self.current.take() {
                    self.subquery.finish(run);
                }
                continue;
            };
            if batch.len() > due {
                current.untested = batch.split_off(due).into_iter();
            }
            for index in 0..batch.len() {
                ctx.step().await?;
                if self.condition.is_absent() || self.condition.holds(ctx, &current.outer, batch.row(index)).await? {
                    current.has_match = true;
                    bytes +=
                        current.outer.iter().chain(batch.row(index)).map(types::Datum::shallow_bytes).sum::<usize>();
                    if output.is_empty() {
                        *output = self.outer.output(current.outer.len() + batch.width());
                    }
                    output.push_parts(&[&current.outer, batch.row(index)]);
                }
            }
        }
        Ok(())
    }
}

impl Operator for LateralJoin {
    fn reset(&mut self) -> bool {
        self.current = None;
        self.condition.reset();
        self.error.raise().is_ok() && self.subquery.reset() && self.outer.reset()
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            self.error.raise()?;
            let mut output = Batch::default();
            let outcome = self.fill(ctx, &mut output).await;
            self.error.batch(output, outcome)
        })
    }
}
