//! TABLESAMPLE BERNOULLI and SYSTEM.
//!
//! The input is a whole table in primary key order. SYSTEM chooses [`blocks`] of keys where the table has them, and reads only
//! those. Otherwise all rows are read, and chosen by their positions. Either way REPEATABLE gives the same sample while the table
//! is unchanged.

mod blocks;
mod coin;

use planner::plan::{Node, SampleMethod, TableSample, deeper};
use sqlstate::SqlResult;

use self::blocks::BlockSample;
use self::coin::Coin;
use super::project::Project;
use crate::plan_ref::node_part;
use crate::scope::Opener;
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope};

/// Without blocks of keys, SYSTEM chooses runs of this many rows, about as many as a page of PostgreSQL holds.
const RUN_ROWS: u64 = 100;

/// Opens its input once the arguments of the clause have been evaluated.
pub struct Sample {
    sample: PlanRef<TableSample>,
    input: PlanRef,
    inputs: Inputs,
    rows: Option<BoxOperator>,
}

impl Sample {
    pub fn new(plan: &PlanRef, scope: &Scope, opener: Opener) -> Sample {
        let sample = node_part!(plan, Node::Sample { sample, .. } => &**sample);
        Sample { sample, input: plan.input(0), inputs: Inputs { scope: scope.clone(), opener }, rows: None }
    }
}

impl Operator for Sample {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            let rows = match &mut self.rows {
                Some(rows) => rows,
                none => {
                    let coin = Coin::new(ctx, &self.sample).await?;
                    none.insert(match self.sample.method {
                        SampleMethod::Bernoulli => self.inputs.by_position(&self.input, coin, 1)?,
                        SampleMethod::System => self.inputs.by_blocks(ctx, &self.input, coin)?,
                    })
                }
            };
            rows.next(ctx).await
        })
    }
}

/// Opens the operators that return a sample of a plan's rows.
#[derive(Clone)]
struct Inputs {
    scope: Scope,
    opener: Opener,
}

impl Inputs {
    fn by_position(&self, plan: &PlanRef, coin: Coin, run_rows: u64) -> SqlResult<BoxOperator> {
        let input = (self.opener)(plan, &self.scope, &Demand::default())?;
        Ok(Box::new(RunSample { input, coin, run_rows, position: 0 }))
    }

    /// Samples each partition or child table by itself.
    fn by_blocks(&self, ctx: &Context, plan: &PlanRef, coin: Coin) -> SqlResult<BoxOperator> {
        let operator: BoxOperator = match &plan.node {
            Node::Scan(scan) if BlockSample::suits(scan) => {
                Box::new(BlockSample::open(ctx, node_part!(plan, Node::Scan(scan) => scan), coin)?)
            }
            Node::Project { .. } => {
                let input = deeper(|| self.by_blocks(ctx, &plan.input(0), coin))?;
                Box::new(Project::new(input, plan, &Demand::default()))
            }
            Node::Append(append) if append.order.is_empty() => {
                let plans = node_part!(plan, Node::Append(append) => append.inputs.as_slice());
                Box::new(Parts { plans, inputs: self.clone(), coin, opened: 0, current: None })
            }
            _ => return self.by_position(plan, coin, RUN_ROWS),
        };
        Ok(self.scope.measured(plan, operator))
    }
}

/// Chooses runs of consecutive rows.
struct RunSample {
    input: BoxOperator,
    coin: Coin,
    run_rows: u64,
    position: u64,
}

impl RunSample {
    fn chooses_next(&mut self) -> bool {
        let run = self.position / self.run_rows;
        self.position += 1;
        self.coin.chooses(run)
    }
}

impl Operator for RunSample {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            while let Some(batch) = self.input.next(ctx).await? {
                if let Some(batch) = batch.try_filter(|_| SqlResult::Ok(self.chooses_next()))?.non_empty() {
                    return Ok(Some(batch));
                }
            }
            Ok(None)
        })
    }
}

/// The samples of the inputs of an `Append`, one after another.
struct Parts {
    plans: PlanRef<[planner::plan::Plan]>,
    inputs: Inputs,
    coin: Coin,
    opened: usize,
    current: Option<BoxOperator>,
}

impl Operator for Parts {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            loop {
                if let Some(part) = &mut self.current
                    && let Some(batch) = part.next(ctx).await?
                {
                    return Ok(Some(batch));
                }
                let Some(plan) = self.plans.try_map(|plans| plans.get(self.opened)) else { return Ok(None) };
                ctx.step().await?;
                self.current = Some(self.inputs.by_blocks(ctx, &plan, self.coin.for_part(self.opened))?);
                self.opened += 1;
            }
        })
    }
}
