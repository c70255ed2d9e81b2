//! What a scan asks of the ranges, and what it gets back.

use std::collections::VecDeque;

use bytes::Bytes;
use keyspace::Key;
use planner::plan;
use txn::{LockMode, LockSpec, LockWait};
use types::Datum;

use super::reader::Reader;
use crate::Context;

/// The options of a scan's read requests.
pub(super) struct Request<'r> {
    pub node: &'r plan::Scan,
    pub reader: &'r Reader,
    pub lock: Option<(LockMode, LockWait)>,
    /// The rows that the consumer needs now.
    pub demand: usize,
    /// The [`limit_of`] the scan.
    pub limit: Option<u64>,
}

/// Consecutive entries of a scan.
pub(super) struct Page {
    pub entries: Vec<(Key, Bytes)>,
    /// The ranges have filtered the rows and sent only the scan's columns.
    pub is_pushed: bool,
    /// The rows are locked already.
    pub is_locked: bool,
}

impl Request<'_> {
    /// The lock to take while reading, if every row that is read passes the filter.
    pub fn lock_spec(&self, is_filtered: bool) -> Option<LockSpec> {
        let (mode, wait) = self.lock?;
        let all_wanted = is_filtered || self.node.filter.is_none();
        (all_wanted && self.reader.index().is_primary()).then_some(LockSpec { mode, wait, absent_too: false })
    }

    /// The lock to take while reading rows whose keys are guessed.
    pub fn lock_of_guess(&self) -> Option<LockSpec> {
        let (mode, wait) = self.lock.filter(|_| self.node.filter.is_none())?;
        Some(LockSpec { mode, wait, absent_too: false })
    }

    /// The most rows to fetch; 0 for no limit. If the gateway filters, the number of rows needed is unknown.
    pub fn rows_max(&self, is_pushed: bool) -> u64 {
        let all_wanted = is_pushed || self.node.filter.is_none();
        if all_wanted { self.limit.unwrap_or(0) } else { 0 }
    }

    /// The rows after which the consumer may stop.
    pub fn rows_wanted(&self) -> Option<usize> {
        let rows = self.limit.map_or(self.demand, |hint| self.demand.min(hint as usize));
        (rows < usize::MAX).then_some(rows)
    }
}

/// The most rows that the consumer of a scan reads. The LIMIT itself raises the error of an invalid count.
pub(super) fn limit_of(ctx: &Context, node: &plan::Scan) -> Option<u64> {
    match node.limit_hint.as_ref()?.eval(&[], &ctx.eval()) {
        Ok(Datum::Int8(rows)) => u32::try_from(rows).ok().map(u64::from),
        _ => None,
    }
}

pub(super) fn in_order<T>(list: Vec<T>, reverse: bool) -> VecDeque<T> {
    if reverse { list.into_iter().rev().collect() } else { list.into() }
}
