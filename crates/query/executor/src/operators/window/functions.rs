//! The values of a window function for the rows of one partition.

use functions::Aggregate;
use planner::plan::{FrameBound, FrameExclude, WindowCall, WindowFunction};
use sqlstate::{SqlError, SqlResult};
use types::Datum;

use super::frame::Frames;
use super::partition::Partition;
use super::sliding::Sliding;
use crate::Context;
use crate::expressions::Evaluator;
use crate::operators::aggregate::Transition;
use crate::spill::Spool;

pub struct Functions<'a> {
    pub ctx: &'a Context,
    pub evaluator: Evaluator,
    pub call: &'a WindowCall,
    pub partition: &'a Partition,
    pub frames: Frames<'a>,
}

/// The arguments in a row of [`Functions::aggregate_args`]; `None` if FILTER removes the row.
pub fn passing_args(row: &[Datum]) -> Option<&[Datum]> {
    matches!(row[0], Datum::Bool(true)).then(|| &row[1..])
}

impl Functions<'_> {
    /// Appends a row with the value to `values` for each row of the partition. `args` is empty scratch space.
    pub async fn compute(&self, args: &mut Spool, values: &mut Spool) -> SqlResult<()> {
        let name = match &self.call.function {
            WindowFunction::Aggregate(aggregate) => {
                self.aggregate_args(aggregate, args).await?;
                return self.aggregate(aggregate, args, values).await;
            }
            WindowFunction::Builtin(function) => functions::by_id(*function).map_or("", |entry| entry.name),
        };
        for row in 0..self.partition.len() {
            self.ctx.step().await?;
            values.push(self.ctx, [self.builtin(name, row).await?])?;
        }
        Ok(())
    }

    async fn sliding(&self, mut sliding: Sliding<'_>, values: &mut Spool) -> SqlResult<()> {
        for row in 0..self.partition.len() {
            self.ctx.step().await?;
            values.push(self.ctx, [sliding.value(self.ctx, self.frames.frame(self.ctx, row)?).await?])?;
        }
        Ok(())
    }

    /// The state is reused while a frame only grows at its end. Other frames are accumulated from scratch, unless the
    /// states of their parts can be merged.
    async fn aggregate(&self, aggregate: &Aggregate, args: &Spool, values: &mut Spool) -> SqlResult<()> {
        let ctx = self.ctx;
        let is_reusable = self.call.frame.exclude == FrameExclude::NoOthers;
        let (mut state, mut accumulated, mut value) = (Transition::new(aggregate)?, 0..0, Datum::Null);
        let slides = is_reusable && !matches!(self.call.frame.start, FrameBound::UnboundedPreceding);
        if let Transition::Builtin(empty) = &state
            && slides
            && empty.merges_exactly()
        {
            return self.sliding(Sliding::new(ctx, empty.clone(), args), values).await;
        }
        for row in 0..self.partition.len() {
            ctx.step().await?;
            let frame = self.frames.frame(ctx, row)?;
            if !is_reusable || row == 0 || frame != accumulated {
                if !is_reusable || frame.start != accumulated.start || frame.end < accumulated.end {
                    (state, accumulated) = (Transition::new(aggregate)?, frame.start..frame.start);
                }
                for member in self.frames.members(row, accumulated.end..frame.end)? {
                    ctx.step().await?;
                    if let Some(args) = passing_args(&args.row(member)?) {
                        state.update(ctx, args).await?;
                    }
                }
                (accumulated, value) = (frame, state.clone().finish(ctx).await?);
            }
            values.push(ctx, [value.clone()])?;
        }
        Ok(())
    }

    /// For each row: whether it passes FILTER, and then the arguments.
    async fn aggregate_args(&self, aggregate: &Aggregate, all: &mut Spool) -> SqlResult<()> {
        for row in 0..self.partition.len() {
            self.ctx.step().await?;
            let row = self.partition.row(row)?;
            let (passes, args) = match &aggregate.filter {
                Some(filter) if !self.evaluator.holds(self.ctx, filter, &row).await? => {
                    (false, vec![Datum::Null; aggregate.args.len()])
                }
                _ => (true, self.evaluator.row(self.ctx, &aggregate.args, &row).await?),
            };
            all.push(self.ctx, [Datum::Bool(passes)].into_iter().chain(args))?;
        }
        Ok(())
    }

    async fn builtin(&self, name: &str, row: usize) -> SqlResult<Datum> {
        let (count, peers) = (self.partition.len(), || self.partition.peers(row));
        Ok(match name {
            "row_number" => Datum::Int8(row as i64 + 1),
            "rank" => Datum::Int8(peers()?.start as i64 + 1),
            "dense_rank" => Datum::Int8(self.partition.group(row)? as i64 + 1),
            "percent_rank" => Datum::Float8(peers()?.start as f64 / (count - 1).max(1) as f64),
            "cume_dist" => Datum::Float8(peers()?.end as f64 / count as f64),
            "ntile" => {
                let buckets = self.positive_arg(0, row, sqlstate::INVALID_ARGUMENT_FOR_NTILE_FUNCTION, name).await?;
                buckets.map_or(Datum::Null, |buckets| Datum::Int4(bucket(row, count, buckets)))
            }
            "lag" => self.at_offset(row, -1).await?,
            "lead" => self.at_offset(row, 1).await?,
            "first_value" | "last_value" | "nth_value" => self.in_frame(name, row).await?,
            other => return Err(SqlError::not_supported(format!("window function {other}"))),
        })
    }

    async fn at_offset(&self, row: usize, direction: isize) -> SqlResult<Datum> {
        let offset = match self.arg(1, row).await? {
            Datum::Int4(offset) => offset as isize,
            _ if self.call.args.len() == 1 => 1,
            _ => return Ok(Datum::Null),
        };
        match row.checked_add_signed(offset * direction).filter(|other| *other < self.partition.len()) {
            Some(other) => self.arg(0, other).await,
            None => self.arg(2, row).await,
        }
    }

    async fn in_frame(&self, name: &str, row: usize) -> SqlResult<Datum> {
        let mut members = self.frames.members(row, self.frames.frame(self.ctx, row)?)?;
        let chosen = match name {
            "first_value" => members.next(),
            "last_value" => members.next_back(),
            _ => {
                let number = self.positive_arg(1, row, sqlstate::INVALID_ARGUMENT_FOR_NTH_VALUE_FUNCTION, name).await?;
                number.and_then(|number| members.nth(number - 1))
            }
        };
        match chosen {
            Some(chosen) => self.arg(0, chosen).await,
            None => Ok(Datum::Null),
        }
    }

    /// The value of argument `index` for a row; NULL if the call has no such argument.
    async fn arg(&self, index: usize, row: usize) -> SqlResult<Datum> {
        match self.call.args.get(index) {
            Some(arg) => self.evaluator.value(self.ctx, arg, &self.partition.row(row)?).await,
            None => Ok(Datum::Null),
        }
    }

    async fn positive_arg(
        &self,
        index: usize,
        row: usize,
        state: &'static str,
        name: &str,
    ) -> SqlResult<Option<usize>> {
        match self.arg(index, row).await? {
            Datum::Int4(value @ 1..) => Ok(Some(value as usize)),
            Datum::Null => Ok(None),
            _ => Err(SqlError::new(state, format!("argument of {name} must be greater than zero"))),
        }
    }
}

/// The bucket of a row, from 1, when `count` rows are divided as evenly as possible with the larger buckets first.
fn bucket(row: usize, count: usize, buckets: usize) -> i32 {
    let (size, larger) = (count / buckets, count % buckets);
    let in_larger = larger * (size + 1);
    let bucket = if row < in_larger { row / (size + 1) } else { larger + (row - in_larger) / size.max(1) };
    i32::try_from(bucket + 1).unwrap_or(i32::MAX)
}
