//! A scan of a primary index for `SKIP LOCKED`, in which the leaders filter, skip and lock.

use std::collections::VecDeque;

use bytes::Bytes;
use keyspace::Span;
use txn::{LockMode, ScanOp};

use super::Reader;
use super::request::in_order;
use crate::spans::{Targets, scan_targets};
use crate::{BATCH_ROWS, Context, Demand, NextBatch, Operator, PlanRef};
use planner::plan;
use sqlstate::SqlResult;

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
            reader.push_down(ctx, filter, false).await;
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
        ctx.shared.host.count_reads(&node, 1, 0);
        Ok(Some(SkipLockedScan { node, reader, spans, program, mode, demand: demand.clone() }))
    }
}

impl Operator for SkipLockedScan {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            while let Some(span) = self.spans.pop_front() {
                ctx.yield_if_due().await?;
                let rows_max = self.demand.rows().min(BATCH_ROWS) as u64;
                let scan = ScanOp { span, reverse: self.node.reverse, rows_max, program: self.program.clone() };
                let page = ctx.txn().scan_skip_locked(ctx.snapshot(), &scan, self.mode).await?;
                if let Some(rest) = page.resume {
                    self.spans.push_front(rest);
                }
                if page.rows.is_empty() {
                    continue;
                }
                ctx.shared.host.count_reads(&self.node, 0, page.rows.len() as u64);
                let entries = page.rows.into_iter().map(|row| (row.key, row.value)).collect();
                return self.reader.batch(ctx, entries, self.program.is_some()).await.map(Some);
            }
            Ok(None)
        })
    }
}
