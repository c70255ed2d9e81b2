//! A scan whose rows the ranges aggregate, or reduce to a top-n, before they send them.
//!
//! A large scan is divided at bounds of the key column's histogram, and its parts run as tasks of their own, so that they use
//! several cores and nodes. Their results arrive in any order.

use std::collections::VecDeque;

use bytes::Bytes;
use catalog::SqlResult;
use catalog::cluster_version::V5;
use expr::fragment::{Fragment, Reduction, read_result};
use keyspace::{Key, Span};
use planner::plan::{KeyRanges, Scan};
use tokio::sync::mpsc;
use txn::{ScanSpec, TxnError, TxnResult};

use super::{Reader, in_order, push_down};
use crate::row_format::{IndexFormat, malformed};
use crate::spans::{Targets, scan_targets};
use crate::{Batch, Context};

/// The most tasks of one scan, and the fewest rows for each.
const TASKS_MAX: usize = 4;
const ROWS_PER_TASK_MIN: f64 = 25_000.0;

/// A scan of more spans than this is not divided.
const DIVIDED_SPANS_MAX: usize = 256;

/// The results in one response; none at the end of a task.
type Page = Vec<(Key, Bytes)>;

pub struct FragmentScan {
    source: Source,
    width: usize,
}

enum Source {
    Sequential { spans: VecDeque<Span>, spec: ScanSpec, open: Option<Box<txn::Scan>> },
    Parallel { pages: mpsc::Receiver<TxnResult<Page>>, running: usize },
}

impl FragmentScan {
    /// `None` if the ranges cannot run the fragment. With `may_divide` the caller must read the scan to its end before the
    /// transaction does anything else.
    pub async fn open(
        ctx: &Context,
        node: &Scan,
        reduction: Reduction,
        may_divide: bool,
    ) -> SqlResult<Option<FragmentScan>> {
        let is_plain = node.lock.is_none()
            && node.limit_hint.is_none()
            && matches!(node.ranges, KeyRanges::All | KeyRanges::Some(_))
            && !(node.ordered && node.shards_read().is_some());
        let reader = Reader::new(ctx, node)?;
        let Some(layout) = reader.entry_layout().filter(|_| is_plain) else { return Ok(None) };
        let Some(fragment) = push_down::fragment(node.filter.as_ref(), reduction, layout, ctx) else { return Ok(None) };
        let Targets::Spans(spans) = scan_targets(ctx, node, reader.index(), &[]).await? else { return Ok(None) };
        if spans.iter().any(|span| ctx.txn().has_own_writes(ctx.snapshot(), span))
            || !ctx.shared.host.is_version_active(V5).await
        {
            return Ok(None);
        }
        let bounds = if may_divide { task_bounds(node, reader.index(), &spans) } else { Vec::new() };
        Ok(Some(FragmentScan::start(ctx, &fragment, in_order(spans, node.reverse), node.reverse, bounds)))
    }

    fn start(
        ctx: &Context,
        fragment: &Fragment,
        spans: VecDeque<Span>,
        reverse: bool,
        bounds: Vec<Key>,
    ) -> FragmentScan {
        let program = Some(fragment.encode().into());
        let spec = ScanSpec { reverse, program, ..ScanSpec::new(ctx.snapshot(), Span::default()) };
        if bounds.is_empty() {
            return FragmentScan { source: Source::Sequential { spans, spec, open: None }, width: fragment.width() };
        }
        let (sender, pages) = mpsc::channel(TASKS_MAX);
        for task in bounds.windows(2) {
            let part = Span::new(task[0].clone(), task[1].clone());
            let own = spans.iter().filter(|span| span.overlaps(&part)).map(|span| span.intersection(&part));
            let scans = own.map(|span| ctx.txn().scan(ScanSpec { span, ..spec.clone() })).collect();
            ctx.shared.env.spawn("scan fragment", run_task(scans, sender.clone()));
        }
        FragmentScan { source: Source::Parallel { pages, running: bounds.len() - 1 }, width: fragment.width() }
    }

    /// The next tuples, and the number of rows from which they were made; `None` at the end.
    pub async fn next(&mut self, ctx: &Context) -> SqlResult<Option<(Batch, u64)>> {
        ctx.yield_if_due().await?;
        let (mut batch, mut rows) = (Batch::default(), 0);
        for (key, result) in self.source.next(ctx).await? {
            rows +=
                read_result(&result, self.width, |tuple| batch.push(tuple.drain(..))).map_err(|_| malformed(&key))?;
        }
        Ok(batch.non_empty().map(|batch| (batch, rows)))
    }
}

impl Source {
    /// Empty at the end.
    async fn next(&mut self, ctx: &Context) -> TxnResult<Page> {
        loop {
            let page = match self {
                Source::Parallel { running: 0, .. } => return Ok(Page::new()),
                Source::Parallel { pages, running } => {
                    let stopped = || TxnError::Corrupt { what: "a scan whose task ended without a result".to_owned() };
                    let page = pages.recv().await.ok_or_else(stopped)??;
                    *running -= usize::from(page.is_empty());
                    page
                }
                Source::Sequential { open: Some(scan), .. } => read_page(scan).await?,
                Source::Sequential { open: None, .. } => Page::new(),
            };
            if !page.is_empty() {
                return Ok(page);
            }
            if let Source::Sequential { spans, spec, open } = self {
                let Some(span) = spans.pop_front() else { return Ok(page) };
                *open = Some(Box::new(ctx.txn().scan(ScanSpec { span, ..spec.clone() })));
            }
        }
    }
}

async fn read_page(scan: &mut txn::Scan) -> TxnResult<Page> {
    Ok(scan.next_page().await?.into_iter().map(|entry| (entry.key, entry.value)).collect())
}

/// Sends the pages of the scans, and then an empty one or an error. It stops as soon as the consumer is dropped.
async fn run_task(scans: Vec<txn::Scan>, pages: mpsc::Sender<TxnResult<Page>>) {
    let read = async {
        for mut scan in scans {
            while let Some(page) = Some(read_page(&mut scan).await?).filter(|page| !page.is_empty()) {
                let _consumer_is_gone = pages.send(Ok(page)).await;
                tokio::task::yield_now().await;
            }
        }
        Ok(Page::new())
    };
    tokio::select! {
        biased;
        () = pages.closed() => {}
        last = read => drop(pages.send(last).await),
    }
}

/// Ascending keys from the start of the spans to their end, with about as many rows between any two. Empty for a scan that
/// is not worth dividing.
fn task_bounds(node: &Scan, index: &IndexFormat, spans: &[Span]) -> Vec<Key> {
    let bounds = || {
        let statistics = node.statistics.as_ref().filter(|statistics| statistics.rows >= 2.0 * ROWS_PER_TASK_MIN)?;
        let column = node.table.column(node.table.index(node.index)?.columns.first()?.column)?;
        let histogram = &statistics.column(column).filter(|_| spans.len() <= DIVIDED_SPANS_MAX)?.histogram;
        let mut keys: Vec<Key> = histogram
            .iter()
            .flat_map(|value| index.split_keys(std::slice::from_ref(value)).unwrap_or_default())
            .collect();
        let rows_per_key = statistics.rows / keys.len().max(1) as f64;
        keys.retain(|key| spans.iter().any(|span| span.contains(key)));
        keys.sort_unstable();
        let tasks = ((keys.len() as f64 * rows_per_key / ROWS_PER_TASK_MIN) as usize).min(TASKS_MAX).min(keys.len());
        let inner = (1..tasks).map(|task| keys[task * keys.len() / tasks].clone());
        let (start, end) = (spans.first()?.start.clone(), spans.last()?.end.clone());
        (tasks > 1).then(|| [start].into_iter().chain(inner).chain([end]).collect())
    };
    bounds().unwrap_or_default()
}
