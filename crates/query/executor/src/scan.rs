//! Reads the rows of a table through one of its indexes.
//!
//! Point keys are looked up together. Spans are read page by page, and those of several shards in parallel ([`merge`]).
//! If the index is not covering, the rows of each page are fetched by their primary keys.
//!
//! A large scan whose consumer reads all rows runs as a [`fragment`].
//!
//! Ranges evaluate the filter where they can. Only rows that pass it are locked, by their keys in the primary index: in
//! the same request if the ranges know which rows these are, and otherwise in a second one.

mod fragment;
mod merge;
mod push_down;
mod reader;
mod skip_locked;

use std::collections::VecDeque;

use bytes::Bytes;
use columnar::fragment::{KeyFilter, Reduction};
use keyspace::{Key, Span};
use planner::plan::{self, failure::can_fail};
use sqlstate::SqlResult;
use txn::{LockMode, LockSpec, LockWait, ScanSpec};

use self::merge::Merge;
use crate::deferred_error::DeferredError;
use crate::expressions::Predicate;
use crate::operator::KeyFilters;
use crate::spans::{Targets, scan_targets};
use crate::{BATCH_ROWS, Batch, Context, Demand, NextBatch, Operator, PlanRef};

pub use self::fragment::{FragmentScan, Part, Wanted, plan_fragment, wanted_columns};
pub use self::push_down::{fragment_over, program_over, self_contained};
pub use self::reader::{KeyedRow, Reader};
pub use self::skip_locked::SkipLockedScan;

pub struct Scan {
    node: PlanRef<plan::Scan>,
    lock: Option<(LockMode, LockWait)>,
    filter: Option<Predicate>,
    key_filters: KeyFilters,
    demand: Demand,
    state: State,
    error: DeferredError,
}

#[expect(clippy::large_enum_variant, reason = "there is one for each scan of a plan")]
enum State {
    NotStarted,
    Running(Running),
    Fragment(Box<FragmentScan>),
    Done,
}

struct Running {
    reader: Reader,
    source: Source,
    /// The entries of a page whose rows have not been fetched yet, and how many were fetched last.
    unfetched: Vec<(Key, Bytes)>,
    fetched_last: usize,
}

#[expect(clippy::large_enum_variant, reason = "there is one for each scan of a plan")]
enum Source {
    Points(VecDeque<Key>),
    Spans { left: VecDeque<Span>, open: Option<OpenSpan> },
    Shards(Box<Merge>),
}

/// A span that is being read.
struct OpenSpan {
    scan: txn::Scan,
    /// The ranges have filtered the rows and sent only the scan's columns.
    is_pushed: bool,
    /// The rows are locked already.
    is_locked: bool,
}

/// The response to one request.
struct Page {
    entries: Vec<(Key, Bytes)>,
    is_pushed: bool,
    is_locked: bool,
}

impl Scan {
    pub fn new(node: PlanRef<plan::Scan>) -> Scan {
        let (filter, error) = (node.try_map(|node| node.filter.as_ref()).map(Predicate::new), DeferredError::default());
        let (key_filters, demand) = (KeyFilters::new(), Demand::default());
        Scan { lock: node.lock, node, filter, key_filters, demand, state: State::NotStarted, error }
    }

    /// A scan whose consumer may stop early.
    pub fn for_demand(node: PlanRef<plan::Scan>, demand: &Demand) -> Scan {
        Scan { demand: demand.clone(), ..Scan::new(node) }
    }

    /// A scan whose filter, which no range could evaluate, is evaluated by the operator above.
    pub fn unfiltered(node: PlanRef<plan::Scan>, demand: &Demand) -> Scan {
        Scan { filter: None, ..Scan::for_demand(node, demand) }
    }

    /// A scan for a statement that is going to change the rows.
    pub fn locking(node: PlanRef<plan::Scan>, mode: LockMode) -> Scan {
        Scan { lock: node.lock.or(Some((mode, LockWait::Block { timeout: None }))), ..Scan::new(node) }
    }

    /// The ranges evaluate the filter if they can. Otherwise they send the columns that it needs.
    async fn open_fragment(&mut self, ctx: &Context) -> SqlResult<Option<FragmentScan>> {
        let (node, key_filters) = (&self.node, &self.key_filters);
        let rows = |filter, reduction| Wanted { filter, key_filters, reduction, is_small: false };
        match FragmentScan::open(ctx, node, rows(node.filter.as_ref(), wanted_columns(node))).await? {
            None if node.filter.is_some() => {
                let all_columns = Reduction::Rows { is_wanted: vec![true; node.columns.len()] };
                FragmentScan::open(ctx, node, rows(None, all_columns)).await
            }
            filtered => {
                self.filter.take_if(|_| filtered.is_some());
                Ok(filtered)
            }
        }
    }

    async fn start(&mut self, ctx: &Context) -> SqlResult<State> {
        if ctx.is_large(&self.node)
            && self.lock.is_none()
            && self.demand.rows() == usize::MAX
            && let Some(scan) = Box::pin(self.open_fragment(ctx)).await?
        {
            return Ok(State::Fragment(Box::new(scan)));
        }
        ctx.shared.host.count_reads(&self.node, 1, 0);
        let mut reader = Reader::new(ctx, &self.node)?;
        let targets = scan_targets(ctx, &self.node, reader.index(), &[]).await?;
        // A range that does not know where the consumer stops would raise the errors of rows beyond that.
        let may_stop_early = self.demand.rows() < usize::MAX && self.node.limit_hint.is_none();
        if let (Some(filter), Targets::Spans(_)) = (&self.node.filter, &targets)
            && !(may_stop_early && can_fail(filter))
        {
            reader.push_down(ctx, filter, self.lock.is_some()).await;
        }
        let source = match targets {
            Targets::Points(keys) => Source::Points(in_order(keys, self.node.reverse)),
            Targets::Spans(spans) if self.node.shards_read().is_some() => {
                let request = Request { node: &self.node, reader: &reader, lock: self.lock };
                Source::Shards(Box::new(Merge::new(ctx, &request, &spans)))
            }
            Targets::Spans(spans) => Source::Spans { left: in_order(spans, self.node.reverse), open: None },
        };
        Ok(State::Running(Running { reader, source, unfetched: Vec::new(), fetched_last: 0 }))
    }

    /// The rows of the next page that pass the filter, perhaps none, and the outcome of filtering. `None` at the end.
    async fn read(&mut self, ctx: &Context) -> SqlResult<Option<(Batch, SqlResult<()>)>> {
        let (mut batch, is_filtered) = match &mut self.state {
            State::NotStarted | State::Done => return Ok(None),
            State::Fragment(scan) => match Box::pin(scan.next(ctx)).await? {
                Some(batch) => (batch, false),
                None => return Ok(None),
            },
            State::Running(running) => {
                let Some(page) = running.next_page(ctx, &self.node, self.lock, &self.demand).await? else {
                    return Ok(None);
                };
                let is_pushed = page.is_pushed;
                if let Some(wanted) = self.lock.filter(|_| !page.is_locked) {
                    let filter = self.filter.as_mut().filter(|_| !is_pushed);
                    return Box::pin(locked_rows(ctx, &running.reader, page, filter, wanted)).await.map(Some);
                }
                (running.reader.batch(ctx, page.entries, is_pushed).await?, is_pushed)
            }
        };
        let outcome = match self.filter.as_mut().filter(|_| !is_filtered) {
            Some(filter) => filter.retain(ctx, &mut batch).await,
            None => Ok(()),
        };
        Ok(Some((batch, outcome)))
    }
}

impl Running {
    /// Where each entry costs a fetch of its row, a page is returned in growing parts, the first as large as the demand.
    async fn next_page(
        &mut self,
        ctx: &Context,
        node: &plan::Scan,
        lock: Option<(LockMode, LockWait)>,
        demand: &Demand,
    ) -> SqlResult<Option<Page>> {
        ctx.yield_if_due().await?;
        let mut page = Page { entries: std::mem::take(&mut self.unfetched), is_pushed: false, is_locked: false };
        if page.entries.is_empty() {
            let request = Request { node, reader: &self.reader, lock };
            let Some(read) = self.source.next(ctx, &request).await? else { return Ok(None) };
            ctx.shared.host.count_reads(node, 0, read.entries.len() as u64);
            page = read;
        }
        if lock.is_none() && !self.reader.is_covering() {
            self.fetched_last = demand.rows().max(self.fetched_last * 2).min(page.entries.len());
            self.unfetched = page.entries.split_off(self.fetched_last);
        }
        Ok(Some(page))
    }

    /// Whether the end is known without a further request.
    fn has_ended(&self) -> bool {
        self.unfetched.is_empty() && matches!(&self.source, Source::Points(keys) if keys.is_empty())
    }
}

fn in_order<T>(list: Vec<T>, reverse: bool) -> VecDeque<T> {
    if reverse { list.into_iter().rev().collect() } else { list.into() }
}

/// The options of a scan's read requests.
struct Request<'r> {
    node: &'r plan::Scan,
    reader: &'r Reader,
    lock: Option<(LockMode, LockWait)>,
}

impl Request<'_> {
    /// The lock to take while reading, if every row that is read passes the filter.
    fn lock_spec(&self, is_filtered: bool) -> Option<LockSpec> {
        let (mode, wait) = self.lock?;
        let all_wanted = is_filtered || self.node.filter.is_none();
        (all_wanted && self.reader.index().is_primary()).then_some(LockSpec { mode, wait, absent_too: false })
    }

    fn open(&self, ctx: &Context, span: Span) -> OpenSpan {
        let program = self.program(ctx, &span);
        let is_pushed = program.is_some();
        let lock = self.lock_spec(is_pushed);
        let spec = ScanSpec {
            reverse: self.node.reverse,
            rows_max: self.rows_max(is_pushed),
            program,
            lock,
            ..ScanSpec::new(ctx.snapshot(), span)
        };
        OpenSpan { scan: ctx.txn().scan(spec), is_pushed, is_locked: lock.is_some() }
    }

    /// The most rows to fetch; 0 for no limit. If the gateway filters, the number of rows needed is unknown.
    fn rows_max(&self, is_pushed: bool) -> u64 {
        let all_wanted = is_pushed || self.node.filter.is_none();
        if all_wanted { self.node.limit_hint.unwrap_or(0) } else { 0 }
    }

    fn program(&self, ctx: &Context, span: &Span) -> Option<Bytes> {
        self.reader.program(ctx, span)
    }
}

impl Source {
    /// Entries, at least one; `None` at the end.
    async fn next(&mut self, ctx: &Context, request: &Request<'_>) -> SqlResult<Option<Page>> {
        match self {
            Source::Points(keys) => {
                while !keys.is_empty() {
                    ctx.yield_if_due().await?;
                    let now: Vec<Key> = keys.drain(..keys.len().min(BATCH_ROWS)).collect();
                    let lock = request.lock_spec(false);
                    let values = ctx.txn().get(ctx.snapshot(), &now, lock).await?;
                    let found = now.into_iter().zip(values).filter_map(|(key, value)| Some((key, value?)));
                    let entries: Vec<_> = found.collect();
                    if !entries.is_empty() {
                        return Ok(Some(Page { entries, is_pushed: false, is_locked: lock.is_some() }));
                    }
                }
                Ok(None)
            }
            Source::Spans { left, open } => loop {
                let current = match open {
                    Some(current) => current,
                    None => match left.pop_front() {
                        Some(span) => open.insert(request.open(ctx, span)),
                        None => return Ok(None),
                    },
                };
                let page = current.scan.next_page().await?;
                if !page.is_empty() {
                    let entries = page.into_iter().map(|entry| (entry.key, entry.value)).collect();
                    let (is_pushed, is_locked) = (current.is_pushed, current.is_locked);
                    return Ok(Some(Page { entries, is_pushed, is_locked }));
                }
                *open = None;
                ctx.step().await?;
            },
            Source::Shards(merge) => merge.next(ctx, request.reader.index()).await,
        }
    }
}

/// Locks rows and drops those that SKIP LOCKED passes over.
pub async fn lock(ctx: &Context, rows: &mut Vec<KeyedRow>, mode: LockMode, wait: LockWait) -> SqlResult<()> {
    let keys: Vec<Key> = rows.iter().map(|row| row.key.clone()).collect();
    let lock = LockSpec { mode, wait, absent_too: false };
    let found = ctx.txn().get(ctx.snapshot(), &keys, Some(lock)).await?;
    let mut found = found.into_iter();
    // No row has a newer version, or the request would have failed with a statement retry.
    rows.retain(|_| found.next().flatten().is_some());
    Ok(())
}

/// The rows of a page that pass the filter, locked, and the outcome of filtering.
async fn locked_rows(
    ctx: &Context,
    reader: &Reader,
    page: Page,
    filter: Option<&mut Predicate>,
    (mode, wait): (LockMode, LockWait),
) -> SqlResult<(Batch, SqlResult<()>)> {
    let mut rows = match page.is_pushed {
        true => reader.pushed_rows(ctx, page.entries).await?,
        false => reader.rows(ctx, page.entries, true).await?,
    };
    let mut outcome = Ok(());
    if let Some(filter) = filter {
        let read = std::mem::take(&mut rows);
        outcome = filter.select(ctx, &mut read.into_iter(), &mut rows).await;
    }
    if !rows.is_empty() {
        lock(ctx, &mut rows, mode, wait).await?;
    }
    Ok((rows.into_iter().map(|keyed| keyed.row).collect(), outcome))
}

impl Operator for Scan {
    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        self.key_filters.push((column, filter.clone()));
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        if matches!(&self.state, State::Running(running) if running.has_ended()) && self.error.raise().is_ok() {
            return NextBatch::end();
        }
        NextBatch::new(async move {
            self.error.raise()?;
            if matches!(self.state, State::NotStarted) {
                self.state = self.start(ctx).await?;
            }
            while let Some((batch, outcome)) = self.read(ctx).await? {
                if let Some(batch) = self.error.batch(batch, outcome)? {
                    return Ok(Some(batch));
                }
            }
            self.state = State::Done;
            Ok(None)
        })
    }
}
