//! LIMIT, OFFSET and FETCH FIRST … WITH TIES.

use env::BoxFuture;
use functions::{Expr, SortKey};
use planner::plan::expression::reads_settings;
use planner::plan::{Node, deeper};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Row};

use crate::eval::may_wait;
use crate::expressions::Evaluator;
use crate::ordering::RowOrder;
use crate::plan_ref::node_part;
use crate::scope::Opener;
use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope};

pub struct Limit {
    input: BoxOperator,
    input_demand: Demand,
    demand: Demand,
    limit: PlanRef<Option<Expr>>,
    offset: PlanRef<Option<Expr>>,
    ties: Option<Ties>,
    /// `None` until the counts have been evaluated.
    remaining: Option<Remaining>,
    is_done: bool,
}

struct Remaining {
    to_skip: usize,
    /// `usize::MAX` without a limit.
    to_return: usize,
}

struct Ties {
    keys: PlanRef<Vec<SortKey>>,
    evaluator: Evaluator,
    /// The sort key of the last row within the limit.
    last: Row,
}

impl Limit {
    pub fn open(plan: &PlanRef, scope: &Scope, opener: Opener, demand: &Demand) -> SqlResult<Limit> {
        Limit::open_with(plan, scope, opener, demand, Demand::adjustable())
    }

    /// `input_demand` shows the caller how many input rows are still needed.
    pub fn open_with(
        plan: &PlanRef,
        scope: &Scope,
        opener: Opener,
        demand: &Demand,
        input_demand: Demand,
    ) -> SqlResult<Limit> {
        let ties = node_part!(plan, Node::Limit { with_ties, .. } => with_ties).transpose();
        Ok(Limit {
            input: opener(&plan.input(0), scope, &input_demand)?,
            input_demand,
            demand: demand.clone(),
            limit: node_part!(plan, Node::Limit { limit, .. } => limit),
            offset: node_part!(plan, Node::Limit { offset, .. } => offset),
            ties: ties.map(|keys| Ties { keys, evaluator: Evaluator::for_node(&plan.node), last: Row::new() }),
            remaining: None,
            is_done: false,
        })
    }

    /// The next batch, once there are neither rows to skip nor ties. It needs no future unless the input does.
    fn next_within_limit<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        let Limit { input, input_demand, demand, remaining, is_done, .. } = self;
        let to_return = &mut remaining.as_mut().expect("the counts have been evaluated").to_return;
        debug_assert!(*to_return > 0);
        input_demand.set(demand.rows().min(*to_return));
        let cut = move |mut batch: Batch| {
            batch.truncate(*to_return);
            if *to_return < usize::MAX {
                *to_return -= batch.len();
            }
            *is_done = *to_return == 0;
            batch
        };
        match deeper(move || input.next(ctx)) {
            NextBatch::Ready(batch) => NextBatch::Ready(batch.map(|batch| batch.map(cut))),
            pending => NextBatch::new(async move { Ok(pending.await?.map(cut)) }),
        }
    }
}

impl Ties {
    /// The number of leading rows of `batch` that are within the limit or tie with the last row that is.
    async fn extend(&mut self, ctx: &Context, batch: &Batch, within_limit: usize) -> SqlResult<usize> {
        if within_limit > 0 {
            self.last = self.evaluator.row(ctx, &self.keys, batch.row(within_limit - 1)).await?;
        }
        let order = RowOrder::new(self.keys.iter());
        for index in within_limit..batch.len() {
            let key = self.evaluator.row(ctx, &self.keys, batch.row(index)).await?;
            if order.compare(&key, &self.last).is_ne() {
                return Ok(index);
            }
        }
        Ok(batch.len())
    }
}

/// The value of a LIMIT clause; `usize::MAX` if it is absent or NULL.
pub async fn limit_count(ctx: &Context, limit: &Option<Expr>) -> SqlResult<usize> {
    Ok(count(ctx, limit, sqlstate::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, "LIMIT").await?.unwrap_or(usize::MAX))
}

/// The value of a LIMIT or OFFSET clause, if it is valid and will be the same whenever it is evaluated.
fn fixed_count(ctx: &Context, expr: &Option<Expr>, if_absent: usize) -> Option<usize> {
    let Some(expr) = expr else { return Some(if_absent) };
    if may_wait(expr) || reads_settings(expr) {
        return None;
    }
    let Ok(Datum::Int8(count)) = expr.eval(&[], &ctx.eval()) else { return None };
    usize::try_from(count).ok()
}

async fn offset_count(ctx: &Context, offset: &Option<Expr>) -> SqlResult<usize> {
    Ok(count(ctx, offset, sqlstate::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE, "OFFSET").await?.unwrap_or(0))
}

async fn count(ctx: &Context, expr: &Option<Expr>, state: &'static str, clause: &str) -> SqlResult<Option<usize>> {
    let Some(expr) = expr else { return Ok(None) };
    match ctx.value(expr, &[]).await? {
        Datum::Null => Ok(None),
        Datum::Int8(..0) => Err(SqlError::new(state, format!("{clause} must not be negative"))),
        Datum::Int8(count) => Ok(Some(usize::try_from(count).unwrap_or(usize::MAX))),
        other => unreachable!("the binder casts {clause} to bigint, not {other:?}"),
    }
}

impl Operator for Limit {
    fn reset(&mut self) -> bool {
        (self.remaining, self.is_done) = (None, false);
        self.ties.iter_mut().for_each(|ties| ties.last.clear());
        self.input_demand.set(usize::MAX);
        self.input.reset()
    }

    fn detach<'a>(&'a mut self, ctx: &'a Context, rows: usize) -> Option<BoxFuture<'a, SqlResult<()>>> {
        if self.is_done || self.ties.is_some() {
            return None;
        }
        let (to_skip, to_return) = match &self.remaining {
            Some(remaining) => (remaining.to_skip, remaining.to_return),
            None => (fixed_count(ctx, &self.offset, 0)?, fixed_count(ctx, &self.limit, usize::MAX)?),
        };
        let needed = to_return.min(rows).saturating_add(to_skip);
        self.input_demand.set(needed);
        self.input.detach(ctx, needed)
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        if self.is_done {
            return NextBatch::end();
        }
        if self.remaining.is_none()
            && fixed_count(ctx, &self.offset, 0) == Some(0)
            && let Some(to_return @ 1..) = fixed_count(ctx, &self.limit, usize::MAX)
        {
            self.remaining = Some(Remaining { to_skip: 0, to_return });
        }
        if self.ties.is_none() && matches!(self.remaining, Some(Remaining { to_skip: 0, .. })) {
            return self.next_within_limit(ctx);
        }
        NextBatch::new(async move {
            let remaining = match &mut self.remaining {
                Some(remaining) => remaining,
                none => {
                    let mut to_skip = offset_count(ctx, &self.offset).await?;
                    let to_return = limit_count(ctx, &self.limit).await?;
                    self.is_done = to_return == 0;
                    self.input_demand.set(to_return.min(self.demand.rows()).saturating_add(to_skip));
                    if to_skip > 0
                        && !self.is_done
                        && let Some(skipped) = self.input.skip(ctx, to_skip)
                    {
                        to_skip -= skipped.await?;
                    }
                    none.insert(Remaining { to_skip, to_return })
                }
            };
            while !self.is_done {
                self.input_demand.set(remaining.to_return.min(self.demand.rows()).saturating_add(remaining.to_skip));
                let Some(mut batch) = self.input.next(ctx).await? else { break };
                let skipped = remaining.to_skip.min(batch.len());
                remaining.to_skip -= skipped;
                batch.skip(skipped);
                let mut kept = remaining.to_return.min(batch.len());
                if remaining.to_return < usize::MAX {
                    remaining.to_return -= kept;
                }
                if remaining.to_return == 0 {
                    if let Some(ties) = &mut self.ties {
                        kept = ties.extend(ctx, &batch, kept).await?;
                    }
                    self.is_done = self.ties.is_none() || kept < batch.len();
                    batch.truncate(kept);
                }
                if !batch.is_empty() {
                    return Ok(Some(batch));
                }
            }
            Ok(None)
        })
    }
}
