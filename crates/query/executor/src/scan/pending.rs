//! The rows of a page that have large values. They are returned a few at a time, so that the values fit into memory and a
//! consumer that stops early reads few. A row that fails the filter has only the filter's columns loaded.

use std::collections::{BTreeSet, VecDeque};

use env::FastPath;
use planner::plan::expression::columns;
use planner::plan::{Modify, Scan};
use sqlstate::SqlResult;
use types::Datum;

use super::reader::{KeyedRow, Reader};
use crate::large_values::{group_len, is_unread, unread_bytes};
use crate::{Context, PlanRef};

/// The write that consumes a scan, and the function that finds the positions whose values it never reads.
pub struct Consumer {
    pub node: PlanRef<Modify>,
    pub unused_columns: fn(&Context, &Modify) -> SqlResult<BTreeSet<usize>>,
}

pub(super) struct PendingRows {
    rows: VecDeque<KeyedRow>,
    /// As in the page.
    pub is_pushed: bool,
    pub is_locked: bool,
    /// Positions in a row: those that the gateway's filter reads, that stay unread, and that may become NULL.
    filtered: BTreeSet<usize>,
    unused: BTreeSet<usize>,
    filter_only: BTreeSet<usize>,
    taken_last: usize,
}

impl PendingRows {
    pub fn new(rows: Vec<KeyedRow>, is_pushed: bool, is_locked: bool) -> PendingRows {
        let (filtered, unused, filter_only) = Default::default();
        PendingRows { rows: rows.into(), is_pushed, is_locked, filtered, unused, filter_only, taken_last: 0 }
    }

    /// `applies_filter` is false if the operator above evaluates the scan's filter.
    pub fn choose_columns(
        &mut self,
        ctx: &Context,
        node: &Scan,
        reader: &Reader,
        applies_filter: bool,
        consumer: Option<&Consumer>,
    ) -> SqlResult<()> {
        if let Some(filter) = node.filter.as_ref().filter(|_| !self.is_pushed) {
            columns(filter, &mut |column| _ = self.filtered.insert(column));
        }
        if applies_filter {
            let is_filter_only = |position: &usize| node.filter_only.contains(&node.columns[*position]);
            self.filter_only = (0..node.columns.len()).filter(is_filter_only).collect();
        }
        self.unused = (0..node.columns.len()).filter(|position| reader.is_late(ctx, node, *position)).collect();
        if let Some(consumer) = consumer {
            let unused = (consumer.unused_columns)(ctx, &consumer.node)?;
            if !unused.is_empty() && ctx.fast_paths().take(FastPath::UnreadValue) {
                self.unused = unused;
            }
        }
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    fn is_returned(&self, position: usize) -> bool {
        !self.unused.contains(&position) && !self.filter_only.contains(&position)
    }

    /// The next rows, at most `most`, with the columns of the filter loaded. The first are as many as the consumer demands.
    pub async fn take(
        &mut self,
        ctx: &Context,
        reader: &Reader,
        demand: usize,
        most: usize,
    ) -> SqlResult<Vec<KeyedRow>> {
        let is_loaded = |position: usize| self.filtered.contains(&position) || self.is_returned(position);
        let fitting = group_len(self.rows.iter().take(most).map(|keyed| unread_bytes(&keyed.row, &is_loaded)));
        self.taken_last = demand.max(self.taken_last * 2).max(1).min(fitting);
        let mut rows: Vec<KeyedRow> = self.rows.drain(..self.taken_last).collect();
        reader.load(ctx, &mut rows, &|position| self.filtered.contains(&position)).await?;
        Ok(rows)
    }

    /// Loads the other columns of rows that have passed the filter.
    pub async fn complete(&self, ctx: &Context, reader: &Reader, rows: &mut [KeyedRow]) -> SqlResult<()> {
        for KeyedRow { row, .. } in &mut *rows {
            for position in &self.filter_only {
                if is_unread(&row[*position]) {
                    row[*position] = Datum::Null;
                }
            }
        }
        reader.load(ctx, rows, &|position| self.is_returned(position)).await
    }
}
