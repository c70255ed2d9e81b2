//! Looks up the matching rows of a table for each input row.
//!
//! If the join key identifies at most one row, the lookups of a whole batch are one request. Otherwise each input row
//! has its own scan.

use catalog::SqlResult;
use expr::Row;
use keyspace::Key;
use planner::plan::{JoinKind, Node, Scan};

use super::join::{JoinCondition, left_only};
use crate::deferred_error::DeferredError;
use crate::expressions::Predicate;
use crate::operator::BufferedInput;
use crate::plan_ref::node_part;
use crate::scan::{KeyedRow, Reader, lock};
use crate::spans::{Entries, Targets, scan_targets};
use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator, PlanRef};

/// The most input rows that are looked up together. Each may match many rows.
const KEYS_MAX: usize = 256;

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
            for (left, found) in batch.into_iter().zip(found) {
                let found = self.lookup.filter_and_lock(ctx, found).await?;
                self.lookup.join(ctx, left, found, output).await?;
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
        let is_locking = self.scan.lock.is_some();
        let mut found: Vec<Vec<KeyedRow>> = Vec::with_capacity(outer.len());
        let mut points: Vec<(usize, Key)> = Vec::new();
        for (at, wanted) in wanted.into_iter().enumerate() {
            found.push(Vec::new());
            match wanted {
                Targets::Points(keys) => points.extend(keys.into_iter().map(|key| (at, key))),
                spans => {
                    let mut entries = Entries::new(spans, self.scan.reverse);
                    while let Some(page) = entries.next(ctx).await? {
                        if !page.is_empty() {
                            found[at].extend(reader.rows(ctx, page, is_locking).await?);
                        }
                    }
                }
            }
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
        let rows = reader.rows(ctx, entries, is_locking).await?;
        for (at, row) in owners.into_iter().zip(rows) {
            found[at].push(row);
        }
        Ok(found)
    }

    async fn join(&mut self, ctx: &Context, left: Row, found: Vec<KeyedRow>, output: &mut Batch) -> SqlResult<()> {
        let mut has_match = false;
        for right in found {
            ctx.step().await?;
            let Some(joined) = self.condition.join(ctx, &left, &right.row).await? else { continue };
            has_match = true;
            if !self.kind.returns_right() {
                break;
            }
            output.push(joined);
        }
        output.extend(left_only(self.kind, left, has_match, self.scan.columns.len()));
        Ok(())
    }

    async fn filter_and_lock(&mut self, ctx: &Context, rows: Vec<KeyedRow>) -> SqlResult<Vec<KeyedRow>> {
        let mut kept = match &mut self.filter {
            None => rows,
            Some(filter) => {
                let mut kept = Vec::with_capacity(rows.len());
                filter.select(ctx, &mut rows.into_iter(), usize::MAX, &mut kept).await?;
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
