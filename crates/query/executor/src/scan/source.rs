//! Where the entries of a scan come from: single keys, spans, the shards of an index, or a search for neighbours.

use std::collections::VecDeque;
use std::sync::Arc;

use keyspace::{Key, Span};
use planner::plan::KeyRanges;
use sqlstate::SqlResult;
use txn::{RowVisitor, ScanSpec};

use super::merge::Merge;
use super::nearest::Nearest;
use super::request::{Page, Request, in_order};
use super::vector::VectorSearch;
use crate::approximation::Approximation;
use crate::spans::{SkipScan, SpanScans, Targets};
use crate::{BATCH_ROWS, Context};

/// A first page has this many entries for each row that is wanted, since filters and joins discard some.
const ENTRIES_PER_ROW: usize = 4;

/// The smallest first page that has a request to itself.
const PAGE_ENTRIES_MIN: usize = 64;

#[allow(clippy::large_enum_variant, reason = "there is one for each scan of a plan")]
pub(super) enum Source {
    Points(VecDeque<Key>),
    Spans { scans: SpanScans, skip: Option<Box<SkipScan>> },
    Shards(Box<Merge>),
    Nearest(Box<Nearest>),
    Vectors(Box<VectorSearch>, VecDeque<Key>),
}

impl Source {
    pub async fn open(
        ctx: &Context,
        request: &Request<'_>,
        targets: Targets,
        approximation: Option<Arc<Approximation>>,
    ) -> SqlResult<Source> {
        let Request { node, reader, .. } = *request;
        if let KeyRanges::Nearest(term) = &node.ranges {
            if node.ranges.is_approximate() {
                let search = Box::pin(VectorSearch::open(ctx, request, term, approximation)).await?;
                return Ok(Source::Vectors(Box::new(search), VecDeque::new()));
            }
            let nearest = Box::pin(Nearest::open(ctx, node, term)).await?;
            return Ok(Source::Nearest(Box::new(nearest)));
        }
        let may_skip = matches!(targets, Targets::Spans(_)) && !node.reads_several_shards();
        let skip = match SkipScan::range_of(node).filter(|_| may_skip) {
            Some(range) => Box::pin(SkipScan::open(ctx, reader.index(), range, node.reverse)).await?.map(Box::new),
            None => None,
        };
        Ok(Source::of(ctx, request, targets, skip))
    }

    /// The source of a scan that does not search for neighbours.
    pub fn of(ctx: &Context, request: &Request<'_>, targets: Targets, skip: Option<Box<SkipScan>>) -> Source {
        let Request { node, reader, .. } = *request;
        let spans = match targets {
            Targets::Points(keys) => return Source::Points(in_order(keys, node.reverse)),
            // The few shards of a hash-sharded index are always read at once. Buckets are merged only for their order.
            Targets::Spans(spans) if node.reads_several_shards() && (node.ordered || !reader.index().has_buckets()) => {
                return Source::Shards(Box::new(Merge::new(ctx, request, &spans)));
            }
            Targets::Spans(spans) => spans,
        };
        let program = reader.program(ctx, &spans);
        let rows_max = request.rows_max(program.is_some());
        // Only a scan without locks can filter at the base of a branch. The rows that pass are locked afterwards.
        let filters_at_base = program.is_some()
            && rows_max == 0
            && node.lock.is_none()
            && spans.first().is_some_and(|span| ctx.txn().may_inherit(&span.start))
            && ctx.is_large(node);
        let lock = request.lock_spec(program.is_some()).filter(|_| !filters_at_base);
        let spec = ScanSpec {
            reverse: node.reverse,
            rows_max,
            program,
            lock,
            ..ScanSpec::new(ctx.snapshot(), Span::default())
        };
        let has_many_spans = spans.len() > 1 || skip.is_some();
        let mut scans = SpanScans::new(spec, if skip.is_some() { Vec::new() } else { spans });
        match request.rows_wanted().map(|rows| rows.saturating_mul(ENTRIES_PER_ROW)) {
            Some(entries) if has_many_spans || ctx.txn().reads().shares_requests() => scans.expect(entries),
            Some(entries) if node.filter.is_none() || request.lock.is_none() && !reader.is_covering() => {
                scans.expect(entries.max(PAGE_ENTRIES_MIN))
            }
            _ => {}
        }
        Source::Spans { scans, skip }
    }

    /// Whether the end is known without a further request.
    pub fn has_ended(&self) -> bool {
        match self {
            Source::Points(keys) => keys.is_empty(),
            Source::Spans { scans, skip } => scans.has_ended() && skip.as_deref().is_none_or(SkipScan::has_ended),
            Source::Shards(_) | Source::Nearest(_) | Source::Vectors(..) => false,
        }
    }

    /// See [`txn::Scan::visit_page`]. It takes no lock.
    pub fn visit_page(&mut self, ctx: &Context, visit: RowVisitor<'_>) -> SqlResult<bool> {
        match self {
            Source::Spans { scans, .. } => scans.visit_page(ctx, visit),
            Source::Points(keys) if !keys.is_empty() => {
                let count = keys.len().min(BATCH_ROWS);
                let now = &keys.make_contiguous()[..count];
                let is_read =
                    ctx.txn().reads().visit_rows(ctx.snapshot(), now, &mut |at, value| visit(&now[at], value));
                if is_read {
                    keys.drain(..count);
                }
                Ok(is_read)
            }
            Source::Points(_) | Source::Shards(_) | Source::Nearest(_) | Source::Vectors(..) => Ok(false),
        }
    }

    /// Entries, at least one; `None` at the end.
    pub async fn next(&mut self, ctx: &Context, request: &Request<'_>) -> SqlResult<Option<Page>> {
        match self {
            Source::Points(keys) => next_points(ctx, request, keys).await,
            Source::Nearest(nearest) => loop {
                let entries = Box::pin(nearest.next_entries(ctx, request.rows_wanted().unwrap_or(BATCH_ROWS))).await?;
                if entries.is_empty() || request.lock_spec(false).is_none() {
                    return Ok((!entries.is_empty()).then_some(Page { entries, is_pushed: false, is_locked: false }));
                }
                if let Some(locked) =
                    next_points(ctx, request, &mut entries.into_iter().map(|(key, _)| key).collect()).await?
                {
                    return Ok(Some(locked));
                }
            },
            Source::Vectors(search, keys) => {
                if keys.is_empty() {
                    *keys = Box::pin(search.next_keys(ctx, request)).await?;
                }
                next_points(ctx, request, keys).await
            }
            Source::Spans { scans, skip } => loop {
                let entries = scans.next(ctx).await?;
                if !entries.is_empty() {
                    let spec = scans.spec();
                    return Ok(Some(Page {
                        entries,
                        is_pushed: spec.program.is_some(),
                        is_locked: spec.lock.is_some(),
                    }));
                }
                let Some(skip) = skip.as_mut().filter(|skip| !skip.has_ended()) else { return Ok(None) };
                let spans = Box::pin(skip.next_spans(ctx, request.rows_wanted().is_some())).await?;
                scans.extend(spans);
            },
            Source::Shards(merge) => Box::pin(merge.next(ctx, request.reader.index())).await,
        }
    }
}

async fn next_points(ctx: &Context, request: &Request<'_>, keys: &mut VecDeque<Key>) -> SqlResult<Option<Page>> {
    while !keys.is_empty() {
        ctx.yield_if_due().await?;
        let now: Vec<Key> = keys.drain(..keys.len().min(BATCH_ROWS)).collect();
        let lock = request.lock_spec(false);
        let values = ctx.txn().reads().get(ctx.snapshot(), &now, lock).await?;
        let found = now.into_iter().zip(values).filter_map(|(key, value)| Some((key, value?)));
        let entries: Vec<_> = found.collect();
        if !entries.is_empty() {
            return Ok(Some(Page { entries, is_pushed: false, is_locked: lock.is_some() }));
        }
    }
    Ok(None)
}
