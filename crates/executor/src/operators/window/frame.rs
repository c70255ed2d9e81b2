//! Peer groups and frames within one partition.

use std::ops::Range;

use catalog::{SqlError, SqlResult};
use expr::{Datum, Row};
use planner::plan::{FrameBound, FrameExclude, FrameUnit, WindowCall};

use super::range_offset::RangeKeys;
use crate::Context;
use crate::ordering::RowOrder;

/// Rows are identified by their position in the sorted partition.
pub struct Frames<'c> {
    call: &'c WindowCall,
    /// The first row of each peer group, followed by the number of rows.
    group_starts: Vec<usize>,
    /// The peer group of each row.
    groups: Vec<usize>,
    start_offset: Datum,
    end_offset: Datum,
    /// Set for a RANGE frame with an offset.
    range_keys: Option<RangeKeys>,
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
    /// `keys` holds the values of the window's ORDER BY keys for each row.
    pub async fn new(ctx: &Context, call: &'c WindowCall, keys: &[Row]) -> SqlResult<Frames<'c>> {
        let order = RowOrder::new(&call.order_by);
        let (mut group_starts, mut groups) = (vec![0], Vec::with_capacity(keys.len()));
        for peers in keys.chunk_by(|a, b| order.compare(a, b).is_eq()) {
            groups.resize(groups.len() + peers.len(), group_starts.len() - 1);
            group_starts.push(groups.len());
        }
        let start_offset = offset(ctx, call.frame.unit, &call.frame.start, "starting").await?;
        let end_offset = offset(ctx, call.frame.unit, &call.frame.end, "ending").await?;
        let has_offset = !start_offset.is_null() || !end_offset.is_null();
        let range_keys = match &call.order_by[..] {
            [key] if call.frame.unit == FrameUnit::Range && has_offset => Some(RangeKeys::new(ctx, key, keys)?),
            _ => None,
        };
        Ok(Frames { call, group_starts, groups, start_offset, end_offset, range_keys })
    }

    /// The number of the row's peer group, from 0.
    pub fn group(&self, row: usize) -> usize {
        self.groups[row]
    }

    pub fn peers(&self, row: usize) -> Range<usize> {
        self.group_starts[self.groups[row]]..self.group_starts[self.groups[row] + 1]
    }

    /// The frame of a row, before the EXCLUDE clause is applied.
    pub fn frame(&self, ctx: &Context, row: usize) -> SqlResult<Range<usize>> {
        let start = self.edge(ctx, row, &self.call.frame.start, &self.start_offset, Edge::Start)?;
        let end = self.edge(ctx, row, &self.call.frame.end, &self.end_offset, Edge::End)?;
        Ok(start..end.max(start))
    }

    /// The rows of `frame`, which is the frame of `row`, that the EXCLUDE clause keeps.
    pub fn members(&self, row: usize, frame: Range<usize>) -> impl DoubleEndedIterator<Item = usize> + Send {
        let (exclude, peers) = (self.call.frame.exclude, self.peers(row));
        frame.filter(move |member| match exclude {
            FrameExclude::NoOthers => true,
            FrameExclude::CurrentRow => *member != row,
            FrameExclude::Group => !peers.contains(member),
            FrameExclude::Ties => !peers.contains(member) || *member == row,
        })
    }

    fn edge(&self, ctx: &Context, row: usize, bound: &FrameBound, offset: &Datum, edge: Edge) -> SqlResult<usize> {
        let is_preceding = match bound {
            FrameBound::UnboundedPreceding => return Ok(0),
            FrameBound::UnboundedFollowing => return Ok(self.groups.len()),
            FrameBound::CurrentRow if self.call.frame.unit == FrameUnit::Rows => return Ok(edge.of(&(row..row + 1))),
            FrameBound::CurrentRow => return Ok(edge.of(&self.peers(row))),
            FrameBound::Preceding(_) => true,
            FrameBound::Following(_) => false,
        };
        if let Some(keys) = &self.range_keys {
            return Ok(keys.edge(ctx, row, offset, is_preceding, edge)?.unwrap_or_else(|| edge.of(&self.peers(row))));
        }
        let Datum::Int8(count) = offset else { unreachable!("the binder casts a ROWS or GROUPS offset to bigint") };
        let count = usize::try_from(*count).unwrap_or(usize::MAX);
        let shifted = |from: usize, last: usize| {
            let from = from + usize::from(edge == Edge::End);
            if is_preceding { from.saturating_sub(count) } else { from.saturating_add(count).min(last) }
        };
        Ok(match self.call.frame.unit {
            FrameUnit::Rows => shifted(row, self.groups.len()),
            _ => self.group_starts[shifted(self.groups[row], self.group_starts.len() - 1)],
        })
    }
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
