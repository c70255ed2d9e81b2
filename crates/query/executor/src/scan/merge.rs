//! Reads an index in key order, by merging its hash shards or its buckets.
//!
//! An entry can be returned once no unread entry of another shard can precede it. So each unfinished shard keeps some
//! entries buffered, and everything up to the smallest of their last entries is returned. Shards whose buffers run low
//! are read concurrently.

use std::collections::VecDeque;

use bytes::Bytes;
use env::Reservation;
use keyspace::{Key, Span};
use txn::ScanSpec;

use super::request::{Page, Request, in_order};
use crate::Context;
use crate::large_values::next_page;
use crate::row_format::IndexFormat;
use sqlstate::SqlResult;

/// The rows that are read ahead, in all shards together.
const ROWS_AHEAD: u64 = 16_384;

/// If the consumer may stop early, the first pages together have this many entries for each row that it wants. Each later page is
/// larger by the same factor.
const GROWTH: u64 = 4;

/// A shard with fewer buffered entries is read whenever another one has to be.
const ROWS_LOW: usize = 128;

pub(super) struct Merge {
    shards: Vec<Shard>,
    /// The options of each request, without the span.
    pages: ScanSpec,
    /// The size to which the pages grow.
    page_rows_max: u64,
    /// The most rows that the consumer still reads.
    rows_wanted: Option<usize>,
    held: Reservation,
}

struct Shard {
    /// The spans still to read, in scan order.
    left: VecDeque<Span>,
    /// The open scan of the first span, and the number of rows that it may still return.
    scan: Option<(txn::Scan, u64)>,
    entries: VecDeque<(Key, Bytes)>,
}

impl Merge {
    pub fn new(ctx: &Context, request: &Request<'_>, spans: &[Span]) -> Merge {
        let index = request.reader.index();
        // All entries have one form: the ranges evaluate the filter for every shard or for none.
        let program = request.reader.program(ctx, &[index.span()]);
        let wanted = request.rows_max(program.is_some());
        let reverse = request.node.reverse;
        let shard = |spans| Shard { left: in_order(spans, reverse), scan: None, entries: VecDeque::new() };
        let shards: Vec<Shard> = index.by_shard(spans).into_iter().map(shard).collect();
        let count = (shards.len() as u64).max(1);
        let page_rows_max = (ROWS_AHEAD / count).clamp(1, if wanted > 0 { wanted } else { u64::MAX });
        let first_rows =
            request.rows_wanted().map_or(u64::MAX, |rows| (rows as u64).saturating_mul(GROWTH) / count + 1);
        let pages = ScanSpec {
            reverse,
            rows_max: first_rows.min(page_rows_max),
            program,
            // Rows are read ahead, so they are locked only when they are returned.
            ..ScanSpec::new(ctx.snapshot(), Span::default())
        };
        let rows_wanted = usize::try_from(wanted).ok().filter(|wanted| *wanted > 0);
        Merge { shards, pages, page_rows_max, rows_wanted, held: ctx.reservation() }
    }

    /// Entries, at least one; `None` at the end.
    pub async fn next(&mut self, ctx: &Context, index: &IndexFormat) -> SqlResult<Option<Page>> {
        if self.shards.iter().any(Shard::is_starved) {
            let mut reads = Vec::new();
            for shard in self.shards.iter_mut().filter(|shard| shard.is_low()) {
                reads.push(shard.read_page(ctx, &self.pages));
            }
            ctx.txn().reads().together(reads).await.into_iter().collect::<SqlResult<()>>()?;
            self.pages.rows_max = self.pages.rows_max.saturating_mul(GROWTH).min(self.page_rows_max);
        }
        self.held.clear();
        self.held.grow(self.shards.iter().map(Shard::bytes).sum())?;
        let mut entries = self.take(index);
        if let Some(wanted) = &mut self.rows_wanted {
            entries.truncate(*wanted);
            *wanted -= entries.len();
            if *wanted == 0 {
                self.shards.clear();
            }
        }
        let is_pushed = self.pages.program.is_some();
        Ok((!entries.is_empty()).then_some(Page { entries, is_pushed, is_locked: false }))
    }

    fn take(&mut self, index: &IndexFormat) -> Vec<(Key, Bytes)> {
        let reverse = self.pages.reverse;
        let order = |a: &Key, b: &Key| {
            let order = index.order_of(a).cmp(index.order_of(b));
            if reverse { order.reverse() } else { order }
        };
        let unfinished = self.shards.iter().filter(|shard| !shard.left.is_empty());
        let last_ones = unfinished.filter_map(|shard| shard.entries.back()).map(|(key, _)| key);
        let up_to = last_ones.min_by(|a, b| order(a, b)).cloned();
        let mut out = Vec::new();
        for shard in &mut self.shards {
            let count = match &up_to {
                Some(up_to) => shard.entries.partition_point(|(key, _)| order(key, up_to).is_le()),
                None => shard.entries.len(),
            };
            out.extend(shard.entries.drain(..count));
        }
        // The sort merges the runs that are in order already.
        out.sort_by(|(a, _), (b, _)| order(a, b));
        out
    }
}

impl Shard {
    /// Whether this shard must be read before any entry can be returned.
    fn is_starved(&self) -> bool {
        self.entries.is_empty() && !self.left.is_empty()
    }

    fn is_low(&self) -> bool {
        self.entries.len() < ROWS_LOW && !self.left.is_empty()
    }

    fn bytes(&self) -> usize {
        self.entries.iter().map(|(key, value)| size_of::<(Key, Bytes)>() + key.len() + value.len()).sum()
    }

    /// Buffers the next page, if there is one.
    async fn read_page(&mut self, ctx: &Context, pages: &ScanSpec) -> SqlResult<()> {
        while let Some(span) = self.left.front_mut() {
            let (scan, rows_left) = self.scan.get_or_insert_with(|| {
                let spec = ScanSpec { span: span.clone(), ..pages.clone() };
                (ctx.txn().reads().scan(spec), pages.rows_max)
            });
            let page = next_page(scan).await?;
            let Some(last) = page.last() else {
                self.left.pop_front();
                self.scan = None;
                continue;
            };
            if pages.reverse {
                span.end = last.key.clone();
            } else {
                span.start = last.key.successor();
            }
            *rows_left -= page.len() as u64;
            if *rows_left == 0 {
                self.scan = None;
            }
            self.entries.extend(page.into_iter().map(|entry| (entry.key, entry.value)));
            return Ok(());
        }
        Ok(())
    }
}
