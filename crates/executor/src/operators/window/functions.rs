//! The values of a window function for the rows of one partition.

use catalog::{SqlError, SqlResult};
use expr::{Aggregate, Datum, Row, functions};
use planner::plan::{FrameBound, FrameExclude, WindowCall, WindowFunction};

use super::frame::Frames;
use super::sliding::Sliding;
use crate::Context;
use crate::expressions::Evaluator;
use crate::operators::aggregate::Transition;

pub struct Partition<'a> {
    pub ctx: &'a Context,
    pub evaluator: Evaluator,
    pub call: &'a WindowCall,
    /// In the order of the window.
    pub rows: &'a [Row],
    pub frames: Frames<'a>,
}

impl Partition<'_> {
    pub async fn values(&self) -> SqlResult<Vec<Datum>> {
        let name = match &self.call.function {
            WindowFunction::Aggregate(aggregate) => return self.aggregate(aggregate).await,
            WindowFunction::Builtin(function) => functions::by_id(*function).map_or("", |entry| entry.name),
        };
        let mut values = Vec::with_capacity(self.rows.len());
        for row in 0..self.rows.len() {
            self.ctx.step().await?;
            values.push(self.builtin(name, row).await?);
        }
        Ok(values)
    }

    async fn sliding(&self, mut sliding: Sliding<'_>) -> SqlResult<Vec<Datum>> {
        let mut values = Vec::with_capacity(self.rows.len());
        for row in 0..self.rows.len() {
            self.ctx.step().await?;
            values.push(sliding.value(self.ctx, self.frames.frame(self.ctx, row)?).await?);
        }
        Ok(values)
    }

    /// The state is reused while a frame only grows at its end. Other frames are accumulated from scratch, unless the
    /// states of their parts can be merged.
    async fn aggregate(&self, aggregate: &Aggregate) -> SqlResult<Vec<Datum>> {
        let ctx = self.ctx;
        let args = self.aggregate_args(aggregate).await?;
        let is_reusable = self.call.frame.exclude == FrameExclude::NoOthers;
        let (mut state, mut accumulated) = (Transition::new(aggregate)?, 0..0);
        let slides = is_reusable && !matches!(self.call.frame.start, FrameBound::UnboundedPreceding);
        if let Transition::Builtin(empty) = &state
            && slides
            && empty.merges_exactly()
        {
            return self.sliding(Sliding::new(empty.clone(), &args)).await;
        }
        let mut values: Vec<Datum> = Vec::with_capacity(self.rows.len());
        for row in 0..self.rows.len() {
            ctx.step().await?;
            let frame = self.frames.frame(ctx, row)?;
            if is_reusable && row > 0 && frame == accumulated {
                values.push(values[row - 1].clone());
                continue;
            }
            if !is_reusable || frame.start != accumulated.start || frame.end < accumulated.end {
                (state, accumulated) = (Transition::new(aggregate)?, frame.start..frame.start);
            }
            for member in self.frames.members(row, accumulated.end..frame.end) {
                ctx.step().await?;
                if let Some(args) = &args[member] {
                    state.update(ctx, args).await?;
                }
            }
            accumulated = frame;
            values.push(state.clone().finish(ctx).await?);
        }
        Ok(values)
    }

    /// The arguments for each row; `None` for rows that FILTER removes.
    async fn aggregate_args(&self, aggregate: &Aggregate) -> SqlResult<Vec<Option<Row>>> {
        let mut args = Vec::with_capacity(self.rows.len());
        for row in self.rows {
            self.ctx.step().await?;
            args.push(match &aggregate.filter {
                Some(filter) if !self.evaluator.holds(self.ctx, filter, row).await? => None,
                _ => Some(self.evaluator.row(self.ctx, &aggregate.args, row).await?),
            });
        }
        Ok(args)
    }

    async fn builtin(&self, name: &str, row: usize) -> SqlResult<Datum> {
        let (count, peers) = (self.rows.len(), self.frames.peers(row));
        Ok(match name {
            "row_number" => Datum::Int8(row as i64 + 1),
            "rank" => Datum::Int8(peers.start as i64 + 1),
            "dense_rank" => Datum::Int8(self.frames.group(row) as i64 + 1),
            "percent_rank" => Datum::Float8(peers.start as f64 / (count - 1).max(1) as f64),
            "cume_dist" => Datum::Float8(peers.end as f64 / count as f64),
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
        match row.checked_add_signed(offset * direction).filter(|other| *other < self.rows.len()) {
            Some(other) => self.arg(0, other).await,
            None => self.arg(2, row).await,
        }
    }

    async fn in_frame(&self, name: &str, row: usize) -> SqlResult<Datum> {
        let mut members = self.frames.members(row, self.frames.frame(self.ctx, row)?);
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
            Some(arg) => self.evaluator.value(self.ctx, arg, &self.rows[row]).await,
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
