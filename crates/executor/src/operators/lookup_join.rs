//! Looks up the matching rows of a table for each input row.
//!
//! If the join key identifies at most one row, the lookups of a whole batch are one request. Otherwise each input row
//! has its own scan, and several of these run at once.

use catalog::SqlResult;
use expr::Datum;
use futures::future::try_join_all;
use keyspace::Key;
use planner::plan::{JoinKind, Node, Scan};

use super::join::{JoinCondition, push_left_only};
use crate::deferred_error::DeferredError;
use crate::expressions::Predicate;
use crate::operator::BufferedInput;
use crate::plan_ref::node_part;
use crate::scan::{KeyedRow, Reader, lock};
use crate::spans::{Entries, Targets, scan_targets};
use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator, PlanRef};

/// The most input rows that are looked up together. Each may match many rows.
const KEYS_MAX: usize = 256;

/// The scans that wait for their ranges at the same time.
const SCANS_MAX: usize = 16;

pub struct LookupJoin {
    input: BufferedInput,
    lookup: Lookup,
    reader: Option<Reader>,
    demand: Demand,
    /// How many input rows were last looked up together. It starts at the demand, and doubles.
    keys_max: usize,
    error: DeferredError,
}

struct Lookup {
    kind: JoinKind,
    scan: PlanRef<Scan>,
    filter: Option<Predicate>,
    condition: JoinCondition,
}

impl LookupJoin {
    pub fn new(input: BoxOperator, kind: JoinKind, plan: &PlanRef, demand: &Demand) -> LookupJoin {
        assert!(!matches!(kind, JoinKind::Right | JoinKind::Full), "a lookup join cannot find unmatched table rows");
        let scan = node_part!(plan, Node::LookupJoin { scan, .. } => &**scan);
        let filter = scan.try_map(|scan| scan.filter.as_ref()).map(Predicate::new);
        let condition =
            JoinCondition::new(node_part!(plan, Node::LookupJoin { condition, .. } => condition).transpose());
        let lookup = Lookup { kind, scan, filter, condition };
        let (input, demand, error) = (BufferedInput::new(input), demand.clone(), DeferredError::default());
        LookupJoin { input, lookup, reader: None, demand, keys_max: 0, error }
    }

    async fn fill(&mut self, ctx: &Context, output: &mut Batch) -> SqlResult<()> {
        while output.is_empty() {
            self.keys_max = self.demand.rows().max(self.keys_max * 2).min(KEYS_MAX);
            let Some(batch) = self.input.next(ctx, self.keys_max).await? else { break };
            ctx.yield_if_due().await?;
            let reader = match &mut self.reader {
                Some(reader) => reader,
                none => none.insert(Reader::new(ctx, &self.lookup.scan)?),
            };
            let found = self.lookup.look_up(ctx, reader, &batch).await?;
            for (index, found) in found.into_iter().enumerate() {
                let found = self.lookup.filter_and_lock(ctx, found).await?;
                self.lookup.join(ctx, batch.row(index), found, output).await?;
            }
        }
        Ok(())
    }
}

impl Lookup {
    /// The table rows for each input row, before the filter and the join condition are applied.
    async fn look_up(&self, ctx: &Context, reader: &Reader, outer: &Batch) -> SqlResult<Vec<Vec<KeyedRow>>> {
        let mut wanted: Vec<Targets> = Vec::with_capacity(outer.len());
        for index in 0..outer.len() {
            wanted.push(scan_targets(ctx, &self.scan, reader.index(), outer.row(index)).await?);
        }
        let mut found: Vec<Vec<KeyedRow>> = Vec::with_capacity(outer.len());
        let (mut points, mut scans): (Vec<(usize, Key)>, Vec<_>) = Default::default();
        for (at, wanted) in wanted.into_iter().enumerate() {
            found.push(Vec::new());
            match wanted {
                Targets::Points(keys) => points.extend(keys.into_iter().map(|key| (at, key))),
                spans => scans.push((at, spans)),
            }
        }
        while !scans.is_empty() {
            let mut reads = Vec::with_capacity(SCANS_MAX);
            for (at, spans) in scans.drain(..scans.len().min(SCANS_MAX)) {
                reads.push(async move { SqlResult::Ok((at, self.read_spans(ctx, reader, spans).await?)) });
            }
            try_join_all(reads).await?.into_iter().for_each(|(at, rows)| found[at] = rows);
        }
        if points.is_empty() {
            return Ok(found);
        }
        // Rows of a batch often have the same key.
        let mut keys: Vec<Key> = points.iter().map(|(_, key)| key.clone()).collect();
        keys.sort_unstable();
        keys.dedup();
        let values = ctx.txn().get(ctx.snapshot(), &keys, None).await?;
        let mut entries = Vec::new();
        let mut owners = Vec::new();
        for (at, key) in points {
            let position = keys.binary_search(&key).expect("all keys were requested");
            if let Some(value) = &values[position] {
                entries.push((key, value.clone()));
                owners.push(at);
            }
        }
        let rows = reader.rows(ctx, entries, self.scan.lock.is_some()).await?;
        for (at, row) in owners.into_iter().zip(rows) {
            found[at].push(row);
        }
        Ok(found)
    }

    async fn read_spans(&self, ctx: &Context, reader: &Reader, spans: Targets) -> SqlResult<Vec<KeyedRow>> {
        let (mut entries, mut rows) = (Entries::new(spans, self.scan.reverse), Vec::new());
        while let Some(page) = entries.next(ctx).await? {
            if !page.is_empty() {
                rows.extend(reader.rows(ctx, page, self.scan.lock.is_some()).await?);
            }
        }
        Ok(rows)
    }

    async fn join(&mut self, ctx: &Context, left: &[Datum], found: Vec<KeyedRow>, output: &mut Batch) -> SqlResult<()> {
        let mut has_match = false;
        for right in found {
            ctx.step().await?;
            if !self.condition.holds(ctx, left, &right.row).await? {
                continue;
            }
            has_match = true;
            if !self.kind.returns_right() {
                break;
            }
            output.push_parts(&[left, &right.row]);
        }
        push_left_only(output, self.kind, left, has_match, self.scan.columns.len());
        Ok(())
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
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            self.error.raise()?;
            let mut output = Batch::default();
            let outcome = self.fill(ctx, &mut output).await;
            self.error.batch(output, outcome)
        })
    }
}
