//! The values of a window function for the rows of one partition.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use functions::Aggregate;
use planner::plan::expression::is_volatile;
use planner::plan::{FrameBound, FrameExclude, WindowCall, WindowFunction};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Row};

use super::frame::Frames;
use super::partition::Partition;
use super::sliding::Sliding;
use crate::batch::{BATCH_BYTES, is_shared};
use crate::expressions::Evaluator;
use crate::operators::aggregate::Transition;
use crate::spill::{Meter, Spool, SpooledRow};
use crate::{BATCH_ROWS, Batch, Context};

pub struct Functions<'a> {
    pub ctx: &'a Context,
    pub evaluator: Evaluator,
    pub call: &'a WindowCall,
    pub partition: &'a Partition,
    pub frames: Frames<'a>,
}

/// The arguments of an aggregate for the rows of a partition. They may fail, so they are evaluated only for rows in a frame.
pub struct Arguments<'a> {
    functions: &'a Functions<'a>,
    aggregate: &'a Aggregate,
    /// See [`Functions::extend_args`].
    known: &'a Spool,
}

impl<'a> Arguments<'a> {
    /// Whether the row passes FILTER, and then its arguments.
    pub async fn row(&self, row: usize) -> SqlResult<SpooledRow<'a>> {
        let known = self.known.row(row)?;
        if !known[0].is_null() {
            return Ok(known);
        }
        let (passes, args) = Box::pin(self.functions.evaluate_args(self.aggregate, row)).await?;
        let values: Row = [Datum::Bool(passes)].into_iter().chain(args).collect();
        Ok(SpooledRow::InBlock(Arc::new(Batch::from(vec![values])), 0))
    }
}

/// The arguments in a result of [`Arguments::row`]; `None` if FILTER removes the row.
pub fn passing_args(row: &[Datum]) -> Option<&[Datum]> {
    matches!(row[0], Datum::Bool(true)).then(|| &row[1..])
}

/// What has been computed for the first rows of a partition.
pub struct Progress {
    pub values: Values,
    /// For an aggregate: the arguments of the rows up to the end of the last frame, and the state after the last value.
    args: Spool,
    state: Option<FrameState>,
    buckets: Option<Buckets>,
}

impl Progress {
    pub fn new(meter: &Meter) -> Progress {
        Progress { values: Values::default(), args: Spool::new(meter), state: None, buckets: None }
    }

    /// See [`Operator::reset`](crate::Operator::reset).
    pub fn reset(&mut self) {
        self.values = Values::default();
        self.clear();
    }

    /// Moves on to the next partition.
    pub fn clear(&mut self) {
        (self.values.computed, self.values.last) = (0, Datum::Null);
        self.args.clear();
        (self.state, self.buckets) = (None, None);
    }
}

/// The values that have been computed and not returned. They are at most a batch, because each may be as large as the partition.
#[derive(Default)]
pub struct Values {
    pending: VecDeque<Datum>,
    /// The rows of the partition that have got a value.
    computed: usize,
    /// The value of the last of those rows. All rows with one frame share an array, so it is measured only once.
    last: Datum,
    last_bytes: usize,
    /// The size of the values from the last [`Functions::compute`].
    bytes: usize,
    /// That call has stopped at a full batch, so further values may need no more input.
    pub is_full: bool,
}

impl Values {
    fn push(&mut self, value: Datum) {
        self.computed += 1;
        if !is_shared(&value, &self.last) {
            (self.last_bytes, self.last) = (value.heap_bytes(), value.clone());
        }
        // It counts for each row, because the consumer may compute as large a key from it for the whole batch.
        self.bytes += self.last_bytes;
        self.pending.push_back(value);
        self.is_full = self.pending.len() >= BATCH_ROWS || self.bytes >= BATCH_BYTES;
    }

    /// The row to compute next, among the first `rows` of the partition.
    fn next_row(&self, rows: usize) -> Option<usize> {
        (!self.is_full && self.computed < rows).then_some(self.computed)
    }

    pub fn pop(&mut self) -> Option<Datum> {
        self.pending.pop_front()
    }
}

/// `ntile` takes its argument from the first row of a partition in which it is not NULL, and counts from that row.
#[derive(Clone, Copy)]
struct Buckets {
    first_row: usize,
    count: usize,
}

enum FrameState {
    Sliding(Box<Sliding>),
    Accumulated(Box<Accumulated>),
}

/// The state of an aggregate over some rows, and its value once that has been computed.
struct Accumulated {
    state: Transition,
    rows: Range<usize>,
    value: Option<Datum>,
}

impl Functions<'_> {
    /// Computes a batch of further values, up to the first that depends on an unread row.
    pub async fn compute(&self, progress: &mut Progress) -> SqlResult<()> {
        (progress.values.bytes, progress.values.is_full) = (0, false);
        let name = match &self.call.function {
            WindowFunction::Aggregate(aggregate) => return self.aggregate(aggregate, progress).await,
            WindowFunction::Builtin(function) => functions::by_id(*function).map_or("", |entry| entry.name),
        };
        while let Some(row) = progress.values.next_row(self.partition.len()) {
            self.ctx.step().await?;
            let Some(value) = self.builtin(name, row, &mut progress.buckets).await? else { break };
            progress.values.push(value);
        }
        Ok(())
    }

    async fn aggregate(&self, aggregate: &Aggregate, progress: &mut Progress) -> SqlResult<()> {
        let Progress { values, args, state, .. } = progress;
        let state = match state {
            Some(state) => state,
            none => none.insert(self.first_state(aggregate)?),
        };
        while let Some(row) = values.next_row(self.partition.len()) {
            self.ctx.step().await?;
            let Some(frame) = self.frames.frame(self.ctx, row)? else { break };
            self.extend_args(aggregate, args, row, &frame).await?;
            let args = &Arguments { functions: self, aggregate, known: args };
            let value = match state {
                FrameState::Sliding(sliding) => sliding.value(self.ctx, args, frame).await?,
                FrameState::Accumulated(known) => self.accumulate(aggregate, args, known, row, frame).await?,
            };
            values.push(value);
        }
        Ok(())
    }

    fn first_state(&self, aggregate: &Aggregate) -> SqlResult<FrameState> {
        let frame = &self.call.frame;
        let slides = frame.exclude == FrameExclude::NoOthers && !matches!(frame.start, FrameBound::UnboundedPreceding);
        Ok(match Transition::new(aggregate)? {
            Transition::Builtin(empty) if slides && empty.merges_exactly() => {
                FrameState::Sliding(Box::new(Sliding::new(self.ctx, empty)))
            }
            state => FrameState::Accumulated(Box::new(Accumulated { state, rows: 0..0, value: None })),
        })
    }

    /// The state is reused while a frame grows at its end, and loses only rows that can be removed. Other frames are accumulated
    /// from scratch.
    async fn accumulate(
        &self,
        aggregate: &Aggregate,
        args: &Arguments<'_>,
        known: &mut Accumulated,
        row: usize,
        frame: Range<usize>,
    ) -> SqlResult<Datum> {
        let is_reusable = self.call.frame.exclude == FrameExclude::NoOthers;
        if !is_reusable || frame.end < known.rows.end || !self.advance_start(args, known, frame.start).await? {
            *known = Accumulated { state: Transition::new(aggregate)?, rows: frame.start..frame.start, value: None };
        }
        if let Some(value) = known.value.as_ref().filter(|_| frame == known.rows) {
            return Ok(value.clone());
        }
        for member in self.frames.members(row, known.rows.end..frame.end)? {
            self.ctx.step().await?;
            if let Some(args) = passing_args(&args.row(member).await?) {
                known.state.update(self.ctx, args).await?;
            }
        }
        let value = known.state.clone().finish(self.ctx).await?;
        (known.rows, known.value) = (frame, Some(value.clone()));
        Ok(value)
    }

    /// Removes the rows before `start` with the inverse function of a moving aggregate. Returns false if that is impossible.
    async fn advance_start(&self, args: &Arguments<'_>, known: &mut Accumulated, start: usize) -> SqlResult<bool> {
        if start == known.rows.start {
            return Ok(true);
        }
        let Transition::User(state) = &mut known.state else { return Ok(false) };
        if !known.rows.contains(&start) {
            return Ok(false);
        }
        for row in known.rows.start..start {
            self.ctx.step().await?;
            if let Some(args) = passing_args(&args.row(row).await?)
                && !state.remove(self.ctx, args).await?
            {
                return Ok(false);
            }
        }
        (known.rows.start, known.value) = (start, None);
        Ok(true)
    }

    /// Extends `all` to the last member of `frame`, which is that of `row`. It holds the result of FILTER and the arguments
    /// for each row, or NULLs for a row that was passed over.
    async fn extend_args(
        &self,
        aggregate: &Aggregate,
        all: &mut Spool,
        row: usize,
        frame: &Range<usize>,
    ) -> SqlResult<()> {
        for member in self.frames.members(row, all.len().max(frame.start)..frame.end)? {
            self.ctx.step().await?;
            while all.len() < member {
                self.ctx.step().await?;
                all.push(self.ctx, vec![Datum::Null; 1 + aggregate.args.len()])?;
            }
            let (passes, args) = self.evaluate_args(aggregate, member).await?;
            all.push(self.ctx, [Datum::Bool(passes)].into_iter().chain(args))?;
        }
        Ok(())
    }

    async fn evaluate_args(&self, aggregate: &Aggregate, row: usize) -> SqlResult<(bool, Row)> {
        let row = self.partition.row(row)?;
        Ok(match &aggregate.filter {
            Some(filter) if !self.evaluator.holds(self.ctx, filter, &row).await? => {
                (false, vec![Datum::Null; aggregate.args.len()])
            }
            _ => (true, self.evaluator.row(self.ctx, &aggregate.args, &row).await?),
        })
    }

    /// `None` if the value depends on an unread row.
    async fn builtin(&self, name: &str, row: usize, buckets: &mut Option<Buckets>) -> SqlResult<Option<Datum>> {
        let (count, peers) = (self.partition.len(), || self.partition.peers(row));
        Ok(Some(match name {
            "percent_rank" | "cume_dist" | "ntile" if !self.partition.is_complete() => return Ok(None),
            "percent_rank" => Datum::Float8(peers()?.start as f64 / (count - 1).max(1) as f64),
            "cume_dist" => Datum::Float8(peers()?.end as f64 / count as f64),
            "ntile" => {
                if buckets.is_none() {
                    let wanted = self.positive_arg(0, row, sqlstate::INVALID_ARGUMENT_FOR_NTILE_FUNCTION, name).await?;
                    *buckets = wanted.map(|count| Buckets { first_row: row, count });
                }
                buckets.map_or(Datum::Null, |it| Datum::Int4(bucket(row - it.first_row, count, it.count)))
            }
            "lag" => return self.at_offset(row, -1).await,
            "lead" => return self.at_offset(row, 1).await,
            "first_value" | "last_value" | "nth_value" => match self.frames.frame(self.ctx, row)? {
                Some(frame) => self.in_frame(name, row, frame).await?,
                None => return Ok(None),
            },
            other => return Err(SqlError::not_supported(format!("window function {other}"))),
        }))
    }

    async fn at_offset(&self, row: usize, direction: isize) -> SqlResult<Option<Datum>> {
        // A row that has to wait evaluates its offset again.
        let may_wait = !self.partition.is_complete();
        if may_wait && self.call.args.get(1).is_some_and(is_volatile) {
            return Ok(None);
        }
        let offset = match self.arg(1, row).await? {
            Datum::Int4(offset) => offset as isize,
            _ if self.call.args.len() == 1 => 1,
            _ => return Ok(Some(Datum::Null)),
        };
        match row.checked_add_signed(offset * direction) {
            Some(other) if other < self.partition.len() => self.arg(0, other).await.map(Some),
            Some(_) if may_wait => Ok(None),
            _ => self.arg(2, row).await.map(Some),
        }
    }

    async fn in_frame(&self, name: &str, row: usize, frame: Range<usize>) -> SqlResult<Datum> {
        let mut members = self.frames.members(row, frame)?;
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
