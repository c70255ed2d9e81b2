//! For each row of the input, rows of a table that its values name.
//!
//! Where the values name one row each, the look-ups of a whole batch are one request; else each input row has a scan of
//! its own.

use expr::Row;
use keyspace::{Key, Span};
use txn::{ScanSpec, Visible};

use super::deferred_error::DeferredError;
use super::demand::Pieces;
use super::hash_join::pad_right;
use super::scan::{Located, Reader, keep_passing, lock};
use super::sorted_lists::Specialised;
use super::spans::{Targets, targets};
use super::{BoxOperator, Context, Demand, NextBatch, Operator};
use catalog::SqlError;
use catalog::SqlResult;
use planner::plan::{JoinKind, Scan};

/// Input rows that are looked up together at most: each may name many rows.
const KEYS_MAX: usize = 256;

pub struct LookupJoin<'p> {
    input: Pieces<'p>,
    lookup: Lookup<'p>,
    reader: Option<Reader>,
    demand: Demand,
    /// How many input rows were last looked up together. It starts at the demand, and doubles.
    keys_max: usize,
    error: DeferredError,
}

/// What is joined, apart from where the rows come from.
struct Lookup<'p> {
    kind: JoinKind,
    scan: &'p Scan,
    filter: Option<Specialised<'p>>,
    condition: Option<Specialised<'p>>,
}

impl<'p> LookupJoin<'p> {
    pub fn new(
        input: BoxOperator<'p>,
        kind: JoinKind,
        scan: &'p Scan,
        condition: Option<&'p expr::Expr>,
        demand: &Demand,
    ) -> SqlResult<LookupJoin<'p>> {
        match kind {
            JoinKind::Right | JoinKind::Full => {
                Err(SqlError::new(sqlstate::INTERNAL_ERROR, "a lookup join cannot keep rows that no input row names"))
            }
            _ => {
                let (filter, condition) = (scan.filter.as_ref().map(Specialised::new), condition.map(Specialised::new));
                let lookup = Lookup { kind, scan, filter, condition };
                let (input, demand, error) = (Pieces::new(input), demand.clone(), DeferredError::default());
                Ok(LookupJoin { input, lookup, reader: None, demand, keys_max: 0, error })
            }
        }
    }

    async fn fill(&mut self, ctx: &Context, out: &mut Vec<Row>) -> SqlResult<()> {
        while out.is_empty() {
            self.keys_max = self.demand.rows().max(self.keys_max * 2).min(KEYS_MAX);
            let Some(rows) = self.input.next(ctx, self.keys_max).await? else { break };
            ctx.breathe().await?;
            let reader = match &mut self.reader {
                Some(reader) => reader,
                none => none.insert(Reader::new(self.lookup.scan, ctx)?),
            };
            let found = self.lookup.look_up(ctx, reader, &rows).await?;
            for (left, found) in rows.into_iter().zip(found) {
                let found = self.lookup.filter_and_lock(ctx, found).await?;
                self.lookup.join(ctx, left, found, out).await?;
            }
        }
        Ok(())
    }
}

impl Lookup<'_> {
    /// The rows that each input row names, before filter and condition.
    async fn look_up(&self, ctx: &Context, reader: &Reader, outer: &[Row]) -> SqlResult<Vec<Vec<Located>>> {
        let mut wanted: Vec<Targets> = Vec::with_capacity(outer.len());
        for row in outer {
            wanted.push(targets(ctx, reader.index(), &self.scan.ranges, row).await?);
        }
        let locate = self.scan.lock.is_some();
        let mut found: Vec<Vec<Located>> = Vec::with_capacity(outer.len());
        let mut points: Vec<(usize, Key)> = Vec::new();
        for (at, wanted) in wanted.into_iter().enumerate() {
            found.push(Vec::new());
            match wanted {
                Targets::Points(keys) => points.extend(keys.into_iter().map(|key| (at, key))),
                Targets::Spans(spans) => {
                    for span in spans {
                        ctx.step().await?;
                        let entries = read_span(ctx, span, self.scan.reverse).await?;
                        found[at].extend(reader.rows(ctx, entries, locate).await?);
                    }
                }
            }
        }
        if points.is_empty() {
            return Ok(found);
        }
        // Rows of a batch often name the same key.
        let mut keys: Vec<Key> = points.iter().map(|(_, key)| key.clone()).collect();
        keys.sort_unstable();
        keys.dedup();
        let values = ctx.txn().get_many(&keys, None, Visible::EarlierStatements, false).await?;
        let mut entries = Vec::new();
        let mut owners = Vec::new();
        for (at, key) in points {
            let place = keys.binary_search(&key).unwrap_or_else(|_| unreachable!("it was put there"));
            if let Some(value) = &values[place] {
                entries.push((key, value.clone()));
                owners.push(at);
            }
        }
        let rows = reader.rows(ctx, entries, locate).await?;
        for (at, row) in owners.into_iter().zip(rows) {
            found[at].push(row);
        }
        Ok(found)
    }

    async fn join(&mut self, ctx: &Context, left: Row, found: Vec<Located>, out: &mut Vec<Row>) -> SqlResult<()> {
        let mut matched = false;
        for Located { row: right, .. } in found {
            ctx.step().await?;
            let mut pair = Vec::with_capacity(left.len() + right.len());
            pair.extend(left.iter().cloned());
            pair.extend(right);
            let holds = match &mut self.condition {
                None => true,
                Some(condition) => ctx.holds(condition.get(ctx), &pair).await?,
            };
            if holds {
                matched = true;
                match self.kind {
                    JoinKind::Semi | JoinKind::Anti => break,
                    _ => out.push(pair),
                }
            }
        }
        match self.kind {
            JoinKind::Semi if matched => out.push(left),
            JoinKind::Anti if !matched => out.push(left),
            JoinKind::Left if !matched => out.push(pad_right(left, self.scan.columns.len())),
            _ => {}
        }
        Ok(())
    }

    async fn filter_and_lock(&mut self, ctx: &Context, rows: Vec<Located>) -> SqlResult<Vec<Located>> {
        let mut kept = match &mut self.filter {
            None => rows,
            Some(filter) => {
                let mut kept = Vec::with_capacity(rows.len());
                keep_passing(ctx, filter.get(ctx), rows, &mut kept).await?;
                kept
            }
        };
        if let Some((mode, wait)) = self.scan.lock.filter(|_| !kept.is_empty()) {
            lock(ctx, &mut kept, mode, wait).await?;
        }
        Ok(kept)
    }
}

async fn read_span(ctx: &Context, span: Span, reverse: bool) -> SqlResult<Vec<(Key, bytes::Bytes)>> {
    let visible = Visible::EarlierStatements;
    let spec = ScanSpec { span, reverse, rows_max: 0, program: None, lock: None, visible, untracked: false };
    let mut scan = ctx.txn().scan(spec);
    let mut entries = Vec::new();
    loop {
        let page = scan.next_page().await?;
        if page.is_empty() {
            return Ok(entries);
        }
        ctx.breathe().await?;
        entries.extend(page.into_iter().map(|entry| (entry.key, entry.value)));
    }
}

impl Operator for LookupJoin<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            self.error.raise()?;
            let mut out = Vec::new();
            let outcome = self.fill(ctx, &mut out).await;
            self.error.batch(out, outcome)
        })
    }
}
