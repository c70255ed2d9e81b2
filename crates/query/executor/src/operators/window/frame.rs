//! The frames of the rows of one partition.

use std::ops::Range;

use planner::plan::{FrameBound, FrameExclude, FrameUnit, WindowCall};
use sqlstate::{SqlError, SqlResult};
use types::Datum;

use super::partition::Partition;
use super::range_offset::RangeKeys;
use crate::Context;

pub struct Frames<'c> {
    call: &'c WindowCall,
    partition: &'c Partition,
    start_offset: Datum,
    end_offset: Datum,
    /// Set for a RANGE frame with an offset.
    range_keys: Option<RangeKeys<'c>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Edge {
    /// The first row of a frame.
    Start,
    /// The row after the last one.
    End,
}

impl Edge {
    pub fn of(self, rows: &Range<usize>) -> usize {
        if self == Edge::Start { rows.start } else { rows.end }
    }
}

impl<'c> Frames<'c> {
    pub fn new(
        ctx: &Context,
        call: &'c WindowCall,
        offsets: (Datum, Datum),
        partition: &'c Partition,
    ) -> SqlResult<Frames<'c>> {
        let (start_offset, end_offset) = offsets;
        let has_offset = !start_offset.is_null() || !end_offset.is_null();
        let range_keys = match &call.order_by[..] {
            [key] if call.frame.unit == FrameUnit::Range && has_offset => Some(RangeKeys::new(ctx, key, partition)?),
            _ => None,
        };
        Ok(Frames { call, partition, start_offset, end_offset, range_keys })
    }

    /// The frame of a row, before the EXCLUDE clause is applied. `None` if unread rows may be part of it.
    pub fn frame(&self, ctx: &Context, row: usize) -> SqlResult<Option<Range<usize>>> {
        let start = self.edge(ctx, row, &self.call.frame.start, &self.start_offset, Edge::Start)?;
        let end = self.edge(ctx, row, &self.call.frame.end, &self.end_offset, Edge::End)?;
        Ok(Some(start..end.max(start)).filter(|frame| self.partition.is_complete() || frame.end < self.partition.len()))
    }

    /// The rows of `frame`, which is the frame of `row`, that the EXCLUDE clause keeps.
    pub fn members(&self, row: usize, frame: Range<usize>) -> SqlResult<impl DoubleEndedIterator<Item = usize> + Send> {
        let (excluded, kept) = match self.call.frame.exclude {
            FrameExclude::NoOthers => (row..row, row..row),
            FrameExclude::CurrentRow => (row..row + 1, row..row),
            FrameExclude::Group => (self.partition.peers(row)?, row..row),
            FrameExclude::Ties => (self.partition.peers(row)?, row..row + 1),
        };
        // A chain of ranges finds its nth element in constant time.
        let within = |rows: Range<usize>| rows.start.max(frame.start)..rows.end.min(frame.end);
        Ok(within(0..excluded.start).chain(within(kept)).chain(within(excluded.end..usize::MAX)))
    }

    fn edge(&self, ctx: &Context, row: usize, bound: &FrameBound, offset: &Datum, edge: Edge) -> SqlResult<usize> {
        let partition = self.partition;
        let is_preceding = match bound {
            FrameBound::UnboundedPreceding => return Ok(0),
            FrameBound::UnboundedFollowing => return Ok(partition.len()),
            FrameBound::CurrentRow if self.call.frame.unit == FrameUnit::Rows => return Ok(edge.of(&(row..row + 1))),
            FrameBound::CurrentRow => return Ok(edge.of(&partition.peers(row)?)),
            FrameBound::Preceding(_) => true,
            FrameBound::Following(_) => false,
        };
        if let Some(keys) = &self.range_keys {
            return keys.edge(ctx, row, offset, is_preceding, edge);
        }
        let Datum::Int8(count) = offset else { unreachable!("the binder casts a ROWS or GROUPS offset to bigint") };
        let count = usize::try_from(*count).unwrap_or(usize::MAX);
        let shifted = |from: usize, last: usize| {
            let from = from + usize::from(edge == Edge::End);
            if is_preceding { from.saturating_sub(count) } else { from.saturating_add(count).min(last) }
        };
        Ok(match self.call.frame.unit {
            FrameUnit::Rows => shifted(row, partition.len()),
            _ => partition.group_start(shifted(partition.group(row)?, partition.group_count()))?,
        })
    }
}

/// The offsets of a frame's start and end, which hold for all partitions.
pub async fn offsets(ctx: &Context, call: &WindowCall) -> SqlResult<(Datum, Datum)> {
    let start = offset(ctx, call.frame.unit, &call.frame.start, "starting").await?;
    Ok((start, offset(ctx, call.frame.unit, &call.frame.end, "ending").await?))
}

/// The value of a bound's offset; NULL if the bound has none.
async fn offset(ctx: &Context, unit: FrameUnit, bound: &FrameBound, which: &str) -> SqlResult<Datum> {
    let (FrameBound::Preceding(offset) | FrameBound::Following(offset)) = bound else { return Ok(Datum::Null) };
    match ctx.value(offset, &[]).await? {
        Datum::Null => {
            Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, format!("frame {which} offset must not be null")))
        }
        Datum::Int8(..0) if unit != FrameUnit::Range => Err(SqlError::new(
            sqlstate::INVALID_PRECEDING_OR_FOLLOWING_SIZE,
            format!("frame {which} offset must not be negative"),
        )),
        offset => Ok(offset),
    }
}
