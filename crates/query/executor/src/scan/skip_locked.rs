//! A scan of a primary index for `SKIP LOCKED`, in which the leaders filter, skip and lock.

use std::collections::VecDeque;

use bytes::Bytes;
use keyspace::{Key, Span};
use txn::{KeyValue, LockMode, ScanOp, ScanSpec};

use super::Reader;
use super::request::in_order;
use crate::large_values::{ALL, filter_page, is_undecodable};
use crate::spans::{Targets, scan_targets};
use crate::{BATCH_ROWS, Context, Demand, NextBatch, Operator, PlanRef};
use planner::plan;
use sqlstate::{SqlError, SqlResult};

pub struct SkipLockedScan {
    node: PlanRef<plan::Scan>,
    reader: Reader,
    /// Not scanned yet, in scan order.
    spans: VecDeque<Span>,
    program: Option<Bytes>,
    mode: LockMode,
    demand: Demand,
}

impl SkipLockedScan {
    /// `None` if the leaders cannot tell which rows of `node` qualify, or in which order.
    pub async fn open(
        ctx: &Context,
        node: PlanRef<plan::Scan>,
        mode: LockMode,
        demand: &Demand,
    ) -> SqlResult<Option<SkipLockedScan>> {
        let mut reader = Reader::new(ctx, &node)?;
        if !reader.index().is_primary() || node.shards_read().is_some() {
            return Ok(None);
        }
        if let Some(filter) = &node.filter {
            reader.push_down(ctx, filter, false);
        }
        let program = reader.program(ctx, &[reader.index().span()]);
        if program.is_none() && node.filter.is_some() {
            return Ok(None);
        }
        let spans = match scan_targets(ctx, &node, reader.index(), &[]).await? {
            Targets::Spans(spans) => spans,
            Targets::Points(keys) if keys.len() == 1 => keys.into_iter().map(Span::point).collect(),
            // Each span costs a request.
            Targets::Points(_) => return Ok(None),
        };
        let mut spans = in_order(spans, node.reverse);
        spans.retain(|span| !span.is_empty());
        ctx.count_reads(&node, 1, 0);
        Ok(Some(SkipLockedScan { node, reader, spans, program, mode, demand: demand.clone() }))
    }

    /// The locked rows of a page whose filter needs large values, and the rest of the span.
    async fn filter_here(&self, ctx: &Context, scan: ScanOp) -> SqlResult<(Vec<KeyValue>, Option<Span>)> {
        let (ScanOp { span, reverse, rows_max, program }, txn) = (scan, ctx.txn());
        let spec = ScanSpec { reverse, rows_max, program, ..ScanSpec::new(ctx.snapshot(), span) };
        let candidates = txn.untracked(std::slice::from_ref(&spec.span));
        let (mut rows, rest) = filter_page(&txn.side_reads(ctx.snapshot()), &spec).await?;
        drop(candidates);
        let (keys, mut locked): (Vec<Key>, _) = (rows.iter().map(|row| row.key.clone()).collect(), Vec::new());
        while locked.len() < keys.len() {
            let untried = &keys[locked.len()..];
            locked.extend(txn.lock_skip_locked(ctx.snapshot(), untried, self.mode, untried.len()).await?);
        }
        let mut locked = locked.into_iter();
        rows.retain(|_| locked.next() == Some(true));
        Ok((rows, Some(rest).filter(|rest| !rest.is_empty())))
    }
}

impl Operator for SkipLockedScan {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            while let Some(span) = self.spans.pop_front() {
                ctx.yield_if_due().await?;
                let rows_max = self.demand.rows().min(BATCH_ROWS) as u64;
                let scan = ScanOp { span, reverse: self.node.reverse, rows_max, program: self.program.clone() };
                let page = ctx.txn().scan_skip_locked(ctx.snapshot(), &scan, self.mode).await;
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
