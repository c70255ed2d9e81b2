//! A scan that the ranges run as a fragment: they filter its rows in columns, and may aggregate them or keep a top-n.
//!
//! A large scan is divided into parts, which are read by tasks of their own so that they use several cores and nodes. The
//! results are returned in the order of the scan all the same. The tasks run in rounds, and none is left when `next`
//! returns: a request that overlapped the transaction's other work could miss a refresh of its reads.

mod division;
mod part;

use std::collections::VecDeque;

use catalog::SqlResult;
use env::Reservation;
use expr::Expr;
use expr::fragment::{Fragment, Reduction};
use keyspace::Span;
use keyspace::cluster_version::{V5, V6};
use planner::plan::{KeyRanges, Scan};
use tokio::sync::oneshot;
use txn::ScanSpec;

pub use self::part::Part;
use super::{Reader, push_down};
use crate::operator::KeyFilters;
use crate::spans::{Targets, scan_targets};
use crate::{Batch, Context, PlanRef};

/// A part stops reading ahead at this much, or at this fraction of the statement's memory.
const AHEAD_BYTES_MAX: usize = 8 << 20;
const AHEAD_MEMORY_DIVISOR: usize = 32;

/// What the ranges are to do with the rows of a scan.
pub struct Wanted<'w> {
    pub filter: Option<&'w Expr>,
    pub key_filters: &'w KeyFilters,
    pub reduction: Reduction,
    /// The whole result is small, so any part can be read to its end before those ahead of it have been consumed.
    pub is_small: bool,
}

pub struct FragmentScan {
    node: PlanRef<Scan>,
    /// Of every request, without its span.
    spec: ScanSpec,
    width: usize,
    /// In the order of the scan: the parts that have been started, and the spans of the others.
    started: VecDeque<Part>,
    waiting: VecDeque<Vec<Span>>,
    /// The most parts that the next round reads.
    tasks: usize,
    held: Reservation,
    /// No round has been read yet.
    is_new: bool,
    /// The rows that have passed the filter in the last rounds.
    rows_passed: u64,
}

/// The reduction that returns the columns which the consumer of the scan reads.
pub fn wanted_columns(node: &Scan) -> Reduction {
    Reduction::Rows { is_wanted: node.columns.iter().map(|column| !node.filter_only.contains(column)).collect() }
}

/// The fragment of a scan, and the spans of its parts. `None` if the ranges cannot run it, or if the scan is too short to gain
/// from it.
pub async fn plan_fragment(
    ctx: &Context,
    node: &PlanRef<Scan>,
    wanted: Wanted<'_>,
) -> SqlResult<Option<(Fragment, Vec<Vec<Span>>)>> {
    let is_plain = node.is_large()
        && matches!(node.ranges, KeyRanges::All | KeyRanges::Some(_))
        && !(node.ordered && node.shards_read().is_some());
    if !is_plain {
        return Ok(None);
    }
    let (reader, host) = (Reader::new(ctx, node)?, &ctx.shared.host);
    let fragment = |layout| push_down::fragment_over(wanted.filter, wanted.reduction, layout, ctx);
    let Some(mut fragment) = reader.entry_layout().and_then(fragment) else { return Ok(None) };
    let Targets::Spans(spans) = scan_targets(ctx, node, reader.index(), &[]).await? else { return Ok(None) };
    if spans.iter().any(|span| ctx.txn().has_own_writes(ctx.snapshot(), span)) {
        return Ok(None);
    }
    if host.is_version_active(V6).await {
        fragment.key_filters = wanted.key_filters.clone();
    } else if matches!(fragment.reduction, Reduction::Rows { .. }) || !host.is_version_active(V5).await {
        return Ok(None);
    }
    let parts_max = if wanted.is_small { ctx.shared.env.knobs().scan_tasks.max(1) } else { usize::MAX };
    Ok(Some((fragment, division::parts(node, reader.index(), spans, parts_max))))
}

impl FragmentScan {
    /// `None` where [`plan_fragment`] has none.
    pub async fn open(ctx: &Context, node: &PlanRef<Scan>, wanted: Wanted<'_>) -> SqlResult<Option<FragmentScan>> {
        let is_small = wanted.is_small;
        let Some((fragment, parts)) = plan_fragment(ctx, node, wanted).await? else { return Ok(None) };
        let (program, tasks) = (Some(fragment.encode().into()), ctx.shared.env.knobs().scan_tasks.max(1));
        Ok(Some(FragmentScan {
            spec: ScanSpec { reverse: node.reverse, program, ..ScanSpec::new(ctx.snapshot(), Span::default()) },
            width: fragment.width(),
            started: VecDeque::new(),
            waiting: parts.into(),
            // A consumer that needs only the first rows does not wait for the other parts.
            tasks: if is_small { tasks } else { 1 },
            held: ctx.reservation(),
            is_new: true,
            rows_passed: 0,
            node: node.clone(),
        }))
    }

    /// The next tuples; `None` at the end.
    pub async fn next(&mut self, ctx: &Context) -> SqlResult<Option<Batch>> {
        loop {
            ctx.yield_if_due().await?;
            while let Some(first) = self.started.front_mut() {
                match first.take_batch()? {
                    Some(batch) => return Ok(Some(batch)),
                    None if first.has_ended() => drop(self.started.pop_front()),
                    None => break,
                }
            }
            self.held.clear();
            if self.started.is_empty() && self.waiting.is_empty() {
                return Ok(None);
            }
            self.read_round(ctx).await;
        }
    }

    /// The number of rows that have passed the filter since the last call.
    pub fn take_rows_passed(&mut self) -> u64 {
        std::mem::take(&mut self.rows_passed)
    }

    /// Reads at least a page of the first part.
    async fn read_round(&mut self, ctx: &Context) {
        while self.started.len() < self.tasks
            && let Some(spans) = self.waiting.pop_front()
        {
            let scans = spans.into_iter().map(|span| ctx.txn().scan(ScanSpec { span, ..self.spec.clone() }));
            self.started.push_back(Part::new(scans.collect(), self.width));
        }
        let bytes_max = (ctx.shared.memory.limit_bytes() / AHEAD_MEMORY_DIVISOR).clamp(1, AHEAD_BYTES_MAX);
        let hungry = self.started.iter_mut().take(self.tasks).filter(|part| part.needs_more(bytes_max));
        match &mut hungry.collect::<Vec<&mut Part>>()[..] {
            [only] => only.read_page().await,
            parts => read_in_parallel(ctx, parts, bytes_max).await,
        }
        let rows = self.started.iter_mut().map(Part::take_rows_passed).sum();
        ctx.shared.host.count_reads(&self.node, u64::from(std::mem::take(&mut self.is_new)), rows);
        self.rows_passed += rows;
        let has_memory = self.held.grow(self.started.iter().map(Part::bytes).sum()).is_ok();
        self.tasks = if has_memory { ctx.shared.env.knobs().scan_tasks.max(1) } else { 1 };
    }
}

/// The tasks stop as soon as this future is dropped, which is how a statement is cancelled.
async fn read_in_parallel(ctx: &Context, parts: &mut [&mut Part], bytes_max: usize) {
    let spawn = |slot: &mut &mut Part| {
        let (mut part, (mut sender, receiver)) = (std::mem::replace(*slot, Part::lost()), oneshot::channel());
        ctx.shared.env.spawn("scan fragment", async move {
            tokio::select! {
                biased;
                () = sender.closed() => return,
                () = part.read_up_to(bytes_max) => {}
            }
            let _consumer_is_gone = sender.send(part);
        });
        receiver
    };
    let receivers: Vec<oneshot::Receiver<Part>> = parts.iter_mut().map(spawn).collect();
    for (slot, receiver) in parts.iter_mut().zip(receivers) {
        if let Ok(part) = receiver.await {
            **slot = part;
        }
    }
}
