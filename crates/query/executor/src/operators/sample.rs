//! TABLESAMPLE BERNOULLI and SYSTEM.
//!
//! The input is a whole table in primary key order. Whether a row is chosen depends on the seed and the row's position,
//! so REPEATABLE gives the same sample while the table is unchanged.

use std::hash::BuildHasher;

use foldhash::quality::FixedState;
use planner::plan::{Node, SampleMethod, TableSample};
use sqlstate::{SqlError, SqlResult};
use types::Datum;

use crate::plan_ref::node_part;
use crate::{BoxOperator, Context, NextBatch, Operator, PlanRef};

/// SYSTEM chooses runs of this many rows, about as many as a page of PostgreSQL holds.
const BLOCK_ROWS: u64 = 100;

pub struct Sample {
    input: BoxOperator,
    sample: PlanRef<TableSample>,
    sampler: Option<Sampler>,
}

struct Sampler {
    seed: u64,
    fraction: f64,
    block_rows: u64,
    position: u64,
}

impl Sample {
    pub fn new(input: BoxOperator, plan: &PlanRef) -> Sample {
        Sample { input, sample: node_part!(plan, Node::Sample { sample, .. } => &**sample), sampler: None }
    }
}

impl Sampler {
    async fn new(ctx: &Context, sample: &TableSample) -> SqlResult<Sampler> {
        let invalid = |message| Err(SqlError::new(sqlstate::INVALID_TABLESAMPLE_ARGUMENT, message));
        let fraction = match ctx.value(&sample.percent, &[]).await? {
            Datum::Float4(percent) if (0.0..=100.0).contains(&percent) => f64::from(percent) / 100.0,
            Datum::Null => return invalid("TABLESAMPLE parameter cannot be null"),
            _ => return invalid("sample percentage must be between 0 and 100"),
        };
        let seed = match &sample.seed {
            None => ctx.shared.env.random_u64(),
            Some(seed) => {
                let Datum::Float8(seed) = ctx.value(seed, &[]).await? else {
                    let message = "TABLESAMPLE REPEATABLE parameter cannot be null";
                    return Err(SqlError::new(sqlstate::INVALID_TABLESAMPLE_REPEAT, message));
                };
                seed.to_bits()
            }
        };
        let block_rows = if sample.method == SampleMethod::System { BLOCK_ROWS } else { 1 };
        Ok(Sampler { seed, fraction, block_rows, position: 0 })
    }

    fn chooses_next(&mut self) -> bool {
        let hash = FixedState::default().hash_one((self.seed, self.position / self.block_rows));
        self.position += 1;
        f64::from((hash >> 32) as u32) < self.fraction * 2_f64.powi(32)
    }
}

impl Operator for Sample {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            let sampler = match &mut self.sampler {
                Some(sampler) => sampler,
                none => none.insert(Sampler::new(ctx, &self.sample).await?),
            };
            while let Some(batch) = self.input.next(ctx).await? {
                if let Some(batch) = batch.try_filter(|_| SqlResult::Ok(sampler.chooses_next()))?.non_empty() {
                    return Ok(Some(batch));
                }
            }
            Ok(None)
        })
    }
}
