//! A scan of a primary index for `SKIP LOCKED`, in which the leaders filter, skip and lock.

use std::collections::VecDeque;

use bytes::Bytes;
use env::FastPath;
use keyspace::{Key, Span};
use txn::{KeyValue, LockMode, ScanOp, ScanSpec};

use super::Reader;
use super::request::in_order;
use crate::large_values::{ALL, filter_page, is_undecodable};
use crate::spans::{Targets, scan_targets};
use crate::{BATCH_ROWS, Context, Demand, NextBatch, Operator, PlanRef};
use planner::plan::{self, KeyRanges};
use sqlstate::{SqlError, SqlResult};

pub struct SkipLockedScan {
    node: PlanRef<plan::Scan>,
    reader: Reader,
    /// Not scanned yet, in scan order.
    spans: VecDeque<Span>,
    /// False from a reset until the spans of the next run are known.
    is_started: bool,
    /// The leaders can do the work whatever the parameters are.
    is_reusable: bool,
    program: Option<Bytes>,
    mode: LockMode,
    demand: Demand,
}

impl SkipLockedScan {
    /// `None` if the leaders cannot tell which rows of `node` qualify, or in which order. In no run may the transaction have
    /// written to the table.
    pub async fn open(
        ctx: &Context,
        node: PlanRef<plan::Scan>,
        mode: LockMode,
        demand: &Demand,
    ) -> SqlResult<Option<SkipLockedScan>> {
        let mut reader = Reader::new(ctx, &node)?;
        if !reader.index().is_primary() || node.reads_several_shards() {
            return Ok(None);
        }
        if let Some(filter) = &node.filter {
            reader.push_down(ctx, filter, false);
        }
        let program = reader.program(ctx, &[reader.index().span()]);
        if program.is_none() && node.filter.is_some() {
            return Ok(None);
        }
        let targets = scan_targets(ctx, &node, reader.index(), &[]).await?;
        // Each span costs a request.
        if matches!(&targets, Targets::Points(keys) if keys.len() != 1) {
            return Ok(None);
        }
        let is_reusable = (node.filter.is_none() || reader.has_constant_program())
            && matches!((&targets, &node.ranges), (Targets::Spans(_), KeyRanges::All | KeyRanges::Some(_)));
        let (spans, demand) = (VecDeque::new(), demand.clone());
        let mut scan = SkipLockedScan { node, reader, spans, is_started: false, is_reusable, program, mode, demand };
        scan.start(ctx, targets);
        Ok(Some(scan))
    }

    fn start(&mut self, ctx: &Context, targets: Targets) {
        let spans = match targets {
            Targets::Spans(spans) => spans,
            Targets::Points(keys) => keys.into_iter().map(Span::point).collect(),
        };
        (self.spans, self.is_started) = (in_order(spans, self.node.reverse), true);
        self.spans.retain(|span| !span.is_empty());
        ctx.count_reads(&self.node, 1, 0);
    }

    /// The locked rows of a page whose filter needs large values, and the rest of the span.
    async fn filter_here(&self, ctx: &Context, scan: ScanOp) -> SqlResult<(Vec<KeyValue>, Option<Span>)> {
        let (ScanOp { span, reverse, rows_max, program }, txn) = (scan, ctx.txn());
        let spec = ScanSpec { reverse, rows_max, program, ..ScanSpec::new(ctx.snapshot(), span) };
        let candidates = txn.reads().untracked(std::slice::from_ref(&spec.span));
        let (mut rows, rest) = filter_page(&txn.reads().side_reads(ctx.snapshot()), &spec).await?;
        drop(candidates);
        let (keys, mut locked): (Vec<Key>, _) = (rows.iter().map(|row| row.key.clone()).collect(), Vec::new());
        while locked.len() < keys.len() {
            let untried = &keys[locked.len()..];
            locked.extend(txn.locks().lock_skip_locked(ctx.snapshot(), untried, self.mode, untried.len()).await?);
        }
        let mut locked = locked.into_iter();
        rows.retain(|_| locked.next() == Some(true));
        Ok((rows, Some(rest).filter(|rest| !rest.is_empty())))
    }
}

impl Operator for SkipLockedScan {
    fn reset(&mut self) -> bool {
        (self.spans, self.is_started) = (VecDeque::new(), false);
        self.is_reusable
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        if self.is_started && self.spans.is_empty() {
            return NextBatch::end();
        }
        NextBatch::new(async move {
            if !self.is_started {
                let targets = scan_targets(ctx, &self.node, self.reader.index(), &[]).await?;
                self.start(ctx, targets);
                if self.program.is_some() {
                    ctx.fast_paths().count(FastPath::FilterPushDown);
                }
            }
            while let Some(span) = self.spans.pop_front() {
                ctx.yield_if_due().await?;
                let rows_max = self.demand.rows().min(BATCH_ROWS) as u64;
                let scan = ScanOp { span, reverse: self.node.reverse, rows_max, program: self.program.clone() };
                let page = ctx.txn().locks().scan_skip_locked(ctx.snapshot(), &scan, self.mode).await;
                let (rows, resume) = match page.map_err(SqlError::from) {
                    Ok(page) => (page.rows, page.resume),
                    Err(error) if is_undecodable(&error) && self.program.is_some() => {
                        Box::pin(self.filter_here(ctx, scan)).await?
                    }
                    Err(error) => return Err(error),
                };
                if let Some(rest) = resume {
                    self.spans.push_front(rest);
                }
                if rows.is_empty() {
                    continue;
                }
                ctx.count_reads(&self.node, 0, rows.len() as u64);
                let entries: Vec<_> = rows.into_iter().map(|row| (row.key, row.value)).collect();
                if let Some(batch) = self.reader.batch(&entries, self.program.is_some())? {
                    return Ok(Some(batch));
                }
                let mut rows = self.reader.page_rows(ctx, entries, self.program.is_some(), false).await?;
                self.reader.load(ctx, &mut rows, ALL).await?;
                return Ok(Some(rows.into_iter().map(|keyed| keyed.row).collect()));
            }
            Ok(None)
        })
    }
}
