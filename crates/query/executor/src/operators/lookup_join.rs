//! Looks up the matching rows of a table for each input row.
//!
//! If the join key identifies at most one row, the lookups of a whole batch are one request. Otherwise each input row
//! has its own scan, and several of these run at once.

use std::collections::VecDeque;

use columnar::fragment::KeyFilter;
use futures::future::try_join_all;
use keyspace::Key;
use planner::plan::{JoinKind, Node, Scan};
use sqlstate::SqlResult;
use types::Datum;

use super::join::{JoinCondition, push_left_only};
use crate::deferred_error::DeferredError;
use crate::expressions::Predicate;
use crate::operator::BufferedInput;
use crate::plan_ref::node_part;
use crate::scan::{KeyedRow, Reader, lock};
use crate::spans::{Entries, Targets, scan_targets};
use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator, PlanRef};

/// The most input rows that are looked up together. A page of matches is held for each.
const KEYS_MAX: usize = 256;

/// The scans that wait for their ranges at the same time.
const SCANS_MAX: usize = 16;

pub struct LookupJoin {
    input: BufferedInput,
    input_width: usize,
    lookup: Lookup,
    reader: Option<Reader>,
    demand: Demand,
    /// How many input rows were last looked up together. It starts at the demand, and doubles.
    keys_max: usize,
    /// The input rows that have been looked up, and the matches of those from `position` on.
    outer: Batch,
    position: usize,
    pending: VecDeque<Matches>,
    error: DeferredError,
}

struct Lookup {
    kind: JoinKind,
    scan: PlanRef<Scan>,
    filter: Option<Predicate>,
    condition: JoinCondition,
}

/// The table rows for one input row, before the filter and the join condition are applied.
#[derive(Default)]
struct Matches {
    page: Vec<KeyedRow>,
    /// The scan that may have further pages.
    rest: Option<Box<Entries>>,
    has_match: bool,
}

impl LookupJoin {
    pub fn new(input: BoxOperator, kind: JoinKind, plan: &PlanRef, demand: &Demand) -> LookupJoin {
        assert!(!matches!(kind, JoinKind::Right | JoinKind::Full), "a lookup join cannot find unmatched table rows");
        let scan = node_part!(plan, Node::LookupJoin { scan, .. } => &**scan);
        let filter = scan.try_map(|scan| scan.filter.as_ref()).map(Predicate::new);
        let condition =
            JoinCondition::new(node_part!(plan, Node::LookupJoin { condition, .. } => condition).transpose());
        LookupJoin {
            input: BufferedInput::new(input),
            input_width: plan.node.input_list()[0].width(),
            lookup: Lookup { kind, scan, filter, condition },
            reader: None,
            demand: demand.clone(),
            keys_max: 0,
            outer: Batch::default(),
            position: 0,
            pending: VecDeque::new(),
            error: DeferredError::default(),
        }
    }

    async fn fill(&mut self, ctx: &Context, output: &mut Batch) -> SqlResult<()> {
        let reader = match &mut self.reader {
            Some(reader) => reader,
            none => none.insert(Reader::new(ctx, &self.lookup.scan)?),
        };
        while !output.is_full() {
            if let Some(matches) = self.pending.front_mut() {
                if self.lookup.join_page(ctx, reader, self.outer.row(self.position), matches, output).await? {
                    self.pending.pop_front();
                    self.position += 1;
                }
                continue;
            }
            if !output.is_empty() {
                break;
            }
            self.keys_max = self.demand.rows().max(self.keys_max * 2).min(KEYS_MAX);
            let Some(outer) = self.input.next(ctx, self.keys_max).await? else { break };
            ctx.yield_if_due().await?;
            self.pending = self.lookup.look_up(ctx, reader, &outer).await?.into();
            (self.outer, self.position) = (outer, 0);
        }
        Ok(())
    }
}

impl Lookup {
    /// The first page of table rows for each input row.
    async fn look_up(&self, ctx: &Context, reader: &Reader, outer: &Batch) -> SqlResult<Vec<Matches>> {
        let (mut found, mut points) = (Vec::with_capacity(outer.len()), Vec::new());
        for at in 0..outer.len() {
            let mut matches = Matches::default();
            match scan_targets(ctx, &self.scan, reader.index(), outer.row(at)).await? {
                Targets::Points(keys) => points.extend(keys.into_iter().map(|key| (at, key))),
                spans => matches.rest = Some(Box::new(Entries::new(spans, self.scan.reverse))),
            }
            found.push(matches);
        }
        for chunk in found.chunks_mut(SCANS_MAX) {
            let mut reads = Vec::new();
            for matches in chunk.iter_mut().filter(|matches| matches.rest.is_some()) {
                reads.push(self.read_page(ctx, reader, matches));
            }
            try_join_all(reads).await?;
        }
        if !points.is_empty() {
            self.read_points(ctx, reader, points, &mut found).await?;
        }
        let rows = found.iter().map(|matches| matches.page.len() as u64).sum();
        ctx.shared.host.count_reads(&self.scan, outer.len() as u64, rows);
        Ok(found)
    }

    /// `points` are pairs of an index into `found` and a key.
    async fn read_points(
        &self,
        ctx: &Context,
        reader: &Reader,
        points: Vec<(usize, Key)>,
        found: &mut [Matches],
    ) -> SqlResult<()> {
        // Rows of a batch often have the same key.
        let mut keys: Vec<Key> = points.iter().map(|(_, key)| key.clone()).collect();
        keys.sort_unstable();
        keys.dedup();
        let values = ctx.txn().get(ctx.snapshot(), &keys, None).await?;
        let (mut entries, mut owners) = (Vec::new(), Vec::new());
        for (at, key) in points {
            if let Some(value) = &values[keys.binary_search(&key).expect("all keys were requested")] {
                entries.push((key, value.clone()));
                owners.push(at);
            }
        }
        let rows = reader.rows(ctx, entries, self.scan.lock.is_some()).await?;
        owners.into_iter().zip(rows).for_each(|(at, row)| found[at].page.push(row));
        Ok(())
    }

    /// Reads the next page, or ends the scan.
    async fn read_page(&self, ctx: &Context, reader: &Reader, matches: &mut Matches) -> SqlResult<()> {
        while let Some(rest) = &mut matches.rest {
            match rest.next(ctx).await? {
                None => matches.rest = None,
                Some(entries) if entries.is_empty() => {}
                Some(entries) => {
                    matches.page = reader.rows(ctx, entries, self.scan.lock.is_some()).await?;
                    break;
                }
            }
        }
        Ok(())
    }

    /// Joins an input row with the current page of its matches. Returns whether the row is finished.
    async fn join_page(
        &mut self,
        ctx: &Context,
        reader: &Reader,
        left: &[Datum],
        matches: &mut Matches,
        output: &mut Batch,
    ) -> SqlResult<bool> {
        for right in self.filter_and_lock(ctx, std::mem::take(&mut matches.page)).await? {
            ctx.step().await?;
            if self.condition.holds(ctx, left, &right.row).await? {
                matches.has_match = true;
                if !self.kind.returns_right() {
                    matches.rest = None;
                    break;
                }
                output.push_parts(&[left, &right.row]);
            }
        }
        self.read_page(ctx, reader, matches).await?;
        let is_finished = matches.page.is_empty();
        if is_finished {
            push_left_only(output, self.kind, left, matches.has_match, self.scan.columns.len());
        }
        Ok(is_finished)
    }

    async fn filter_and_lock(&mut self, ctx: &Context, rows: Vec<KeyedRow>) -> SqlResult<Vec<KeyedRow>> {
        let mut kept = match &mut self.filter {
            None => rows,
            Some(filter) => {
                let mut kept = Vec::with_capacity(rows.len());
                filter.select(ctx, &mut rows.into_iter(), &mut kept).await?;
                kept
            }
        };
        if let Some((mode, wait)) = self.scan.lock.filter(|_| !kept.is_empty()) {
            lock(ctx, &mut kept, mode, wait).await?;
        }
        Ok(kept)
    }
}

impl Operator for LookupJoin {
    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        if column < self.input_width {
            self.input.restrict(column, filter);
        }
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            self.error.raise()?;
            let mut output = Batch::default();
            let outcome = self.fill(ctx, &mut output).await;
            self.error.batch(output, outcome)
        })
    }
}
